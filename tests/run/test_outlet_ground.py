"""Real outlets keep their shortest pairs, and are corrected on their scarce rock, with and without an outline."""

import geopandas as gpd
import numpy as np
import pytest
import rasterio
import shapely
from rasterio import features
from scipy import ndimage

import ogive as og
from ogive import run
from ogive.run._steps.cleaning import apply_filters
from ogive.run._steps.stable import examine_ground

ROCK, GLACIER, SEA = 2, 3, 4


def write_outline(is_glacier, transform, crs, path):
    ice = ndimage.grey_opening(is_glacier.astype(np.uint8), 3)  # the zones have stray pixels along their borders
    polygons = [shapely.geometry.shape(shape) for shape, _ in features.shapes(ice, ice > 0, transform=transform)]
    gpd.GeoSeries([shapely.union_all(polygons)], crs=crs).to_file(path)
    return str(path)


@pytest.mark.long
@pytest.mark.parametrize(
    "name",
    [
        pytest.param("jakobshavn_2009", marks=pytest.mark.real("outlets/jakobshavn_2009")),
        pytest.param("crane", marks=pytest.mark.real("outlets/crane")),
    ],
)
def test_an_outlet_keeps_its_shortest_pairs_and_finds_its_rock(name, data, tmp_path):
    folder = data / "outlets" / name
    with rasterio.open(folder / "zones.tif") as file:
        zones = file.read()
        outline = write_outline((zones == GLACIER).all(0), file.transform, file.crs, tmp_path / "ice.gpkg")
    is_rock, is_sea = ((zones[:, 4::8, 4::8] == zone).mean(0) > 0.5 for zone in (ROCK, SEA))
    config = run.RunConfig(search={"source": str(folder / "images")}, output=str(tmp_path / "out"))
    cube, matches = run.prepare(config)
    velocity = apply_filters(config, matches.compute())
    shortest = velocity.isel(mid_date=velocity["date_dt"].values < 12)
    assert shortest.sizes["mid_date"] == (np.diff(cube["time"].values) < np.timedelta64(12, "D")).sum()

    for stable in ({}, {"ice": outline}):
        mask = examine_ground(run.RunConfig(stable=stable), velocity, [velocity])
        assert mask.values[is_rock].mean() > 0.5
        assert is_sea[mask.values].mean() < 0.05
        # Stagnant ice may count as ground, but the stuck branch of Jakobshavn moves 4,000 m/yr.
        vx, vy = (shortest[component].values[:, mask.values] for component in ("vx", "vy"))
        speed = np.hypot(np.nanmedian(vx, axis=0), np.nanmedian(vy, axis=0))
        # One still cell of Crane has eight vectors that scatter by 700 m/yr, so its median alone proves no motion.
        standard_error = np.nanstd(vx + 1j * vy, axis=0) / np.sqrt(np.isfinite(vx).sum(0))
        assert (speed - standard_error).max() < 400
        assert (og.correct.stable_ground(velocity, mask)["stable_shift_flag"] == 1).mean() > 0.9
