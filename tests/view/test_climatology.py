"""Maps of the trend, the seasonal amplitude and the day of the peak."""

import numpy as np
import pytest

import ogive as og
from ogive.errors import ParameterError
from ogive.testing.velocity_cubes import velocity_cube
from ogive.view._doubt import find_dots


@pytest.fixture(scope="module")
def years():
    """The first row has errors that hide its trend and its season, but still names a day, as older series do."""
    series = og.invert(velocity_cube("slow")[0].isel(y=slice(4, 7), x=slice(4, 7)), method="annual")
    for name in ("dv_dt_error", "v_amp_error"):
        series[name][:] = 1e-6
        series[name][0] = 1e3
    return series


@pytest.mark.parametrize("name", ["dv_dt", "v_amp"])
def test_insignificant_cells_are_dotted(years, name):
    ax = og.view.layer_map(years, name).axes[0]
    np.testing.assert_array_equal(ax.images[0].get_array(), years[name])
    (dots,) = find_dots(ax)
    assert np.abs(dots.get_offsets()[:, 1] - years["y"].values[0]).max() < 60
    assert (ax.images[0].norm.vmin == -ax.images[0].norm.vmax) == (name == "dv_dt")


def test_the_peak_has_cyclic_colours_and_is_empty_without_a_season(years):
    image = og.view.layer_map(years, "v_phase").axes[0].images[0]
    assert image.get_array().mask.tolist() == [[True] * 3, [False] * 3, [False] * 3]
    assert image.to_rgba(0.0) == image.to_rgba(365.25)
    assert "1 Jul" in [label.get_text() for label in image.colorbar.ax.get_yticklabels()]


def test_a_dataset_without_a_trend_names_the_call(years):
    with pytest.raises(ParameterError, match=r"dv_dt.*method='annual'"):
        og.view.layer_map(years.drop_vars("dv_dt"), "dv_dt")
