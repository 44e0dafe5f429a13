"""One page that explains a result: facts, tables, figures, provenance, in one HTML file that needs nothing else."""

import base64
import io
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any

import jinja2
import numpy as np
import pandas as pd

from ..core._files import write_file
from ..core._storage.paths import AnyPath
from ..errors import ParameterError

if TYPE_CHECKING:
    from matplotlib.figure import Figure

MISSING = "–"
_LONGEST_ENTRY = 300
"""Characters of an entry of a list in the provenance, which may be a whole outline."""
_TIMES = (np.datetime64, pd.Timestamp, type(pd.NaT))


@dataclass(frozen=True)
class Exhibit:
    """A numbered figure (the bytes of a PNG) or table, with a note on how to read it."""

    title: str
    content: bytes | pd.DataFrame
    note: str = ""


@dataclass(frozen=True)
class Chapter:
    """The contribution of one section of a run file to the report and to the result of the run.

    Parameters
    ----------
    heading : str
    topic, summary : str
        The key in `RunResult.notes`, and the findings in a few sentences.
    parts : sequence of str and Exhibit
        Paragraphs, figures and tables.
    tables : mapping title -> DataFrame
        The whole tables.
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


def format_value(value: Any, *, digits: int = 3) -> str:
    """Return a table cell: floats with `digits` significant digits (whole numbers from 1000 on), dates as ISO 8601.

    Examples
    --------
    >>> [format_value(v) for v in (12.3456, 48211.7, 0.000123, 7, float("nan"), pd.Timestamp("2020-07-02"), True)]
    ['12.3', '48\\u202f212', '0.000123', '7', '–', '2020-07-02', 'yes']
    """
    if value is None or value is pd.NA or (isinstance(value, _TIMES) and pd.isna(value)):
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
        number = float(value)
        if np.isnan(number):
            return MISSING
        if not np.isfinite(number):
            return "∞" if number > 0 else "-∞"
        rounded = float(f"{number:.{digits}g}") if abs(number) < 10**digits else float(round(number))
        if rounded == 0:
            return "0"
        if not 1e-6 <= abs(rounded) < 1e12:
            return f"{number:.{digits - 1}e}"
        decimals = max(0, digits - 1 - int(np.floor(np.log10(abs(rounded)))))
        return f"{rounded:,.{decimals}f}".replace(",", "\u202f")
    return str(value)


def headings(frame: pd.DataFrame) -> list[str]:
    """Return the column names with the units of `frame.attrs["units"]`."""
    units: Mapping[str, str] = frame.attrs.get("units", {})
    return [f"{column} ({units[column]})" if column in units else str(column) for column in frame.columns]


def rows(frame: pd.DataFrame) -> list[list[str]]:
    """Return the cells of a table as text."""
    return [[format_value(v) for v in row] for row in frame.itertuples(index=False, name=None)]


def _numeric(frame: pd.DataFrame) -> list[bool]:
    return [bool(pd.api.types.is_numeric_dtype(d)) and not pd.api.types.is_bool_dtype(d) for d in frame.dtypes]


def _tables(tables: Mapping[str, pd.DataFrame]) -> dict[str, pd.DataFrame]:
    """Turn named indexes into columns, since they are content. A bare counting index is not."""
    out = dict(tables)
    for name, frame in tables.items():
        unnamed = frame.index.names == [None]
        if not unnamed or not isinstance(frame.index, pd.RangeIndex):
            out[name] = frame.reset_index(names="" if unnamed else None)
            out[name].attrs = dict(frame.attrs)
    return out


def to_markdown(tables: pd.DataFrame | Mapping[str, pd.DataFrame]) -> str:
    """Return tables in GitHub-style Markdown, numbers to the right, with the same digits as in the report.

    Parameters
    ----------
    tables : DataFrame or mapping title -> DataFrame
        Units of columns: `frame.attrs["units"] = {"v": "m/yr"}`.

    Examples
    --------
    >>> frame = pd.DataFrame({"stake": ["A|1"], "v": [12.345]})
    >>> frame.attrs["units"] = {"v": "m/yr"}
    >>> print(to_markdown(frame))
    | stake | v (m/yr) |
    | :---- | -------: |
    | A\\|1 |     12.3 |
    """
    if isinstance(tables, pd.DataFrame):
        return _markdown_table(_tables({"": tables})[""])
    return "\n\n".join(f"### {name}\n\n{_markdown_table(frame)}" for name, frame in _tables(tables).items())


def _markdown_table(frame: pd.DataFrame) -> str:
    right = _numeric(frame)
    cells = (headings(frame), *rows(frame))
    lines = [[" ".join(cell.replace("|", "\\|").splitlines()) for cell in row] for row in cells]
    widths = [max(3, *(len(row[i]) for row in lines)) for i in range(len(right))]
    rule = ["-" * (w - 1) + ":" if r else ":" + "-" * (w - 1) for w, r in zip(widths, right)]
    text = [[c.rjust(w) if r else c.ljust(w) for c, w, r in zip(row, widths, right)] for row in lines]
    return "\n".join("| " + " | ".join(row) + " |" for row in (text[0], rule, *text[1:]))


def _png(figure: "Figure") -> bytes:
    buffer = io.BytesIO()
    figure.savefig(buffer, format="png", dpi=150, bbox_inches="tight", pad_inches=0.05)
    return buffer.getvalue()


def _block(part: str | Exhibit) -> dict[str, Any]:
    """Return a paragraph, a figure or a table as the template takes it."""
    if isinstance(part, str):
        return {"text": part}
    caption = {"title": part.title, "note": part.note}
    if isinstance(part.content, bytes):
        return {**caption, "image": base64.b64encode(part.content).decode("ascii")}
    frame = _tables({"": part.content})[""]
    return {**caption, "header": headings(frame), "rows": rows(frame), "right": _numeric(frame)}


@cache
def _template() -> jinja2.Template:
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
    loose = [Exhibit(caption, _png(figure)) for caption, figure in figures.items()]
    loose += [Exhibit(name, frame) for name, frame in tables.items()]
    body = [("Results", loose), *(sections or {}).items()]
    return write_file(path, _render_page(title, summary, body, provenance=provenance, files=(files or {}).items()))


def _render_page(
    title: str,
    summary: Sequence[str],
    sections: Iterable[tuple[str, Sequence[str | Exhibit]]],
    *,
    provenance: Mapping[str, Any],
    alerts: Iterable[tuple[str, str]] = (),
    files: Iterable[tuple[str, str]] = (),
    answer: Mapping[str, str] | None = None,
    folded: Collection[str] = (),
) -> str:
    """Return the page.

    Any `alerts` (heading, text) come first, then the rows of `answer`. Sections whose heading is in `folded` open on a
    click, as the provenance does. `files` (relative path, text) become links.
    """
    return _template().render(
        title=title,
        answer=answer or {},
        folded=folded,
        alerts=list(alerts),
        summary=list(summary),
        sections=[(heading, [_block(part) for part in parts]) for heading, parts in sections if parts],
        files=list(files),
        provenance=list(_flat(provenance)),
    )


def _flat(tree: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, str]]:
    """Yield nested mappings as dotted keys; long lists by their length and first entries; no empty values."""
    for key, value in tree.items():
        if value is None or (isinstance(value, str | list | tuple) and not value):
            continue
        if isinstance(value, Mapping):
            yield from _flat(value, f"{prefix}{key}.")
        elif isinstance(value, list | tuple):
            long = len(value) > 6
            texts = map(str, value[:3] if long else value)
            entries = ", ".join(text if len(text) <= _LONGEST_ENTRY else f"{text[:_LONGEST_ENTRY]}…" for text in texts)
            yield f"{prefix}{key}", f"{len(value)} entries: {entries}, …" if long else entries
        else:
            yield f"{prefix}{key}", str(value)
