"""The estimator behind `mean_map` and the mosaic of a region, as functions of arrays.

Images i and j show in a cell the displacement

    d = k v (dt + g x) + (b_j - b_i) + (e_j - e_i) + noise

The pair is good (k = 1), stuck on relief that stays in place (k = 0), or wild. x is the time that the pace of the
glacier gains on steady flow, and g how far the cell follows it. b is the offset of a whole image, and e its local
error, from shading and snow. Neighbouring v are alike.

    shared       the `pace` x and the `offsets` b, from a fixed `sample` of cells
    cells        v of one cell (`weights`), its g (`gains`) and the `classes` of its pairs, given what short pairs have
                 shown around it
    neighbours   v of the cells in a window together, each tied to the adjacent ones
    relief       the error from stuck pairs that may have passed as good
    passes       cells and neighbours twice: short pairs first, because they cannot stick, then all
    reference    the same equations in plain NumPy

So a value depends on the sample, and on the pairs within `passes.REACH_CELLS`.
"""
