from ._dataset.sources import TileSource as TileSource
from .tiles import Tiles as Tiles
from .tiles import export_tiles as export_tiles
from .tiles import read_tiles as read_tiles
from .tiles import tile_table as tile_table
from .tiles import turn_tiles as turn_tiles
