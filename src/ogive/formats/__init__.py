"""Velocities that others made, opened as ogive velocities: which layout a file has, and who opens it.

What differs between the layouts is sorted out in the modules named here: names, units, the time axis, ascending y,
images in the wrong order, missing values that a decoder would mistake, mappings that lost half of their attributes.
Cubes stay lazy: all pairs of a few cells are one Dask chunk, made of whole chunks of the file.
"""

from ._open import open_foreign

__all__ = ["open_foreign"]
