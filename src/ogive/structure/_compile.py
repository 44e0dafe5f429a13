"""The step of `precompile` for structure."""

from ..testing.correlated import Bend
from ..testing.fractures import crevasse_field
from .cracks import fractures
from .strain import strain_rates
from .stress import crevassing


def compile_maps() -> None:
    """Make numba compile strain rates, crevassing and fractures, by mapping them on a few cells."""
    pairs = Bend(shape=(8, 16)).pairs(seed=0).chunk()
    strain_rates(pairs).compute()
    crevassing(pairs, temperature=0).compute()
    fractures(crevasse_field(size=64)["image"]).compute()
