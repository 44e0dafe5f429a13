"""The estimator behind the series: one probability model of a cell's pairs, as compiled functions of arrays.

Image i shows the ice at the position

    y_i = P(t_i) + b_i + s(t_i)

P is the way of the ice: a trend, a yearly cycle, a random walk of the velocity, and short events. b is the error of
one image. s is error that changes slowly: shading through the seasons, surfaces that change for months, and a drift of
each kind of sensor. A pair is good, d = y_j - y_i + noise, or stuck near zero, or wild.

    cell        the pairs and images of a cell, and the `terms` of its prior
    start       a running median of the short pairs, because they cannot stick
    system      the solution for given classes and variances, and its covariance
    variances   the size of each part, by the marginal likelihood (MacKay 1992, doi:10.1162/neco.1992.4.3.415)
    classes     each pair, judged by what all other pairs predict for it
    passes      these three in turn, while longer and longer pairs enter
    read        any sum of displacements with its error, from the one covariance
    jumps       how far these sums move if the ice jumps between two geometries of the images
    block       all cells of a block

Ice keeps its direction, so what moves across the flow shows how large the errors are. No cell depends on another.
"""
