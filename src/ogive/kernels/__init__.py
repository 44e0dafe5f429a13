"""Matching kernels: the contract, the registry, and the wrapper for a user's own function.

A kernel turns two windows of a scene pair into displacements. It never sees a date, a coordinate system or a Dask
array: `track.blocks` cuts the windows, and `track` turns pixels into meter/year. A kernel is a frozen dataclass of its
parameters with a few methods (`Kernel`). The contract tests run on every entry of `KERNELS`.

Every tiling must give the same bits (tests/track/test_blocks.py). Therefore:

* Filters use no statistics of the window, sums have a fixed order, and blocks are anchored to the cells.
* The parameters choose how sums are made, never the number of points.
* Loops over rows of points use strict arithmetic: relaxed arithmetic rounds differently in the vectorised body and in
  the remainder.
* `Multipass` runs all its passes inside one block. Their margins add up to its halo, and its reduced pixels are counted
  from the cube's first pixel. Its strips take only rigid chips from around the block, so they need no more halo.
"""

from collections.abc import Callable

from ._contract import Displacements, Kernel, KernelBase
from .custom import Custom
from .flow import HornSchunck, HornSchunckReference
from .flow_net import FlowNet
from .multipass import Multipass
from .ncc import NCC
from .orientation import OrientationCorrelation
from .phase import PhaseCorrelation
from .raft import Raft
from .speckle import Speckle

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
    "KERNELS",
    "NCC",
    "Custom",
    "Displacements",
    "FlowNet",
    "HornSchunck",
    "HornSchunckReference",
    "Kernel",
    "KernelBase",
    "Multipass",
    "OrientationCorrelation",
    "PhaseCorrelation",
    "Raft",
    "Speckle",
]
