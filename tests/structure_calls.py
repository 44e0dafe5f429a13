"""The calls of `ogive.structure` and its figures, for the table of `public_calls`."""

import geopandas as gpd
import shapely
import xarray as xr

import ogive as og


def _traces(d):
    """Two fronts across the line."""
    (x, y), dates = d.line[0], ["1990-08-20", "1990-06-10"]
    lines = [shapely.LineString([(x + east, y - 300), (x + east + 90, y + 500)]) for east in (600, 900)]
    return gpd.GeoDataFrame({"date": dates}, geometry=lines, crs=32632)


def two_bands(d):
    """The cube in red and shortwave infrared; the western half of its ice is clean."""
    red = d.cube["image"] / 40_000
    is_clean = og.masks.ice(d.outline, d.cube) & (red["x"] < red["x"].mean())
    bands = xr.concat([red, red.where(~is_clean, 0.03)], "band").assign_coords(band=["red", "swir16"])
    return d.cube.assign(image=bands)


def _crop(cube):
    """The 48 x 48 px where clean ice, debris and rock meet: few blocks, even with tiles of 3 px."""
    x, y = cube["x"], cube["y"]
    return cube.isel(x=(abs(x - x.mean()) < 240).values, y=(abs(y.max() - 955 - y) < 240).values)


CALLS = {
    # strain
    "strain_rates": lambda d, tmp: og.structure.strain_rates(d.series, ice=d.ice),
    "crevassing": lambda d, tmp: og.structure.crevassing(d.mosaic, temperature=0, ice=d.outline),
    # fractures
    "fractures": lambda d, tmp: og.structure.fractures(d.cube.sortby("time").isel(time=[0, 3]), ice=d.outline),
    # rifts
    "track_rift": lambda d, tmp: og.structure.track_rift(d.cube, d.line, velocity=d.mosaic),
    # fronts
    "find_fronts": lambda d, _: og.structure.find_fronts(d.cube.sortby("time").isel(time=[0, 1]), d.line, width=400),
    "front_positions": lambda d, _: og.structure.front_positions(_traces(d), d.line, velocity=d.series, width=400),
    "flag_beyond_front": lambda d, _: og.structure.flag_beyond_front(d.velocity, _traces(d), d.line),
    # outlines
    "classify_motion": lambda d, tmp: og.structure.classify_motion(d.velocity, stable=d.stable),
    "check_outlines": lambda d, tmp: og.structure.check_outlines(d.series, d.outline.translate(0, 400)),
    "map_ice": lambda d, tmp: og.structure.map_ice(_crop(two_bands(d)), velocity=d.mosaic, months=[6]),
    "draw_outlines": lambda d, tmp: og.structure.draw_outlines(
        og.structure.map_ice(two_bands(d), months=[6]), inventory=d.outline
    ),
    # figures
    "strain_map": lambda d, tmp: og.view.strain_map(og.structure.strain_rates(d.mosaic), background=d.image),
    "crevassing_map": lambda d, tmp: og.view.crevassing_map(og.structure.crevassing(d.mosaic, temperature=0)),
    "fracture_map": lambda d, tmp: og.view.fracture_map(og.structure.fractures(d.image).compute(), background=d.image),
    "ice_cover_map": lambda d, tmp: og.view.ice_cover_map(og.structure.classify_motion(d.mosaic), outlines=d.outline),
    "front_map": lambda d, tmp: og.view.front_map(d.outline.assign(time="1990-06-01"), background=d.cube),
    "plot_fronts": lambda d, tmp: og.view.plot_fronts(d.outline.assign(time="1990-06-01", position=5.0)),
    "plot_rift": lambda d, tmp: og.view.plot_rift(d.outline.assign(time="1990-06-01", length=9.0, opening=1.0)),
}
WITHOUT_DIRECTIONS = {
    *("fractures", "find_fronts", "front_positions", "classify_motion", "check_outlines", "map_ice", "draw_outlines"),
    *("fracture_map", "ice_cover_map", "front_map", "plot_fronts", "plot_rift"),
}
"""The calls that use no direction of a velocity, and so need not notice that it was reprojected."""
