"""`open_foreign`: detect the layout of a file and call its reader."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import xarray as xr

from .._advice import advise
from ..core._attrs import ESTIMATOR
from ..core._dates import list_dates
from ..core._files import expand_home
from ..core._inputs.untrusted import wrap_parse_errors
from ..core._inputs.urls import strip_secrets
from ..errors import StoreError
from . import _ticoi_files
from ._cf import name_axes, read_component
from ._cube_files import is_cube, open_cube
from ._file_names import component_in
from ._granules import open_granules
from ._grids import projection_of
from ._nisar.goff import open_goff
from ._nisar.goff_file import is_nisar
from ._own_exports import is_marked, is_other_result, is_saved, open_other_result, open_saved
from ._own_rasters import is_own_maps, open_own_maps
from ._point_tables import open_point
from ._readings import NOTHING, UNDERSTOOD, Given, open_geotiff, open_raw, read_lengths
from ._velocity_maps import has_maps, is_geotiff, is_map, open_maps
from ._zeros import mask_zeros


def open_foreign(path: Any, given: Given = NOTHING, *, partial: bool = False, store: Any = None) -> xr.Dataset:
    """Open what others made or saved: a file, a store, a URL, or a list of image pairs or velocity maps.

    Parameters
    ----------
    path : path, URL or list of paths
    given : Given
        What the caller says of it.
    partial : bool
        Open a copy of a store that was not finished, too.
    store : zarr's store, optional
        What reads the path, if the caller has it already.

    Raises
    ------
    StoreError
        The layout is not understood, or the file cannot be read or does not say what its numbers mean.
    GridError
        No coordinate system, or uneven coordinates.
    ParameterError
        An argument that is not needed, or cannot be understood.
    """
    with wrap_parse_errors(strip_secrets(str(path))[:200], StoreError):
        paths = [expand_home(str(p)) for p in (path if isinstance(path, list | tuple) else [path])]
        if not paths:
            raise StoreError("paths", rule="needs at least one file", value=0)
        opened = mask_zeros(_open(paths, given, partial, store), strip_secrets(paths[0]))
        if "projection" in opened.attrs or "mapping" not in opened.variables:
            return opened
        # The components of a file lie along its own axes; a reprojection from here on must not go unnoticed.
        return opened.assign_attrs(projection=str(opened["mapping"].attrs.get("spatial_epsg", "")))


def _open(paths: list[str], given: Given, partial: bool, store: Any) -> xr.Dataset:
    name = paths[0]
    if is_nisar(name):
        given._replace(dem=None).assert_unneeded(name)
        return open_goff(paths, given.dem)
    given.assert_unneeded(name, ("dem",))
    if is_geotiff(name):
        if len(paths) > 1 or component_in(Path(name).stem):
            return open_maps(paths, given)
        if is_own_maps(bands := open_geotiff(name)):
            return open_own_maps(bands, name, given)
        estimator = {ESTIMATOR: bands.attrs[ESTIMATOR]} if ESTIMATOR in bands.attrs else {}
        return open_maps(paths, given).assign_attrs(estimator)
    if Path(name).suffix.lower() in (".csv", ".parquet", ".gpkg"):
        given.assert_unneeded(name, ("dates",))
        return open_point(name, given)
    raw = name_axes(open_raw(name, store))
    if "img_pair_info" in raw.variables:
        given.assert_unneeded(name, ("dates",))
        return open_granules(paths, given)
    if len(paths) == 1 and is_other_result(raw):
        given.assert_unneeded(name)
        return open_other_result(raw, name, partial=partial)
    if len(paths) == 1 and is_saved(raw) and not _is_pair(raw, name, given):
        return open_saved(raw, name, given, partial=partial)
    for understands, opens in _LAYOUTS.items():
        if len(paths) == 1 and understands(raw):
            given.assert_unneeded(name, ("dates",))
            return opens(raw, name, given).assign_attrs(projection_of(raw, given.crs) | read_lengths(raw))
    if is_map(raw) or (has_maps(raw, given) and not is_marked(raw)):
        return open_maps(paths, given)
    raise _not_understood(raw, paths)


def _not_understood(raw: xr.Dataset, paths: list[str]) -> StoreError:
    """Return the error that says what a file lacks to be a velocity."""
    names = sorted(map(str, raw.data_vars))
    contents = f"dimensions {dict(raw.sizes)}, variables {', '.join(names[:12]) or 'none'}"
    lost = [n for n in ("vx", "vy") if n not in names]
    if len(paths) > 1 and not lost:
        rule = "must be a single map to be opened in a list"
        fix = "open each file for itself; " + advise("{ogive.fuse} joins pairs")
    elif not lost:
        rule = "has velocities, but no dates: acquisition_date_img1 and acquisition_date_img2, or time with time_bnds"
        fix = "save these variables, too, with their attributes"
    elif others := [n for n in names if read_component(n, raw[n].attrs) == "vx" and n[:2] != "vx"]:
        rule = f"must have {others[0]} on the axes x and y of a map projection, and at most one of time"
        fix = "select one level, or project the velocities, and save them again"
    elif len(lost) == 1 or "v" in names:
        rule = f"has no {' and no '.join(lost)}"
        fix = "save vx and vy together, or open it with xarray"
    else:
        rule = "is not an ogive store, nor a velocity of a known layout"
        fix = f"choose another path; understood are {UNDERSTOOD}"
    return StoreError(paths[0], rule=rule, value=contents, fix=fix)


def _is_pair(raw: xr.Dataset, name: str, given: Given) -> bool:
    """Test whether a saved map is that of a pair, because the caller or the name of the file says its dates."""
    if "vx" not in raw or raw["vx"].ndim != 2 or not is_map(raw):
        return False
    timed = {"mid_date", "time"} & set(raw.variables)
    return given.dates is not None or (not timed and len(list_dates(Path(name).name)) == 2)


_LAYOUTS: dict[Callable[[xr.Dataset], bool], Callable[[xr.Dataset, str, Given], xr.Dataset]] = {
    _ticoi_files.is_velocity: _ticoi_files.open_velocity,
    _ticoi_files.is_displacement: _ticoi_files.open_displacement,
    is_cube: open_cube,
}
"""The layouts of single files: a function that recognises each, and the function that opens it."""
