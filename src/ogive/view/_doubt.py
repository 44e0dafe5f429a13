"""The mark of doubt on every map: dots on cells that keep their colour.

A paler colour would read as a smaller value. `draw_dots` is for figures, where dots are dark on light colours and white
on dark ones. `paint_dots` is for the pictures of the explorer, where a rim lets them survive any zoom.
"""

from io import BytesIO
from typing import Any, NamedTuple

import numpy as np
from matplotlib.axes import Axes
from matplotlib.collections import Collection, EllipseCollection
from matplotlib.colors import to_rgba
from matplotlib.image import AxesImage
from matplotlib.patches import Patch
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from PIL import Image

from . import style
from ._mosaic import to_bytes

DOT, RIM = "#111111", "#ffffff"
"""The colours of a dot and of its rim."""
NOT_SIGNIFICANT = "not significant at 95 %"
"""The legend's words for a change or a quantity that may be zero."""
_GID = "doubt"
"""The id of the dots among the artists of a figure."""
_DOTS_ACROSS = 90
"""Dots along the longer side of a map: 2 mm apart on a page, and 7 pixels in an animation."""
_DOT_WIDTH, _RIM_WIDTH = 0.36, 0.56
"""Diameters as shares of the distance between dots. Three quarters of a cell keep its colour."""
_PRINTED_WIDTH = 0.3
"""The same for the dots of a figure, which have no rim."""
_LUMA = (0.30, 0.59, 0.11)
"""The shares of red, green and blue in the lightness of a colour."""
_PICTURE_PX, _PITCH_PX = 900, 14
"""The longer side of a dotted picture, and the distance between its dots. The explorer shows it at about half size."""
_ROUND_PX = 6
"""The side of the smallest cell that holds a round dot."""
_GRAIN_PX = 3
"""The side of the smallest cell that keeps most of its colour beside a black and a white pixel."""
_LARGEST_PICTURE_PX = 2048
"""No picture is enlarged beyond this side, since a browser waits for each one."""


class Dots(NamedTuple):
    """Centres of dots from the upper left corner of a grid, and the side of the square that each stands for [cell]."""

    rows: NDArray[np.float64]
    columns: NDArray[np.float64]
    sides: NDArray[np.float64]


def place_dots(doubtful: NDArray[np.bool_], pitch: float) -> Dots:
    """Place dots about `pitch` cells apart on the doubtful cells (y, x).

    Large cells get several dots. Small ones share a dot, whose area grows with their number, so that scattered cells
    do not put a whole map in doubt. The centre of a dot always lies in a doubtful cell.

    Examples
    --------
    >>> place_dots(np.array([[False, True]]), 0.5).columns.tolist()
    [1.25, 1.75, 1.25, 1.75]
    >>> [part.tolist() for part in place_dots(np.ones((3, 3), bool), 3)]
    [[1.5], [1.5], [3.0]]
    """
    if pitch < 1:
        count = round(1 / pitch)
        rows, columns = np.nonzero(doubtful.repeat(count, 0).repeat(count, 1))
        return Dots((rows + 0.5) / count, (columns + 0.5) / count, np.full(rows.size, 1 / count))

    # Cut the grid into squares (y, x, cell).
    side = round(pitch)
    padded = np.pad(doubtful, [(0, -size % side) for size in doubtful.shape])
    height, width = (size // side for size in padded.shape)
    squares = padded.reshape(height, side, width, side).swapaxes(1, 2).reshape(height, width, -1)
    rows, columns = np.nonzero(squares.any(-1))
    members = squares[rows, columns]

    # The dot of a square lies on the doubtful cell that is nearest to its middle.
    down, right = np.divmod(np.arange(side**2), side)
    outwards = np.argsort(np.hypot(down - side // 2, right - side // 2), kind="stable")
    nearest = outwards[members[:, outwards].argmax(1)]
    return Dots(rows * side + down[nearest] + 0.5, columns * side + right[nearest] + 0.5, np.sqrt(members.sum(1)))


def draw_dots(ax: Axes, geobox: GeoBox, doubtful: NDArray[np.bool_], frame: GeoBox, image: AxesImage) -> None:
    """Dot the doubtful cells (y, x) of the `image` of a map that shows the part `frame` of its grid."""
    if not doubtful.any():
        return
    dots = place_dots(doubtful, max(frame.shape) / _DOTS_ACROSS)
    left, _, _, top = style.extent(geobox)
    cell_width = abs(geobox.resolution.x)
    cell_height = abs(geobox.resolution.y)
    centres = np.column_stack([left + dots.columns * cell_width, top - dots.rows * cell_height])
    # In map units, dots shrink with the page. As a raster, thousands of them do not swell a PDF or SVG.
    place: dict[str, Any] = {"units": "xy", "offsets": centres, "offset_transform": ax.transData}
    look: dict[str, Any] = {"linewidths": 0, "zorder": 2.5, "rasterized": True, "gid": _GID}
    values = np.asarray(image.get_array())[dots.rows.astype(int), dots.columns.astype(int)]
    is_dark = image.to_rgba(values)[:, :3] @ _LUMA < 0.5
    colours = np.where(is_dark[:, None], to_rgba(RIM), to_rgba(DOT))
    diameters = _PRINTED_WIDTH * dots.sides * min(cell_width, cell_height)
    ax.add_collection(EllipseCollection(diameters, diameters, 0, facecolors=colours, **place, **look), autolim=False)


def find_dots(ax: Axes) -> list[Collection]:
    """Return what `draw_dots` has added to a map."""
    return [collection for collection in ax.collections if collection.get_gid() == _GID]


def explain_dots(
    meaning: str, doubtful: NDArray[np.bool_], valid: NDArray[np.bool_], *, share: bool = True, of: str = ""
) -> Patch:
    """Return the legend's entry for dots; with `share`, it says how many of the values have them."""
    part = 100 * doubtful.sum() / max(valid.sum(), 1)
    count = f" ({'< 1' if 0 < part < 1 else f'{part:.0f}'} % of values{of and f' on {of}'})" if share else ""
    entry = Patch(fc="0.92", ec=DOT, lw=0, hatch="...", label=f"dotted: {meaning}{count}")
    entry.set_hatch_linewidth(0.3)
    return entry


def encode_picture(colours: NDArray[np.uint8], doubtful: NDArray[np.bool_] | None) -> bytes:
    """Return the colours of cells (y, x, 3 or 4) as a PNG, which is enlarged if it needs dots."""
    if doubtful is not None and doubtful.any():
        colours = paint_dots(colours, doubtful, choose_pixels(colours.shape[:2]))
    file = BytesIO()
    Image.fromarray(colours).save(file, "PNG", compress_level=1)
    return file.getvalue()


def choose_pixels(shape: tuple[int, ...]) -> int:
    """Return the pixels along a cell with which the picture of a grid has room for dots.

    Examples
    --------
    >>> choose_pixels((40, 60)), choose_pixels((512, 400)), choose_pixels((5000, 5000))
    (15, 3, 1)
    """
    wanted = max(_GRAIN_PX, round(_PICTURE_PX / max(shape)))
    return max(1, min(wanted, _LARGEST_PICTURE_PX // max(shape)))


def paint_dots(colours: NDArray[np.uint8], doubtful: NDArray[np.bool_] | None, pixels: int) -> NDArray[np.uint8]:
    """Enlarge a picture (y, x, 3 or 4) to `pixels` along each cell, and dot its doubtful cells (y, x).

    Each dot stays inside its cell, so the picture is right at any zoom.
    """
    picture = colours.repeat(pixels, 0).repeat(pixels, 1)
    if doubtful is None:
        return picture
    dot = to_bytes(DOT)[:3]
    rim = to_bytes(RIM)[:3]
    cells = picture.reshape(doubtful.shape[0], pixels, doubtful.shape[1], pixels, -1)
    rows, columns = np.nonzero(doubtful)

    if pixels >= _ROUND_PX:
        count = max(1, round(pixels / _PITCH_PX))
        offsets = (np.arange(pixels) + 0.5) * count / pixels % 1 - 0.5
        diameters = 2 * np.hypot(offsets[:, None], offsets)
        marked = cells[rows, :, columns]
        marked[:, diameters <= _RIM_WIDTH, :3] = rim
        marked[:, diameters <= _DOT_WIDTH, :3] = dot
        cells[rows, :, columns] = marked
        return picture

    # A browser shrinks a picture by dropping rows and columns, which could be all those of a regular pattern.
    generator = np.random.default_rng(0)
    has_dot = generator.random(rows.size) < (pixels / _GRAIN_PX) ** 2
    rows = rows[has_dot]
    columns = columns[has_dot]
    down, right = generator.integers(pixels, size=(2, rows.size))
    cells[rows, down, columns, (right + 1) % pixels, :3] = rim
    cells[rows, down, columns, right, :3] = dot
    return picture
