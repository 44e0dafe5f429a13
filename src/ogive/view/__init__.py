"""Maps and time series as matplotlib figures. It also exports those of `elevation` and `structure`.

Every function returns a `matplotlib.figure.Figure`: that of `ax=`, or a new one. It uses none of pyplot's global state,
so it can be called from a Dask worker, a thread or a server; `path=` saves it (PNG, PDF or SVG, by suffix). The
functions are loaded on first use, so `import ogive` stays light.
"""

import lazy_loader

__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
