"""The parallax correction as a step of a run: it never drops all pairs, and the report describes its outcome."""

import xarray as xr

from ..._advice import advise
from ...clean._parallax import step
from ...clean._unknown_orbits import find_unsure_pairs
from ...core import grid, provenance
from ...core._datasets import standard_input
from ...core._runtime.words import format_count
from ...core._velocity.error_parts import PARALLAX
from ...track._orbits import TYPICAL_OFFSET_M, describe_assumed


@standard_input(directions="warn", velocity="pairs", all_pairs=True)
def correct_parallax(velocity: xr.Dataset) -> xr.Dataset:
    """Correct the parallax of pairs across orbits. This needs some pairs whose two images are from the same orbit.

    If there is no such pair, all pairs are kept uncorrected, and a typical parallax is added to their errors.

    Parameters
    ----------
    velocity : xr.Dataset
        Filtered pairs, with their registration errors. If none is across orbits, they are returned unchanged.
    """
    pairs = step.list_orbits(velocity)
    if not step.find_across(pairs).any():
        return velocity
    has_reference = ((pairs["orbit1"] == pairs["orbit2"]) & (pairs["orbit1"] != "")).any()
    return step.parallax(velocity) if has_reference else step.add_parallax_error(velocity)


def describe_parallax(velocity: xr.Dataset) -> str:
    """Say for the report which orbits were assumed, and how pairs across orbits were treated; "" if neither applies."""
    pairs = step.list_orbits(velocity)
    assumed = describe_assumed([*pairs["orbit1"], *pairs["orbit2"]])
    across = _describe_across(velocity)
    return " ".join(filter(None, [assumed, across, _describe_unsure(velocity)]))


def _describe_unsure(velocity: xr.Dataset) -> str:
    """Describe the pairs that have the error of parallax because their orbits are unknown; "" if there are none."""
    is_unsure = find_unsure_pairs(velocity)
    if not is_unsure.any() or PARALLAX.variable not in velocity:
        return ""
    return (
        f"{is_unsure.sum()} of {format_count(is_unsure.size, 'pair is', 'pairs are')} not whole repeat cycles apart, "
        f"and may be from two orbits. So the errors include a parallax of {TYPICAL_OFFSET_M:.0f} m. Fix: keep the "
        "product names of the images; or if all share one view, "
        + advise("use {ogive.local_items(relative_orbit=1)}")
        + "."
    )


def _describe_across(velocity: xr.Dataset) -> str:
    """Describe what became of the pairs across orbits; "" if there are none."""
    across = step.find_across(step.list_orbits(velocity))
    if not across.any():
        return ""
    steps = [entry for entry in provenance.read(velocity).get("steps", []) if entry["step"] == step.STEP]
    if steps and "left_out" in steps[-1]:
        return step.describe_correction(steps[-1]["across"], steps[-1]["left_out"])
    shortest_days = grid.pair_days(velocity).values[across].min()
    largest_error = TYPICAL_OFFSET_M * grid.YEAR_DAYS / shortest_days
    text = (
        f"{across.sum()} of {format_count(across.size, 'pair is', 'pairs are')} from "
        "two orbits and not corrected for parallax. Ice that lies 30 m "
        f"off the provider's elevation model is shifted by up to {TYPICAL_OFFSET_M:.0f} m, "
        f"or {largest_error:.0f} m/yr."
    )
    if not steps:
        return f"{text} The errors do not include this. Fix: update the run, which keeps its matches."
    return f"{text} The errors include this, but the ice may lie farther off. Fix: add scenes of the same orbits."
