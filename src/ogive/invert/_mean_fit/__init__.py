"""The estimator behind `mean_map` and the mosaic of a region, as functions of arrays.

Images i and j, a time dt apart, show in a cell the displacement

    d = k v (dt + g x) + (b_j - b_i) + (e_j - e_i) + noise

v is the cell's mean velocity, or *flow*; neighbouring cells have similar ones. The pair is good (k = 1), stuck on
relief that stays in place (k = 0), or wild (a gross outlier). The *pace* is the glacier's speed through time, relative
to its mean. x, the *gained time*, is the integral of pace - 1 over the pair, and the *gain* g tells how far the cell
follows the pace. b is the offset of a whole image, and e its local error, from shading and snow. Vectors are complex,
east + i north, and variances are those of one component.

Read tests/support/models/mean_map.py first: it has the equations in plain NumPy, and the tests hold the fast code to
them.

    model          the constants and records of one cell
    pairs          the dates, images and shared errors of the pairs

    cells          v of one cell, by turns of
      classes        the probabilities that its pairs are good, stuck or wild
      gains          g
      weights        v, by generalised least squares
    cell_errors    the parts of the error of that v
    relief         the error from stuck pairs that may have passed as good
    conflicts      the error and the mark of a v that is far from the cell's shortest pairs
    neighbours     v of the cells in a window together, each tied to the adjacent ones
    blur           the error from a kernel that averages the flow over a fixed window

    shared         x (`pace`) and b (`offsets`), from a fixed `sample` of cells
    margins        the steady drift of b, from the flow across the outlines
    other_years    the steps of the pace beside the own years, if scenes are borrowed
    paced_offsets  the errors from offsets that may have been motion
    period         the pairs and paces for the mean of a year, from pairs that reach beyond it
    passes         cells and neighbours twice: short pairs first, because they seldom stick, then all
    blocks         the variables of a velocity, turned into the input of `cells`

Which pairs are short depends on the cell: see `core._velocity.short_pairs`.

A value depends on the sample, and on the pairs within `passes.Ground.reach`.
"""
