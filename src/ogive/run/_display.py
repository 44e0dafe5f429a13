"""Display of the result of a run or a region as text and HTML: the summary, then the notes in a collapsed section.

This module also formats the cost that a run prints before matching, and lets a caller receive the summary (the
"answer") before the figures are drawn.
"""

import base64
import html
import os
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from io import BytesIO
from pathlib import Path
from urllib.parse import quote

from ..core._inputs.urls import is_url
from ..core._runtime.words import format_count, format_size
from ..core._storage.paths import as_path, read_file
from ..store.explain import Explanation

_MAX_SIDE_PX = 1100
_ROW = '<tr><th style="text-align:left">{}</th><td style="text-align:left">{}</td></tr>'
"""`DataFrame.to_html` cannot style its cells, and a notebook would align their text on the right."""

Receiver = Callable[[Mapping[str, str]], None]
"""A callback that receives the summary of a run, as text by heading."""


def format_cost(cost: Explanation) -> str:
    """Describe the data volume of the matching and the memory of all steps, as the end of the matching's line.

    The volume is an upper limit: a resumed run reads less.

    Examples
    --------
    >>> sizes = {"read_gigabytes": 2.5, "write_gigabytes": 0.1, "block_gigabytes": 1.7}
    >>> format_cost(Explanation(blocks=26, pairs=392, scenes=111, threads=(4,), **sizes))
    ' of 111 scenes: up to 2.5 GB to read, and 7.4 GB of memory for 4 threads'
    """
    scenes = format_count(cost.scenes or 0, "scene")
    if len(cost.threads) > 1:
        for_whom = f"each of {len(cost.threads)} workers"
    else:
        for_whom = format_count(cost.busy_threads, "thread")
    memory = format_size(cost.worker_gigabytes)
    return f" of {scenes}: up to {format_size(cost.read_gigabytes)} to read, and {memory} of memory for {for_whom}"


def _show_nothing(rows: Mapping[str, str]) -> None:
    """Ignore the summary: a caller in Python gets it with the result, and the warnings through the log."""


_receiver: ContextVar[Receiver] = ContextVar("ogive_answer_receiver", default=_show_nothing)


def get_receiver() -> Receiver:
    """Return the callback that receives the summary of a run before its figures are drawn."""
    return _receiver.get()


def is_answer_printed() -> bool:
    """Test whether the caller prints the whole summary, as a command does. Its warnings then need no log."""
    return _receiver.get() is not _show_nothing


@contextmanager
def send_answer_to(receiver: Receiver) -> Iterator[None]:
    """Make runs within this context pass their summary to `receiver` before they draw their figures."""
    token = _receiver.set(receiver)
    try:
        yield
    finally:
        _receiver.reset(token)


def format_rows(rows: Mapping[str, str], indent: int = 0) -> str:
    """Return one line for each row. All texts begin in column `indent`; by default just after the longest name.

    Examples
    --------
    >>> print(format_rows({"Speed": "87 m/yr", "Measured": "all"}))
    Speed:     87 m/yr
    Measured:  all
    """
    width = indent or max(map(len, rows), default=0) + 3
    return "\n".join(f"{name + ':':{width}}{text}" for name, text in rows.items())


def format_html(rows: Mapping[str, str], picture: bytes | None, notes: Mapping[str, str]) -> str:
    """Return HTML with the rows as a table, then the map (a PNG), then the notes in a collapsed section."""
    page = _format_table(rows)
    if picture is not None:
        png = base64.b64encode(_shrink(picture)).decode("ascii")
        page += f'<img alt="Map of surface speed" style="max-width:min(100%,760px)" src="data:image/png;base64,{png}">'
    if notes:
        page += f"<details><summary>What was chosen, and why</summary>{_format_table(notes)}</details>"
    return page


def embed_report(path: str | Path) -> str:
    """Return a collapsed section with a report that lies in a bucket, where no browser can open it; else ""."""
    content = read_file(as_path(path)) if is_url(path) else None
    if content is None:
        return ""
    page = html.escape(fit_for_frame(content.decode("utf-8")))
    frame = f'<iframe sandbox title="Report" style="width:100%;height:80vh;border:0" srcdoc="{page}"></iframe>'
    return f"<details><summary>The report</summary>{frame}</details>"


def fit_for_frame(report: str) -> str:
    """Return a report for the `srcdoc` of a frame, where it has no neighbours: links to files become plain names."""
    report = re.sub(r'<a href="[^#"][^"]*">(.*?)</a>', r"\1", report)
    # Without the base, a link within the report would load the page around it.
    return report.replace("<head>", '<head><base href="about:srcdoc">', 1)


def shorten_path(path: str | Path) -> str:
    """Return a path below the working folder as a relative one; any other path or address as it is."""
    with suppress(ValueError, OSError):  # an address is below no folder
        return os.fspath(Path(path).relative_to(Path.cwd()))
    return os.fspath(path)


def _shrink(picture: bytes) -> bytes:
    """Reduce a PNG from print size to screen size, because a notebook embeds the image in its file."""
    from PIL import Image

    image = Image.open(BytesIO(picture)).convert("RGB")
    image.thumbnail((_MAX_SIDE_PX, _MAX_SIDE_PX), Image.Resampling.LANCZOS)
    buffer = BytesIO()
    image.quantize(method=Image.Quantize.FASTOCTREE).save(buffer, "png")
    return buffer.getvalue()


def _format_table(rows: Mapping[str, str]) -> str:
    lines = (_ROW.format(html.escape(name), _format_cell(name, text)) for name, text in rows.items())
    return f"<table>{''.join(lines)}</table>"


def _format_cell(name: str, text: str) -> str:
    """Escape a text. A report below the working folder becomes a link, which Jupyter resolves against the notebook."""
    if name != "Report" or is_url(text) or Path(text).is_absolute():
        return html.escape(text)
    return f'<a href="{quote(Path(text).as_posix())}">{html.escape(text)}</a>'
