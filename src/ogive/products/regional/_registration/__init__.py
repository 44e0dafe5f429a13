"""The registration of a unit's pairs: a plane for each, from its own rock, a neighbour's rock, or its slowest ice.

Two images are offset by a fraction of a pixel, and over a tile of 110 km that offset tilts. `rock` fits it on stable
ground; `fallback` fills in the other pairs, and sizes all errors; `table` stores and applies the result.
`cleaning` goes on from there, with the filters and the correction for sunlight.
"""
