"""Matching kernels: the contract, the registry, and the wrapper for a user's own function.

A kernel turns two windows of a scene pair into displacements. It never sees a date, a coordinate system or a Dask
array: `blocks.map_overlapping` cuts the windows, `track` turns pixels into meter/year. A kernel is a frozen dataclass
of its parameters with a few members (`Kernel`); whatever is in `KERNELS` is run through the contract tests.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ..core._inputs.arguments import read_fields
from ..core._tokenize.values import code_of
from ..cube.quality import finite
from ..errors import ParameterError
from ._contract import Displacements, Guided, Kernel, KernelBase, Multiband
from ._memory import Footprint
from .flow import HornSchunck, HornSchunckReference
from .flow_net import FlowNet
from .multipass import Multipass
from .ncc import GRADIENT, NCC
from .orientation import OrientationCorrelation
from .phase import PhaseCorrelation
from .raft import Raft
from .speckle import Speckle


@dataclass(frozen=True)
class Custom(KernelBase):
    """A user's own matching function behind the kernel contract.

    Parameters
    ----------
    function : callable
        `function(image1, image2, valid1, valid2)` with windows of shape (h, w); images of a cube of several bands are
        (bands, h, w), and what is valid is so in all. Returns `(dy, dx)` or
        `(dy, dx, corr)`, each (ny, nx) with `ny = (h - 2 margin) // step`, NaN where there is no match.
    step, chip, margin : int
        Grid step, width of the area behind one vector, and halo [px].

    Examples
    --------
    >>> still = Custom(lambda a, b, va, vb: (np.zeros((4, 4)), np.zeros((4, 4))), step=8, chip=8, margin=0)
    >>> window = still.prepare(np.ones((32, 32), "f4"), np.ones((32, 32), bool))
    >>> still.match(window, window)["dy"].shape
    (4, 4)
    """

    function: Callable[..., Any]
    step: int = 8
    chip: int = 32
    margin: int = 32
    multiband = True
    """What becomes of the bands is the function's business."""

    def __post_init__(self) -> None:
        read_fields(self)
        for name, least in (("step", 1), ("chip", 1), ("margin", 0)):
            if getattr(self, name) < least:
                raise ParameterError(name, rule=f"must be at least {least} px", value=getattr(self, name))

    @property
    def origin(self) -> dict[str, str]:
        """A checksum of what the function does: an edited one keeps its name."""
        return code_of(self.function)

    def halo(self) -> int:
        """Pixels needed beyond the output cells."""
        return self.margin

    def prepare(self, image: NDArray[np.float32], valid: NDArray[np.bool_]) -> Any:
        """The window as it is, NaN where masked or, in any band, missing."""
        valid = valid & finite(image)
        return np.where(valid, image, np.float32(np.nan)), valid

    def match(self, first: Any, second: Any) -> Displacements:
        """Call the function and check what it returned."""
        shape = self.cells(first[1])
        result = [np.asarray(r, np.float32) for r in self.function(first[0], second[0], first[1], second[1])]
        if len(result) not in (2, 3) or any(r.shape != shape for r in result):
            raise ParameterError(
                "kernel function",
                rule=f"must return (dy, dx) or (dy, dx, corr), each of shape {shape}",
                value=[r.shape for r in result],
                fix="check step and margin",
            )
        dy, dx, *corr = result
        return self.answers(dy, dx, **({"corr": corr[0]} if corr else {}))


KERNELS: dict[str, Callable[..., Kernel]] = {
    "multipass": Multipass,
    "ncc": NCC,
    "orientation": OrientationCorrelation,
    "phase": PhaseCorrelation,
    "hs_robust": HornSchunck,
    "hs_reference": HornSchunckReference,
    "flow_net": FlowNet,
    "raft": Raft,
    "speckle": Speckle,
}
"""Kernels by the name they have in a run file."""

__all__ = [
    "GRADIENT",
    "KERNELS",
    "NCC",
    "Custom",
    "Displacements",
    "FlowNet",
    "Footprint",
    "Guided",
    "HornSchunck",
    "HornSchunckReference",
    "Kernel",
    "KernelBase",
    "Multiband",
    "Multipass",
    "OrientationCorrelation",
    "PhaseCorrelation",
    "Raft",
    "Speckle",
]
