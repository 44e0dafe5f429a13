"""The explorer's page for the mosaic of a region, from the whole range to the cells of one glacier.

_page       the controls, which window of which level is read, and the cell under a click
_map        a window as a picture with its marks
_glaciers   the table by glacier and its outlines
"""

from ._page import Mosaic

__all__ = ["Mosaic"]
