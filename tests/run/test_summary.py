"""Tables and the raster under the map."""

import base64
import re

import numpy as np
import pandas as pd
import pytest
import rasterio
import xarray as xr
from affine import Affine
from matplotlib.image import imread
from odc.geo.geobox import GeoBox

import ogive as og
from ogive.core import grid
from ogive.errors import ParameterError
from ogive.run import summary
from ogive.run._html import background, figures
from ogive.run._own_files import put_own
from ogive.run._paper import describe_run
from ogive.run.config import RunConfig


def raster(path, box: GeoBox, height=lambda easting: easting) -> str:
    """A raster that holds its own easting [m] at every pixel, so that a shift of the cut shows."""
    easting = np.broadcast_to(grid.coordinates(box)["x"].values, box.shape).astype(np.float32)
    with rasterio.open(
        path,
        "w",
        driver="GTiff",
        height=box.shape[0],
        width=box.shape[1],
        count=1,
        dtype="float32",
        crs=str(box.crs),
        transform=box.affine,
        nodata=-9999,
    ) as out:
        out.write(height(easting), 1)
    return str(path)


BOX = GeoBox((30, 40), Affine(100, 0, 600000, 0, -100, 5100000), "EPSG:32632")
GRID = xr.Dataset(coords={**grid.coordinates(BOX), "mapping": grid.mapping(BOX)})


def test_background_is_cut_to_the_grid_and_keeps_its_place(tmp_path) -> None:
    large = GeoBox((400, 500), Affine(30, 0, 595000, 0, -30, 5104000), "EPSG:32632")
    image = summary.background(raster(tmp_path / "a.tif", large), GRID)
    assert image.dims == ("y", "x")
    assert image.sizes["x"] < 160
    np.testing.assert_allclose(image.values, np.broadcast_to(image["x"].values, image.shape))
    assert float(image["x"][0]) <= 600000 <= 604000 <= float(image["x"][-1])


def test_background_of_another_coordinate_system_is_reprojected(tmp_path) -> None:
    other = BOX.pad(20).to_crs("EPSG:32633")
    image = summary.background(raster(tmp_path / "b.tif", other), GRID)
    assert grid.geobox_of(image.to_dataset(name="image")).crs.epsg == 32632
    assert np.isfinite(image.values).any()


def test_background_elsewhere_or_missing_is_an_error(tmp_path) -> None:
    elsewhere = GeoBox((30, 40), Affine(100, 0, 100000, 0, -100, 1000000), "EPSG:32632")
    with pytest.raises(ParameterError, match="raster that reaches the area"):
        summary.background(raster(tmp_path / "c.tif", elsewhere), GRID)
    with pytest.raises(ParameterError, match="raster that reaches the area"):
        summary.background(str(tmp_path / "missing.tif"), GRID)


@pytest.mark.long
def test_tables_count_what_is_there(moving, tmp_path, monkeypatch) -> None:
    cube, _ = moving(vy=0.0, vx=0.5)  # a shift of everything: what misregistration looks like
    velocity = og.track(cube, og.make_pairs(cube), og.NCC(chip=16, search=3, step=8)).compute()
    rock = xr.zeros_like(velocity["vx"][0], bool)
    rock[:, :20] = True
    corrected = og.correct.stable_ground(velocity, og.masks.stable(velocity, rock=rock))
    corrected["vx"][0, :7, 25:] = np.nan
    corrected["flag"][0, :7, 25:] = og.flags.NO_DATA
    found = summary.tables(velocity, corrected, rock, ~rock)
    assert len(found["Pairs"]) == 3
    valid = np.isfinite(corrected["vx"]).values[:, ~rock.values].mean(1)
    np.testing.assert_allclose(found["Pairs"]["valid on ice"], valid)
    ground = found["Stable ground"].set_index("stable ground")
    assert ground.loc["before correction", "vx_median"] == pytest.approx(0.5 * 365, abs=10)
    assert abs(ground.loc["after correction", "vx_median"]) < 1
    # Every cell is either valid or has at least one reason.
    flagged = (corrected["flag"].values != 0).mean()
    assert found["Flags"]["share of cells"].sum() >= flagged - 1e-9
    page = summary.write(tmp_path, RunConfig(), velocity, corrected, None, found).read_text()
    assert "scene.tif" not in page
    put_own(tmp_path, "scene.tif", b"")
    assert "scene.tif" in summary._list_files(tmp_path, [], has_series=False)
    assert "Pairs by year" in page
    assert ">2021</td>" in page
    assert base64.b64encode((tmp_path / "map.png").read_bytes()).decode() in page
    words = " ".join(re.sub("<[^>]*>", " ", page).split())
    assert "chips of 16 px, a step of 8 px and a search range of ±3 px" in words
    assert "subtracted from 3 of 3 pairs" in words
    assert "NMAD in x (px)" in words
    assert not re.search(r"v[xy]_|\bnan\b", words)
    assert len(pd.read_csv(tmp_path / "pairs.csv")) == 3


@pytest.mark.slow
def test_the_telling_place_is_fast_and_often_measured(moving) -> None:
    cube, _ = moving()
    velocity = og.track(cube, og.make_pairs(cube, days=(10, 10)), og.NCC(chip=16, search=6, step=8)).compute()
    velocity["vx"][:, 10, 12] = 5000.0
    x, y = summary.fastest(velocity)
    at = velocity.sel(x=x, y=y)
    assert np.isfinite(at["vx"].values).all()
    assert float(at["vx"].max()) < 5000


def test_a_fine_background_is_read_no_finer_than_it_is_drawn(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(background, "MOST_PIXELS", 22)
    assert summary.background(raster(tmp_path / "a.tif", BOX.pad(9)), GRID).shape == (17, 22)


@pytest.mark.parametrize(("east", "north", "lit"), [(0, 0, 0.5**0.5), (1, -1, 1.0), (-1, 1, 0.0), (1, 1, 0.5)])
def test_slopes_that_face_north_west_are_brightest(east: int, north: int, lit: float) -> None:
    dem = (north * GRID["y"] + east * GRID["x"]) / 2**0.5
    np.testing.assert_allclose(background.hillshade(dem), lit, atol=1e-3)


@pytest.mark.slow
@pytest.mark.parametrize("field", ["stable", "background"])
def test_a_dem_shows_as_relief_through_still_ground(tmp_path, field: str) -> None:
    ridge = raster(tmp_path / "dem.tif", BOX.pad(9), lambda easting: 3000 - abs(easting - 602_000) / 2)
    config = RunConfig(**{field: {"dem": ridge} if field == "stable" else ridge})
    still = GRID.assign(dict.fromkeys(("vx", "vy"), (("y", "x"), np.zeros(BOX.shape))))
    figure = figures.speed_map(tmp_path, config, still, {r"$\no formula$": (600_500, 5_099_800)}, None)
    assert "hillshade of dem.tif" in figure.note
    picture = imread(tmp_path / "map.png")[..., :3].mean(-1)
    west, east = (picture[len(picture) // 2, int(share * picture.shape[1])] for share in (0.3, 0.66))
    assert west - 0.15 > east > 0.6


@pytest.mark.slow
def test_a_run_without_a_valid_vector_says_so(moving) -> None:
    cube, _ = moving()
    velocity = og.track(cube, og.make_pairs(cube), og.NCC(chip=16, search=3, step=8)).compute()
    velocity["vx"][:] = velocity["vy"][:] = np.nan
    rock = xr.ones_like(velocity["vx"][0], bool)
    corrected = og.correct.stable_ground(velocity, rock)
    assert not summary._report_accuracy(summary.tables(velocity, corrected, rock, ~rock), {})
    assert "No pair had enough stable ground" in describe_run(corrected).text


@pytest.mark.slow
def test_a_profile_has_the_speed_and_the_error_of_the_map(tmp_path) -> None:
    mean = GRID.assign(dict.fromkeys(("vx", "vy", "vx_error", "vy_error"), (("y", "x"), np.ones(BOX.shape))))
    _, table = figures.profile(tmp_path, mean, [(600_500, 5_099_000), (603_000, 5_099_000)])
    np.testing.assert_allclose(table[["vx", "v_error"]], 1)


def test_the_outline_of_a_mask_image_follows_its_cells(monkeypatch) -> None:
    ice = (GRID["y"] > 5_099_000) & (GRID["x"] < 602_000)
    monkeypatch.setattr("ogive.masks.ice", lambda *_, **__: ice)
    outlines = summary.ice_outlines(RunConfig(stable={"ice": "mask.JPG"}), GRID)
    assert outlines.total_bounds.tolist() == [600_000, 5_099_000, 602_000, 5_100_000]
