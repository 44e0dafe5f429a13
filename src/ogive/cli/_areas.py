"""The commands for means over places and for changes, on a store or on the folder of a run."""

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from ..core._runtime.words import format_count
from ..errors import ParameterError
from ._shell import Json, aside, console, show_table

if TYPE_CHECKING:
    import geopandas as gpd

_PLACES = (
    "A vector file, or 'FILE|layername=NAME'; a CSV of vertices; west,south,east,north; "
    "or points as 'x,y x,y ...', which are a polygon if they close."
)
_FIGURES = (".png", ".pdf", ".svg")
_MOST_ROWS, _MOST_PANELS = 60, 6
"""The most rows in the terminal, and the most panels in a figure. Files and JSON hold all."""

SourceArgument = Annotated[str, typer.Argument(help="The folder of a run, or a series or velocity store: path or URL.")]
Table = Annotated[Path | None, typer.Option("--output", "-o", help="Table to write: .csv, .gpkg or .parquet.")]
Picture = Annotated[Path | None, typer.Option(help="Figure to write: .png, .pdf or .svg.")]
Names = Annotated[str | None, typer.Option(help="Column with the names; default: rgi_id, name or id.")]
Crs = Annotated[str | None, typer.Option(help="Coordinate system of places that name none: EPSG:32632")]
Cover = Annotated[float, typer.Option(help="Least covered share of a place and of a period's days, 0 to 1.")]
Overwrite = Annotated[bool, typer.Option("--overwrite", help="Replace existing files.")]


def areas(
    source: SourceArgument,
    places: Annotated[str, typer.Argument(help=_PLACES)],
    output: Table = None,
    every: Annotated[
        str | None, typer.Option(help="year, month or a pandas offset; default: each time step of the series.")
    ] = None,
    figure: Picture = None,
    names: Names = None,
    crs: Crs = None,
    min_cover: Cover = 0.5,
    overwrite: Overwrite = False,
    as_json: Json = False,
) -> None:
    """Average the velocity of glaciers, polygons, lines or gates through time, with its error and covered share."""
    from .. import view
    from ..areas import mean, read_places, table
    from ..areas._write import TABLE_SUFFIXES
    from ..core import grid
    from ..run._html.areas import have_values
    from ..scenes._places.features import parse_places
    from ..store._runs import open_source

    _check_target("--output", output, TABLE_SUFFIXES, overwrite, places)
    _check_target("--figure", figure, _FIGURES, overwrite, places)
    dataset = open_source(source, "series")
    shapes = parse_places(places)
    rows = table(dataset, shapes, every=every, names=names, crs=crs, min_cover=min_cover)
    if figure is not None:
        frame = read_places(shapes, grid.geobox_of(dataset), names=names, crs=crs)
        measured = frame[have_values(frame, rows)]
        if measured.empty:
            raise ParameterError("--figure", rule="needs a place with a mean", fix="lower --min-cover, or omit it")
        means = mean(dataset, measured.iloc[:_MOST_PANELS], every=every, names="name", min_cover=min_cover)
        view.plot_series(means, path=figure)
        aside(f"{figure}: written, with {means.sizes['name']} of {format_count(len(frame), 'place')}")
    _deliver("Means", rows, output, as_json)
    if rows["v"].isna().all():
        aside(f"No mean: the largest cover is {rows['cover'].max():.2f}, and --min-cover is {min_cover:g}.")


def change(
    source: SourceArgument,
    before: Annotated[str, typer.Argument(help="2019, 2019-07, or 2019-06-01/2019-09-01 without its last day.")],
    after: Annotated[str, typer.Argument(help="The later period, likewise.")],
    places: Annotated[str | None, typer.Option(help=_PLACES)] = None,
    output: Table = None,
    geotiff: Annotated[Path | None, typer.Option("--map", help="GeoTIFF of the change to write: .tif")] = None,
    figure: Picture = None,
    names: Names = None,
    crs: Crs = None,
    min_cover: Cover = 0.5,
    overwrite: Overwrite = False,
    as_json: Json = False,
) -> None:
    """Compute the change of velocity between two periods with its significance, as a map and for each place."""
    from .. import areas as means
    from .. import view
    from ..areas._write import TABLE_SUFFIXES
    from ..export import to_geotiff
    from ..run._html.areas import describe_change
    from ..run._steps.areas import CHANGE_BANDS
    from ..scenes._places.features import parse_places
    from ..store._runs import open_source

    if places is None and (output is not None or as_json):
        fix = "add --places FILE; --map writes the change of every cell"
        raise ParameterError("--json" if output is None else "--output", rule="is for a table of places", fix=fix)
    _check_target("--output", output, TABLE_SUFFIXES, overwrite, places)
    _check_target("--map", geotiff, (".tif", ".tiff"), overwrite, places)
    _check_target("--figure", figure, _FIGURES, overwrite, places)
    dataset = open_source(source, "series")
    rows = None
    if places is not None:
        rows = means.change_table(
            dataset, parse_places(places), before=before, after=after, names=names, crs=crs, min_cover=min_cover
        )
    if rows is None or geotiff is not None or figure is not None:
        cells = means.change(dataset, before, after, min_cover=min_cover).compute()
        (aside if as_json else typer.echo)(describe_change(cells))
        if figure is not None:
            view.difference_map(cells, outlines=rows, path=figure)
            aside(f"{figure}: written")
        if geotiff is not None:
            to_geotiff(cells, geotiff, variable=CHANGE_BANDS, overwrite=overwrite)
            aside(f"{geotiff}: written")
    if rows is not None:
        _deliver("Change", rows, output, as_json)


def _check_target(option: str, path: Path | None, suffixes: Sequence[str], overwrite: bool, places: str | None) -> None:
    """Refuse a file that cannot be written, before anything is computed."""
    from ..scenes._places.files import split_layers

    if path is None:
        return
    if path.suffix.lower() not in suffixes:
        raise ParameterError(option, rule=f"must end in {', '.join(suffixes)}", value=str(path))
    if not path.parent.is_dir():
        raise ParameterError(option, rule="its folder must exist", value=str(path.parent), fix="make it")
    if path.is_dir() or (places is not None and path.resolve() == Path(split_layers(places)[0]).resolve()):
        raise ParameterError(option, rule="is a folder or an input", value=str(path), fix="choose another name")
    if path.exists() and not overwrite:
        raise ParameterError(option, rule="exists", value=str(path), fix="choose another name, or --overwrite")


def _deliver(title: str, rows: "gpd.GeoDataFrame", output: Path | None, as_json: bool) -> None:
    """Write a table, and print it."""
    import pandas as pd

    from ..areas import write_table
    from ..run._html.areas import readable_table

    if output is not None:
        write_table(rows, output, overwrite=True)
    if as_json:
        show_table(console, title, pd.DataFrame(rows.drop(columns="geometry")), True)
    else:
        # Of a regional file, the few outlines on the grid would else be lost among the others.
        shown = rows if len(rows) <= _MOST_ROWS else rows[rows["cover"] > 0].head(_MOST_ROWS)
        part = f": {len(shown)} of {len(rows)} rows; --output writes all" if len(shown) < len(rows) else ""
        show_table(console, title + part, readable_table(shown), False)
    if output is not None:
        aside(f"{output}: written")
