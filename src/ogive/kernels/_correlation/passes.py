"""The passes of NCC's search: which cells are searched how far, around what, and in which precision."""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ..._advice import advise
from ...errors import ParameterError
from .geometry import Pass, SearchScene
from .quality import median_of_nine


class Passes(NamedTuple):
    """The passes over a pair or a stack; every cell belongs to one of them."""

    searches: list[Pass]
    missing: NDArray[np.bool_]
    """The cells that should have had a prior or a coarse match, and are searched around zero."""


def plan_plain(shape: tuple[int, int], search: int) -> Passes:
    """Search all cells around no displacement."""
    return Passes([Pass(search, np.ones(shape, np.bool_))], np.zeros(shape, np.bool_))


def plan_around_prior(shape: tuple[int, int], search: int, prior: NDArray[np.float32], largest: int) -> Passes:
    """Search all cells around a prior (2, ny, nx) [px].

    Raises
    ------
    ParameterError
        The prior has another shape, or goes beyond `largest` [px].
    """
    missing = ~np.isfinite(prior[0] + prior[1])
    centre = np.rint(np.where(missing, 0, prior)).astype(np.int64)
    if prior.shape[1:] != shape or np.abs(centre).max() > largest:
        raise ParameterError(
            "prior",
            rule=f"must have shape {(2, *shape)} and stay within {largest} px, for which the halo was read",
            value=f"shape {prior.shape}, {np.abs(centre).max()} px",
            fix=advise("{NCC(prior=largest displacement)}"),
        )
    return Passes([Pass(search, np.ones_like(missing), centre)], missing)


def plan_after_coarse(shape: tuple[int, int], search: int, coarse: Mapping[str, NDArray[Any]], factor: int) -> Passes:
    """Search around the matches of images that are reduced by a factor."""
    # 1. The coarse displacements, smoothed, at the fine cells.
    ny, nx = coarse["dy"].shape
    dy, dx = (median_of_nine(coarse[name] * factor) for name in ("dy", "dx"))
    # Coarse cells extend further than the fine ones.
    crop = np.s_[(ny - shape[0]) // 2 :, (nx - shape[1]) // 2 :]
    prior = np.stack([dy[crop][: shape[0], : shape[1]], dx[crop][: shape[0], : shape[1]]])
    missing = ~np.isfinite(prior[0] + prior[1])
    # 2. A small search window around them; the full window where there are none.
    limit = min(factor // 2 + 2, search)
    # A window must not extend beyond `search`.
    centre = np.rint(np.where(missing, 0, prior)).astype(np.int64).clip(limit - search, search - limit)
    return Passes([Pass(limit, ~missing, centre), Pass(search, missing, np.zeros_like(centre))], missing)


def split_by_precision(passes: Passes, chips: Sequence[int], unfiltered: Sequence[SearchScene]) -> list[Pass]:
    """Return passes for each chip size. Chips that are faint in one of the `unfiltered` scenes get precise ones."""
    shape = passes.missing.shape
    faint = np.zeros((len(chips), *shape), np.bool_)
    for scene in unfiltered:
        faint |= [scene.faint(chip, shape) for chip in chips]
    split = [p._replace(wanted=p.wanted & (faint == on), precise=on) for p in passes.searches for on in (False, True)]
    return [search for search in split if search.wanted.any()]
