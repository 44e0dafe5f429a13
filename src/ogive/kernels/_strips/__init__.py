"""The last passes of `Multipass`: striped bends (`bends`), and then margins and narrow glaciers, in strips.

1. Texture. Each image is high-passed over 5 px and divided by its local contrast. Differences far above the typical one
   fade out, which removes the edges between ice, rock and shadow.
2. Cells. A strip replaces every chip that crosses an outline. With or without outlines, it also replaces a chip whose
   middle moves otherwise, or does not match, along a line of cells, and the chips beside one that proves wrong.
3. Shape. A strip is 12 px wide and 68 px long, and bends with the outline or with the margin in the first match. At a
   ragged margin it has half that length. It holds the pixels of its own side, less the last one or two of the ice.
   Where it fails, one of 22 x 96 px is tried. With chips above 32 px, all sizes grow in proportion.
4. Fit. The displacement is a parabola across and along the strip, and the vector is its value at the cell.
   `chip_size_width` holds what the strip resolves across the flow, 6 to 11 px. Where its middle moves otherwise than
   the parabola, as in an icefall or at the end of a tongue, the strip is halved in length, up to twice.
5. Gaps. A failed strip leaves a gap with `low_correlation`. So does a vector at the edge of the ice that equals the
   rock's while the ice beside it has moved or is lost. Outlined ice under about 7 px gets `ice_too_narrow`.
6. Errors. A strip's value may belong to a place 0.3 to 0.5 px away. The steepest slope of the map around it turns that
   into the smoothing error, which doubles where the ice is as narrow as the window. Half of the change of the flow
   over 8 px up- and downstream adds to it.
"""
