"""The page of a figure: its canvas, its width in print, and its file."""

from collections.abc import Iterator
from contextlib import contextmanager
from io import BytesIO
from numbers import Real
from os import PathLike
from pathlib import Path
from threading import RLock
from typing import Any, BinaryIO, cast

import matplotlib as mpl
from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.figure import Figure, SubFigure
from matplotlib.quiver import Quiver
from matplotlib.text import Text
from matplotlib.transforms import Bbox

from ..core._storage.saving import saving
from ..errors import ParameterError
from ._options import Options

DPI, PRINT_DPI = 200, 400
"""Resolution for a screen, and of the rasters of a figure for print."""
TIGHT: dict[str, Any] = {"bbox_inches": "tight", "pad_inches": 0.05}
"""The options of `savefig` that leave no empty margins."""
_VECTOR_FORMATS = ("pdf", "svg", "svgz", "eps", "ps")
_EDITABLE_TEXT: Any = {"pdf.fonttype": 42, "ps.fonttype": 42, "svg.fonttype": "none"}
_SETTINGS_LOCK = RLock()
"""matplotlib's settings belong to all threads."""
_MM_PER_INCH = 25.4
_NARROW_MM, _NARROW_SCALE, _SMALLEST_PT = 130, 0.78, 6.0
"""A figure narrower than this gets smaller type, but none below what journals accept."""


class ShownFigure(Figure):
    """A figure that a notebook shows as a picture, also without `%matplotlib inline`; with it that does the same."""

    def _repr_png_(self) -> bytes:
        return png(self, bbox_inches="tight")

    def savefig(self, fname: Any, **options: Any) -> None:
        """Save as matplotlib does; PDF and SVG get editable text and rasters at print resolution."""
        suffix = options.get("format") or _suffix(fname)
        if suffix in _VECTOR_FORMATS:
            options.setdefault("dpi", PRINT_DPI)
        with _keep_text_editable(suffix):
            super().savefig(fname, **options)


@contextmanager
def _keep_text_editable(suffix: str) -> Iterator[None]:
    """Let matplotlib write text as text while it saves a vector format."""
    if suffix not in _VECTOR_FORMATS:
        yield
        return
    with _SETTINGS_LOCK, mpl.rc_context(_EDITABLE_TEXT):
        yield


def new_figure(width: float, height: float, kind: type[Figure] = ShownFigure) -> Figure:
    """Make a figure [inch] with an Agg canvas of its own, outside pyplot."""
    figure = kind(figsize=(width, height), layout="constrained", facecolor="white")
    FigureCanvasAgg(figure)
    return figure


def _suffix(path: Any) -> str:
    return Path(path).suffix.strip(".").lower() if isinstance(path, str | PathLike) else ""


def is_for_print(options: Options) -> bool:
    """Test whether a figure is meant for a paper: it is a panel, has a width, or is saved in a vector format."""
    is_sized = options.get("ax") is not None or options.get("width_mm") is not None
    return is_sized or _suffix(options.get("path")) in _VECTOR_FORMATS


def save(figure: Figure, path: str | Path | BinaryIO | None, width_mm: float | None = None) -> Figure:
    """Save if a path is given; the format is the suffix. Without empty margins, or exactly `width_mm` wide.

    Raises
    ------
    ParameterError
        No path, an unknown suffix, or a width that fits no page.
    """
    options = {"dpi": PRINT_DPI if is_for_print({"path": path, "width_mm": width_mm}) else DPI, **TIGHT}
    if width_mm is not None:
        options["bbox_inches"] = _fit_width(figure, width_mm)
    if isinstance(path, str | PathLike):
        if not (suffix := _suffix(path)):  # as matplotlib does
            suffix = figure.canvas.get_default_filetype()
            path = f"{str(path).rstrip('.')}.{suffix}"
        if suffix not in figure.canvas.get_supported_filetypes():
            raise ParameterError(
                "path", rule="must name a picture", value=str(path), fix="end it in .png, .pdf or .svg"
            )
        memory = BytesIO()  # Pillow does not notice that the end of a JPEG found no room
        with _keep_text_editable(suffix):
            figure.savefig(memory, format=suffix, **options)
        with saving(path, is_figure=True) as draft:
            draft.write_bytes(memory.getbuffer())
    elif path is not None:
        if not hasattr(path, "write"):
            raise ParameterError("path", rule="must be a path or an open file", value=path, fix="write 'map.pdf'")
        figure.savefig(path, **options)
    return figure


def fit_legends(figure: Figure | SubFigure, width: float) -> None:
    """Give the legends below a figure fewer columns until they fit a width [inch]."""
    for legend in list(figure.legends):
        handles: list[Any] = list(legend.legend_handles)
        labels = [text.get_text() for text in legend.get_texts()]
        for columns in range(min(len(labels), 6) - 1, 0, -1):
            if legend.get_window_extent().width / figure.dpi <= width:
                break
            legend.remove()
            legend = figure.legend(
                handles, labels, loc="outside lower center", ncols=columns, fontsize=8, frameon=False
            )


def _fit_width(figure: Figure, width_mm: Any) -> Bbox:
    """Lay a finished figure out for a width; return the part of the page to save [inch]."""
    if not isinstance(width_mm, Real) or not 50 <= float(width_mm) <= 1000:
        fix = "write 85 for one column of a journal, 178 for two"
        raise ParameterError("width_mm", rule="must be 50 to 1000 millimetres", value=width_mm, fix=fix)
    width = float(width_mm) / _MM_PER_INCH
    (old_width, old_height) = figure.get_size_inches()
    fit_legends(figure, width)
    if float(width_mm) < _NARROW_MM:
        for text in figure.findobj(Text):
            text.set_fontsize(max(_SMALLEST_PT, _NARROW_SCALE * float(text.get_fontsize())))
        for arrows in figure.findobj(Quiver):
            arrows.set_linewidth(0.2)
    for ax in figure.axes:
        for text in (ax.title, ax.xaxis.label):
            if text.get_window_extent().width / figure.dpi > 0.85 * width / len(figure.axes):
                text.set_text(text.get_text().replace(", ", ",\n", 1))
    if len(figure.axes) == 1 and figure.axes[0].get_aspect() != "auto":
        _place_map(figure, width)
    else:
        # Text does not shrink with the page, so a narrow figure needs relatively more height.
        figure.set_size_inches(width, old_height * (width / old_width) ** 0.6)
        figure.draw_without_rendering()
    box = figure.get_tightbbox().padded(0.02)
    left = (box.x0 + box.x1 - width) / 2
    return Bbox.from_extents(left, box.y0, left + width, box.y1)


def _place_map(figure: Figure, width: float) -> None:
    """Make a map as large as its labels allow on a page of this width [inch], and the page as high as it needs.

    matplotlib's layout does not settle for axes of a fixed shape that fill their page both ways.
    """
    figure.set_layout_engine("none")
    ax = figure.axes[0]
    pad = 0.03
    legend = sum(entry.get_window_extent().height / figure.dpi + 0.06 for entry in figure.legends)
    left = 0.5
    bottom = 0.5
    top = 0.3
    across = 0.6 * width
    for _ in range(5):
        high = across * ax.get_data_ratio()
        height = bottom + high + top
        figure.set_size_inches(width, height)
        ax.set_position((left / width, bottom / height, across / width, high / height))
        box = cast(Bbox, ax.get_tightbbox()).transformed(figure.dpi_scale_trans.inverted())
        left, bottom, top = left - box.x0 + pad, bottom - box.y0 + pad + legend, box.y1 - bottom - high + pad
        across = max(0.2 * width, across + width - 2 * pad - box.width)


def png(figure: Figure, **options: Any) -> bytes:
    """Return a figure as the bytes of a picture; options as of `savefig`."""
    file = BytesIO()
    figure.savefig(file, format="png", **options)
    return file.getvalue()


def picture(figure: Figure, dpi: int = DPI) -> bytes:
    """Return a finished figure as a PNG without margins; its layout is fixed from then on.

    Left to itself, `savefig` draws everything twice, the first time only to find the margins.
    """
    figure.set_dpi(dpi)
    if (layout := figure.get_layout_engine()) is not None:
        layout.execute(figure)
        figure.set_layout_engine(None)
    box = figure.get_tightbbox().padded(TIGHT["pad_inches"])
    return png(figure, dpi=dpi, bbox_inches=box, pil_kwargs={"compress_level": 3})
