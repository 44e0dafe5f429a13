"""The result of a run or a region as text and as HTML: its answer first, and its notes folded away."""

import base64
import html
import os
from collections.abc import Mapping
from contextlib import suppress
from io import BytesIO
from pathlib import Path

_MAX_SIDE_PX = 1100
_LEFT = 'style="text-align:left"'


def format_rows(rows: Mapping[str, str], indent: int = 0) -> str:
    """Return a line for each row, with the texts aligned; by default just after the longest name.

    Examples
    --------
    >>> print(format_rows({"Speed": "87 m/yr", "Measured": "all"}))
    Speed:     87 m/yr
    Measured:  all
    """
    width = indent or max(map(len, rows), default=0) + 3
    return "\n".join(f"{name + ':':{width}}{text}" for name, text in rows.items())


def format_html(rows: Mapping[str, str], picture: bytes | None, notes: Mapping[str, str]) -> str:
    """Return the rows as a table, then the map (a PNG), then the notes behind a heading that unfolds them."""
    page = _format_table(rows)
    if picture is not None:
        png = base64.b64encode(_shrink(picture)).decode("ascii")
        page += f'<img alt="Map of surface speed" style="max-width:min(100%,760px)" src="data:image/png;base64,{png}">'
    if notes:
        page += f"<details><summary>What was chosen, and why</summary>{_format_table(notes)}</details>"
    return page


def shorten_path(path: str | Path) -> str:
    """Return a path below the working folder as a relative one; any other path or address as it is."""
    with suppress(ValueError, OSError):  # an address is below no folder
        return os.fspath(Path(path).relative_to(Path.cwd()))
    return os.fspath(path)


def _shrink(picture: bytes) -> bytes:
    """Reduce a picture for print to one for a screen: a notebook saves it in its file."""
    from PIL import Image

    image = Image.open(BytesIO(picture)).convert("RGB")
    image.thumbnail((_MAX_SIDE_PX, _MAX_SIDE_PX), Image.Resampling.LANCZOS)
    image.quantize(method=Image.Quantize.FASTOCTREE).save(file := BytesIO(), "png")
    return file.getvalue()


def _format_table(rows: Mapping[str, str]) -> str:
    cells = (f"<th {_LEFT}>{html.escape(name)}</th><td {_LEFT}>{html.escape(text)}</td>" for name, text in rows.items())
    return f"<table>{''.join(f'<tr>{row}</tr>' for row in cells)}</table>"
