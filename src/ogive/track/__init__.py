"""Feature tracking: match pairs of images from a cube, and return a lazy velocity cube.

pairs, ladder     choose the pairs of scenes; `radar` adds the rules for radar scenes
_track            `track`: checks its arguments, and calls the following in turn
_map_overlapping  the same matching in pixels, for images without dates or a map
_stacks           the layers of the result, each a pair or a stack of pairs
blocks            cuts the result into blocks, and makes one Dask task of each
_block_matcher    the work of one task: read, prepare and match
_dataset          units (`_metres`), coordinates and attributes (`_provenance`) of the result
"""

from ._dataset import pair_error
from ._provenance import describe_kernel
from ._stacks import STACK_SPANS, stack_of, stack_rows
from ._track import matcher, track

__all__ = ["STACK_SPANS", "describe_kernel", "matcher", "pair_error", "stack_of", "stack_rows", "track"]
