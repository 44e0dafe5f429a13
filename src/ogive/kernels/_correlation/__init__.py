"""The whole-pixel search of NCC on the CPU: correlation surfaces, their peaks and quality.

Image 1 is cut into small squares, which the chips of all cells and sizes share. `products` multiplies one square with
image 2 at all displacements, `block_sums` caches these sums and adds them up to chips, `direct` turns them into
correlations, and `sweep` orders the cells so that the cache serves them. The order changes the time, never a bit.
"""
