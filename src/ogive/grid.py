"""The grid of a dataset as an `odc.geo.GeoBox`, and the coordinates of a dataset on such a grid."""

from .core.grid import coordinates as coordinates
from .core.grid import geobox_of as geobox_of
from .core.grid import georeference as georeference
