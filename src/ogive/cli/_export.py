"""The command that writes a store in another format, or as a map."""

import re
from pathlib import Path
from typing import Annotated, Any

import typer

from ..errors import ParameterError
from ._shell import StorePath, aside, console

_MAP_OPTIONS = ("when", "clip")
_OPTIONS = {
    **dict.fromkeys((".tif", ".tiff"), (*_MAP_OPTIONS, "all_dates")),
    ".gpkg": (*_MAP_OPTIONS, "all_dates", "spacing"),
    **dict.fromkeys((".png", ".pdf", ".svg"), (*_MAP_OPTIONS, "background")),
    **dict.fromkeys((".nc", ".csv", ".parquet", ".zarr"), ("when", "all_dates")),
}
"""The options that each kind of file takes."""


def export(
    path: StorePath,
    output: Annotated[
        Path, typer.Argument(help="*.tif, *.gpkg, *.nc, *.csv, *.parquet, *.zarr (ITS_LIVE), *.png, *.pdf or *.svg")
    ],
    variable: Annotated[str, typer.Option(help="Variable of a GeoTIFF.")] = "v",
    when: Annotated[
        str | None, typer.Option(help="Of a map: date, month, year, start/end or position; default: all times.")
    ] = None,
    overwrite: Annotated[bool, typer.Option("--overwrite", help="Replace an existing file.")] = False,
    all_dates: Annotated[bool, typer.Option("--all-dates", help="Every date in one GeoTIFF or GeoPackage.")] = False,
    clip: Annotated[Path | None, typer.Option(help="Outlines or mask image: keep only the cells inside.")] = None,
    spacing: Annotated[float | None, typer.Option(help="Distance between the vectors of a GeoPackage [m].")] = None,
    background: Annotated[Path | None, typer.Option(help="Image under the map of a figure.")] = None,
) -> None:
    """Write a store as GeoTIFF, GeoPackage, netCDF, point table, ITS_LIVE Zarr or figure, by the suffix."""
    from .. import export as out

    suffix = output.suffix.lower()
    if suffix not in _OPTIONS:
        rule = "must end in .tif, .nc, .csv, .parquet or .zarr, in .gpkg, or for a figure in .png, .pdf or .svg"
        raise ParameterError("output", rule=rule, value=output.name, fix="change its suffix")
    given: dict[str, Any] = {"when": _read_when(when), "all_dates": all_dates or None, "clip": clip}
    given |= {"spacing": spacing, "background": background}
    options: dict[str, Any] = {name: value for name, value in given.items() if value is not None}
    for name in options.keys() - set(_OPTIONS[suffix]):
        fix = f"leave it out, or write {', '.join(kind for kind in _OPTIONS if name in _OPTIONS[kind])}"
        raise ParameterError(f"--{name.replace('_', '-')}", rule=f"does not apply to {suffix}", fix=fix)
    velocity: Any = path  # each function opens the store of a run that it needs
    match suffix:
        case ".tif" | ".tiff":
            out.to_geotiff(velocity, output, variable=variable, overwrite=overwrite, **options)
        case ".gpkg":
            out.to_geopackage(velocity, output, overwrite=overwrite, **options)
        case ".png" | ".pdf" | ".svg":
            from .. import view

            if output.exists() and not overwrite:
                raise ParameterError(str(output), rule="exists", fix="choose another name, or use --overwrite")
            view.speed_map(velocity, path=output, **options)
        case _:
            if when is not None:
                aside(f"--when is for maps: {output} gets all dates")
            writers: dict[str, Any] = {".nc": out.to_netcdf, ".zarr": out.to_itslive}
            writers.get(suffix, out.to_points)(velocity, output, overwrite=overwrite)
    console.print(f"{output}: written", markup=False, soft_wrap=True)


def _read_when(when: str | int | None) -> str | int | None:
    """Tell a position from a date: a number is a position, unless it is a year or a date without separators.

    Examples
    --------
    >>> [_read_when(text) for text in ("3", "-1", "2019", "20190714", "2019-07")]
    [3, -1, '2019', '20190714', '2019-07']
    """
    is_position = re.fullmatch(r"[-+]?\d+", str(when)) and not re.fullmatch(r"(19[7-9]\d|20\d\d)(\d{4})?", str(when))
    return int(str(when)) if is_position else when
