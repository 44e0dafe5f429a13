"""The main figures of `make bench-narrow`, on the textures that no constant was chosen on."""

import pytest
from benchmarks.matching import narrow

pytestmark = [pytest.mark.real, pytest.mark.long]


@pytest.mark.parametrize(("width", "outlined", "not_outlined"), [(150, 15, 15), (400, 5, 7)])
def test_speed_and_flux_by_width(width, outlined, not_outlined):
    table = narrow.tabulate([("parabolic flow", width, narrow.SCORING[0])], narrow.METHODS[1:])
    for row, tolerance in zip(table.itertuples(), (outlined, outlined, not_outlined, not_outlined), strict=True):
        assert [row.centre, row.flux] == pytest.approx([100, 100], abs=tolerance)
        assert row.valid > 90
        assert row.inside > 90
        assert row.sigma < 15


@pytest.mark.parametrize(
    ("condition", "bias", "inside"),
    [("icefall", 6, 90), ("tongue that slows to its end", 6, 90), ("tongue that ends in a cliff", 25, 80)],
)
def test_errors_hold_where_the_speed_changes_along_the_flow(condition, bias, inside):
    table = narrow.tabulate([(condition, 250, narrow.SCORING[0])], ["with an outline"])
    for row in table.itertuples():
        assert abs(row.bias) < bias
        assert row.valid > 85
        assert row.inside > inside
        assert row.sigma < 12


def test_the_filters_keep_the_fastest_part_of_a_short_glacier():
    table = narrow.tabulate([("1 km long", 250, narrow.SCORING[1])], ["with an outline"])
    assert table["mean"].tolist() == pytest.approx([100, 100], abs=7)
    assert table["valid"].min() > 85


def test_a_stack_measures_ice_that_is_too_faint_for_one_pair():
    single, stack = narrow.compare_stacks(narrow.SCORING[0], 1.0).itertuples()
    assert stack.valid > single.valid + 20
    assert stack.centre == pytest.approx(100, abs=10)
