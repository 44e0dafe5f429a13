"""An option changes the result, or says that it does not."""

from dataclasses import fields, replace

import pytest
import xarray as xr

from ogive.invert import AdaptiveOptions, AnnualOptions, Screening, _observations
from ogive.testing.velocity_cubes import velocity_cube
from support.series import invert_by_cell

CHANGES = {
    "knot_spacing": 15.0,
    "min_pairs": 1000,
    "max_passes": 3,
    "tolerance": 0.9,
    "kappas": (0.5, 0.6),
    "start_kappa": 0.05,
    "slowest": 5000.0,
    "min_count": 30.0,
    "surge": 0.001,
    "season_years": 5.0,
}


@pytest.fixture(autouse=True)
def forget_warnings():
    _observations._warn_once.cache_clear()


@pytest.fixture(scope="module")
def velocity():
    return velocity_cube("100")[0].isel(y=[5], x=[3, 6])


def invert(velocity, options):
    return invert_by_cell(velocity, options=options).compute().drop_attrs()


@pytest.mark.slow
@pytest.mark.parametrize("name", [field.name for field in fields(AdaptiveOptions)])
def test_an_adaptive_option_changes_the_series(velocity, name, caplog):
    changed = invert(velocity, AdaptiveOptions(**{name: CHANGES[name]}))
    assert not changed.equals(invert(velocity, AdaptiveOptions()))
    assert "no effect" not in caplog.text


@pytest.mark.slow
def test_only_the_limits_of_kappas_count(velocity, caplog):
    limits = invert(velocity, AdaptiveOptions(kappas=(0.1, 0.2)))
    assert "no effect" not in caplog.text
    xr.testing.assert_equal(invert(velocity, AdaptiveOptions(kappas=(0.1, 0.15, 0.2))), limits)
    assert "Fix: give only the lower and the upper limit" in caplog.text


@pytest.mark.parametrize(
    ("options", "idle", "count"),
    [
        (AdaptiveOptions(), {"kappas": (0.1, 0.2, 0.3)}, 1),
        (Screening(), {"angle": 30.0}, 1),
        (Screening(direction="always"), {"angle": 30.0}, 0),
        (AnnualOptions(), {"inland": True}, 1),
        (AnnualOptions(robust=False), {"inland": True}, 0),
        (AnnualOptions(robust=False), {"min_count": 3.0}, 1),
    ],
)
def test_an_option_without_effect_warns_once_and_a_default_never(options, idle, count, caplog):
    replace(options)
    assert not caplog.records
    replace(options, **idle)
    replace(options, **idle)
    assert len(caplog.records) == count
