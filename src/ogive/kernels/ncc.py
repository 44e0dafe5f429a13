"""Normalised cross-correlation: the parameters, and the steps of a match.

`prepare` filters a window and computes what all pairs of the scene share. `match` searches integer offsets, chooses for
each cell the smallest chip that passes the quality tests, refines on the images themselves, and flags the cells without
a match. `_ncc_cpu` does that on the CPU, `_gpu.ncc` on a GPU.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from .. import flags
from .._advice import advise
from ..core._inputs.arguments import read_fields
from ..core._jit.simd import ensure_padded
from ..errors import ParameterError
from . import _memory, _ncc_cpu, enhance
from ._contract import Displacements, KernelBase
from ._correlation.geometry import Geometry, SearchScene, check_centred, check_limits, check_window
from ._correlation.passes import Passes, plan_after_coarse, plan_around_prior, plan_plain, split_by_precision
from ._correlation.quality import GRADIENT, Rules
from ._correlation.tables import downsample, zero_invalid
from ._gpu import ncc, probe
from ._gpu.device import Device
from ._gpu.scenes import Window
from ._refinement import refine as _refine
from ._refinement.affine import SMALLEST
from ._refinement.scene import prepare

REFINE = ("quadric", "translation", "fixed", "affine")
MIN_COMMON = 0.35
"""Minimum fraction of a chip's pixels that must be valid in both images. Stripes of Landsat 7 that take 30 % of each
image leave 0.49."""
COARSE_CHIP = 16
"""Chip of the coarse pass [coarse px]."""

Planes = NDArray[np.float32]


class Prepared(NamedTuple):
    """A scene window, prepared for the search, for the refinement, and at the coarse pixel size."""

    search: SearchScene
    fine: Any
    coarse: Any


@dataclass(frozen=True)
class NCC(KernelBase):
    """Zero-mean normalised cross-correlation with both images' masks, refined on the images, with an error per vector.

    Parameters
    ----------
    chip : int or tuple of int
        Width of the square chip cut from image 1 [px]. Of several, the smallest that passes is taken for each vector:
        small chips follow the margin, large ones tolerate noise. A larger one is tried only where it is needed.
    search : int
        Largest displacement searched, in each direction [px]. Must exceed maximum speed x days / resolution: a peak on
        the edge of the window is flagged, never trusted. With a prior: largest difference from it.
    step : int
        Grid step between vectors [px]; the output cell.
    enhance : str
        Pre-filter, a name in `ogive.kernels.enhance.FILTERS`.
    refine : {"translation", "quadric", "fixed", "affine"}
        Sub-pixel step. "translation": least squares on the images (IC-GN), the strain within the chip taken out with
        the neighbours' velocity gradient; twice as accurate as "quadric", which fits the correlation peak and is for a
        quick look. "fixed" always samples image 2 with that gradient; "affine" finds a gradient for each chip, and
        gives strain.
    search_enhance : str, optional
        Another pre-filter for the search of integer offsets: "orientation" finds more through thin cloud and changed
        light.
    coarse : int
        Search first on images reduced by this factor, then around the result; 1: search the whole window. 4 is for
        searches of 20 px and more, where it is several times faster. It is not used with a prior.
    prior : int
        Largest displacement of a prior [px]; `track` sets it.
    min_correlation : float
        Lower peaks are flagged LOW_CORRELATION [1]. 0.2 is the usual floor and no proof: unrelated 32 px chips reach
        it in half of the searches of 8 px (0.33 in one of a hundred), 64 px chips in 0.3 %. `max_peak_ratio` and the
        neighbour tests of `ogive.filters` catch the rest.
    max_peak_ratio : float
        Second peak / first peak above which a match is AMBIGUOUS [1].
    backend : {"auto", "numba", "cupy", "reference"}
        "auto" takes a GPU that passes a self-test, if it suits chip and step. All agree up to rounding.
        "cupy" has never run on a GPU: its source is tested on the CPU only.

    Raises
    ------
    ParameterError
        A value is out of range, or chip and step differ in parity (the chip could not be centred on its cell).

    Notes
    -----
    Masked form: Padfield (2012), doi:10.1109/TIP.2011.2181402; the order of the loops is described in
    `_correlation.block_sums`. Refinement: Baker & Matthews (2004), doi:10.1023/B:VISI.0000011205.11775.fd. A chip needs
    half of its pixels valid in image 1, a displacement needs 35 % of them valid in both, and half of all displacements
    must have that: else the true one may lie under a cloud, and the best of the rest would be returned.

    Examples
    --------
    >>> rng = np.random.default_rng(0)
    >>> image = rng.standard_normal((96, 96)).astype("f4")
    >>> kernel = NCC(chip=16, search=4, step=8, enhance="none", refine="quadric")
    >>> every = np.ones(image.shape, bool)
    >>> moved = kernel.match(kernel.prepare(image, every), kernel.prepare(np.roll(image, (2, -3), (0, 1)), every))
    >>> float(np.rint(np.median(moved["dy"]))), float(np.rint(np.median(moved["dx"])))
    (2.0, -3.0)
    """

    chip: int | tuple[int, ...] = 32
    search: int = 16
    step: int = 8
    enhance: str = "high_pass"
    refine: str = "translation"
    search_enhance: str | None = None
    coarse: int = 1
    prior: int = 0
    min_correlation: float = 0.2
    max_peak_ratio: float = 0.8
    backend: str = "auto"

    reuses_memory = True

    def __post_init__(self) -> None:
        read_fields(self)
        chip: Any = self.chip
        if isinstance(chip, list):  # from a run file
            object.__setattr__(self, "chip", tuple(chip))
        if not self.chips or list(self.chips) != sorted(set(self.chips)):
            raise ParameterError(
                "chip", rule="must be one width, or several different widths in rising order", value=self.chip
            )
        for name, minimum, values in (
            ("chip", 4, self.chips),
            ("search", 1, (self.search,)),
            ("step", 1, (self.step,)),
            ("coarse", 1, (self.coarse,)),
            ("prior", 0, (self.prior,)),
        ):
            for pixels in values:
                if not isinstance(pixels, int | np.integer) or isinstance(pixels, bool) or pixels < minimum:
                    raise ParameterError(
                        name,
                        rule=f"must be a whole number of pixels, at least {minimum}",
                        value=pixels,
                        fix="search = maximum speed [m/yr] x days / 365 / resolution [m]" if name == "search" else "",
                    )
        check_centred(self.chips, self.step)
        check_limits(self.min_correlation, self.max_peak_ratio)
        for name, choices in (("backend", ("auto", "numba", "cupy", "reference")), ("refine", REFINE)):
            if getattr(self, name) not in choices:
                value = repr(getattr(self, name))
                raise ParameterError(name, rule=f"must be {', '.join(choices[:-1])} or {choices[-1]}", value=value)
        if self.refine == "affine" and self.chips[0] < SMALLEST:
            raise ParameterError(
                "chip",
                rule=f"must be at least {SMALLEST} px for refine='affine': six parameters need texture",
                value=self.chip,
                fix=advise("{refine='translation'}"),
            )
        if self.coarse > 1 and self.step % self.coarse:
            raise ParameterError(
                "coarse",
                rule=f"must divide the step of {self.step} px, so that coarse pixels fit the cells",
                value=self.coarse,
                fix=advise("{coarse=1}"),
            )
        for name in (self.enhance, self.search_enhance or self.enhance):
            enhance.get(name)

    @property
    def chips(self) -> tuple[int, ...]:
        """All chip widths [px]."""
        return self.chip if isinstance(self.chip, tuple) else (self.chip,)

    @property
    def extras(self) -> tuple[str, ...]:
        """Names of the outputs of `match` in addition to the usual ones."""
        return GRADIENT if self.refine == "affine" else ()

    def halo(self) -> int:
        """Return the pixels needed beyond the output cells: for chip, search, filters, and the neighbour tests."""
        fine = max(0, (self.chips[-1] - self.step) // 2) + self.search + self.prior + self._filter_halo
        if self.refine != "quadric":
            fine += _refine.PIXELS
        if self._coarse_factor > 1:
            # Add complete coarse cells, at least one: priors are smoothed with their neighbours.
            coarse, factor = self._coarse_kernel, self._coarse_factor
            fine = factor * (
                coarse.halo() + coarse.step * max(1, -(-(fine // factor + 1 - coarse.halo()) // coarse.step))
            )
        return fine + self.margin * self.step

    def prepare(self, image: NDArray[np.float32], valid: NDArray[np.bool_]) -> Prepared:
        """Filter one window (h, w) and compute what all its pairs share.

        Raises
        ------
        ParameterError
            The window is smaller than one cell with its halo.
        """
        description = f"chip {self.chip}, search {self.search} and filter {self.enhance!r}"
        check_window(image, self.halo(), self.step, description)
        clean, valid = zero_invalid(image, valid)
        filtered = self._apply_filter(self.enhance, clean, valid)
        fine = prepare(*filtered) if self.refine != "quadric" else None
        searched = filtered if fine is None else (fine.image, filtered[1])
        if self.search_enhance is not None and self._has_two_filters:
            searched = self._apply_filter(self.search_enhance, clean, valid)
        coarse = None
        if self._coarse_factor > 1:
            coarse = self._coarse_kernel.prepare(*downsample(clean, valid, self._coarse_factor))
        return Prepared(SearchScene(searched[0], searched[1], self._geometry), fine, coarse)

    def match(self, first: Prepared, second: Prepared, prior: NDArray[np.float32] | None = None) -> Displacements:
        """Return the displacements of the cells between two prepared windows.

        Parameters
        ----------
        first, second : Prepared
            From `prepare`.
        prior : (2, ny + 2 margin, nx + 2 margin) float32, optional
            Displacement (y, x) to search around [px], including the `margin` of cells. Where it is NaN, the search is
            around zero, and the vector is flagged PRIOR_MISSING.

        Returns
        -------
        dict of (ny, nx) arrays
            `dy`, `dx` [px, dy down; NaN where invalid], `dy_error`, `dx_error` (1 sigma [px], NaN where not refined),
            `corr` (at the refined position), `snr` (peak / mean |r|), `peak_ratio` (second peak / peak),
            `valid_fraction` (of the chip in image 1) and, for refine="affine", `dxdx`, `dxdy`, `dydx`, `dydy` (gradient
            of the displacement [px/px]), all float32; `chip` uint16 [px] and `flag` uint16 (`ogive.flags`).

        Raises
        ------
        ParameterError
            The prior has another shape, or goes beyond `NCC.prior`.
        """
        coarse = None
        if prior is None and self._coarse_factor > 1:
            coarse = self._coarse_kernel.match(first.coarse, second.coarse)
        return self._match_passes([(first, second)], self._plan_passes(self._cells(first.search.image), prior, coarse))

    def match_stack(self, pairs: Sequence[tuple[Prepared, Prepared]]) -> Displacements:
        """Return the displacements common to several pairs of similar baselines, from their mean correlation surface.

        Noise and passing shadows differ from pair to pair, the motion does not: a peak that no single surface shows
        stands out of their mean (ensemble correlation; Meinhart, Wereley & Santiago 2000, doi:10.1115/1.483256).
        The sub-pixel peak comes from the quadric fit; only single pairs are refined on the images.

        Parameters
        ----------
        pairs : sequence of (first, second)
            Prepared windows of the same place.

        Returns
        -------
        dict of (ny, nx) arrays
            As `match`.
        """
        return self._match_passes(pairs, plan_plain(self._cells(pairs[0][0].search.image), self.search))

    @property
    def uses_gpu(self) -> bool:
        """Whether this process matches on a GPU."""
        return self.backend == "cupy" or (self.backend == "auto" and ncc.suits(self._geometry) and probe.available())

    def match_on_gpu(
        self,
        windows: Mapping[int, tuple[Planes, NDArray[np.bool_]]],
        layers: Sequence[Sequence[tuple[int, int]]],
        priors: Sequence[Planes | None],
    ) -> Displacements:
        """Do the work of `prepare` and of `match` or `match_stack` for many layers at once, with the same result.

        Parameters
        ----------
        windows : mapping
            The image and the mask of each scene, as `prepare` takes them.
        layers : sequence
            The pairs of each layer, by the keys of their scenes. All layers have the same number.
        priors : sequence
            The prior of each layer, or None.

        Returns
        -------
        dict of (layers, ny, nx) arrays
            As `match`.
        """
        stack = len(layers[0])
        shape = self._cells(next(iter(windows.values()))[0])
        # 1. The passes of each layer.
        coarse: list[Displacements | None] = [None] * len(layers)
        if self._coarse_factor > 1 and stack == 1:
            reduced = {key: downsample(*zero_invalid(*window), self._coarse_factor) for key, window in windows.items()}
            found = self._coarse_kernel.match_on_gpu(reduced, layers, [None] * len(layers))
            coarse = [{name: found[name][k] for name in ("dy", "dx")} for k in range(len(layers))]
        plans = [self._plan_passes(shape, *guides) for guides in zip(priors, coarse, strict=True)]
        # 2. The windows of the search and of the refinement.
        searched = self._filter_for_gpu(self.search_enhance or self.enhance, windows)
        fine = None
        if self.refine != "quadric" and stack == 1:
            fine = self._filter_for_gpu(self.enhance, windows) if self._has_two_filters else searched
        # 3. The match.
        batch = []
        for pairs, plan in zip(layers, plans, strict=True):
            unfiltered = [searched[key] for pair in pairs for key in pair if self._unfiltered]
            scenes = [SearchScene(window.image, window.valid, self._geometry) for window in unfiltered]
            batch.append(ncc.Layer(pairs, split_by_precision(plan, self.chips, scenes)))
        rules = self._rules(stack)
        outputs = ncc.match(ncc.Batch(batch, searched, fine, self._geometry, rules), self._device())
        return self._crop_outputs(outputs, np.stack([plan.missing for plan in plans]), rules.margin)

    def memory(self, cells: tuple[int, int], pairs: int = 1, bands: int = 1) -> _memory.Footprint:
        """Return an upper bound of the memory of one block of (ny, nx) cells, with `pairs` stacked pairs."""
        ny, nx = (n + 2 * self.margin for n in cells)
        window = (cells[0] * self.step + 2 * self.halo(), cells[1] * self.step + 2 * self.halo())
        footprint = _memory.Footprint(match=(_memory.JUDGED * len(self.chips) + _memory.CHOSEN) * ny * nx)
        guided = pairs == 1 and (self.prior > 0 or self._coarse_factor > 1)
        footprint += _memory.estimate_search(
            self._geometry, window, (ny, nx), pairs, self.search, guided, self._unfiltered
        )
        if self._has_two_filters:
            footprint += _memory.estimate_filter(window)
        if self.refine != "quadric":
            footprint += _memory.estimate_refinement(window, (ny, nx), guided)
        if self._coarse_factor > 1:
            coarse = self._coarse_kernel
            coarse_cells = tuple((n // self._coarse_factor - 2 * coarse.halo()) // coarse.step for n in window)
            footprint += coarse.memory((coarse_cells[0], coarse_cells[1]))
        return footprint

    def memory_beside_gpu(self, cells: tuple[int, int], scenes: int, layers: int) -> float:
        """Return an upper bound of the host's memory for `match_on_gpu`, with its windows and outputs [bytes]."""
        pixels = math.prod(n * self.step + 2 * self.halo() for n in cells)
        filtered = {self.enhance, self.search_enhance or self.enhance} - {"high_pass"}
        reduced = 1 / self._coarse_factor**2 if self._coarse_factor > 1 else 0
        all_cells = layers * math.prod(n + 2 * self.margin for n in cells)
        return _memory.estimate_beside_gpu(pixels, scenes * (1 + len(filtered) + reduced), all_cells)

    # --- geometry ---

    @property
    def _geometry(self) -> Geometry:
        beyond = self.halo() - self.margin * self.step
        return Geometry(self.chips, self.step, self.search + self.prior, beyond + (self.step - self.chips[-1]) // 2)

    @property
    def _filter_halo(self) -> int:
        return max(enhance.get(name).halo for name in (self.enhance, self.search_enhance or self.enhance))

    @property
    def _has_two_filters(self) -> bool:
        return self.search_enhance not in (None, self.enhance)

    @property
    def _unfiltered(self) -> bool:
        return (self.search_enhance or self.enhance) == "none"

    @property
    def margin(self) -> int:
        """Number of cells beyond the output that take part in the quality tests and refinement of an output cell."""
        test_radius = 2 * self._stride(self.chips[-1]) if len(self.chips) > 1 else 2
        if self.refine == "quadric":
            return test_radius if len(self.chips) > 1 else 0
        return test_radius + _refine.reach(self.chips[-1], self.step)

    def _stride(self, chip: int) -> int:
        """Return the distance of neighbours [cells]: a quarter of the chip, so that together they span two chips."""
        return max(1, round(chip / (4 * self.step)))

    def _cells(self, window: Planes) -> tuple[int, int]:
        """Return the number of rows and columns of cells, including the margin."""
        beyond = self.halo() - self.margin * self.step
        height, width = ((n - 2 * beyond) // self.step for n in window.shape)
        return height, width

    @property
    def _min_common_pixels(self) -> NDArray[np.float64]:
        """Minimum number of pixels that must be valid in both images, for each chip."""
        return np.array([max(16, int(MIN_COMMON * chip * chip)) for chip in self.chips], np.float64)

    @property
    def _coarse_factor(self) -> int:
        """Factor by which the coarse images are reduced; 1: no coarse pass."""
        return 1 if self.prior else self.coarse

    @property
    def _coarse_kernel(self) -> "NCC":
        step = self.step // self._coarse_factor
        return replace(
            self,
            chip=COARSE_CHIP + (COARSE_CHIP - step) % 2,
            search=-(-self.search // self._coarse_factor) + 1,
            step=step,
            refine="quadric",
            coarse=1,
            search_enhance=None,
        )

    def _apply_filter(self, name: str, image: Planes, valid: NDArray[np.bool_]) -> tuple[Planes, NDArray[np.bool_]]:
        filtered, usable = (image, valid) if name == "none" else enhance.get(name).apply(image, valid)
        return ensure_padded(filtered, np.float32), np.ascontiguousarray(usable)

    def _filter_for_gpu(self, name: str, windows: Mapping[int, tuple[Planes, NDArray[np.bool_]]]) -> dict[int, Window]:
        """Return the windows that go to a GPU: raw if the filter is the high-pass, which the card applies itself."""
        if name == "high_pass":
            return {key: Window(*window, needs_high_pass=True) for key, window in windows.items()}
        return {key: Window(*self._apply_filter(name, *zero_invalid(*window))) for key, window in windows.items()}

    # --- search ---

    def _device(self) -> Device:
        """Return the device on which GPU code runs."""
        return probe.card()

    def _plan_passes(self, shape: tuple[int, int], prior: Planes | None, coarse: Displacements | None) -> Passes:
        if prior is not None:
            return plan_around_prior(shape, self.search, prior, self.prior)
        if coarse is not None:
            return plan_after_coarse(shape, self.search, coarse, self._coarse_factor)
        return plan_plain(shape, self.search)

    def _match_passes(self, pairs: Sequence[tuple[Prepared, Prepared]], plan: Passes) -> Displacements:
        """Search, test and refine a pair or a stack."""
        scenes = [(first.search, second.search) for first, second in pairs]
        every_scene = [scene for pair in scenes for scene in pair]
        passes = split_by_precision(plan, self.chips, every_scene if self._unfiltered else [])
        rules = self._rules(len(pairs))
        fine = (pairs[0][0].fine, pairs[0][1].fine) if self.refine != "quadric" and len(pairs) == 1 else None
        if self.uses_gpu:
            searched = {key: Window(scene.image, scene.valid) for key, scene in enumerate(every_scene)}
            refined = None if fine is None else searched
            if fine is not None and self._has_two_filters:
                refined = {key: Window(scene.image, scene.valid) for key, scene in enumerate(fine)}
            layer = ncc.Layer([(2 * k, 2 * k + 1) for k in range(len(pairs))], passes)
            found = ncc.match(ncc.Batch([layer], searched, refined, self._geometry, rules), self._device())
            outputs = {name: values[0] for name, values in found.items()}
        else:
            outputs = _ncc_cpu.match(scenes, passes, rules, fine, slow=self.backend == "reference")
        cropped = self._crop_outputs(outputs, plan.missing, rules.margin)
        return {name: np.ascontiguousarray(values) for name, values in cropped.items()}

    def _crop_outputs(self, outputs: Displacements, missing: NDArray[np.bool_], margin: int) -> Displacements:
        """Flag the cells without a prior, and return views of this kernel's outputs without the margin."""
        outputs["flag"] = outputs["flag"] | missing * np.uint16(flags.PRIOR_MISSING)
        inside, unwanted = slice(margin, -margin or None), set(GRADIENT) - set(self.extras)
        return {name: values[..., inside, inside] for name, values in outputs.items() if name not in unwanted}

    def _rules(self, pairs: int) -> Rules:
        return Rules(
            least=self._min_common_pixels,
            # Chance correlations of a mean surface are smaller by the root of the number of pairs.
            min_correlation=self.min_correlation / math.sqrt(pairs),
            max_peak_ratio=self.max_peak_ratio,
            strides=[self._stride(chip) for chip in self.chips],
            # The usual 0.2 of the search, but at least 1 px, which matching errors alone may reach.
            tolerance=max(1.0, 0.2 * self.search),
            refine=self.refine,
            margin=self.margin,
        )
