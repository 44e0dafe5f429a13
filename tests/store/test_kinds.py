"""Results of other kinds than velocity: their label, fill values, flags, growth and overviews."""

import json
import re
from importlib import import_module

import dask.array as da
import numpy as np
import pytest
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

import ogive as og
from ogive.core import grid, kinds
from ogive.errors import ParameterError, StoreError
from support.synthetic.stores import contents, lazy_velocity

BOX = GeoBox((32, 40), Affine(30, 0, 600000, 0, -30, 5100000), "EPSG:32632")
THINNING = og.register_kind(
    og.Kind(
        "test_thinning",
        growing_dimension="time",
        fill_values={"zone": 200},
        flags={1: "void", 2: "steep", 64: "not_computed"},
        warning_bits=2,
        overview_variables=("dh",),
    )
)
GATE = og.register_kind(og.Kind("test_gate", growing_dimension="time"))
DATES = np.arange("2015", "2022", dtype="M8[Y]").astype("M8[ns]")


def write(ds, path, **options):
    return og.write(ds, path, progress=False, workers=1, **options)


def thinning(first=0, last=7, batch=2):
    rng = np.random.default_rng(0)
    maps = {"dh": rng.normal(size=(7, 32, 40)).astype("f4"), "flag": rng.choice(np.uint8([0, 0, 1, 2]), (7, 32, 40))}
    maps["zone"] = maps["flag"] + np.uint8(1)
    variables = {name: (("time", "y", "x"), values) for name, values in maps.items()}
    ds = xr.Dataset(variables, {"time": DATES, **grid.georeference(BOX)}, {"kind": THINNING.name})
    return ds.isel(time=slice(first, last)).chunk(time=batch, y=16)


def interrupt(row):
    if row is not None:
        raise InterruptedError


def write_first_blocks(ds, path):
    with pytest.raises(InterruptedError):
        write(ds, path, watch=interrupt)
    assert 0 < og.status(path)["done"] < og.status(path)["blocks"]


@pytest.mark.parametrize(
    ("name", "dim", "expected"),
    [("dhdt", "y", "generic"), ("discharge", "time", "generic"), ("vx", "y", "velocity"), ("v", "time", "series")],
)
def test_only_velocities_are_labelled_as_such(name, dim, expected, tmp_path):
    stored = og.open_store(write(xr.Dataset({name: (dim, da.arange(6.0, chunks=2))}), tmp_path / "a.zarr"))
    assert stored.attrs["kind"] == expected
    np.testing.assert_array_equal(stored[name], np.arange(6.0))


@pytest.mark.parametrize(
    ("name", "dtype", "attrs", "expected"),
    [
        ("zone", "u1", {}, 255),
        ("zone", "i2", {}, -32768),
        ("zone", "u1", {"_FillValue": 99}, 99),
        ("flag", "u1", {}, 255),
        ("flag", "u1", {"_FillValue": 0}, 255),
        ("flag", "i1", {}, 127),
        ("flag", "u2", {}, 32768),
        ("flag", "?", {}, True),
    ],
)
def test_missing_blocks_of_integers_never_look_valid(name, dtype, attrs, expected, tmp_path):
    ds = xr.Dataset({name: (("y", "x"), da.zeros((2, 4), chunks=(1, 4), dtype=dtype), attrs)})
    path = write(ds, tmp_path / "a.zarr")
    (path / name / "c" / "1" / "0").unlink()
    assert xr.open_zarr(path, mask_and_scale=False)[name].values[:, 0].tolist() == [0, expected]


@pytest.mark.slow
def test_an_unfinished_store_has_the_fill_values_and_flags_of_its_kind(tmp_path):
    write_first_blocks(thinning(), tmp_path / "a.zarr")
    stored = og.open_store(tmp_path / "a.zarr", partial=True)
    last = stored.isel(time=-1, y=-1, x=-1).compute()
    assert (np.isnan(last["dh"]), last["zone"], last["flag"]) == (True, 200, 64)
    assert (stored["flag"].flag_masks, stored["flag"].flag_meanings) == ([1, 2, 64], "void steep not_computed")
    assert contents(write(thinning(), tmp_path / "a.zarr")) == contents(write(thinning(), tmp_path / "b.zarr"))


@pytest.mark.slow
def test_a_store_defines_its_kind_for_processes_that_have_not_registered_it(tmp_path):
    definition = json.loads(kinds.attach_definition(thinning()).attrs["kind_definition"]) | {"name": "elsewhere"}
    foreign = thinning().assign_attrs(kind="elsewhere", kind_definition=json.dumps(definition))
    stored = og.open_store(write(foreign, tmp_path / "a.zarr"))
    xr.testing.assert_equal(stored, thinning())
    assert vars(kinds.kind_of(stored)) == vars(THINNING) | {"name": "elsewhere"}
    for damaged in ("{", "[]", '{"name": "elsewhere", "flags": {"3": "x"}}', json.dumps(definition | {"name": "b"})):
        assert kinds.kind_of(stored.assign_attrs(kind_definition=damaged)) is kinds.GENERIC


def test_a_store_of_another_kind_is_another_job(tmp_path):
    ds = xr.Dataset({"dhdt": (("y", "x"), da.ones((8, 4), chunks=(1, 4)))})
    path = write(ds, tmp_path / "a.zarr")
    with pytest.raises(StoreError, match="kind: test_gate, in the store generic"):
        write(ds.assign_attrs(kind=GATE.name), path)


@pytest.mark.slow
def test_a_kind_grows_along_its_own_dimension(tmp_path):
    path = write(thinning(0, 3), tmp_path / "a.zarr")
    with pytest.raises(StoreError) as caught:
        og.append(thinning(3, 7), path, progress=False)
    assert caught.value.value == "((2, 2), (16, 16), (40,))"
    assert "ds.chunk({'time': (1, 2, 1)" in caught.value.fix
    for _ in range(2):  # the second call finds them there
        og.append(thinning(3, 7).chunk(time=(1, 2, 1)), path, progress=False)
    with pytest.raises(StoreError) as caught:
        og.append(thinning(1, 2), path, progress=False)
    assert re.match("1 .*layers.*already", caught.value.rule)
    assert "2016-01-01" in caught.value.value
    xr.testing.assert_equal(og.open_store(path), thinning())
    assert og.open_store(path).attrs["kind"] == THINNING.name
    assert og.verify(path).empty


@pytest.mark.slow
def test_a_series_of_one_dimension_grows(tmp_path):
    gate = xr.Dataset({"discharge": ("time", np.arange(7.0))}, {"time": DATES}, {"kind": GATE.name})
    path = write(gate.isel(time=slice(3)).chunk(time=2), tmp_path / "a.zarr")
    og.append(gate.isel(time=slice(3, 7)).chunk(time=(1, 2, 1)), path, progress=False)
    xr.testing.assert_equal(og.open_store(path), gate)
    assert og.verify(path).empty


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (lambda ds: ds.drop_attrs(deep=False), "only pairs can be added.*growing_dimension"),
        (lambda ds: ds.assign(ice=ds["zone"].isel(time=0, drop=True)), "not written to grow.*ice"),
        (lambda ds: ds.assign(dh=ds["dh"].compute()), "not written to grow.*dh"),
        (lambda ds: ds.drop_vars("time"), "told apart by time"),
    ],
)
def test_a_store_that_cannot_grow_is_left_alone(change, message, tmp_path):
    path = write(change(thinning(0, 2)), tmp_path / "a.zarr")
    before = contents(path)
    with pytest.raises(StoreError, match=message):
        og.append(change(thinning(2, 4)), path, progress=False)
    assert contents(path) == before


@pytest.mark.slow
@pytest.mark.parametrize("time", [slice(2), 0], ids=["stack", "map"])
def test_an_overview_averages_the_valid_pixels_of_a_kind(time, tmp_path):
    ds = thinning().isel(time=time)
    cells = og.open_store(og.overview(write(ds, tmp_path / "a.zarr"), pixels=20, progress=False))
    valid = ds["dh"].where(ds["flag"] != 1).compute().coarsen(y=2, x=2)
    assert list(cells.data_vars) == ["dh", "valid_share"]
    assert 0.5 < np.isfinite(cells["dh"]).mean() < 1
    np.testing.assert_allclose(cells["dh"], valid.mean().where(valid.count() >= 2), atol=1e-6)
    np.testing.assert_array_equal(cells["valid_share"], valid.count() / 4)


def test_an_overview_does_not_guess_what_to_average(tmp_path):
    with pytest.raises(ParameterError, match="overview_variables"):
        og.overview(thinning().drop_attrs(), tmp_path / "a.zarr")


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"name": "two words"}, "one word"),
        ({"name": "velocity"}, "ogive's own kinds"),
        ({"name": "ogive.discharge"}, "ogive's own kinds"),
        ({"growing_dimension": "x"}, "other than y and x"),
        ({"flags": {3: "both", 4: "not_computed"}}, "single bits"),
        ({"flags": {1: "no data", 4: "not_computed"}}, "single words"),
        ({"flags": {1: "void"}}, "not_computed"),
        ({"flags": {1: "not_computed"}, "warning_bits": 1}, "sum of bits"),
        ({"fill_values": {"flag": 0}}, "look valid"),
        ({"fill_values": {"zone": "none"}}, "to numbers"),
        ({"overview_variables": "dh"}, "tuple of variable names"),
    ],
)
def test_a_wrong_definition_is_refused(fields, message):
    with pytest.raises(ParameterError, match=message):
        og.register_kind(og.Kind(**{"name": "wrong", **fields}))


@pytest.mark.parametrize(("name", "dtype"), [("zone", "i1"), ("flag", "f4")])
def test_a_type_that_does_not_fit_the_kind_writes_nothing(name, dtype, tmp_path):
    with pytest.raises(ParameterError, match=f"variable {name}.*test_thinning"):
        write(thinning().assign({name: thinning()[name].astype(dtype)}), tmp_path / "a.zarr")
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize(
    ("name", "module"),
    [("discharge", "elevation.flux"), ("thickness", "elevation.thickness"), ("strain", "structure.strain")],
)
def test_a_users_kind_may_have_the_name_of_one_of_ogives_results(name, module, tmp_path, monkeypatch):
    import_module(f"ogive.{module}")
    monkeypatch.setattr(kinds, "_registered", dict(kinds._registered))
    theirs = og.register_kind(og.Kind(name, flags={1: "void", 2: "steep", 64: "not_computed"}))
    stored = og.open_store(write(thinning().assign_attrs(kind=name), tmp_path / "a.zarr"))
    assert "void" not in kinds.kind_in({"kind": f"ogive.{name}"}).flags.values()
    assert "not_computed" in kinds.kind_in({"kind": f"ogive.{name}"}).flags.values()
    del kinds._registered[name]  # as in a reader's process
    assert kinds.kind_of(stored) == theirs


def test_a_kind_of_ogive_needs_the_reserved_prefix():
    with pytest.raises(ParameterError, match=r"call it ogive\.relief"):
        kinds.register_own_kind(og.Kind("relief"))


@pytest.mark.slow
def test_another_spelling_of_a_unit_is_the_same_job(tmp_path):
    velocity = lazy_velocity()
    velocity["vx"].attrs["units"] = "m/y"
    write_first_blocks(velocity.assign_attrs(title="first"), tmp_path / "a.zarr")
    velocity["vx"].attrs["units"] = "m/day"
    with pytest.raises(StoreError, match="units m/day, in the store m/y"):
        write(velocity, tmp_path / "a.zarr")
    velocity["vx"].attrs["units"] = "m/yr"
    assert og.verify(write(velocity, tmp_path / "a.zarr")).empty


@pytest.mark.slow
def test_a_kind_sets_the_level_of_compression(tmp_path):
    hasty = og.register_kind(og.Kind("test_hasty", compression_level=1))
    path = og.write(thinning().assign_attrs(kind=hasty.name), tmp_path / "hasty.zarr", progress=False)
    assert json.loads((path / "dh/zarr.json").read_text("utf-8"))["codecs"][1]["configuration"]["level"] == 1
    np.testing.assert_array_equal(og.open_store(path)["dh"], thinning()["dh"])
    # The definition of other kinds is that of earlier releases, whose stores are resumed.
    assert "compression_level" not in kinds.attach_definition(thinning()).attrs["kind_definition"]
    with pytest.raises(ParameterError, match="compression_level"):
        og.Kind("test_hasty", compression_level=0)
