"""Images that lie beside each other are moved onto one another by what stable ground shows."""

import logging

import geopandas as gpd
import numpy as np
import pytest
import rasterio
import shapely
from affine import Affine
from PIL import Image
from scipy import ndimage

import ogive as og
from ogive.clean.align import find_common_shift
from ogive.errors import ParameterError
from ogive.run import RunConfig, prepare
from ogive.scenes.local import local_items

pytestmark = pytest.mark.slow

SIZE = (260, 300)
GRID = Affine(2, 0, 600000, 0, -2, 5200000)


def photographs(folder, shifts, ice_moves=12):
    """Images on which the western third is ice that flows; their headers are wrong by `shifts` [m east, north]."""
    rough = np.random.default_rng(1).normal(size=(SIZE[0] + 60, SIZE[1] + 60))
    ground = ndimage.gaussian_filter(rough, 1.5) * 400 + 120
    for year, (east, north) in shifts.items():
        image = ground[30:-30, 30:-30].copy()
        flow = ice_moves * (year - 2000)
        image[:, :100] = ground[30 + flow : 30 + flow + SIZE[0], 30:130]
        place = Affine.translation(east, north) * GRID
        about = {"driver": "GTiff", "count": 1, "dtype": "uint8", "crs": "EPSG:32632", "transform": place}
        with rasterio.open(folder / f"{year}-08-01.tif", "w", height=SIZE[0], width=SIZE[1], **about) as file:
            file.write(image.clip(1, 254).astype("u1"), 1)
    left, top = GRID.c, GRID.f
    return gpd.GeoSeries([shapely.box(left - 100, top - 600, left + 200, top + 100)], crs="EPSG:32632")


def test_large_shifts_are_found_on_stable_ground_and_said(tmp_path, caplog):
    ice = photographs(tmp_path, {2000: (90.0, -46.0), 2001: (1.0, 1.0), 2002: (0.0, 0.0)})
    with caplog.at_level(logging.WARNING, "ogive"):
        items = og.align(local_items(tmp_path), ice=ice, reach=100)
    shifts = [item.assets["pan"].extra_fields.get("ogive:shift") for item in items]
    # Less than a pixel and a half stays, and the last one is where the others go.
    assert shifts == [[-90.0, 46.0], None, None]
    (said,) = [text for text in caplog.messages if "taken out" in text]
    assert "2000-08-01 lies 90.0 m east and 46.0 m south of 2002-08-01" in said
    cube = og.open_cube(items)
    rock = cube["image"].sel(x=slice(GRID.c + 220, None)).values
    assert not cube["resampled"].values[0]
    np.testing.assert_array_equal(rock[0], rock[2])
    with pytest.raises(ParameterError, match="needs stable ground"):
        og.align(items)


@pytest.mark.long
def test_pictures_are_aligned_on_the_ground_that_a_mask_image_leaves(tmp_path):
    ground = ndimage.gaussian_filter(np.random.default_rng(1).normal(size=(320, 360)), 1.5) * 400 + 120
    ground = ground.clip(1, 254).astype("u1")
    first, second = ground[30:290, 20:320].copy(), ground[30:290, 30:330].copy()
    first[:, :170] = ground[42:302, 20:190]  # most of the picture is ice, which moves
    (tmp_path / "photos").mkdir()
    Image.fromarray(first).save(tmp_path / "photos" / "2001-08-01.png")
    Image.fromarray(second).save(tmp_path / "photos" / "2002-08-01.png")
    Image.fromarray(np.tile(np.arange(300) < 170, (260, 1))).save(tmp_path / "ice.png")
    for reach in (500, 100):  # the first search of the second misses the peak, and some chance matches agree
        items = og.align(local_items(tmp_path / "photos", pixel_size=2), ice=tmp_path / "ice.png", reach=reach)
        assert [item.assets["pan"].extra_fields.get("ogive:shift") for item in items] == [[-20.0, 0.0], None]


def test_a_run_that_names_stable_ground_aligns_its_images(tmp_path, caplog):
    (tmp_path / "photos").mkdir()
    photographs(tmp_path / "photos", {2001: (30.0, -20.0), 2002: (0.0, 0.0)}).to_file(tmp_path / "ice.gpkg")
    config = RunConfig(
        search={"source": str(tmp_path / "photos")},
        stable={"ice": str(tmp_path / "ice.gpkg"), "buffer": 0},
        pairs={"days": [300, 400]},
        kernel={"name": "ncc", "chip": 16, "search": 4, "step": 16},
        invert=None,
    )
    with caplog.at_level(logging.WARNING, "ogive"):
        cube, _ = prepare(config)
    assert "2001-08-01 lies 30.0 m east and 20.0 m south of 2002-08-01; taken out" in caplog.text
    assert not cube["resampled"].values.any()


def test_images_that_share_nothing_stay_where_they_are(tmp_path, caplog):
    ice = photographs(tmp_path, dict.fromkeys((2000, 2001, 2002), (0.0, 0.0)))
    for year in (2000, 2001):
        with rasterio.open(tmp_path / f"{year}-08-01.tif", "r+") as file:
            file.write(np.random.default_rng(year).integers(1, 254, SIZE).astype("u1"), 1)
    with caplog.at_level(logging.WARNING, "ogive"):
        items = og.align(local_items(tmp_path), ice=ice, reach=50)
    assert "ogive:shift" not in items[0].assets["pan"].extra_fields
    (warning,) = caplog.messages
    assert "with 2002-08-01, because no stable ground shows the shift: 2000-08-01, 2001-08-01" in warning


@pytest.mark.long
def test_orthophotos_of_a_rock_glacier_over_seventy_years(data):
    """Stable ground stands still to 0.3 px."""
    folder = data / "truth/kaiserberg_rock_glacier"
    dates = {"1953": "1953-09-02", "1970": "1970-09-02", "2003": "2003-09-05", "2023": "2023-09-05"}
    items = list(local_items(folder, dates=dates))
    rock = {"rock": folder / "Area_outside_rock_glacier_adjusted.shp", "crs": "EPSG:31254"}
    items = og.align(items, **rock, reach=20)
    cube = og.open_cube(items)
    pairs = og.make_pairs(cube, days=(5000, 8000))
    assert [(str(a)[:4], str(b)[:4]) for a, b in zip(pairs["t1"], pairs["t2"], strict=True)] == [
        ("1953", "1970"),
        ("2003", "2023"),
    ]
    velocity = og.track(cube, pairs, og.NCC(chip=48, search=12, step=16)).compute()
    stable = og.masks.stable(velocity, **rock, buffer=0)
    still = og.correct.stable_ground(velocity, stable)
    years = (velocity["date_dt"] / 365).values
    for pair, span in enumerate(years):
        moved = np.stack([still[name][pair].values[stable.values] * span for name in ("vx", "vy")])
        known = np.isfinite(moved).all(0)
        assert known.mean() > 0.9
        assert np.abs(np.median(moved[:, known], 1)).max() < 0.05
        assert np.quantile(np.abs(moved[:, known]), 0.68) < 0.3


def test_an_image_is_not_moved_by_the_drift_of_sea_ice(tmp_path, caplog):
    ice = photographs(tmp_path, {2000: (0.0, 0.0), 2001: (0.0, 0.0)})
    with rasterio.open(tmp_path / "2001-08-01.tif", "r+") as file:
        image = file.read(1)
        image[90:, 100:] = np.roll(image, 5, 0)[90:, 100:]
        file.write(image, 1)
    items = og.align(local_items(tmp_path), ice=ice)
    assert [item.assets["pan"].extra_fields.get("ogive:shift") for item in items] == [None, None]
    assert "1 image is not aligned" in caplog.text
    assert "name the water or the rock" in caplog.text


@pytest.mark.parametrize("chips", [1_000, 100_000])
def test_the_share_of_chips_that_must_agree_is_the_same_for_any_size_of_image(chips):
    def find(share):
        return find_common_shift(np.tile([3.0, 4.0], (round(share * chips), 1)), chips)

    assert find(0.08) == (3.0, 4.0)
    assert find(0.04) is None
