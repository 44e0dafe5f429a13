"""What any release has stored opens whole. It is continued only where today's code gives the same values."""

import json
import runpy
import shutil
from dataclasses import asdict
from pathlib import Path

import numpy as np
import pytest
import xarray as xr

import ogive as og
from ogive.core import provenance
from ogive.errors import StoreError
from ogive.invert import AdaptiveOptions
from ogive.store._identity.metadata import kernel_changes
from support import GOLDEN, long

make = runpy.run_path(str(GOLDEN / "make.py"))
READINGS = json.loads((GOLDEN / "readings.json").read_bytes())
STORES_0_6 = "stores-274e04ad.zip.xz"
STORES_0_7 = "stores-45d11099.zip.xz"


@pytest.fixture(autouse=True)
def _work_in_a_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def unpack(name: str) -> None:
    make["unpack"](GOLDEN / name, Path())


def plan(step: str) -> xr.Dataset:
    return make["STEPS"][step](og.open_velocity("velocity.zarr"))


def read_files() -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in Path().rglob("*") if path.is_file() and path.suffix != ".lock"}


@pytest.mark.parametrize("name", sorted(path.name for path in GOLDEN.glob("*.zip*")))
def test_every_store_opens_with_the_values_that_were_read_from_it(name: str) -> None:
    """Each release has taken the checksums of its own stores, and 0.6.0 also those of all earlier ones."""
    unpack(name)
    before = read_files()
    assert make["read_checksums"](Path()) == READINGS[name] != {}
    assert read_files() == before


@pytest.mark.parametrize(
    ("name", "path", "lengths"),
    [
        ("schema-2.zip", "velocity.zarr", "map"),
        ("schema-2.zip", "series.zarr", "map"),
        (STORES_0_6, "on-map.zarr", "map"),
        (STORES_0_6, "velocity.zarr", "ground"),
    ],
)
def test_every_velocity_states_its_lengths(name: str, path: str, lengths: str) -> None:
    unpack(name)
    assert og.open_store(path).attrs["lengths"] == lengths
    shutil.copytree(path, "copy.zarr")  # without its ledger
    assert og.open_velocity("copy.zarr").attrs["lengths"] == lengths


def test_a_series_names_the_options_of_today() -> None:
    unpack(STORES_0_6)
    assert "huber" in xr.open_zarr("series.zarr").attrs["parameters"]
    parameters = json.loads(og.open_store("series.zarr").attrs["parameters"])
    options = json.loads(json.dumps(asdict(AdaptiveOptions())))
    assert parameters == options | {name: parameters[name] for name in ("every", "length", "screening", "guided")}


def test_a_series_records_the_map_that_has_corrected_its_pairs() -> None:
    unpack("results-2770afcc.zip.xz")
    assert provenance.find_step(xr.open_zarr("no-rock/series.zarr"), "apply_mean_map") is None
    assert provenance.read(og.open_store("no-rock/series.zarr"))["steps"][-1] == {"step": "apply_mean_map"}


def test_the_warning_of_a_store_is_read() -> None:
    unpack(STORES_0_6)
    assert og.store.search_warning("velocity.zarr") == "pass search=20"


def test_a_method_that_a_kernel_does_not_name_was_off() -> None:
    stored = {"name": "multipass", "shortcuts": True}
    assert kernel_changes(stored | {"half_chips": True}, stored) == {"kernel half_chips": (True, False)}
    assert kernel_changes(stored | {"half_chips": False}, stored) == {}


def assert_same_values(found: str, expected: str) -> None:
    """Processors with and without AVX-512 add in another order, so one release differs from itself by 0.00025 m/yr."""
    assert og.verify(found).empty
    xr.testing.assert_allclose(og.open_store(found), og.open_store(expected), rtol=0, atol=5e-4)


@pytest.mark.slow
@pytest.mark.parametrize("step", ["filtered", *long("series")])
def test_an_unfinished_result_of_0_6_is_not_mixed_with_new_values(step: str) -> None:
    unpack(STORES_0_6)
    path = f"{step}-unfinished.zarr"
    planned = plan(step)
    with pytest.raises(og.OgiveError, match=r"ogive 0\.6\.0 computed it.*overwrite"):
        og.write(planned, path, progress=False)
    xr.testing.assert_equal(og.open_store(og.write(planned, path, overwrite=True, progress=False))["vx"], planned["vx"])


@pytest.mark.slow
def test_unfinished_matches_of_0_6_are_finished_with_their_values() -> None:
    unpack(STORES_0_6)
    step = "on-map"
    path = f"{step}-unfinished.zarr"
    rows = [row for row in og.store.ledger(path) if row["status"] == "done"]
    assert 0 < len(rows) < og.status(path)["blocks"]
    og.write(plan(step), path, progress=False)
    assert all(row in og.store.ledger(path) for row in rows)
    assert_same_values(path, f"{step}.zarr")


@pytest.mark.slow
@pytest.mark.parametrize("step", ["filtered", "series", *long("on-map", "mosaic")])
def test_an_unfinished_result_of_0_7_is_finished(step: str) -> None:
    unpack(STORES_0_7)
    path = f"{step}-unfinished.zarr"
    rows = [row for row in og.store.ledger(path) if row["status"] == "done"]
    assert 0 < len(rows) < og.status(path)["blocks"]
    og.write(plan(step), path, progress=False)
    assert all(row in og.store.ledger(path) for row in rows)
    assert og.verify(path).empty
    # On another processor, a pair may be rounded the other way.
    np.testing.assert_allclose(og.open_store(path)["vx"], og.open_store(f"{step}.zarr")["vx"], rtol=0, atol=0.05)


@pytest.mark.slow
def test_an_unfinished_append_of_0_6_is_finished_with_its_values() -> None:
    unpack(STORES_0_6)
    og.append(make["matches"](slice(20, None)), "extension-unfinished.zarr", progress=False)
    assert_same_values("extension-unfinished.zarr", "extended.zarr")


@pytest.mark.slow
def test_other_lengths_are_refused_with_those_of_the_store() -> None:
    unpack(STORES_0_6)
    with pytest.raises(StoreError, match=r"lengths: ground, .*store map.*Fix: track.*lengths=.map"):
        og.write(make["matches"](), "on-map-unfinished.zarr", progress=False)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "step", "cause"),
    [
        ("release-3.zip", "matches", "ogive 0.1.0"),
        ("unfinished-2-noted.zip", "velocity", "schema 2"),
        *long(("release-3.zip", "mosaic", "ogive 0.1.0"), ("unfinished-2.zip", "velocity", "schema 2")),
    ],
)
def test_an_unfinished_store_with_other_values_is_refused_or_computed_anew(name: str, step: str, cause: str) -> None:
    unpack(name)
    path = f"{step}.zarr"
    lazy = og.mosaic(og.open_velocity("velocity.zarr")) if step == "mosaic" else make["matches"]()
    before = read_files()
    with pytest.raises(StoreError, match=f"cannot be continued .*{cause}.*overwrite=True"):
        og.write(lazy, path, progress=False)
    assert read_files() == before
    og.write(lazy, path, overwrite=True, resume=True, progress=False)
    np.testing.assert_array_equal(og.open_store(path)["vx"], lazy["vx"])


@pytest.mark.slow
def test_a_finished_store_with_other_values_stays_but_is_not_repaired() -> None:
    unpack("release-3.zip")
    before = read_files()
    og.write(make["matches"](), "velocity.zarr", progress=False)
    assert read_files() == before
    Path("velocity.zarr/vx/c/0/0/0").unlink()
    with pytest.raises(StoreError, match="cannot be continued"):
        og.write(make["matches"](), "velocity.zarr", progress=False)


@pytest.mark.slow
def test_a_result_of_today_resumes_whatever_provenance_it_has_inherited() -> None:
    unpack("release-3.zip")
    lazy = og.open_velocity("velocity.zarr")[["vx", "vy"]]
    with make["stop_in_second_block"]():
        og.write(lazy, "copy.zarr", progress=False, workers=1)
    assert og.status("copy.zarr")["done"] == 1
    xr.testing.assert_equal(og.open_store(og.write(lazy, "copy.zarr", progress=False)), lazy)


@pytest.mark.slow
def test_a_store_of_schema_2_is_extended_as_a_copy() -> None:
    unpack("schema-2.zip")
    old = og.open_velocity("velocity.zarr").compute()
    count = old.sizes["mid_date"]
    new = make["matches"](slice(2), lengths="map", offset=count % 20)
    new = new.assign_coords(image_id1=new["image_id1"] + "b", pair_id=new["pair_id"] + count)
    with pytest.raises(StoreError, match=r"cannot be extended .*schema 2.*write\(open_store"):
        og.append(new, "velocity.zarr", progress=False)
    og.write(og.open_store("velocity.zarr"), "copy.zarr", progress=False)
    whole = og.open_velocity(og.append(new, "copy.zarr", progress=False))
    np.testing.assert_array_equal(whole["vx"], np.concatenate([old["vx"], new["vx"]]))
