"""The sources of `open_dems` -> a list of DEMs, each with its date, product, error and mask. No pixel is read."""

import logging
import math
import re
from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from os import PathLike
from pathlib import Path, PurePosixPath
from typing import Any, NamedTuple

import numpy as np
import pystac

from ..._advice import advise
from ...core._dates import MidPeriod, find_period, format_date, readings
from ...core._files import expand_home
from ...core._inputs.urls import is_url
from ...core._runtime.words import format_count
from ...core._tables.table import Table
from ...core._tables.when import DATE_COLUMNS, read_dates
from ...cube._dem_stack import BitmaskFile
from ...cube._io import dated_rasters
from ...cube._io.dated_rasters import DatedRaster, entry_path
from ...errors import ItemError, OgiveError, ParameterError, SearchError, join_names
from ...scenes._dem_products import ANY_DEM, DemProduct, identify_dem, list_products
from ...scenes._files.dates import Dates

log = logging.getLogger("ogive")

Entry = str | pystac.Item

_NO_HEIGHTS = re.compile(
    r"(?<![a-z])(dh_?dt|dh|ddem|diff(erence)?|err(or)?|uncertainty|count|residual|slope|aspect|thickness|velocity|speed"
    r"|v[xy]|hs|drg)(?![a-z])|_(num|edm|flm|wbm|hem|mindate|maxdate)$|^ast_.*_corr$|^ast14dmo(?!.*dem)"
    r"|_(bitmask|matchtag|datamask|ortho)(_\d+m)?$|_dem_\d+m_(shade(_masked)?|coverage)$"
)
"""Words in the names of results and of auxiliary layers, which often lie beside DEMs."""
_STRIP_FILE = re.compile(r"(?P<strip>.*)_dem(?P<size>_(?P<metres>\d+)m)?(?P<masked>_masked)?\.tif")
"""PGC's names for a strip, and for its coarser and its masked copies."""
_AS_REFERENCE = re.compile(r"(?<![a-z])(on|to|vs|ref)[\W_]*\0|\0.*(nuth|align|coreg)", re.IGNORECASE)
"""The words around a product, marked by \\0, to which a DEM was only aligned."""

_NAME_COLUMNS = ("filename", "file", "file_name", "name", "path", "dem", "scene_id")
_ERROR_COLUMNS = ("uncertainty", "error", "sigma", "dem_error", "rmse")
_MAX_TABLE_BYTES = 1_000_000
"""A larger table in a folder of DEMs holds something else, such as points."""


class Row(NamedTuple):
    """The date and the error that a table gives for one DEM."""

    date: datetime | None = None
    error: float = math.nan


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
    # 1. Headers. They come first, because a picture needs no date.
    is_explicit = len(inputs) == len(entries) and not any(map(dated_rasters.is_listing, inputs))
    rasters = dated_rasters.list_rasters(entries, ["2000-01-01"] * len(entries), band, sign)
    kept = _find_heights(rasters, is_explicit=is_explicit)
    entries = [entries[k] for k in kept]
    # 2. Dates: the user's, then those of a table beside the files, then those of the product, the item or the name.
    folder = dated_rasters.date_folder(inputs, entries)
    rows = find_rows([entry_path(entry) for entry in entries], dates, folder)
    calendars = dated_rasters.list_calendars(dates, folder, entries, is_explicit=is_explicit, periods=True)
    dems = []
    for k, entry, calendar, row in zip(kept, entries, calendars, rows, strict=True):
        given = calendar.lookup(entry_path(entry)) or row.date
        product = _product_of(entry, given)
        time = given or _date_of(entry, product, calendar)
        raster = replace(rasters[k], time=time)
        dem = Dem(
            raster,
            product,
            isinstance(entry, pystac.Item),
            bool(given or not (product and product.years)),
            row.error if math.isfinite(row.error) else _read_error(entry),
            _find_mask(entry, raster, sign) if mask and product and product.is_strip else None,
            # Any day of the period is as likely as another.
            time.days / 365.25 / math.sqrt(12) if isinstance(time, MidPeriod) else 0.0,
        )
        dems.append(dem)
    return dems


def _find_heights(rasters: Sequence[DatedRaster], *, is_explicit: bool) -> list[int]:
    """Return the positions of the rasters that may hold heights: 8 bits among wider rasters are a picture."""
    kept = [k for k, raster in enumerate(rasters) if not raster.is_8_bit] or list(range(len(rasters)))
    if len(kept) < len(rasters):
        pictures = join_names(raster.file.scene for raster in rasters if raster.is_8_bit)
        fix = "if one holds heights, convert it with gdal_translate -ot Float32"
        if is_explicit:
            rule = "must be DEMs, and these are pictures of 8 bits"
            raise ItemError("sources", rule=rule, value=pictures, fix=f"leave them out; {fix}")
        log.warning("pictures of 8 bits are no DEMs, and are left out: %s. Fix: %s", pictures, fix)
    return kept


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
            rule = "as a list, needs one entry for each DEM"
            fix = "pass a mapping of names to values"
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
            fix = f"use a name, or words of one: {join_names(dem.name for dem in dems)}"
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
        log.warning(text, source, len(others), join_names(sorted(entry_path(entry).name for entry in others)))
    return _drop_copies([entry for entry in entries if entry not in others])


def _drop_copies(entries: Sequence[Entry]) -> list[Entry]:
    """Keep the finest file of each strip: its copies would count as independent DEMs, and shrink the errors."""
    strips = (str(entry) for entry in entries if (product := identify_dem(entry_path(entry).stem)) and product.is_strip)
    files = [match for strip in strips if (match := _STRIP_FILE.fullmatch(strip))]
    files.sort(key=lambda file: (int(file["metres"] or 0), not file["masked"]))
    finest = {file["strip"]: file[0] for file in reversed(files)}
    if copies := {file[0] for file in files} - set(finest.values()):
        log.warning("copies of strips are left out: %s", join_names(sorted(Path(copy).name for copy in copies)))
    return [entry for entry in entries if entry not in copies]


def _product_of(entry: Entry, given: datetime | None) -> DemProduct | None:
    """Return the product that a DEM is. A product that its name only mentions, as its reference, is none.

    Raises
    ------
    ItemError
        The name has a product of other years beside its date, and the user gives no date to decide.
    """
    if isinstance(entry, pystac.Item):
        return identify_dem(entry.collection_id or "", entry.id)
    path = entry_path(entry)
    if not (mentioned := list_products(path.stem)):
        return None
    product, (start, end) = mentioned[0]
    before, after = path.stem[:start], path.stem[end:]
    if before and _AS_REFERENCE.search(f"{before}\0{after}"):
        return None
    if not (years := product.years or (product.date and (product.date.year,) * 2)):
        return product

    def contradicts(when: datetime | None) -> bool:
        return when is not None and not years[0] <= when.year <= years[1]

    # "lidar_2015_srtm" describes another DEM first. A blend has no day, so any day there is that DEM's.
    days = readings(before)
    if any(map(str.isalpha, before)) and ((days and product.years) or contradicts([*days, find_period(before)][0])):
        return None
    # A year beside a blend may be its release, and the folder of a published name the day of its download.
    named = [*readings(path.stem), *(readings(path.parent.name) if before else ())]
    named += filter(None, [product.date and find_period(path.stem)])
    if (rival := next(filter(contradicts, named), None)) is None:
        return product
    if given:
        return None if contradicts(given) else product
    value = f"{format_date(rival)}, or {' to '.join(map(str, dict.fromkeys(years)))} for {product.name}"
    raise ItemError(f"file {path}", rule="has two dates in its name", value=value, fix=advise("pass {dates=}"))


def _date_of(entry: Entry, product: DemProduct | None, calendar: Dates) -> datetime:
    """Return the date of a DEM's product, item or name; for a blend, the middle of its years."""
    if product and product.date:
        log.info("%s is taken for %s, of %s", entry_path(entry).name, product.name, product.date.date())
        return product.date
    if product and product.years:
        first, last = product.years
        return datetime(first + (last + 1 - first) // 2, 7 if (last - first) % 2 == 0 else 1, 1, tzinfo=UTC)
    if not isinstance(entry, pystac.Item):
        return calendar.parse_name(entry_path(entry))
    if time := entry.datetime or entry.common_metadata.start_datetime:
        return time
    raise ItemError(f"item {entry.id!r}", rule="needs a datetime", fix=advise("pass {dates=}", "leave the item out"))


def _read_error(entry: Entry) -> float:
    """Return the RMSE of a strip's item; negative numbers stand for "unknown"."""
    rmse = entry.properties.get("pgc:rmse") if isinstance(entry, pystac.Item) else None
    return float(rmse) if isinstance(rmse, int | float) and rmse > 0 else math.nan


def _find_mask(entry: Entry, raster: DatedRaster, sign: Any) -> BitmaskFile | None:
    """Return the bit mask of a strip: the asset `mask` of its item, or the file beside it."""
    source: Entry | None = None
    band = "1"
    if isinstance(entry, pystac.Item):
        source = entry if "mask" in entry.assets else None
        band = "mask"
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


# --- tables -----------------------------------------------------------------------------------------------------------
# Tables that list DEMs with their dates and uncertainties, such as the input of CARST.


def find_rows(paths: Sequence[Path], dates: Any, folder: Path) -> list[Row]:
    """Return the row of each DEM in the table `dates`, or else in the table of the folder that says most about them."""
    empty = [Row()] * len(paths)
    if isinstance(dates, str | PathLike) and "%" not in str(dates) and Path(expand_home(dates)).is_file():
        return _read_rows(Path(expand_home(dates)), paths) or empty
    files = [file for file in sorted(folder.glob("*.[ct]sv")) if file.stat().st_size <= _MAX_TABLE_BYTES]
    tables = {file: rows for file in files if (rows := _read_rows(file, paths))}
    if not tables:
        return empty
    file = max(tables, key=lambda file: sum(bool(row.date) + math.isfinite(row.error) for row in tables[file]))
    log.info("%s is read for the dates and uncertainties of the DEMs", file)
    return tables[file]


def _read_rows(file: Path, paths: Sequence[Path]) -> list[Row] | None:
    """Read the row of each DEM; None if the file is no table of these DEMs."""
    try:
        table = Table(file, {*_NAME_COLUMNS, *_ERROR_COLUMNS, *DATE_COLUMNS}, {*_NAME_COLUMNS, *DATE_COLUMNS})
        (name_column,) = table.require_columns("of names", *([name] for name in _NAME_COLUMNS))
    except OgiveError:
        return None
    positions = _match_names(paths, table.labels(name_column).tolist())
    if all(position is None for position in positions):
        return None
    error_column = next((name for name in _ERROR_COLUMNS if name in table.names), None)
    errors = table.numbers(error_column, "m") if error_column else np.full(len(table.index), np.nan)
    times = read_dates(table, f"table {file}", "delete or mend the wrong column").to_datetimes()
    rows = [Row(time, float(error) if error > 0 else math.nan) for time, error in zip(times, errors, strict=True)]
    return [Row() if position is None else rows[position] for position in positions]


def _match_names(paths: Sequence[Path], names: Sequence[str]) -> list[int | None]:
    """Find each file among the names of a table.

    Warping and clipping change the last word of a name. So a file also matches if it alone, and one name alone, begin
    with the same other words, and these hold a number that can tell DEMs apart.

    Examples
    --------
    >>> _match_names([Path("wv_11AUG16_warped.tif"), Path("dem_b.tif")], ["dem_a", "old/wv_11AUG16_utm.tif"])
    [1, None]
    """
    own = [path.stem.lower() for path in paths]
    theirs = [re.sub(r"\.tiff?$", "", PurePosixPath(name.replace("\\", "/")).name.lower()) for name in names]
    own_heads = Counter(map(_head, own))
    their_heads = [_head(stem) for stem in theirs]
    positions: list[int | None] = []
    for stem in own:
        head = _head(stem)
        if theirs.count(stem) == own.count(stem) == 1:
            positions.append(theirs.index(stem))
        elif re.search(r"\d\d", head) and own_heads[head] == their_heads.count(head) == 1:
            positions.append(their_heads.index(head))
        else:
            positions.append(None)
    return positions


def _head(stem: str) -> str:
    """Return a name without its last word, unless that is a number or holds a date."""
    head, _, last = stem.rpartition("_")
    return stem if not head or not last[:1].isalpha() or readings(last) else head
