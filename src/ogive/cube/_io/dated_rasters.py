"""The inputs of `open_stack`: files, folders, patterns and STAC items to a list of dated rasters.

A file is described by its header, an item by its projection and raster fields. No pixel is read.
"""

import glob
import logging
import math
import os
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any

import pyproj
import pystac
import rasterio
from odc.geo.geobox import GeoBox
from rasterio.session import DummySession

from ... import limits
from ..._advice import advise
from ...core._files import expand_home
from ...core._inputs.untrusted import check_href, wrap_parse_errors
from ...core._inputs.urls import is_url, strip_secrets
from ...core._runtime.retries import BUSY_FIX, BusyError, Retries
from ...core._runtime.words import format_count
from ...errors import ItemError, ParameterError, ReadError, SearchError, join_names
from ...scenes import _acquisitions, _assets, sensors
from ...scenes._files import layers
from ...scenes._files.dates import Dates
from ...scenes._files.drivers import MissingDriverError
from ...scenes._remote import signing
from ...scenes._remote.signing import Sign, needs_payment_consent
from .assets import Asset, check_asset_href
from .environment import read_environment
from .hedging import hedge
from .quantities import QuantityFile
from .rasters import open_raster
from .read import READ_ERRORS, is_transient, requester_pays_error
from .refusals import detect_refusal

log = logging.getLogger("ogive")

_GEOTIFF_SUFFIXES = (".tif", ".tiff")
_DEFAULT_ASSETS = ("dem", "data", "elevation")
"""Asset keys of ArcticDEM and REMA, of Copernicus DEM and 3DEP, and of NASADEM."""
_NO_GRID = GeoBox.from_bbox((0, 0, 1, 1), "EPSG:4326", shape=(1, 1))
"""A placeholder for the grid of a file whose header is still to be read."""


@dataclass(frozen=True)
class DatedRaster:
    """One time step of a stack.

    `vertical_crs` is the name of its height system, or "" if it declares none. `is_8_bit` marks a file of unscaled
    bytes, as pictures are.
    """

    file: QuantityFile
    time: datetime
    vertical_crs: str
    sign: Sign | None
    is_8_bit: bool = False


def list_rasters(sources: Any, dates: Any, band: int | str | None, sign: Sign | str | None) -> list[DatedRaster]:
    """Describe and date all rasters of some sources; parameters as in `open_stack`."""
    inputs = list_inputs(sources)
    entries = [entry for source in inputs for entry in expand_source(source)]
    if not entries:
        raise SearchError("sources", rule="must hold at least one raster", value=0, fix="name files, or a folder")
    folder = date_folder(inputs, entries)
    calendars = list_calendars(dates, folder, entries, is_explicit=not any(map(is_listing, inputs)))
    return [
        _from_item(entry, calendar, band, sign)
        if isinstance(entry, pystac.Item)
        else _from_file(entry, scene_id, calendar, band, sign)
        for entry, scene_id, calendar in zip(entries, name_entries(entries), calendars, strict=True)
    ]


def list_inputs(sources: Any) -> list[Any]:
    """Return one source or several as a list, after checking their types."""
    is_single = isinstance(sources, str | os.PathLike | pystac.Item) or not isinstance(sources, Iterable)
    inputs = [sources] if is_single else list(sources)
    for source in inputs:
        if not isinstance(source, str | os.PathLike | pystac.Item):
            rule = "must be files, folders, patterns or STAC items"
            raise ParameterError("sources", rule=rule, value=type(source).__name__, fix="'dems/*_dem.tif'")
    return inputs


def is_listing(source: Any) -> bool:
    """Check whether a source is a folder or a pattern."""
    if isinstance(source, pystac.Item) or is_url(source):
        return False
    path = Path(expand_home(source))
    return path.is_dir() or (not path.exists() and glob.escape(str(path)) != str(path))


def expand_source(source: Any) -> Sequence[str | pystac.Item]:
    """Return the items, URLs or absolute paths that one source stands for."""
    if isinstance(source, pystac.Item):
        return [source]
    if is_url(source):
        return [check_href(source, "sources")]
    path = Path(expand_home(source)).absolute()
    if path.is_dir():
        files = _geotiffs_in(path)
    elif is_listing(source):
        files = sorted(filter(Path.is_file, Path(path.anchor).glob(str(path.relative_to(path.anchor)))))
    else:
        files = [path] if path.is_file() else []
    if not files:
        fix = "check the path; files that are no GeoTIFF, or are named like masks, have to be listed one by one"
        raise SearchError(f"source {str(source)!r}", rule="must name at least one raster", value="none", fix=fix)
    return [check_href(str(file), "sources") for file in files]


def _geotiffs_in(folder: Path) -> list[Path]:
    """List the GeoTIFFs below a folder, without the masks, hillshades and orthoimages that come with DEMs."""
    files = list[Path]()
    skipped = list[str]()
    for count, path in enumerate(folder.rglob("*"), 1):
        limits.FOLDER.check(count, f"folder {folder}")
        if path.suffix.lower() not in _GEOTIFF_SUFFIXES or path.name.startswith(".") or not path.is_file():
            continue
        layer = layers.identify_layer(path.stem)
        is_picture = path.stem.lower().endswith(("shade", "shade_masked", "ortho", "browse"))
        if is_picture or (layer is not None and layer.kind != layers.HEIGHTS):
            skipped.append(path.name)
        else:
            files.append(path)
    if skipped:
        text = "folder %s: %d files are named like masks, quality layers or pictures, and are left out: %s"
        log.warning(text, folder, len(skipped), join_names(sorted(skipped)))
    return sorted(files)


def entry_path(entry: str | pystac.Item) -> Path:
    """Return the path by which an entry is looked up in `dates`."""
    return Path(entry.id if isinstance(entry, pystac.Item) else entry.partition("?")[0] if is_url(entry) else entry)


def name_entries(entries: Sequence[str | pystac.Item]) -> list[str]:
    """Name each raster by its id or its stem; equal stems get as many of their folders as it takes to differ."""
    paths = [entry_path(entry) for entry in entries]
    if repeated := [path for path, count in Counter(paths).items() if count > 1]:
        raise ParameterError("sources", rule="must name each raster once", value=repeated[0].name, fix="remove one")
    ids = [
        entry.id if isinstance(entry, pystac.Item) else path.stem for entry, path in zip(entries, paths, strict=True)
    ]
    for depth in range(1, max(len(path.parts) for path in paths) + 1):
        counts = Counter(ids)
        ids = ["/".join(path.parts[-depth:]) if counts[id_] > 1 else id_ for id_, path in zip(ids, paths, strict=True)]
    return ids


def date_folder(inputs: Sequence[Any], entries: Sequence[str | pystac.Item]) -> Path:
    """Return the folder that may hold a table of dates; the names of the folders below it may be dates."""
    local = [Path(entry).parent for entry in entries if isinstance(entry, str) and not is_url(entry)]
    if not local:
        return Path(os.devnull)
    paths = (Path(expand_home(source)).absolute() for source in inputs if not isinstance(source, pystac.Item))
    return Path(os.path.commonpath([*local, *filter(Path.is_dir, paths)]))


def list_calendars(
    dates: Any, folder: Path, entries: Sequence[Any], *, is_explicit: bool, periods: bool = False
) -> list[Dates]:
    """Return the source of the date of each entry; `periods` as in `Dates`."""
    if isinstance(dates, str) or hasattr(dates, "items") or not isinstance(dates, Iterable):
        return [Dates(dates, folder, periods=periods)] * len(entries)
    in_order = list(getattr(dates, "values", dates))
    if not is_explicit or len(in_order) != len(entries):
        raise ParameterError(
            "dates",
            rule="as a list, needs a list of as many files or items",
            value=f"{format_count(len(in_order), 'date')} for "
            f"{len(entries) if is_explicit else 'a folder or a pattern'}",
            fix="list the files one by one, or pass a mapping of names to dates",
        )
    return [
        Dates({entry_path(entry).name: date}, folder, periods=periods)
        for entry, date in zip(entries, in_order, strict=True)
    ]


def _from_file(href: str, scene_id: str, dates: Dates, band: int | str | None, sign: Sign | str | None) -> DatedRaster:
    path = entry_path(href)
    what = f"file {href.partition('?')[0] if is_url(href) else href}"
    if isinstance(band, str) and not band.isdecimal():
        raise ParameterError("band", rule="must be a number for files", value=repr(band), fix=advise("{band=1}"))
    time = dates.lookup(path) or dates.parse_name(path)
    signer = signing.signer(sign) if isinstance(sign, str) else sign
    asset = Asset(scene_id, href, _NO_GRID)
    if needs_payment_consent(href, signer):
        raise requester_pays_error(asset)
    # A local header includes its sidecar files (.aux.xml, .tfw); later reads ignore them.
    sidecars = {} if is_url(href) else {"GDAL_DISABLE_READDIR_ON_OPEN": "TRUE"}

    def describe(signed_href: str, address: str) -> DatedRaster:
        with open_raster(signed_href, address=address) as source:
            file = _describe_file(source, asset, None if band is None else int(band), what)
            is_8_bit = source.dtypes[0] in ("uint8", "int8") and (file.scale, file.offset) == (1, 0)
            return DatedRaster(file, time, _vertical_crs(source.crs.to_wkt()), signer, is_8_bit)

    def read_header(attempt: int) -> DatedRaster:
        with (
            read_environment(asset, signer, attempt) as signed,
            detect_refusal(signed.href),
            rasterio.Env(session=DummySession(), **sidecars),
        ):
            return hedge(signed.href, partial(describe, signed.href), kind="header")

    try:
        return Retries(what).call(read_header, lambda error: is_url(href) and is_transient(error, asset, signer))
    except (ItemError, MissingDriverError):
        raise
    except READ_ERRORS as error:
        cause = error
    # Not chained: the cause may show a signed address.
    text = strip_secrets(str(cause))
    if isinstance(cause, BusyError):
        raise ReadError(what, rule="must be readable", value=text, fix=BUSY_FIX, scene=scene_id, url=asset.url)
    raise ItemError(what, rule="must be a readable raster", value=text, fix="check it, or convert it to a GeoTIFF")


def _describe_file(source: Any, asset: Asset, band: int | None, what: str) -> QuantityFile:
    if not source.crs or source.transform.is_identity or source.transform.is_degenerate:
        raise ItemError(what, rule="needs a coordinate system and a transform", fix="add them with gdal_edit")
    if (band is None and source.count > 1) or (band is not None and not 1 <= band <= source.count):
        rule = f"has {source.count} bands, of which band= must choose one"
        raise ItemError(what, rule=rule, value=band, fix=f"pass a number from 1 to {source.count}")
    index = (band or 1) - 1
    if source.dtypes[index].startswith("complex"):
        raise ItemError(what, rule="must hold real numbers", value=source.dtypes[index], fix="save one component")
    if any(name.lower().endswith(".msk") for name in source.files):
        fix = "store its voids as nodata: gdalwarp -dstnodata -9999"
        raise ItemError(what, rule="has its mask in a separate .msk file, which is not read", fix=fix)
    return QuantityFile(
        asset.scene,
        asset.href,
        GeoBox(source.shape, source.transform, _assets.horizontal_crs(source.crs.to_wkt())),
        bands=(index + 1,),
        **_encoding(what, source.nodatavals[index], source.scales[index], source.offsets[index], source.units[index]),
    )


def _from_item(item: pystac.Item, dates: Dates, band: int | str | None, sign: Sign | str | None) -> DatedRaster:
    with wrap_parse_errors(f"item {item.id!r:.80}"):
        time = dates.lookup(entry_path(item)) or item.datetime or item.common_metadata.start_datetime
        if time is None:
            raise ItemError(
                f"item {item.id!r}", rule="needs a datetime", fix=advise("pass {dates=}", "leave the item out")
            )
        key, number = _assets.split_key(item, band if isinstance(band, str) else _default_asset(item))
        what = f"item {item.id!r}, asset {key!r}"
        fields = item.assets[key].extra_fields
        number = band if isinstance(band, int) else number
        bands = fields.get("raster:bands") or fields.get("bands") or [{}]
        if not (1 <= number <= len(bands) or (band != 0 and number == 0 and len(bands) == 1)):
            rule = f"has {len(bands)} bands, of which band= must choose one"
            raise ItemError(what, rule=rule, value=band, fix=advise("{band='$key.1'}", key=key))
        declared = {name.removeprefix("raster:"): value for name, value in (fields | bands[max(number - 1, 0)]).items()}
        sensorless = _without_sensor(item, key, time)
        file = QuantityFile(
            item.id,
            check_asset_href(item, key, _acquisitions.asset_href(sensorless, key)),
            sensors.file_geobox(sensorless, key),
            bands=(number or 1,),
            **_encoding(what, *(declared.get(name) for name in ("nodata", "scale", "offset", "unit"))),
        )
        sign = item.properties.get(signing.SIGNER_PROPERTY) if sign is None else sign
        wkt = fields.get("proj:wkt2") or item.properties.get("proj:wkt2")
        vertical_crs = _vertical_crs(wkt) if wkt else ""
        return DatedRaster(file, time, vertical_crs, signing.signer(sign) if isinstance(sign, str) else sign)


def _default_asset(item: pystac.Item) -> str:
    data_assets = [key for key, asset in item.assets.items() if "data" in (asset.roles or ())] or list(item.assets)
    keys = [key for key in _DEFAULT_ASSETS if key in item.assets][:1] or data_assets
    if len(keys) != 1:
        rule = "needs band= to choose an asset"
        raise ItemError(f"item {item.id!r}", rule=rule, value=join_names(item.assets), fix="pass one of these keys")
    return keys[0]


def _without_sensor(item: pystac.Item, key: str, time: datetime) -> pystac.Item:
    """Return one asset as an item of user-supplied files, whose grid and address follow no sensor's rules."""
    properties = {name: value for name, value in item.properties.items() if name.startswith("proj:")}
    assets = {key: item.assets[key].clone()}
    href = item.get_self_href()
    return pystac.Item(item.id, None, None, time, properties, href=href, collection="ogive-images", assets=assets)


def _encoding(what: str, nodata: Any, scale: Any, offset: Any, unit: Any) -> dict[str, Any]:
    """Validate how a raster stores its quantity, and return that as fields of `QuantityFile`."""
    scale = float(1 if scale is None else scale)
    offset = float(offset or 0)
    if scale == 0 or not math.isfinite(scale + offset):
        rule = "needs a finite scale other than 0, and a finite offset"
        raise ItemError(what, rule=rule, value=(scale, offset), fix="correct its metadata")
    # NaN is always a void.
    voids = () if nodata is None or math.isnan(float(nodata)) else (float(nodata),)
    return {"nodata": voids, "scale": scale, "offset": offset, "unit": str(unit or "").strip()}


def _vertical_crs(wkt: str) -> str:
    """Return the name of the height system of a coordinate system; "" if it has none.

    Examples
    --------
    >>> [_vertical_crs(pyproj.CRS(code).to_wkt()) for code in ("EPSG:32632+5773", "EPSG:4979", "EPSG:32632")]
    ['EGM96 height', 'ellipsoidal height', '']
    """
    crs = pyproj.CRS.from_wkt(wkt)
    if crs.is_compound:
        return str(crs.sub_crs_list[-1].name)
    return "ellipsoidal height" if len(crs.axis_info) == 3 else ""
