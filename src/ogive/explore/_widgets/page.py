"""What ipywidgets cannot tell a browser: names of controls, downloads, the address. `page.js` is the other half."""

import base64
import html
import uuid
from pathlib import Path
from typing import Any
from urllib.parse import quote

import ipywidgets

from ...core._runtime.words import format_size
from ...run._display import fit_for_frame

EMPTY_PICTURE = "data:image/gif;base64,R0lGODlhAQABAAAAACH5BAEKAAEALAAAAAABAAEAAAICTAEAOw=="
LARGEST_DOWNLOAD = 50_000_000
"""A file reaches the browser as one message, of which kernel, server and page each hold copies [byte]."""
_NAMED = "ogive-named-"


def assets() -> ipywidgets.HTML:
    """Return the stylesheet and the script, as a widget that takes no room."""
    style, script = (Path(__file__).with_name(name).read_text(encoding="utf-8") for name in ("page.css", "page.js"))
    # A browser does not run a script element that a widget inserts, but it does run the handler of a picture.
    loader = f'<img alt="" src="{EMPTY_PICTURE}" onload="{html.escape(script)}">'
    return ipywidgets.HTML(f"<style>{style}</style>{loader}", layout={"display": "none"})


def set_aria_label(widget: Any, name: str) -> Any:
    """Give a control, map or picture the name that a screen reader speaks; returns the widget."""
    others = [entry for entry in widget._dom_classes if not entry.startswith(_NAMED)]
    widget._dom_classes = (*others, _NAMED + quote(name))
    return widget


def height(less: int) -> str:
    """Return the height of a step less so many pixels, in CSS."""
    return f"calc(var(--ogive-height, 600px) - {less}px)"


def columns(left: list[Any], right: list[Any], widths: tuple[int, int] = (440, 440)) -> ipywidgets.HBox:
    """Lay out two columns of at least these widths [pixel]; they grow in proportion, and stack in a narrow window."""
    parts = [
        ipywidgets.VBox(children, layout={"flex": f"{width} 1 {width}px", "min_width": "0"}).add_class("ogive-column")
        for children, width in zip((left, right), widths, strict=True)
    ]
    return ipywidgets.HBox(parts, layout={"flex_flow": "row wrap", "grid_gap": "0 16px"})


def fill_column(column: Any, *parts: Any) -> None:
    """Make a column as tall as the step; these parts share the height that its other parts leave."""
    column.layout.height = height(4)
    for part in parts:
        part.layout.flex = "1 1 0"
        part.layout.min_height = "60px"
        part.layout.max_height = "100%"


def format_guide(heading: str, entries: dict[str, str]) -> str:
    """Return HTML that lists what the user can do, for a place that has no result to show yet."""
    rows = "".join(f"<p><b>{html.escape(term)}</b><br>{html.escape(text)}</p>" for term, text in entries.items())
    return f'<div class="ogive-guide"><h3>{html.escape(heading)}</h3>{rows}</div>'


def line(*children: Any) -> ipywidgets.HBox:
    """Lay out controls side by side, continued below where they do not fit."""
    return ipywidgets.HBox(children, layout={"flex_flow": "row wrap", "align_items": "center"})


def report_link(path: Path) -> str:
    """Return HTML that makes the browser show a report in a new tab; the link does so again."""
    return content_link(path.name, fit_for_frame(path.read_text(encoding="utf-8")).encode(), show=True)


def file_link(path: Path) -> str:
    """Return HTML that makes the browser download a file; the link does so again."""
    name = html.escape(path.name)
    if path.stat().st_size > LARGEST_DOWNLOAD:
        limit = format_size(LARGEST_DOWNLOAD / 1e9)
        return f"{name} is too large for a download (over {limit}). Copy it from {html.escape(str(path.resolve()))}."
    return content_link(path.name, path.read_bytes())


def content_link(file_name: str, data: bytes, *, show: bool = False) -> str:
    """Return a link that downloads or opens a file held in memory, as `file_link` does for one on disk."""
    name = html.escape(file_name)
    content = base64.b64encode(data).decode()
    action = "Open" if show else "Download"
    return (
        f'<a href="#" data-ogive-file="{uuid.uuid4()}" data-action="{action}" data-name="{name}" '
        f'data-content="{content}">{action} {name} again</a>'
    )
