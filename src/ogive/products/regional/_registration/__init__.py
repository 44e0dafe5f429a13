"""The registration of a unit's pairs: a plane for each, from its own rock, or a neighbour's rock.

Two images are offset by a fraction of a pixel, and over a tile of 110 km that offset tilts. `rock` fits it on stable
ground; `neighbours` lends planes to the other pairs, and sizes all errors; `table` stores and applies the result.
`cleaning` goes on from there, with the filters and the correction for sunlight.
"""
