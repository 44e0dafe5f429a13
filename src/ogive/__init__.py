"""ogive: glacier velocity cubes and time series from satellite scene archives.

`measure_region` maps a whole range. `measure` does it all for one area; its steps are

search -> open_cube -> make_pairs -> track -> write -> open_velocity -> correct / filter -> mean_map, invert -> view
"""

import copyreg
import sys
from importlib import import_module

import lazy_loader

from .core._inputs import urls as _urls  # noqa: F401  # installs the log filters that hide secrets
from .core._runtime.caches import choose_cupy_cache
from .core._runtime.garbage import collect_less

choose_cupy_cache()

# `__init__.pyi` lists the exports. Each is imported at its first use.
_load, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
__getattr__ = collect_less()(_load)

if "IPython" in sys.modules and (_shell := sys.modules["IPython"].get_ipython()) is not None:
    import_module("._notebook", __name__).register(_shell)

# lazy_loader gives this package a class of its own, so that the folder `track` does not hide the function. But
# cloudpickle sends only plain modules by name, and a user's function for the workers may mention `og`.
copyreg.pickle(type(sys.modules[__name__]), lambda module: (import_module, (module.__name__,)))
