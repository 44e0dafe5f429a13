"""A self-contained HTML report of a result, with findings, tables, figures and provenance."""

import base64
import io
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, Any

import jinja2
import numpy as np
import pandas as pd
from pandas.api.types import is_bool_dtype, is_numeric_dtype

from ..core._files import write_file
from ..core._storage.paths import AnyPath
from ..errors import ParameterError
from . import _guide as guide
from ._guide import Doubt

if TYPE_CHECKING:
    from matplotlib.figure import Figure

MISSING = "–"
_LONGEST_ENTRY = 300
"""The most characters shown of one entry of a list in the provenance. An entry may be a whole outline."""
_TIMES = (np.datetime64, pd.Timestamp, type(pd.NaT))


@dataclass(frozen=True)
class Exhibit:
    """A numbered figure (the bytes of a PNG) or table, with a note on how to read it.

    The note ends with links to the sections `see` of the guide "Can I trust this map?".
    """

    title: str
    content: bytes | pd.DataFrame
    note: str = ""
    see: Sequence[guide.Section] = ()


Part = str | Doubt | Exhibit
"""A paragraph, a figure or a table of a report."""


@dataclass(frozen=True)
class Chapter:
    """The contribution of one section of a run file to the report and to the result of the run.

    Parameters
    ----------
    heading : str
    topic : str
        The key under which `RunResult.notes` holds the chapter's warnings and summary.
    summary : str
        The findings in a few sentences.
    parts : sequence of str and Exhibit
        Paragraphs, figures and tables.
    tables : mapping title -> DataFrame
        The tables with all their rows and columns, for `RunResult.tables`.
    files : mapping Path -> str
        The files that were written, with a description for those that the report links to.
    methods : str
        Sentences for the methods paragraph.
    warnings : sequence of str
    """

    heading: str
    topic: str
    summary: str = ""
    parts: Sequence[str | Exhibit] = ()
    tables: Mapping[str, pd.DataFrame] = field(default_factory=dict)
    files: Mapping[AnyPath, str] = field(default_factory=dict)
    methods: str = ""
    warnings: Sequence[str] = ()

    @property
    def note(self) -> str:
        """The warnings and the summary."""
        return " ".join(filter(None, (*self.warnings, self.summary)))


def format_value(value: object, *, digits: int = 3) -> str:
    """Return a table cell: floats with `digits` significant digits (whole numbers from 1000 on), dates as ISO 8601.

    Examples
    --------
    >>> [format_value(v) for v in (12.3456, 48211.7, 0.000123, 7, float("nan"), pd.Timestamp("2020-07-02"), True)]
    ['12.3', '48\\u202f212', '0.000123', '7', '–', '2020-07-02', 'yes']
    """
    is_missing_time = isinstance(value, _TIMES) and pd.isna(value)
    if value is None or value is pd.NA or is_missing_time:
        return MISSING
    if isinstance(value, bool | np.bool_):
        return "yes" if value else "no"
    if isinstance(value, np.datetime64 | pd.Timestamp):
        time = pd.Timestamp(value)
        return time.strftime("%Y-%m-%d" if time == time.normalize() else "%Y-%m-%d %H:%M")
    if isinstance(value, int | np.integer):
        # A thin space cannot be mistaken for a decimal sign in any language.
        return f"{int(value):,}".replace(",", "\u202f")
    if isinstance(value, float | np.floating):
        return _format_float(float(value), digits)
    return str(value)


def _format_float(number: float, digits: int) -> str:
    """Write a float with `digits` significant digits, but without rounding any digit before the decimal point."""
    if np.isnan(number):
        return MISSING
    if np.isinf(number):
        return "∞" if number > 0 else "-∞"
    rounded = float(f"{number:.{digits}g}") if abs(number) < 10**digits else float(round(number))
    if rounded == 0:
        return "0"
    if not 1e-6 <= abs(rounded) < 1e12:
        return f"{number:.{digits - 1}e}"
    exponent = int(np.floor(np.log10(abs(rounded))))
    decimals = max(0, digits - 1 - exponent)
    return f"{rounded:,.{decimals}f}".replace(",", "\u202f")


def headings(frame: pd.DataFrame) -> list[str]:
    """Return the column names with the units of `frame.attrs["units"]`."""
    units: Mapping[str, str] = frame.attrs.get("units", {})
    return [f"{column} ({units[column]})" if column in units else str(column) for column in frame.columns]


def rows(frame: pd.DataFrame) -> list[list[str]]:
    """Return the cells of a table as text."""
    return [[format_value(value) for value in row] for row in frame.itertuples(index=False, name=None)]


def _find_numeric_columns(frame: pd.DataFrame) -> list[bool]:
    """Return for each column whether it holds numbers, which are aligned to the right."""
    return [bool(is_numeric_dtype(dtype)) and not is_bool_dtype(dtype) for dtype in frame.dtypes]


def _move_index_to_columns(frame: pd.DataFrame) -> pd.DataFrame:
    """Return a table with its index as the first columns, unless the index only counts the rows."""
    is_unnamed = frame.index.names == [None]
    if is_unnamed and isinstance(frame.index, pd.RangeIndex):
        return frame
    table = frame.reset_index(names="" if is_unnamed else None)
    table.attrs = dict(frame.attrs)
    return table


def _render_png(figure: "Figure") -> bytes:
    buffer = io.BytesIO()
    figure.savefig(buffer, format="png", dpi=150, bbox_inches="tight", pad_inches=0.05)
    return buffer.getvalue()


def _make_block(part: Part) -> dict[str, Any]:
    """Convert a paragraph, a figure or a table to the dictionary that the template expects."""
    if isinstance(part, str):
        return {"text": part, "see": ()}
    if isinstance(part, Doubt):
        return {"text": part.text, "see": (part.section,)}
    caption = {"title": part.title, "note": part.note, "see": part.see}
    if isinstance(part.content, bytes):
        return {**caption, "image": base64.b64encode(part.content).decode("ascii")}
    frame = _move_index_to_columns(part.content)
    return {**caption, "header": headings(frame), "rows": rows(frame), "right": _find_numeric_columns(frame)}


@cache
def _load_template() -> jinja2.Template:
    loader = jinja2.PackageLoader("ogive.run", "_html")
    environment = jinja2.Environment(loader=loader, autoescape=True, undefined=jinja2.StrictUndefined, trim_blocks=True)
    return environment.get_template("report.html.j2")


def write_report(
    path: str | Path,
    *,
    title: str,
    summary: Sequence[str],
    tables: Mapping[str, pd.DataFrame],
    figures: Mapping[str, "Figure"],
    provenance: Mapping[str, Any],
    sections: Mapping[str, Sequence[str | Exhibit]] | None = None,
    files: Mapping[str, str] | None = None,
) -> Path:
    """Write one self-contained HTML page; an existing file is replaced.

    Readable on a light or dark screen and on paper; no script, nothing loaded from elsewhere; all text is escaped.

    Parameters
    ----------
    path : path
        Target, `*.html`.
    title : str
    summary : sequence of str
        The findings, one sentence each, the most important first.
    tables : mapping title -> DataFrame
        Units of columns: `frame.attrs["units"] = {"v": "m/yr"}`.
    figures : mapping caption -> Figure
        Embedded as PNG.
    provenance : mapping
        Versions, parameters, query, item ids.
    sections : mapping heading -> paragraphs and exhibits, optional
        They follow `figures` and `tables`.
    files : mapping name -> description, optional
        Files beside the page, to which it links.

    Returns
    -------
    Path

    Raises
    ------
    ParameterError
        An empty summary, or another suffix.
    StoreError
        The folder does not exist.
    """
    if Path(path).suffix.lower() not in (".html", ".htm"):
        raise ParameterError("path", rule="must end in .html", value=str(path))
    if not summary:
        raise ParameterError("summary", rule="needs at least one sentence", fix="say what was found")
    exhibits = [Exhibit(caption, _render_png(figure)) for caption, figure in figures.items()]
    exhibits += [Exhibit(name, frame) for name, frame in tables.items()]
    body = [("Results", exhibits), *(sections or {}).items()]
    page = _render_page(title, summary, body, provenance=provenance, files=(files or {}).items())
    return write_file(path, page)


def _render_page(
    title: str,
    summary: Sequence[str | Doubt],
    sections: Iterable[tuple[str, Sequence[Part]]],
    *,
    provenance: Mapping[str, Any],
    alerts: Iterable[tuple[str, Doubt]] = (),
    files: Iterable[tuple[str, str]] = (),
    answer: Mapping[str, str] | None = None,
    lead: Exhibit | None = None,
    folded: Collection[str] = (),
) -> str:
    """Return the HTML of a report. Sections without parts are omitted.

    The rows of `answer` come first, then the figure `lead`, then any `alerts` (heading, doubt). Without such a figure,
    the alerts begin the page. Sections whose heading is in `folded` open on a click, as the provenance does. `files`
    (relative path, text) become links. The page holds those sections of the guide that it links to, also folded.
    """
    alert_blocks = [_make_block(doubt) | {"heading": heading} for heading, doubt in alerts]
    lead_blocks = [] if lead is None else [_make_block(lead)]
    summary_blocks = [_make_block(sentence) for sentence in summary]
    blocks_by_section = []
    for heading, parts in sections:
        if parts:
            blocks_by_section.append((heading, [_make_block(part) for part in parts]))
    all_blocks = chain(lead_blocks, alert_blocks, summary_blocks, *(blocks for _, blocks in blocks_by_section))
    linked = {section for block in all_blocks for section in block["see"]}
    return _load_template().render(
        title=title,
        answer=answer or {},
        lead=lead_blocks,
        folded=folded,
        alerts=alert_blocks,
        summary=summary_blocks,
        sections=blocks_by_section,
        guide_title=guide.TITLE,
        guide=[section for section in guide.SECTIONS if section in linked],
        files=list(files),
        provenance=list(_flatten(provenance)),
    )


def _flatten(tree: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, str]]:
    """Yield the dotted key and the text of each value in nested mappings. Empty values are left out."""
    for key, value in tree.items():
        if value is None or (isinstance(value, str | list | tuple) and not value):
            continue
        if isinstance(value, Mapping):
            yield from _flatten(value, f"{prefix}{key}.")
        elif isinstance(value, list | tuple):
            yield f"{prefix}{key}", _format_list(value)
        else:
            yield f"{prefix}{key}", str(value)


def _format_list(entries: Sequence[object]) -> str:
    """Format a list from the provenance as text. A list of over six entries is cut to its length and first three."""
    if len(entries) > 6:
        return f"{len(entries)} entries: {_format_list(entries[:3])}, …"
    texts = []
    for entry in entries:
        text = str(entry)
        if len(text) > _LONGEST_ENTRY:
            text = f"{text[:_LONGEST_ENTRY]}…"
        texts.append(text)
    return ", ".join(texts)
