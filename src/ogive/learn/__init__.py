"""Learning: training sets of image tiles with the displacements that a kernel found, and training of the matchers.

Its modules `train` and `finetune` need the extra `ogive[train]`; nothing here loads PyTorch.
"""

from ._dataset.sources import TileSource
from .tiles import Tiles, export_tiles, read_tiles, tile_table, turn_tiles

__all__ = ["TileSource", "Tiles", "export_tiles", "read_tiles", "tile_table", "turn_tiles"]
