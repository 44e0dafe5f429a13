"""An area of interest, however it is given, as a shape in degrees or on a map."""

from .scenes.aoi import project_area as project_area
from .scenes.aoi import resolve_aoi as resolve_aoi
