"""The catalogs, shipped and the user's own, and the intake readers that they name.

A catalog is code: its entries name Python objects that intake imports and calls, and templates that read environment
variables or unpickle text. intake's own switches do not guard all of that. So `check_catalog` accepts nothing but what
is listed here, and the catalog is built from the very text that was checked. It is a first line, not a proof: an
entry may still point at any file or address.
"""

import logging
import os
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, ClassVar, cast

import pystac
import xarray as xr
from intake.readers import datatypes
from intake.readers.entry import Catalog
from intake.readers.readers import BaseReader

from ..core import grid
from ..core._files import expand_home
from ..core._inputs.text import load_plain_yaml, read_yaml_file
from ..core._inputs.untrusted import assert_image, check_href, wrap_parse_errors
from ..core._inputs.urls import is_http
from ..errors import ParameterError, SearchError, join_names
from ..scenes.sensors import catalog_folder

log = logging.getLogger("ogive")

OWN_FOLDER = "OGIVE_CATALOGS"
"""The environment variable that names the folder of the user's catalogs; default `~/.ogive/catalogs`."""
READERS = (
    "ogive.catalog:StacItems",
    "ogive.catalog:StacCube",
    "ogive.catalog:Velocity",
    "ogive.catalog:Mosaic",
    "ogive.catalog:RegionItems",
    "ogive.catalog:RegionMosaic",
    "ogive.catalog:RegionGlaciers",
    "intake.readers.readers:GeoPandasReader",
)
DATATYPES = tuple(
    f"intake.readers.datatypes:{name}" for name in ("STACJSON", "Zarr", "GeoJSON", "GeoPackage", "Shapefile", "TIFF")
)
OUTPUTS = ("pystac:ItemCollection", "xarray:Dataset", "geopandas:GeoDataFrame")
_LEVELS = {
    "catalog": {"version", "metadata", "user_parameters", "aliases", "data", "entries"},
    "data": {"datatype", "kwargs", "metadata", "user_parameters"},
    "entries": {"reader", "output_instance", "kwargs", "metadata", "user_parameters"},
}


def own_folder() -> Path:
    """Return the folder of the user's own catalogs; it need not be there."""
    return Path(expand_home(os.environ.get(OWN_FOLDER) or "~/.ogive/catalogs"))


def catalog_files() -> dict[str, Path]:
    """Return shipped catalogs and the user's own, by name.

    Raises
    ------
    SearchError
        One of the user's has the name of a shipped one.
    """
    shipped, own = _list_catalogs(catalog_folder()), _list_catalogs(own_folder())
    if both := sorted(set(shipped) & set(own)):
        raise SearchError(f"catalogs in {own_folder()}", rule="need names of their own", value=both, fix="rename them")
    return shipped | own


def _list_catalogs(folder: Path) -> dict[str, Path]:
    """Return the catalogs in a folder by name. One that cannot be read, as a home on a compute node, has none."""
    try:
        return {file.stem: file for file in sorted(folder.iterdir()) if file.match("*.yaml")}
    except (FileNotFoundError, NotADirectoryError):
        return {}
    except OSError as error:
        text = "%s: cannot be read (%s), so its catalogs are left out; get access, or set %s to another folder"
        log.warning(text, folder, error.strerror, OWN_FOLDER)
        return {}


def open_catalog(name_or_path: str | Path | None = None, /, **parameters: str | float | Path) -> Catalog:
    """Open an intake-2 catalog after checking that it names nothing but known readers; also `og.catalog(...)`.

    Parameters
    ----------
    name_or_path : str or Path, optional
        `stac` or `products` (shipped), one of the user's folder by its name, or the path of a YAML file on this
        machine. Addresses are not accepted. By default all shipped ones and all of the user's folder as one.
    **parameters
        Values for parameters of the catalog.

    Returns
    -------
    intake.readers.entry.Catalog
        `list(cat)` shows the public entries, `cat[name].read()` reads one.

    Raises
    ------
    SearchError
        No such catalog, or one that names code, templates or fields outside the allowed lists, or two catalogs that
        give one name to different things.
    ParameterError
        The catalog has no such parameter, or it has another type.

    Notes
    -----
    Only local catalogs with known readers are accepted. In a catalog of your own:

    * `aliases` are the names, which must be unique. `data` says where things are, and `entries` how to read them.
    * The readers are `Velocity`, `Mosaic`, `StacItems`, `StacCube`, `RegionItems`, `RegionMosaic` and `RegionGlaciers`
      in `ogive.catalog`, and `intake.readers.readers:GeoPandasReader` for outlines. `StacCube` takes the arguments of
      `open_cube` under `load:`.
    * A parameter must have the type of its default. Restrict it with `metadata: {user_parameters: {year: {from: 2015,
      to: 2024}}}` or `one_of`.
    * `metadata: {collections: [...]}` in an archive's `data` tells `--check` which collections to try.

    `og.catalog(region_output="alps")["region"].read()` returns the items of the run in the folder `alps`; a bucket's
    URL works too. Pass them to `odc.stac.load`, or to `stackstac.stack` with `epsg=` and `resolution=`.
    `.read(collection="units")` returns an item for each tile or path and row instead, with its status and its store of
    matches. Other STAC tools open `alps/stac/catalog.json`. Its links are relative, so the output can be copied.

    A sheet has at most 4096 x 4096 cells. Its files are `cogs/2021_r00c01_v.tif` and so on, or `cogs/2021_v.tif` if the
    mosaic fits on one sheet.

    Empty cells are NaN, but 0 in `count` and `months`, and 255 in `quality`.

    Overviews are for viewing: they include the rim around the outlines, and average `v` itself rather than its
    components.

    The mosaics of `itslive-annual` cover 1985 to 2024. `RGI14A` includes regions 13 and 15, and region 16 has none.
    They are version 2.1. An address in `itslive_mosaics` that lacks "v2.1" is taken for version 2, whose file names
    differ.

    Examples
    --------
    >>> sorted(open_catalog("products"))
    ['itslive-annual', 'itslive-cube', 'itslive-cubes', 'itslive-mosaic', 'region', 'region-glaciers',
     'region-mosaic', 'rgi60', 'rgi70']
    """
    files = catalog_files()
    if name_or_path is None:
        doc = _merge_catalogs({key: _document(path) for key, path in files.items()})
        name = "all catalogs"
    else:
        path = files.get(str(name_or_path)) or Path(expand_home(name_or_path))
        if not path.is_file():
            fix = f"use one of {sorted(files)} or the path of a YAML file"
            raise SearchError(f"catalog {str(name_or_path)!r}", rule="must be a file on this machine", fix=fix)
        doc = _document(path)
        name = str(path)
    with wrap_parse_errors(f"catalog {name}", SearchError):
        doc = {**doc, "user_parameters": _override_defaults(doc["user_parameters"], parameters, _choices(doc))}
        if "v2.1" not in str(parameters.get("itslive_mosaics", "v2.1")).lower():
            _name_mosaics_of_version_2(doc)
        # Again: values given here may be templates, too.
        check_catalog(doc, name)
        return Catalog.from_dict(doc)


def _name_mosaics_of_version_2(doc: dict[str, Any]) -> None:
    """Give the files of ITS_LIVE's mosaics in a catalog the ending that they have in version 2."""
    for name in doc["data"].keys() & {"itslive-mosaic-files", "itslive-annual-files"}:
        arguments = doc["data"][name]["kwargs"]
        arguments["url"] = arguments["url"].replace("_V02.1", "_v02")


def _document(path: Path) -> dict[str, Any]:
    """Read and check a catalog."""
    try:
        doc = load_plain_yaml(read_yaml_file(path))
    except (ValueError, OSError) as error:
        fix = getattr(error, "fix", "") or "correct the file"
        raise SearchError(f"catalog {path}", rule="must be plain YAML", value=error, fix=fix) from error
    with wrap_parse_errors(f"catalog {path}", SearchError):
        check_catalog(doc, str(path))
    checked: dict[str, Any] = doc
    return checked


def _merge_catalogs(docs: Mapping[str, dict[str, Any]]) -> dict[str, Any]:
    """Merge several catalogs into one; a name that two of them use must mean one thing."""
    levels = ("user_parameters", "aliases", "data", "entries")
    united: dict[str, Any] = {"version": 2, "metadata": {"user_parameters": {}}, **{level: {} for level in levels}}
    # Users may have called their own things "region" before ogive shipped such names; theirs prevail.
    shipped = docs.get("products", {})
    yielding = {(level, key) for level in levels for key in shipped.get(level, ()) if key.startswith("region")}
    for name, doc in docs.items():
        for level in levels:
            both = [key for key in doc[level] if key in united[level] and united[level][key] != doc[level][key]]
            both = [key for key in both if (level, key) not in yielding]
            if doc is not shipped:
                yielding -= {(level, key) for key in doc[level]}
            if both:
                raise SearchError(f"catalog {name}", rule=f"must not take {level} of others", value=both, fix="rename")
            united[level] |= doc[level]
        united["metadata"]["user_parameters"] |= _choices(doc)
    return united


def _choices(doc: Mapping[str, Any]) -> dict[str, Any]:
    """Return a catalog's descriptions of the values that its parameters may have."""
    metadata = doc["metadata"]
    choices = metadata.get("user_parameters") if isinstance(metadata, dict) else None
    return choices if isinstance(choices, dict) else {}


def _override_defaults(
    defaults: Mapping[str, Any], values: Mapping[str, Any], choices: Mapping[str, Any]
) -> dict[str, Any]:
    """Return parameters with some defaults replaced; intake would take any name, any type and any value."""
    given = {key: str(value) if isinstance(value, Path) else value for key, value in values.items()}
    for key, value in given.items():
        if key not in defaults:
            raise ParameterError(f"catalog parameter {key!r}", rule=f"must be one of {sorted(defaults)}")
        number = isinstance(defaults[key], int | float)
        if isinstance(value, bool) or not isinstance(value, int | float if number else str):
            kind = "a number" if number else "a text"
            raise ParameterError(f"catalog parameter {key!r}", rule=f"must be {kind}", value=repr(value))
        if key in choices and choices[key].get("at") not in given:
            _assert_there(key, value, **choices[key])
    return {**defaults, **given}


def _assert_there(key: str, value: str | float, one_of: Any = (), instead: Any = None, **span: Any) -> None:
    """Refuse a value that a catalog has nothing for, as it would stand in an address: 2019.0 is no year there."""
    if str(value) not in map(str, one_of or range(span["from"], span["to"] + 1)):
        rule = f"must be one of {', '.join(map(str, one_of))}" if one_of else f"must be {span['from']} to {span['to']}"
        fix = (instead or {}).get(value, "")
        raise ParameterError(f"catalog parameter {key!r}", rule=rule, value=repr(value), fix=fix)


def check_catalog(doc: Any, name: str) -> None:
    """Refuse a catalog that names anything outside our lists.

    Parameters
    ----------
    doc : parsed YAML
    name : str
        What to call the catalog in the error.

    Raises
    ------
    SearchError
        Lists everything that was refused.
    """
    if not isinstance(doc, dict) or doc.get("version") != 2 or not _LEVELS["catalog"] <= set(doc):
        needs = ", ".join(sorted(_LEVELS["catalog"]))
        raise SearchError(
            f"catalog {name}", rule=f"must be an intake catalog of version 2 with {needs}", fix="add them"
        )
    wrong = [level for level in ("aliases", "data", "entries", "user_parameters") if not isinstance(doc[level], dict)]
    if wrong:
        raise SearchError(f"catalog {name}", rule="must map names to values", value=wrong, fix="correct them")
    # 1. Whatever intake would stumble over on use.
    entries = [(level, f"{level} {key!r}", entry) for level in ("data", "entries") for key, entry in doc[level].items()]
    lacking = [
        f"{name}: {field}"
        for level, name, entry in entries
        if isinstance(entry, dict)
        for field in sorted(_LEVELS[level] - set(entry))
    ]
    if lacking:  # intake would only fail on use, with an AttributeError
        raise SearchError(
            f"catalog {name}", rule="lacks fields", value=join_names(lacking), fix="add them, empty ones too"
        )
    circular = [
        key for key, entry in doc["entries"].items() if key in doc["data"] and f"{{data({key})}}" in _strings(entry)
    ]
    if circular:  # intake would look for the data in the entry, and for the entry in the data
        fix = f"call the data {circular[0]}-data"
        raise SearchError(f"catalog {name}", rule="needs two names for an entry and its data", value=circular, fix=fix)
    # 2. Code outside the lists: named in a field,
    bad = sorted(str(key) for key in set(doc) - _LEVELS["catalog"])
    # intake would make objects of them; those of the whole catalog are plain values.
    bad += [
        f"{name}: user_parameters" for _, name, entry in entries if isinstance(entry, dict) and entry["user_parameters"]
    ]
    for level, place, entry in entries:
        if not isinstance(entry, dict):
            bad.append(place)
            continue
        bad += [f"{place}: {extra}" for extra in sorted(map(str, set(entry) - _LEVELS[level]))]
        field, allowed = ("datatype", DATATYPES) if level == "data" else ("reader", READERS)
        bad += [] if entry.get(field) in allowed else [f"{place}: {field} {entry.get(field)!r}"]
        output = entry.get("output_instance", OUTPUTS[0])  # data entries have none
        bad += [] if output in OUTPUTS else [f"{place}: output_instance {output!r}"]
    # or hidden in a text.
    simple = {
        key for key, value in doc["user_parameters"].items() if value is None or isinstance(value, str | int | float)
    }
    bad += [f"user parameter {key!r}: not a plain value" for key in doc["user_parameters"] if key not in simple]
    references = {f"data({key})" for key in doc["data"]} | simple
    for text in _strings(doc):
        # `cls` and `func` are keys by which intake imports and calls what the value names.
        bad += [text] if text in ("cls", "func", "other_funcs") else []
        bad += [text for inside in re.findall(r"\{([^{}]*)\}", text) if inside.strip() not in references]
        bad += [text] if "{{" in text or "{%" in text else []
    if bad:
        fix = "remove them; a catalog is code, so open only those that you trust"
        raise SearchError(
            f"catalog {name}", rule="names code outside the allowed lists", value=join_names(bad), fix=fix
        )


def _strings(node: Any) -> Iterator[str]:
    """Yield every string of a parsed YAML document, keys included; regular expressions in `metadata` are only data."""
    if isinstance(node, str):
        yield node
    elif isinstance(node, dict):
        for key, value in node.items():
            yield str(key)
            yield from () if key == "metadata" else _strings(value)
    elif isinstance(node, list):
        for value in node:
            yield from _strings(value)


class StacItems(BaseReader):  # type: ignore[misc]
    """intake reader: a STAC endpoint -> `pystac.ItemCollection`, through `ogive.search`."""

    implements: ClassVar = {datatypes.STACJSON}
    imports: ClassVar = {"pystac_client"}
    output_instance = "pystac:ItemCollection"

    def _read(self, data: Any, aoi: Any = None, **query: Any) -> pystac.ItemCollection:
        from ..scenes.search import search

        return search(aoi, source=data.url, **query)


class StacCube(BaseReader):  # type: ignore[misc]
    """intake reader: a STAC endpoint -> lazy cube, through `ogive.search` and `ogive.cube.open_cube`.

    `load` holds the arguments of `open_cube` (band, resolution ...); the rest is the query.
    """

    implements: ClassVar = {datatypes.STACJSON}
    imports: ClassVar = {"pystac_client", "odc.stac"}
    output_instance = "xarray:Dataset"

    def _read(self, data: Any, load: dict[str, Any] | None = None, **query: Any) -> xr.Dataset:
        from ..cube import open_cube

        items = StacItems(data).read(**query)
        return open_cube(items, **(load or {}))


class Velocity(BaseReader):  # type: ignore[misc]
    """intake reader: a store of ogive, or a cube of ITS_LIVE, through `ogive.open_velocity`."""

    implements: ClassVar = {datatypes.Zarr}
    imports: ClassVar = {"zarr"}
    output_instance = "xarray:Dataset"

    def _read(self, data: Any, partial: bool = False) -> xr.Dataset:
        from ..store import open_velocity

        return open_velocity(data.url, partial=partial)


class Mosaic(BaseReader):  # type: ignore[misc]
    """intake reader: a velocity mosaic of ITS_LIVE, one GeoTIFF for each variable, read where and when it is asked for.

    The address lacks `_vx.tif`. Dimensions (y, x), [meter/year], NaN where there is nothing.
    """

    implements: ClassVar = {datatypes.TIFF}
    imports: ClassVar = {"rioxarray"}
    output_instance = "xarray:Dataset"

    def _read(self, data: Any, variables: tuple[str, ...] = ("vx", "vy", "v")) -> xr.Dataset:
        import rioxarray

        bands = {}
        for name in variables:
            href = check_href(f"{data.url}_{name}.tif", f"mosaic {data.url}")
            # By GDAL's own name for it, or rasterio would look for keys of AWS at every opening.
            href = f"/vsicurl/{href}" if is_http(href) else href
            assert_image(href)
            # One file with one band is one array.
            band = cast(xr.DataArray, rioxarray.open_rasterio(href, chunks={}, masked=True))
            bands[name] = band.isel(band=0, drop=True)
        box = grid.geobox_of(next(iter(bands.values())))
        units = {"units": "meter/year", "grid_mapping": "mapping"}
        mosaic = {name: (("y", "x"), band.data, units) for name, band in bands.items()}
        return xr.Dataset(mosaic, grid.georeference(box))
