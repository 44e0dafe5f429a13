"""The estimator of velocity time series: a probability model of one cell's image pairs, as compiled functions.

Image i shows the ice at the position

    y_i = P(t_i) + b_i + s(t_i)

P is the path of the ice: a trend, a yearly cycle, a random walk of the velocity, and short-lived departures from these
("events"). b is the error of one image. s is error that changes slowly: shading through the seasons, surfaces that
change for months, and a drift of each kind of sensor. Each pair belongs to one of three classes: good, d = y_j - y_i +
noise; stuck near zero displacement; or wild, which is a gross outlier. Only a cell without a mean map has stuck pairs.

For given classes and variances this is a linear Gaussian model. Read tests/support/models/series.py first: it solves
that model with dense matrices. The files here do the same in compiled code, and learn the classes and the variances.

    model         the records of a cell; `cell` and `terms` fill them from the pairs
    start         a running median of the short pairs, because they seldom stick
    system        the posterior for given classes and variances
    variances     the variance of each part, by the marginal likelihood (MacKay 1992, doi:10.1162/neco.1992.4.3.415)
    classes       the class of each pair, from its leave-one-out residual
    bridges       rejected pairs that agree with each other on a gap between the images
    passes        these four in turn, while longer and longer pairs enter
    extra_errors  errors that the posterior lacks: from pairs in the wrong class, and from rounded corners
    read          any linear combination of displacements, with its variance
    jumps         how far these estimates move if the ice seems to jump between two geometries of the images
    results       windows, periods and the season; `coverage` says which windows get a value
    timing        the error from changes of speed within long gaps between images
    block         all cells of a block

The fit changes the records of its `Cell` in place, because allocations would cost more than the arithmetic. Every
function that does so names the fields under "Changes".

Ice keeps its direction, so motion across the flow shows how large the errors are. No cell depends on another.
"""
