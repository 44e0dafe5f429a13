"""The table of the mean map's variables agrees with a fitted map, and with corrected pairs."""

from functools import cache

import numpy as np

import ogive as og
from ogive.core._velocity.map_variables import MAP_VARIABLES, Copied, list_copied
from ogive.invert._carried_map import read_carried_map
from support.changing import list_days, make_changing


@cache
def make():
    """Return pairs whose first column is empty, and their map."""
    pairs = make_changing(list_days(1)[:6], lambda day: 90.0 + 0 * day).pairs
    pairs = pairs.assign({name: pairs[name].where(pairs["x"] > pairs["x"].min()) for name in ("vx", "vy")})
    return pairs, og.mean_map(pairs)


def test_a_map_has_the_variables_of_the_table():
    _, mean = make()
    assert {name for name, row in MAP_VARIABLES.items() if not row.is_optional} <= set(mean)
    assert mean["v"].count() > 0
    for name, variable in mean.items():
        row = MAP_VARIABLES[name]
        assert variable.dtype == row.dtype, name
        np.testing.assert_equal(variable.attrs, {**row.attrs, "grid_mapping": "mapping"})
        if name != "flag":  # it gives the reason for the gap
            np.testing.assert_array_equal(variable.isel(x=0), row.fill_value, name)


def test_corrected_pairs_restore_every_variable():
    pairs, mean = make()
    carried = read_carried_map(og.apply_mean_map(pairs, mean), None)
    for name, variable in mean.items():
        np.testing.assert_array_equal(carried[name], variable.values, name, strict=True)


def test_copies_keep_the_order_in_which_stored_checksums_cover_them():
    errors = ["v_error", "vx_smoothing_error", "vy_smoothing_error", "vx_stuck_error", "vy_stuck_error"]
    released = ["v", *errors, "stuck_count", "short_days", "months", "flag", "coarse_stuck"]
    assert [name for name in list_copied(Copied.FOR_WHOLE_MAP) if name in released] == released
