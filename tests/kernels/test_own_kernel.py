"""A kernel of one's own, as CONTRIBUTING.md shows it, runs wherever the shipped ones do."""

import sys
from dataclasses import dataclass
from typing import Any

import numpy as np
import pytest
from numpy.lib.stride_tricks import sliding_window_view
from numpy.typing import NDArray

import ogive as og
from ogive.kernels import Kernel, KernelBase
from ogive.track import describe_kernel
from ogive.track.blocks import outputs


@dataclass(frozen=True)
class LeastDifference(KernelBase):
    """Whole pixels: the displacement at which two chips differ least."""

    chip: int = 16
    search: int = 5
    step: int = 8

    def halo(self) -> int:
        return (self.chip - self.step) // 2 + self.search

    def prepare(self, image: NDArray[np.float32], valid: NDArray[np.bool_]) -> NDArray[np.float32]:
        return np.where(valid, image, np.float32(np.nan))

    def match(self, first: NDArray[np.float32], second: NDArray[np.float32]) -> dict[str, NDArray[Any]]:
        reach = range(-self.search, self.search + 1)
        shifts = np.array([(dy, dx) for dy in reach for dx in reach])
        differences = [abs(self.chips(second, *shift) - self.chips(first)).mean((2, 3)) for shift in shifts]
        dy, dx = np.moveaxis(shifts[np.argmin(differences, axis=0)], -1, 0)
        known = np.isfinite(differences).all(axis=0)
        return self.answers(np.where(known, dy, np.nan), np.where(known, dx, np.nan))

    def chips(self, image: NDArray[np.float32], dy: int = 0, dx: int = 0) -> NDArray[np.float32]:
        """The square round the centre of each output cell, displaced."""
        ny, nx = self.cells(image)
        squares = sliding_window_view(image, (self.chip, self.chip))
        return squares[self.search + dy :: self.step, self.search + dx :: self.step][:ny, :nx]


@pytest.mark.slow
def test_it_is_tracked_explained_and_cut_into_tasks(moving) -> None:
    """10 m pixels, 10 days: (2, -3) m/day are (-2, -3) px, down and to the right."""
    cube, _ = moving()
    kernel, pairs = LeastDifference(), og.make_pairs(cube, days=[9, 11])
    assert isinstance(kernel, Kernel)
    whole = og.track(cube, pairs, kernel)
    assert og.explain(whole).block_gigabytes > 0
    tiles = og.track(cube, pairs, kernel, tile=5)
    assert tiles["vx"].data.npartitions > whole["vx"].data.npartitions
    for velocity in (whole.compute(), tiles.compute()):
        inner = velocity.isel(y=slice(2, -2), x=slice(2, -2))
        np.testing.assert_allclose(inner["vy"], 2 * 365, rtol=1e-3)
        np.testing.assert_allclose(inner["vx"], -3 * 365, rtol=1e-3)


def test_what_is_masked_has_no_vector() -> None:
    kernel = LeastDifference()
    image = np.random.default_rng(0).standard_normal((2 * kernel.halo() + 24,) * 2).astype(np.float32)
    valid = np.ones(image.shape, bool)
    valid[:8] = False
    found = kernel.match(kernel.prepare(image, valid), kernel.prepare(image, valid))
    assert {name: a.dtype for name, a in found.items()} == outputs(kernel)
    assert np.isnan(found["dy"][0]).all()
    assert (found["flag"][0] == og.flags.NO_DATA).all()
    np.testing.assert_array_equal(found["dy"][1:], 0)


def test_its_code_is_part_of_the_provenance() -> None:
    """Who edits a kernel between two runs gets another computation, not a store made of both."""

    class Closer(LeastDifference):
        def halo(self) -> int:
            return super().halo() + 1

    first, second = describe_kernel(LeastDifference()), describe_kernel(Closer())
    assert describe_kernel(LeastDifference()) == first
    changed = {name for name in first if first[name] != second[name]}
    assert changed == {"name", f"python {sys.version_info[0]}.{sys.version_info[1]} code 3"}
