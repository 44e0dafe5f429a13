"""Any array of dated, georeferenced images as a cube: from stackstac, odc-stac, rioxarray, Zarr or netCDF.

cube     `as_cube`, through which every function takes its cube
pixels   the variables `image` and `mask`
labels   dates, ids, sensors and orbits along `time`
"""

from .cube import as_cube
from .labels import MISSING_LABELS, check_for_pairs
from .pixels import as_pixels

__all__ = ["MISSING_LABELS", "as_cube", "as_pixels", "check_for_pairs"]
