"""DEMs of which only the year is known."""

import numpy as np
import pytest

from ogive import elevation
from support.dems import GRID, plane, save


def fit(folder, later, change, **options):
    save(folder / "a_2010.tif")
    save(folder / f"b_{later}.tif", plane() + change)
    return elevation.trend(elevation.open_dems(folder), errors=0.01, **options).compute()


def test_the_error_of_the_dates_does_not_average_out(tmp_path):
    rates = fit(tmp_path, 2014, -8)
    first, last = np.random.default_rng(0).random((2, 10_000))
    scatter = np.std(-2 * (4 + last - first) / 4)
    np.testing.assert_allclose(rates["dhdt_shared_error"], scatter, rtol=0.02)
    mean = elevation.mean_change(rates, tuple(GRID[5:35, 5:45].boundingbox)).iloc[0]
    assert (mean["dhdt"], mean["dhdt_error"]) == pytest.approx((-2, scatter), rel=0.02)
    assert "only a year or a month is known for 2 of 2" in rates.attrs["note"]


def test_unknown_seasons_do_not_cancel(tmp_path):
    np.testing.assert_allclose(fit(tmp_path, 2014, 0, seasonal=2.0)["dhdt_shared_error"], 2 / 4, rtol=1e-3)


def test_dems_of_unknown_order_give_no_rate(tmp_path):
    rates = fit(tmp_path, 20101001, -1)
    assert (rates["count"] == 2).all()
    assert rates["dhdt"].isnull().all()
