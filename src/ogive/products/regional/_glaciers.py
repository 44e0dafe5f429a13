"""The file in which a unit keeps the paces of its glaciers, its named water, and the rock that stands still."""

import json
from io import BytesIO
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._storage import storage_of
from ...core._storage._ledger import digest
from ...invert._pace.curve import Pace, describe_paces, read_paces
from ._matches import UNITS
from ._tasks import put_if_changed

GLACIERS = "glaciers.npz"
WATER = -1
"""The number of named water in a map of outlines."""


class Glaciers(NamedTuple):
    """The paces of a unit's glaciers, its water and its rock."""

    outline: NDArray[np.int32]
    """(y, x): k where a cell follows `paces[k - 1]`; `WATER` on named water; else 0."""
    paces: tuple[Pace, ...]
    rock: NDArray[np.bool_]


def write_glaciers(output: str, unit: str, glaciers: Glaciers) -> str:
    """Write the file of a unit, and return its checksum."""
    file = BytesIO()
    paces = json.dumps(describe_paces(glaciers.paces)).encode()
    np.savez_compressed(file, outline=glaciers.outline, paces=paces, rock=glaciers.rock)
    put_if_changed(storage_of(output), f"{UNITS}/{unit}/{GLACIERS}", file.getvalue())
    return digest(file.getvalue())[:24]


def read_glaciers(output: str, unit: str) -> Glaciers | None:
    """Read the file of a unit; None if the unit is not registered yet."""
    try:
        content = storage_of(output).get(f"{UNITS}/{unit}/{GLACIERS}")
    except FileNotFoundError:
        return None
    with np.load(BytesIO(content)) as saved:
        return Glaciers(saved["outline"], read_paces(json.loads(saved["paces"].item())), saved["rock"])
