"""What learned matchers have in common: a network by the name of its weights, and the judgement of `HornSchunck`."""

from typing import ClassVar

import numpy as np
from numpy.typing import NDArray

from ...core._inputs.arguments import read_fields
from ...errors import ParameterError
from .._contract import KernelBase
from .._correlation.geometry import check_window
from ..flow import HornSchunck, Prepared
from .cost_volume import CELL
from .weights import Card, card


class Learned(KernelBase):
    """A kernel with a network; a class of it is a dataclass with these parameters, and `halo`, `memory` and `match`."""

    search: int
    step: int
    weights: str
    fill: str
    min_correlation: float
    _kind: ClassVar[str]
    """The kernel whose weights this class takes, as their cards name it."""
    _runs: ClassVar[str] = "passes"
    """The word for the runs of the network in messages."""
    _solver_class: ClassVar[type[HornSchunck]] = HornSchunck

    def __post_init__(self) -> None:
        read_fields(self)
        if self._solver.step % CELL:
            raise ParameterError("step", rule=f"must be a multiple of {CELL} px", value=self.step, fix="8")
        card(self.weights, self._kind)

    def halo(self) -> int:
        """Return the pixels needed beyond the output cells, on each side."""
        raise NotImplementedError

    @property
    def chip(self) -> int:
        """Width of the window in which a vector is judged [px]."""
        return self._solver.chip

    @property
    def origin(self) -> dict[str, str]:
        """The checksums of the network's weights, for the provenance of a store."""
        return {f"weights_sha256{suffix}": sha for suffix, sha in self._card.sha256}

    def prepare(self, image: NDArray[np.float32], valid: NDArray[np.bool_]) -> Prepared:
        """Prepare one window as `HornSchunck` does."""
        check_window(image, self.halo(), self.step, f"search {self.search} and {self._card.passes} {self._runs}")
        return self._solver.prepare(image, valid)

    @property
    def _card(self) -> Card:
        return card(self.weights, self._kind)

    @property
    def _solver(self) -> HornSchunck:
        """The `HornSchunck` that supplies the features, the first field and the quality tests."""
        return self._solver_class(
            search=self.search, step=self.step, fill=self.fill, min_correlation=self.min_correlation
        )
