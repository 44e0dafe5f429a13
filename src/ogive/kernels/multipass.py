"""Multi-pass cross-correlation, which finds its own search range: the speed need not be known in advance."""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

import numpy as np
from numpy.typing import NDArray

from .. import flags
from ..core._inputs.arguments import read_fields
from ..core._jit.simd import allocate_padded
from ..core._year import YEAR_DAYS
from ..errors import ParameterError
from . import _memory, _ncc_cpu, enhance
from ._contract import Displacements, KernelBase
from ._correlation.geometry import Geometry, bounding_box, check_window
from ._correlation.tables import zero_invalid
from ._multipass import guide, passes, short_search
from ._multipass.job import NO_TRIM, Job, ScenePyramid, Trim, widen_area
from ._multipass.lattice import Engine, Image, Lattice
from ._multipass.plan import Plan
from ._strips.bends import reach_of_bends
from ._strips.margins import SURROUNDINGS_PX, read_outline
from ._strips.match import average_chips, match_outlined, reach_of_strips
from .ncc import NCC

COARSE_CELL = guide.FACTORS[-1] * guide.STEP
"""Side of the largest cells of the first pass [px]; they are counted from the cube's first pixel."""
_BYTES_PER_CELL = 360
"""Memory of the results of all passes for one cell."""
_BYTES_PER_CROPPED_PIXEL = 24
"""Memory of both images with their tables or gradients, for one pixel that a pass crops."""
_BYTES_PER_TEXTURE_PIXEL = 18
"""The additional memory per pixel while the texture of strips is filtered."""
_SEARCH_SUMS_BYTES = 20e6
"""Memory of the sums of the cells that are searched together."""
_NO_DATA = {"flag": flags.NO_DATA, "chip": 0, "valid_fraction": 0}
"""The outputs of a cell without data, where they are not NaN."""
Box = tuple[slice, slice]


@dataclass(frozen=True)
class Multipass(KernelBase):
    """Cross-correlation that finds its own search range, and matches again on the deformed image.

    Parameters
    ----------
    chip : int or tuple of int
        Width of the square chip cut from image 1 [px]. Of several, a larger one is taken where the smaller ones fail,
        as under thin cloud and on weak texture. In curved flow the middle half of the smallest is weighed in.
    step : int
        Grid step between vectors [px]; the output cell.
    max_speed : float
        The first pass searches as far as ice of this speed moves between the images [meter/year]. 20 000 exceeds the
        speed of the fastest outlet glaciers.
    max_shift : int
        Upper limit of that search, in each direction [px]. Blocks are read with this many extra pixels on each side.
    enhance : str
        Pre-filter, a name in `ogive.kernels.enhance.FILTERS`.
    backend : {"auto", "numba", "cupy", "reference"}
        Code for the search of integer offsets. "auto" and "cupy" are "numba": the search is too small a part of the
        work for a GPU to pay off.
    shortcuts : bool
        Let chips share their sums, count masked pixels as 0, and search only near the wanted cells. Without these
        shortcuts, matching is slower and no more accurate.
    half_chips : bool
        Search half of the smallest chip where the flow shears strongly, as on the trunk of a fast outlet. That needs
        the `shortcuts`, and a chip of 32 px or more.

    Raises
    ------
    ParameterError
        A value is out of range, or chip and step differ in parity.

    Notes
    -----
    Each pair is searched on images of half and a quarter the size first. Chips are then matched around that guide, and
    kept where they form coherent patches. Next to gaps, in shear and in curved flow, image 2 is warped back by the
    current estimate and matched again (Scarano 2002, doi:10.1088/0957-0233/13/1/201). Pairs do not depend on each
    other. With `track(ice=)`, as in runs, a last pass matches margins and narrow glaciers in strips along the flow.
    Where curved stripes dominate outlined ice, it also matches the chips again without them.
    That works up to a displacement of about 10 px, and smooths the profile of the flow a little more.

    A strip is 68 px long, and shrinks to 34 or 17 px where the speed changes sharply along it. Single pairs have gaps
    and false matches where the displacement changes by 5 px or more along a strip. On ice too narrow for chips to give
    a first guess, strips search only about 18 px along the margin. An abrupt end of the ice inside an outline is
    blurred over about 10 px to each side, and within 3 px of it the errors are too small.

    Larger chips are tried below a correlation of 0.4. Their errors are multiplied by 1.3, since haze and shadow do not
    average out as noise does. The error includes 30 % of the displacement that the second match finds. At a sharp
    margin a cell takes the chip that lies 16 px further on its own side, and a cell that the margin runs through stays
    empty. Chips under 20 px have no half chip. A `step` beyond half a chip saves little time, because patches need
    overlapping chips.

    Examples
    --------
    >>> kernel = Multipass()
    >>> image = np.pad(np.random.default_rng(0).random((200, 200), np.float32) + 1, kernel.halo())
    >>> moved = np.roll(image, (4, -60), (0, 1))
    >>> result = kernel.match(kernel.prepare(image, image > 0), kernel.prepare(moved, moved > 0))
    >>> round(float(np.nanmedian(result["dy"]))), round(float(np.nanmedian(result["dx"])))
    (4, -60)
    """

    chip: int | tuple[int, ...] = (32, 64)
    step: int = 8
    max_speed: float = 20_000.0
    max_shift: int = 192
    enhance: str = "high_pass"
    backend: str = "auto"
    shortcuts: bool = True
    half_chips: bool = True

    reuses_memory = True

    def __post_init__(self) -> None:
        read_fields(self)
        # NCC has the same rules for these four, and turns the list of a run file into a tuple.
        plain = NCC(chip=self.chip, step=self.step, enhance=self.enhance, backend=self.backend)
        object.__setattr__(self, "chip", plain.chip)
        if (
            isinstance(self.max_speed, bool)
            or not isinstance(self.max_speed, int | float | np.number)
            or not self.max_speed > 0
        ):
            rule = "must be a positive speed [m/yr]"
            raise ParameterError("max_speed", rule=rule, value=self.max_speed, fix="leave it out")
        if not isinstance(self.max_shift, int | np.integer) or self.max_shift < guide.FINE_SEARCH_PX:
            rule = f"must be a whole number of pixels, at least {guide.FINE_SEARCH_PX}"
            raise ParameterError("max_shift", rule=rule, value=self.max_shift, fix="leave it out")

    @property
    def chips(self) -> tuple[int, ...]:
        """All chip widths [px]."""
        return self.chip if isinstance(self.chip, tuple) else (self.chip,)

    def search_range(self, days: float, pixel_size: float) -> int:
        """Return the largest displacement searched between images that are `days` apart, in each direction [px].

        Examples
        --------
        >>> [Multipass().search_range(days, pixel_size=10.0) for days in (2, 10, 365)]
        [32, 55, 192]
        """
        pixels = self.max_speed * days / YEAR_DAYS / pixel_size
        return max(guide.FINE_SEARCH_PX, math.ceil(min(pixels, self.max_shift)))

    def halo(self) -> int:
        """Return the pixels needed beyond the output cells: for the search, and the neighbours that each pass uses."""
        pixels = self._plan.pixels + self.max_shift + self._filter_halo
        return -(-pixels // self.step) * self.step

    def halo_beyond_image(self) -> int:
        """Return the pixels of the halo that a window needs beyond the edge of the image, where all are masked.

        Examples
        --------
        >>> Multipass().halo(), Multipass().halo_beyond_image()
        (648, 176)
        """
        plan = self._plan
        cells = (plan.beyond_image + 1) * plan.cell + self._around_lattice
        # An image may end within a cell.
        pixels = self.step + max(cells, guide.reach_of(self.chips[0]), self.chips[-1] + 1, self._filter_halo)
        return min(self.halo(), -(-pixels // self.step) * self.step)

    def edge_distance(self) -> int:
        """Return the width of the largest chip [px]: most of the halo is search range, which a match need not use."""
        return max(self.chips)

    def prepare_at(self, image: NDArray[np.float32], valid: NDArray[np.bool_], origin: tuple[int, int]) -> ScenePyramid:
        """Prepare a window with its origin, which aligns the coarse cells of all blocks."""
        return self.prepare(image, valid, origin)

    def prepare(
        self,
        image: NDArray[np.float32],
        valid: NDArray[np.bool_],
        origin: tuple[int, int] = (0, 0),
        *,
        trim: Trim = NO_TRIM,
    ) -> ScenePyramid:
        """Filter and reduce one window (h, w), whose first pixel is (y, x) = `origin` of its cube.

        The window may lack a part of its halo: `trim` is ((above, below), (left, right)) [px], in whole cells. If
        `halo_beyond_image` masked pixels remain on these sides, that changes no bit.

        Raises
        ------
        ParameterError
            The window is smaller than one cell with its halo.
        """
        shape = [n + sum(sides) for n, sides in zip(image.shape[-2:], trim, strict=True)]
        check_window(
            np.broadcast_to(np.float32(0), shape),
            self.halo(),
            self.step,
            f"chip {self.chip} and max_shift {self.max_shift}",
        )
        highpassed = _apply_filter("high_pass", image, valid)
        filtered = highpassed if self.enhance == "high_pass" else _apply_filter(self.enhance, image, valid)
        rim = max(0, self.halo() - max(reach_of_strips(self._plan, self.max_shift), reach_of_bends(self._plan)))
        return ScenePyramid(filtered, highpassed, guide.reduce_window(highpassed, origin), rim, trim=trim)

    def match(
        self,
        first: ScenePyramid,
        second: ScenePyramid,
        search: int | None = None,
        wanted: NDArray[np.bool_] | None = None,
    ) -> Displacements:
        """Return the displacements of the cells between two prepared windows, in the form of `NCC.match`.

        `search` is the range of the first pass [px], from `search_range`; by default `max_shift`. With a mask
        (ny, nx) of `wanted` cells, these get the same bits as without it, and the outputs of the others mean nothing.
        """
        return self.match_stack([(first, second)], search, wanted)

    def match_stack(
        self,
        pairs: Sequence[tuple[ScenePyramid, ScenePyramid]],
        search: int | None = None,
        wanted: NDArray[np.bool_] | None = None,
    ) -> Displacements:
        """Return the displacements common to pairs of similar baselines: strips match all at once, chips one by one."""
        first, plan = pairs[0][0], self._plan
        lattice, output, shape, box = self._lay_cells([pair[0].image.valid for pair in pairs], first.trim)
        area = widen_area(first.area, lattice, plan)
        wanted = None if wanted is None else wanted[box]
        jobs = [Job(self._engine(), pair, lattice, plan, output, wanted, area) for pair in pairs]
        replaced = None
        if first.texture is not None and plan.shortcuts:
            replaced = read_outline(first.texture.outline, lattice, plan).crossed[self.chips[0]]
        search = self.max_shift if search is None else min(search, self.max_shift)
        chips = [passes.match(job, search, replaced) for job in jobs]
        answers = average_chips(chips)[0] if first.texture is None else match_outlined(jobs, chips)
        result = {name: np.full(shape, _NO_DATA.get(name, np.nan), values.dtype) for name, values in answers.items()}
        for name, values in answers.items():
            result[name][box] = values
        return result

    def memory(self, cells: tuple[int, int], pairs: int = 1, bands: int = 1, strips: bool = False) -> _memory.Footprint:
        """Return an upper bound of the memory of one block of (ny, nx) cells."""
        plan, window = self._plan, math.prod(n * self.step + 2 * self.halo() for n in cells)
        # Pixels that a pass crops at the largest displacement, and the cells that are refined.
        border = (plan.searched + 1) * plan.cell + self.chips[-1] // 2 + self.max_shift
        cropped = math.prod(n * self.step + 2 * border for n in cells)
        refined = math.prod(n * self.step // plan.cell + 2 * plan.refined for n in cells)
        coarse = Geometry((guide.chip_of(self.chips[0]),), guide.STEP, 0, 0)
        sums = _memory.block_sums(coarse, self.max_shift // guide.FACTORS[-1] + 1, 32, 1)
        work = (
            (5 + _BYTES_PER_CELL / plan.cell**2) * window
            + _BYTES_PER_CROPPED_PIXEL * cropped * pairs
            + _memory.REFINED * refined
        )
        scene_bytes_per_pixel = 6.25 + 5 * (self.enhance != "high_pass") + 11.5 * strips
        return _memory.Footprint(
            scene=scene_bytes_per_pixel * window,
            prepare=(_memory.PREPARE + _BYTES_PER_TEXTURE_PIXEL * strips) * window,
            match=work + sums + _SEARCH_SUMS_BYTES,
        )

    @property
    def _plan(self) -> Plan:
        shortcuts = self.shortcuts and self.enhance == "high_pass"
        return Plan(self.chips, self.step, shortcuts, self.shortcuts and self.half_chips)

    @property
    def _filter_halo(self) -> int:
        return max(enhance.get(name).halo for name in (self.enhance, "high_pass"))

    @property
    def _around_lattice(self) -> int:
        """Pixels of the window that must lie around the working cells."""
        return max(self.chips[-1], SURROUNDINGS_PX) // 2

    def _lay_cells(self, masks: Sequence[Any], trim: Trim) -> tuple[Lattice, Box, tuple[int, int], Box]:
        """Lay the working cells over the box in which some first images have data.

        Returns
        -------
        lattice : Lattice
        output : two slices
            The cells of the output among its cells.
        shape, box
            The shape of the whole output, and the place of those cells in it.
        """
        plan, axes = self._plan, []
        stride = self.step // plan.cell
        # One of the working cells within an output cell has the same centre.
        inset = (self.step - plan.cell) // 2
        for axis, length in enumerate(masks[0].shape):
            halos = [self.halo() - lacking for lacking in trim[axis]]
            total = (length - sum(halos)) // self.step
            has_pixels = np.any([valid.any(1 - axis) for valid in masks], axis=0)
            # The chip of a cell beside the data may still reach them.
            ends = np.array([has_pixels.argmax(), length - has_pixels[::-1].argmax()] if has_pixels.any() else [0, 0])
            start, stop = (ends + np.array([-1, 1]) * self.chips[-1] // 2 - halos[0]) // self.step + (0, 1)
            start = int(np.clip(start, 0, total - 1))
            count = int(np.clip(stop, start + 1, total)) - start
            halos = [halos[0] + start * self.step, halos[1] + (total - start - count) * self.step]
            sides = has_pixels[: halos[0]], has_pixels[halos[0] + count * self.step :]
            # The lattice ends one cell beyond those that are searched, or with the window.
            needed = [1 + (plan.searched if side.any() else plan.beyond_image) for side in sides]
            fitting = [(halo + inset - self._around_lattice) // plan.cell for halo in halos]
            before, after = map(min, needed, fitting)
            first = halos[0] + inset - before * plan.cell
            last = before + (count - 1) * stride + 1
            axes.append((first, last + after, slice(before, last, stride), total, slice(start, start + count)))
        corner, cells, output, shape, box = zip(*axes, strict=True)
        return Lattice(corner, plan.cell, cells), output, shape, box

    def _engine(self) -> Engine:
        if self._plan.shortcuts and self.backend != "reference":
            return short_search.match
        return partial(_ncc_cpu.match, fine=None, slow=self.backend == "reference")


def _apply_filter(name: str, image: NDArray[np.float32], valid: NDArray[np.bool_]) -> Image:
    """Apply a pre-filter to the bounding box of the valid pixels; around a small area most of a window is empty."""
    pixels, usable = allocate_padded(image.shape), np.zeros(image.shape, np.bool_)
    if valid.any():
        prefilter, (rows, columns) = enhance.get(name), bounding_box(valid)
        box = tuple(slice(max(0, span.start - prefilter.halo), span.stop + prefilter.halo) for span in (rows, columns))
        pixels[box], usable[box] = prefilter.apply(*zero_invalid(image[box], valid[box]))
    return Image(pixels, usable)
