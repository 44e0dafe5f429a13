"""The estimator behind `mean_map` and the mosaic of a region, as functions of arrays.

Images i and j show in a cell the displacement

    d = g v dt + (b_j - b_i) + (e_j - e_i) + noise

The pair is good (g = 1), stuck on relief that stays in place (g = 0), or wild. b is the offset of a whole image, and e
its local error, from shading and snow. Neighbouring v are alike.

    offsets      b, from a fixed `sample` of cells, and apart from a pace that they share
    cells        v of one cell (`weights`) and the `classes` of its pairs, given what short pairs have shown around it
    neighbours   v of the cells in a window together, each tied to the adjacent ones
    relief       the error from stuck pairs that may have passed as good
    passes       cells and neighbours twice: short pairs first, because they cannot stick, then all
    reference    the same equations in plain NumPy

So a value depends on the offsets, and on the pairs within `passes.REACH_CELLS`.
"""
