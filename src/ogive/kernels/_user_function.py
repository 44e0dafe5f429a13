"""The call of a user's matching function: its arguments, the cells in gaps, and the shape of its result."""

import inspect
from collections.abc import Callable
from typing import Any

import numpy as np
from numpy.typing import NDArray
from scipy import ndimage

from ..errors import ParameterError


def takes_masks(function: Callable[..., Any]) -> bool:
    """Test whether a function takes two masks after its two images. Options such as `levels=3` are no masks."""
    try:
        signature = inspect.signature(function)
        arguments = signature.bind(1, 2, 3, 4).arguments
    except ValueError:  # a compiled function without a signature
        return True
    except TypeError:
        return False
    defaults = [signature.parameters[name].default for name in list(arguments)[2:]]
    return all(default is None or default is inspect.Parameter.empty for default in defaults)


def read_result(result: Any, cells: tuple[int, int], step: int, margin: int) -> list[NDArray[np.float32]]:
    """Return `dy`, `dx` and perhaps `corr` on the cells. Of a dense result, a cell gets the mean of its pixels.

    Masked values count as NaN.

    Raises
    ------
    ParameterError
        The result has another number of parts, or another shape.
    """
    window = (cells[0] * step + 2 * margin, cells[1] * step + 2 * margin)
    parts = [np.ma.filled(np.ma.asarray(part, np.float32), np.nan) for part in result] if np.iterable(result) else []
    if len(parts) not in (2, 3) or any(part.shape not in (cells, window) for part in parts):
        found = getattr(result, "shape", [part.shape for part in parts] or type(result).__name__)
        is_opencv = found == (*window, 2)
        raise ParameterError(
            "kernel function",
            rule=f"must return (dy, dx) or (dy, dx, corr), each of shape {cells} for cells or {window} for pixels",
            value=found,
            fix="for OpenCV's flow, return `flow[..., 1], flow[..., 0]`" if is_opencv else "check step and margin",
        )
    return [part if part.shape == cells else average_cells(part, step, margin) for part in parts]


def average_cells(pixels: NDArray[Any], step: int, margin: int) -> NDArray[np.float32]:
    """Return the mean of the finite pixels in each cell of a window; NaN where a cell has none."""
    ny, nx = ((size - 2 * margin) // step for size in pixels.shape)
    by_cell = pixels[margin : margin + ny * step, margin : margin + nx * step].reshape(ny, step, nx, step)
    is_finite = np.isfinite(by_cell)
    with np.errstate(invalid="ignore"):
        return np.asarray(by_cell.sum((1, 3), np.float64, where=is_finite) / is_finite.sum((1, 3)), np.float32)


def find_cells_near(gaps: NDArray[np.bool_], distance: int, step: int, margin: int) -> NDArray[np.bool_]:
    """Mark the cells of a window that have a gap within `distance` pixels of their own pixels."""
    near = ndimage.maximum_filter(gaps, 2 * distance + 1, mode="constant")
    return np.asarray(average_cells(near, step, margin) > 0)
