"""The estimator behind `mean_map` and the mosaic of a region, as functions of arrays.

Images i and j show in a cell the displacement

    d = g v dt + (b_j - b_i) + (e_j - e_i) + noise

The pair is good (g = 1), stuck on relief that stays in place (g = 0), or wild. b is the offset of a whole image, and e
its local error, from shading and snow. Neighbouring v are alike.

    offsets      b, from a fixed sample of cells
    cells        v of one cell (`weights`) and the `classes` of its pairs, given what its neighbours expect
    neighbours   the mean of the cells around, weighted by their errors and by how much the flow may differ
    passes       cells and neighbours twice: short pairs first, because they cannot stick, then all

So a value depends on the offsets, and on the pairs within `passes.REACH_CELLS`.
"""
