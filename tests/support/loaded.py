"""What programs of the tests need, imported once: see `support.programs`."""

import gc

import distributed
import rioxarray
from numba.core.registry import cpu_target

import ogive

from .synthetic import stores

for _name in dir(ogive):
    getattr(ogive, _name)
# numba loads its tables of functions before the first compiled call.
cpu_target.target_context.refresh()
# A search for garbage would write to every object, and so copy every page that the processes share.
gc.freeze()

__all__ = ["distributed", "ogive", "rioxarray", "stores"]
