"""A legend stays within a narrow figure, as in the explorer."""

import pytest

import ogive as og
from ogive.explore._widgets.areas import Picture
from ogive.testing.velocity_cubes import velocity_cube

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("width", [400, 560])
def test_the_legend_of_a_series_fits_the_room_of_its_chart(width):
    pairs = velocity_cube("100")[0].isel(y=[5, 6], x=[5, 6])
    figure = og.view.plot_series(og.invert(pairs), {"here": (float(pairs["x"][0]), float(pairs["y"][0]))}, pairs=pairs)
    picture = Picture("chart", "400px", "A series")
    picture.set_room(width, 380)
    picture.fill(figure)
    (legend,) = figure.legends
    assert legend.get_window_extent().width <= figure.bbox.width
    assert len(legend.get_texts()) > 4
