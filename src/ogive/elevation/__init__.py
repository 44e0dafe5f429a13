"""From speed to mass: thickness change, ice thickness, discharge and mass balance, each with its error.

open_dems -> coregister -> trend -> mean_change
velocity and thickness -> discharge; with the trend -> mass_balance -> mean_balance
"""

import lazy_loader

__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
