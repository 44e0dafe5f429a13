"""Maps and exports say when pairs are uncorrected, through every step that leads to them."""

import numpy as np
import pandas as pd
import pytest
import rasterio
import xarray as xr

import ogive as og
from ogive.core import provenance
from ogive.core.provenance import correction
from ogive.view import layers
from support import long
from support.coasts import GLACIER, VALLEY, mask_of, matches, scatter

pytestmark = pytest.mark.slow

LABELS = {"none": "no stable ground", "some": "no stable ground in 2 of 6 pairs", "all": "", "unknown": ""}
COUNTS = {"none": "6 of 6", "some": "2 of 6", "all": "0 of 6", "unknown": None}


def velocity_of(state):
    velocity = matches(VALLEY[:, :8], scatter(4))
    if state == "unknown":
        return provenance.record(velocity.assign_attrs(provenance="{}"), "open_velocity", path="its_live.zarr")
    if state == "some":
        velocity["vx"].values[:2, ~GLACIER[:, :8]] = np.nan
    return velocity if state == "none" else og.correct.stable_ground(velocity, mask_of(velocity, ~GLACIER[:, :8]))


@pytest.mark.parametrize("state", ["some", "none", *long("all", "unknown")])
def test_the_state_survives_series_mosaics_and_stores(state, tmp_path):
    velocity = velocity_of(state)
    series = og.invert(velocity.isel(y=[30, 31], x=[3, 4]), every="10D")
    og.write(series.chunk(), tmp_path / "series.zarr", progress=False)
    stored = og.open_velocity(tmp_path / "series.zarr")
    for product in (velocity, series, stored, stored.isel(time=0), og.mosaic(velocity)):
        assert (correction(product).state, correction(product).label) == (state, LABELS[state])


def test_appended_and_selected_pairs_are_counted_again(tmp_path):
    velocity, path = velocity_of("some").chunk(y=30), tmp_path / "velocity.zarr"
    velocity = velocity.assign({n: v.compute() for n, v in velocity.variables.items() if v.ndim < 3 and v.chunks})
    og.write(velocity.isel(mid_date=slice(2, None)), path, progress=False)
    assert correction(og.open_velocity(path)).state == "all"
    og.append(velocity.isel(mid_date=slice(2)), path, progress=False)
    stored = og.open_velocity(path)
    assert correction(stored).label == LABELS["some"]
    assert [correction(stored.isel(mid_date=k)).state for k in (0, 5)] == ["all", "none"]


def test_pairs_without_any_vector_are_not_counted(tmp_path):
    raw = velocity_of("none")
    raw["vx"].values[:2] = np.nan
    raw["vx"].values[2, ~GLACIER[:, :8]] = np.nan
    velocity = og.correct.stable_ground(raw.chunk(y=30), mask_of(raw, ~GLACIER[:, :8]))
    og.write(velocity, tmp_path / "velocity.zarr", progress=False)
    stored = og.open_velocity(tmp_path / "velocity.zarr")
    assert correction(stored) == correction(og.mosaic(stored)) == ("some", 1, 4)
    assert [correction(stored, k).state for k in (0, 2, 3)] == ["none", "none", "all"]
    assert correction(stored.isel(mid_date=[0, 1, 2])).label == "no stable ground"
    assert correction(stored.isel(mid_date=[0, 1, 3])).state == "all"
    # Earlier releases stored a shift of 0 for such pairs.
    assert correction(stored.assign(vx_stable_shift=stored["vx_stable_shift"].fillna(0))) == ("some", 3, 6)


def test_products_of_others_are_not_called_uncorrected():
    theirs = velocity_of("unknown")
    assert correction(og.fuse([velocity_of("all"), theirs])).label == ""
    assert correction(og.fuse([velocity_of("none"), theirs])).label == "no stable ground in 6 of 12 pairs"
    assert correction(velocity_of("some").assign_coords(source=("mid_date", ["ITS_LIVE"] * 6))).state == "unknown"
    assert correction(theirs.assign_attrs(provenance="made by hand")).state == "unknown"


@pytest.mark.parametrize("state", ["some", *long("none", "all")])
def test_exports_say_it_in_the_file_and_in_the_log(state, tmp_path, caplog):
    velocity = velocity_of(state)
    caplog.clear()
    with rasterio.open(og.export.to_geotiff(velocity, tmp_path / "map.tif")) as file:
        assert file.tags().get("uncorrected_pairs") == COUNTS[state]
    for write, name in (("to_netcdf", "pairs.nc"), ("to_ticoi", "ticoi.nc"), ("to_itslive", "cube.zarr")):
        with xr.open_dataset(getattr(og.export, write)(velocity, tmp_path / name)) as file:
            assert file.attrs.get("uncorrected_pairs") == COUNTS[state]
    point = {"a": (float(velocity["x"][3]), float(velocity["y"][30]))}
    table = pd.read_csv(og.export.to_points(velocity, tmp_path / "table.csv", point))
    rows = {"none": ["uncorrected"] * 6, "some": ["uncorrected"] * 2 + ["corrected"] * 4}
    assert list(table.get("correction", [])) == rows.get(state, [])
    assert [LABELS[state] in text for text in caplog.messages] == [True] * (5 if LABELS[state] else 0)


@pytest.mark.long
@pytest.mark.parametrize("state", ["none", "all"])
def test_figures_say_it_in_their_titles(state, tmp_path):
    velocity = velocity_of(state)
    line = [(float(x), float(velocity["y"][30])) for x in velocity["x"][[0, -1]]]
    figures = [
        og.view.speed_map(velocity),
        og.view.speed_map(og.mosaic(velocity), title="Mine"),
        og.view.layer_map(velocity, "error"),
        og.view.flag_map(velocity),
        og.view.hovmoller(velocity, line),
        og.view.speed_profile(velocity, line)[0],
    ]
    assert [figure.axes[0].get_title().partition("\n")[2] for figure in figures] == [LABELS[state]] * 6
    assert layers.layer(velocity).note == LABELS[state]
    last = og.view.speed_animation(velocity.isel(mid_date=[0, 5]), tmp_path / "film.gif")
    assert ("no stable ground" in last.axes[0].get_title()) == (state == "none")
