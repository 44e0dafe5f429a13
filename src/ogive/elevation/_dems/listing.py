"""The sources of `open_dems` -> a list of DEMs, each with its date, product, error and mask. No pixel is read."""

import logging
import math
import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pystac

from ...core._advice import advise
from ...core._inputs.urls import is_url
from ...core._runtime.words import format_count
from ...cube._dem_stack import BitmaskFile
from ...cube._io import dated_rasters
from ...cube._io.dated_rasters import DatedRaster, entry_path
from ...errors import ItemError, ParameterError, SearchError, listed
from ...scenes._dem_products import ANY_DEM, DemProduct, identify_dem
from ...scenes._files.dates import Dates
from ...scenes._files.periods import MidPeriod
from .tables import Row, find_rows

log = logging.getLogger("ogive")

Entry = str | pystac.Item

_NO_HEIGHTS = re.compile(
    r"(?<![a-z])(dh_?dt|dh|ddem|diff(erence)?|err(or)?|uncertainty|count|residual|slope|aspect|thickness|velocity|speed"
    r"|v[xy])(?![a-z])|_(num|edm|flm|wbm|hem|mindate|maxdate)$|^ast_.*_corr$"
    r"|_(bitmask|matchtag|datamask|ortho)(_\d+m)?$|_dem_\d+m_(shade(_masked)?|coverage)$"
)
"""Words in the names of results and of auxiliary layers, which often lie beside DEMs."""
_STRIP_FILE = re.compile(r"(?P<strip>.*)_dem(?P<size>_(?P<metres>\d+)m)?(?P<masked>_masked)?\.tif")
"""PGC's names for a strip, and for its coarser and its masked copies."""
_ASTER_SCENE = re.compile(r"AST\w*?_00\d(\d{14})(?!\d)")
"""The time of acquisition, month first. A second time in the name is that of the processing."""
_OTHER_YEAR = re.compile(r"(?<!\d)(?<!egm)(?!2000)(19|20)\d\d", re.IGNORECASE)


@dataclass(frozen=True)
class Dem:
    """One file or item.

    Parameters
    ----------
    raster : DatedRaster
    product : DemProduct or None
    is_item : bool
    is_dated : bool
        False for a blend of several years that has only a nominal date.
    error : float
        The error of its heights [m], or NaN.
    mask : BitmaskFile or None
    time_error : float
        The error of its date (1 sigma) [yr]; 0 if the day is known.
    """

    raster: DatedRaster
    product: DemProduct | None
    is_item: bool
    is_dated: bool
    error: float
    mask: BitmaskFile | None
    time_error: float

    @property
    def name(self) -> str:
        """The stem of the file, or the id of the item."""
        return self.raster.file.scene


def list_dems(sources: Any, dates: Any, band: int | str | None, sign: Any, *, mask: bool) -> list[Dem]:
    """Describe the DEMs of some sources, in their order; parameters as in `open_dems`."""
    inputs = dated_rasters.list_inputs(sources)
    entries = [entry for source in inputs for entry in _expand(source)]
    if not entries:
        raise SearchError("sources", rule="must hold at least one DEM", value=0, fix="name files, or a folder")
    products = [_product_of(entry) for entry in entries]
    # 1. Dates: the user's, then those of a table beside the files, then those of the product, the item or the name.
    folder = dated_rasters.date_folder(inputs, entries)
    rows = find_rows([entry_path(entry) for entry in entries], dates, folder)
    is_explicit = len(inputs) == len(entries) and not any(map(dated_rasters.is_listing, inputs))
    calendars = dated_rasters.list_calendars(dates, folder, entries, is_explicit=is_explicit, periods=True)
    dated = [_date_of(*arguments) for arguments in zip(entries, products, calendars, rows, strict=True)]
    # 2. Headers.
    rasters = dated_rasters.list_rasters(entries, [time for time, _ in dated], band, sign)
    return [
        Dem(
            raster,
            product,
            isinstance(entry, pystac.Item),
            is_dated,
            row.error if math.isfinite(row.error) else _declared_error(entry),
            _find_mask(entry, raster, sign) if mask and product and product.is_strip else None,
            # Any day of the period is as likely as another.
            time.days / 365.25 / math.sqrt(12) if isinstance(time, MidPeriod) else 0.0,
        )
        for entry, product, raster, (time, is_dated), row in zip(entries, products, rasters, dated, rows, strict=True)
    ]


def values_by_dem(value: Any, dems: Sequence[Dem], what: str) -> list[Any]:
    """Return the entry for each DEM of a list, or of a mapping whose keys are names or parts of names; None if none.

    Raises
    ------
    ParameterError
        A key fits no DEM, or a list has another length.
    """
    if not hasattr(value, "items"):
        if not isinstance(value, Collection):
            rule = "must be one value, a list, or a mapping of names to values"
            raise ParameterError(what, rule=rule, value=type(value).__name__)
        if len(value) != len(dems):
            rule, fix = "as a list, needs one entry for each DEM", "pass a mapping of names to values"
            raise ParameterError(what, rule=rule, value=f"{len(value)} for {format_count(len(dems), 'DEM')}", fix=fix)
        return list(value)
    values: list[Any] = [None] * len(dems)
    names = [(dem.name.lower(), Path(dem.raster.file.href.partition("?")[0]).name.lower()) for dem in dems]
    # The longest key comes last, and wins.
    for key, entry in sorted(value.items(), key=lambda pair: len(str(pair[0]))):
        text = str(key).lower()
        part = re.compile(rf"(?<![a-z0-9]){re.escape(text)}(?![a-z0-9])")
        exact = [k for k, (name, file) in enumerate(names) if text == name or Path(text).name == file]
        fitting = exact or [k for k, (name, _) in enumerate(names) if part.search(name)]
        if not fitting:
            fix = f"use a name, or words of one: {listed(dem.name for dem in dems)}"
            raise ParameterError(what, rule="has a key that names no DEM", value=repr(key), fix=fix)
        for k in fitting:
            values[k] = entry
    return values


def _expand(source: Any) -> Sequence[Entry]:
    """Return the DEMs that one source stands for."""
    if not isinstance(source, pystac.Item) and entry_path(str(source)).suffix.lower() in (".json", ".geojson"):
        from ...scenes.search import search

        files = dated_rasters.expand_source(source)
        return [item for file in files for item in search(None, sensor=ANY_DEM, source=file)]
    entries = dated_rasters.expand_source(source)
    if not dated_rasters.is_listing(source):
        return entries
    others = {entry for entry in entries if _NO_HEIGHTS.search(entry_path(entry).stem.lower())}
    if others:
        text = "%s: %d files are named like results or masks, and are left out: %s. Fix: list any DEM among them"
        log.warning(text, source, len(others), listed(sorted(entry_path(entry).name for entry in others)))
    return _drop_copies([entry for entry in entries if entry not in others])


def _drop_copies(entries: Sequence[Entry]) -> list[Entry]:
    """Keep the finest file of each strip: its copies would count as independent DEMs, and shrink the errors."""
    strips = (str(entry) for entry in entries if (product := _product_of(entry)) and product.is_strip)
    files = [match for strip in strips if (match := _STRIP_FILE.fullmatch(strip))]
    files.sort(key=lambda file: (int(file["metres"] or 0), not file["masked"]))
    finest = {file["strip"]: file[0] for file in reversed(files)}
    if copies := {file[0] for file in files} - set(finest.values()):
        log.warning("copies of strips are left out: %s", listed(sorted(Path(copy).name for copy in copies)))
    return [entry for entry in entries if entry not in copies]


def _product_of(entry: Entry) -> DemProduct | None:
    if isinstance(entry, pystac.Item):
        return identify_dem(entry.collection_id or "", entry.id)
    stem = entry_path(entry).stem
    product = identify_dem(stem)
    # "lidar_2015_on_srtm" is no SRTM.
    return None if product and product.date and _OTHER_YEAR.search(stem) else product


def _date_of(entry: Entry, product: DemProduct | None, calendar: Dates, row: Row) -> tuple[datetime, bool]:
    """Return the date of a DEM, and whether it is more than the middle of several years."""
    path = entry_path(entry)
    if time := calendar.lookup(path) or row.date or (product and product.date):
        return time, True
    if product and product.years:
        first, last = product.years
        return datetime(first + (last + 1 - first) // 2, 7 if (last - first) % 2 == 0 else 1, 1, tzinfo=UTC), False
    if isinstance(entry, pystac.Item):
        if time := entry.datetime or entry.common_metadata.start_datetime:
            return time, True
        raise ItemError(
            f"item {entry.id!r}", rule="needs a datetime", fix=advise("pass {dates=}", "leave the item out")
        )
    if match := _ASTER_SCENE.search(path.name):
        try:
            return datetime.strptime(match[1], "%m%d%Y%H%M%S").replace(tzinfo=UTC), True
        except ValueError as error:
            raise ItemError(
                f"file {path}", rule="must have ASTER's date", value=match[1], fix=advise("pass {dates=}")
            ) from error
    return calendar.parse_name(path), True


def _declared_error(entry: Entry) -> float:
    """Return the RMSE of a strip's item; negative numbers stand for "unknown"."""
    rmse = entry.properties.get("pgc:rmse") if isinstance(entry, pystac.Item) else None
    return float(rmse) if isinstance(rmse, int | float) and rmse > 0 else math.nan


def _find_mask(entry: Entry, raster: DatedRaster, sign: Any) -> BitmaskFile | None:
    """Return the bit mask of a strip: the asset `mask` of its item, or the file beside it."""
    source: Entry | None = None
    band = "1"
    if isinstance(entry, pystac.Item):
        source, band = entry if "mask" in entry.assets else None, "mask"
    elif match := _STRIP_FILE.fullmatch(entry):
        if match["masked"]:
            return None
        names = (f"{match['strip']}_bitmask{size}.tif" for size in (match["size"] or "", ""))
        source = next((name for name in names if not is_url(name) and Path(name).is_file()), None)
    if source is None:
        log.warning("strip %s has no bit mask at hand: its clouds, water and edges stay", raster.file.scene)
        return None
    file = dated_rasters.list_rasters([source], [raster.time], band, sign)[0].file
    return BitmaskFile(raster.file.scene, file.href, file.geobox)
