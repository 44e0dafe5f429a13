"""Every row of the table of error parts reaches every consumer of errors, and the manual shows the rows."""

from dataclasses import replace
from functools import cache
from itertools import combinations
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
import shapely
import xarray as xr

import ogive as og
from ogive.clean._registration import restore_kernel_errors
from ogive.core._velocity.error_parts import (
    COMMON,
    DRIFT,
    GEOMETRY,
    MATCHING,
    PAIR,
    PARTS,
    REGISTRATION,
    SMOOTHING,
    SUNLIGHT,
    ErrorPart,
    Sharing,
    add_part,
    drift_fraction,
)
from ogive.elevation._flux.inputs import average_flow
from ogive.invert._mean_fit.passes import Ground
from ogive.invert._pairs import read_pair_fields
from ogive.products.regional._means import estimate_means
from ogive.products.regional._vectors import _collect_maps
from ogive.structure._outlines.typical import reduce_to_map
from ogive.validate._sample import read_cells, stack_errors
from support import areas, long

SIDE, SIGMA = 8, 20.0
CELLS = {"y": slice(SIDE), "x": slice(SIDE)}
PLACE, SUMMER = areas.box(0, 0, SIDE, SIDE), ["2021-06-01", "2021-09-01"]
INVENTED = [
    ErrorPart(name, "", sharing, {"pairs": model.dims["pairs"]}, variable, **options, no_effect=model.no_effect)
    for name, sharing, variable, model, options in (
        ("New image", Sharing.IMAGE, "{}_new_error", GEOMETRY, {"inside": REGISTRATION}),
        ("New all", Sharing.ALL_PAIRS, "v_new_error", GEOMETRY, {"inside": REGISTRATION}),
        ("New neighbours", Sharing.NEIGHBOURS, "v_new_error", SMOOTHING, {"inside": SMOOTHING}),
        ("New season", Sharing.SEASON, "{}_new_error", SUNLIGHT, {"in_totals": False}),
    )
] + [replace(DRIFT, name="New drift", variable="{}_new_error")]
"""Rows that no source file knows: a row and a call of `add_part` must be enough."""


@cache
def make_plain(kind: str) -> xr.Dataset:
    """Steady flow in one summer, with errors of 5 m/yr."""
    if kind != "pairs":
        series = areas.series(200.0, error=5.0, windows=9).isel(time=slice(5, 8), **CELLS)
        return series if kind == "series" else series.isel(time=0, drop=True).drop_vars("time_bnds")
    days = list(combinations(range(151, 244, 23), 2))
    pairs = areas.pairs(200.0, days, noise=4.0, registration=3.0).isel(CELLS)
    zero = xr.zeros_like(pairs["vx"])
    return pairs.assign(dict.fromkeys(SMOOTHING.variables, zero) | {"flag": zero.astype(np.uint16)})


def make_sigma(part: ErrorPart, kind: str) -> xr.Variable:
    dims = part.dims[kind]
    return xr.Variable(dims, np.full([make_plain(kind).sizes[dim] for dim in dims], SIGMA, np.float32))


def make_with(part: ErrorPart, kind: str) -> xr.Dataset:
    """The plain dataset with `SIGMA` of a part, as its producer gives it."""
    plain, sigma = make_plain(kind), make_sigma(part, kind)
    if kind == "pairs":
        return add_part(plain, part, sigma)
    added = SIGMA * (drift_fraction(31) if part.sharing is Sharing.SEASON else 1) * part.in_totals
    totals = {name: np.hypot(plain[name], added) for name in ("vx_error", "vy_error")}
    return plain.assign(totals | dict.fromkeys(part.variables, sigma))


def choose_period(dataset: xr.Dataset) -> list[str] | None:
    return SUMMER if dataset["vx"].ndim == 3 else None


def measure_area(dataset: xr.Dataset) -> float:
    return og.areas.mean(dataset, PLACE, every=choose_period(dataset), crs=32632)["v_error"].item()


def measure_gate(dataset: xr.Dataset) -> float:
    depth = xr.full_like(make_plain("map")["vx"], 200.0).rename("thickness").assign_attrs(units="m")
    gate = shapely.LineString([areas.at(4, 7), areas.at(4, 1)])
    thickness = og.elevation.read_thickness(depth, error=1.0)
    dataset = dataset.assign({name: dataset[name].assign_attrs(units="m/yr") for name in ("vx", "vy")})
    flux = og.elevation.discharge(dataset, thickness, gate, every=choose_period(dataset), crs=32632)
    return np.hypot(flux["discharge_date_error"], flux["discharge_speed_error"]).item()


def measure_region(pairs: xr.Dataset) -> float:
    """The error of a cell of a regional mosaic, whose table of pairs has a column for each number of a pair."""
    table = pd.DataFrame({name: values.values for name, values in pairs.data_vars.items() if values.dims == PAIR})
    table = table.assign(t1=pairs["acquisition_date_img1"].values, t2=pairs["acquisition_date_img2"].values)
    table = table.assign(geometry_img1="", geometry_img2="", stable_shift_flag=1, pixel=10.0)
    values = {name: maps[:, 0, :1] for name, maps in _collect_maps(pairs).items()}
    ground = Ground(np.ones((1, 1), bool), areas.CELL, 10.0, areas.CORRELATION)
    return estimate_means(table, lambda: [(np.array([0]), values)], ground, (2021,))["vx_error"].item()


def measure_validation(dataset: xr.Dataset) -> float:
    sample = read_cells(dataset, np.arange(3), np.zeros((2, 1), int)) if "mid_date" in dataset.dims else dataset
    return stack_errors(sample, smoothing=False).mean()


def measure_motion(dataset: xr.Dataset) -> float:
    return reduce_to_map(dataset.assign(flag=xr.zeros_like(dataset["vx"], np.uint16)), None)["vx_error"].mean()


ALL_KINDS = ("pairs", "series", "map")
CONSUMERS = {
    "fusion": (lambda pairs: measure_area(og.fuse([pairs]).compute()), ("pairs",)),
    "areas": (measure_area, ALL_KINDS),
    "areas at each time": (lambda data: og.areas.mean(data, PLACE, crs=32632)["v_error"].mean(), ("pairs", "series")),
    "gates": (measure_gate, ALL_KINDS),
    "flux maps": (lambda data: average_flow(data, None)[0]["vx_error"].mean(), ALL_KINDS),
    "regions": (measure_region, ("pairs",)),
    "mean map": (lambda pairs: og.mean_map(pairs)["vx_error"].mean(), ("pairs",)),
    "series": (lambda pairs: og.invert(pairs.isel(y=[0], x=[0]), every="30D")["vx_error"].mean(), ("pairs",)),
    "validation": (measure_validation, ("pairs", "series")),
    "strain": (lambda data: og.structure.strain_rates(data, width=400)["e1_error"].mean(), ALL_KINDS),
    "motion": (measure_motion, ALL_KINDS),
}
"""The error that each consumer gives, and the kinds of dataset that it takes."""
ROWS = [*PARTS, *long(*INVENTED)]


@cache
def measure(consumer: str, kind: str, part: ErrorPart | None = None) -> float:
    return float(CONSUMERS[consumer][0](make_with(part, kind) if part else make_plain(kind)))


@pytest.fixture
def part(request):
    """A row, which is in the table during the test."""
    is_new = request.param not in PARTS
    PARTS.extend([request.param] * is_new)
    yield request.param
    del PARTS[len(PARTS) - is_new :]


def label(value) -> str:
    return getattr(value, "name", value)


@pytest.mark.parametrize(
    ("part", "consumer", "kind"),
    [(row, name, kind) for row in ROWS for name, (_, kinds) in CONSUMERS.items() for kind in kinds if kind in row.dims],
    indirect=["part"],
    ids=label,
)
def test_the_error_grows_with_a_part_unless_its_row_says_why_not(part, consumer, kind):
    ratio = measure(consumer, kind, part) / measure(consumer, kind)
    # Only the parts that are one number for a pair are known to be the same in all cells.
    if consumer in part.no_effect and (consumer != "strain" or kind == "pairs"):
        assert ratio == pytest.approx(1, abs=1e-3)
    else:
        assert ratio > 1.02


SHARED = [row for row in ROWS if "pairs" in row.dims and row is not MATCHING]


@pytest.mark.parametrize("consumer", ["areas", "gates"])
@pytest.mark.parametrize("part", SHARED, indirect=True, ids=label)
def test_a_shared_part_averages_out_less_than_noise(part, consumer):
    assert measure(consumer, "pairs", part) > 1.1 * measure(consumer, "pairs", MATCHING)


# The inversions take the geometry from the labels of the images, not from its variable.
LASTING = [row for row in SHARED if row.sharing is not Sharing.IMAGE and row is not GEOMETRY]


@pytest.mark.parametrize("consumer", ["regions", "mean map", "series"])
@pytest.mark.parametrize("part", LASTING, indirect=True, ids=label)
def test_a_lasting_part_averages_out_less_than_noise_in_one_cell(part, consumer):
    assert measure(consumer, "pairs", part) > 1.1 * measure(consumer, "pairs", MATCHING)


def test_the_totals_of_pairs_hold_only_parts_that_inversions_and_regions_carry():
    outer = {row for row in SHARED if row.in_totals and row.inside is None}
    assert outer == {REGISTRATION, SMOOTHING}, "give the new row one of these two as `inside`"


@pytest.mark.parametrize("part", SHARED, indirect=True, ids=label)
def test_the_errors_of_the_kernel_are_restored_without_a_part(part):
    pairs = make_plain("pairs")
    for name in ("vx", "vy"):
        floor, scale = pairs[f"{name}_registration_error"], xr.full_like(pairs[f"{name}_registration_error"], 2)
        total = np.hypot(xr.full_like(pairs[name], 4), floor)
        pairs = pairs.assign({f"{name}_error_px": total, f"{name}_error_floor": floor, f"{name}_error_scale": scale})
    restored = restore_kernel_errors(add_part(pairs, part, make_sigma(part, "pairs")).chunk())
    assert restored["vx_error_px"].chunks
    np.testing.assert_allclose(restored["vx_error_px"], 2, rtol=1e-4)
    assert all((name in restored) != part.in_totals for name in part.variables)


@pytest.mark.parametrize("part", [row for row in ROWS if "pairs" in row.dims], indirect=True, ids=label)
def test_a_fusion_keeps_a_part(part):
    pairs = make_with(part, "pairs")
    fused = og.fuse([pairs]).compute()
    for name in {"vx_error", "vy_error", *REGISTRATION.variables, *SMOOTHING.variables, *part.variables}:
        np.testing.assert_array_equal(fused[name], pairs[name].astype(np.float32), err_msg=name)


@pytest.mark.slow
def test_a_fusion_counts_as_corrected_for_sunlight_only_if_all_its_sources_are():
    corrected, plain = make_with(SUNLIGHT, "pairs"), make_plain("pairs")
    assert read_pair_fields(og.fuse([corrected, corrected], names="ab"))[0]["drift"] == SIGMA
    mixed = og.fuse([corrected, plain], names="ab")
    np.testing.assert_array_equal(mixed[SUNLIGHT.variable], np.repeat([SIGMA, np.nan], plain.sizes["mid_date"]))
    assert "drift" not in read_pair_fields(mixed)[0]


def test_the_error_of_sunlight_cancels_between_like_seasons():
    summer = np.array(list(combinations(range(151, 244, 23), 2)))
    plain = areas.pairs(200.0, np.vstack([summer, summer + 183, summer + 365]), noise=4.0).isel(CELLS)
    corrected = add_part(plain, SUNLIGHT, xr.Variable(PAIR, np.full(plain.sizes["mid_date"], SIGMA)))

    def measure_added(*after: str) -> float:
        tables = (og.areas.change_table(d, PLACE, before=SUMMER, after=after, crs=32632) for d in (plain, corrected))
        return np.sqrt(np.diff([table["dv_error"].item() ** 2 for table in tables]).item())

    assert measure_added("2022-06-01", "2022-09-01") < 0.02 * SIGMA
    assert measure_added("2021-12-01", "2022-03-03") == pytest.approx(2 * drift_fraction(92) * SIGMA, rel=0.1)


def test_the_flow_for_a_mass_balance_has_the_whole_error_of_a_mean_map():
    mean = make_with(COMMON, "map")
    np.testing.assert_allclose(average_flow(mean, None)[0]["vx_error"], mean["vx_error"], rtol=1e-6)


def format_row(part: ErrorPart) -> str:
    stored = f"`{part.variable.format('vx')}`" if part.variable else "The rest of the total"
    if part.inside:
        host = f"`{part.inside.variables[0]}`"
        stored = f"{stored}; also in {host}" if part.variable else f"In {host}"
    stored += "" if part.in_totals else "; not in the total"
    cells, times = part.sharing.value
    kinds = ", ".join(part.dims)
    return f"| {part.name} | {part.cause} | {cells} | {'' if kinds == 'map' else times} | {kinds} | {stored} |"


def test_the_manual_shows_the_rows():
    table = "\n".join(map(format_row, PARTS))
    manual = (Path(__file__).parents[2] / "docs/stores.md").read_text(encoding="utf-8")
    assert f"|---|\n{table}\n\n" in manual, f"put these rows into docs/stores.md:\n{table}"
