"""Finish the registration of a unit as a run's mean map does: with patterns of errors, offsets, and paces."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

import numpy as np
import pandas as pd
from numpy.typing import NDArray

from ...core import ground
from ...core._storage import storage_of
from ...core._velocity.error_parts import PARALLAX
from ...invert._mean_fit.blocks import CellFitter
from ...invert._mean_fit.margins import find_margins
from ...invert._mean_fit.model import Complex
from ...invert._mean_fit.offsets import Offsets
from ...invert._mean_fit.paced_offsets import fit_offset_speed
from ...invert._mean_fit.patterns import choose_rock_cells, estimate_patterns
from ...invert._mean_fit.shared import Sample, estimate_shared, renumber
from ...invert._outlines import MIN_CELLS, draw_sample
from ...invert._pace.curve import Pace
from ._glaciers import WATER, Glaciers, write_glaciers
from ._matches import Matches, open_matches
from ._means import make_fitter, read_fields
from ._registration.cleaning import DEFAULT_CLEANING, Cleaner
from ._registration.neighbours import complete_table
from ._registration.table import COMPONENTS, PATTERN, REGISTRATION, ShiftSource, evaluate_planes, write_table
from ._vectors import Vectors, correct_across_orbits, tabulate_pairs
from .ownership import UnitArea

Mask = NDArray[np.bool_]
Indices = NDArray[np.intp]


def register_unit(
    output: str,
    area: UnitArea,
    version: str,
    masks: tuple[Mask, Mask],
    outline: NDArray[np.int32],
    neighbours: Sequence[UnitArea],
    epochs: Mapping[str, str],
    years: Sequence[int],
) -> dict[str, Any]:
    """Complete the table of a unit's rock, and write `REGISTRATION` and `GLACIERS`: the body of a task.

    Parameters
    ----------
    output : str
    area : UnitArea
    version : str
        As for `open_matches`.
    masks : two (y, x) bool
        The rock that stands still, and the cells that were matched as ice.
    outline : (y, x) int
        The number of each cell's glacier, from 1 for the largest; 0 for none, and `WATER` on named water.
    neighbours : sequence of UnitArea
        Units whose `ROCK` may have the same pairs of acquisitions.
    epochs : mapping
        The processing baseline of each scene, by its id.
    years : sequence of int
        The years of the region, if known. Scenes of other years are borrowed.

    Returns
    -------
    dict
        `checksum` of both files, and `sources`: the number of pairs for each `ShiftSource`.
    """
    is_rock, is_ice = masks
    is_water = outline == WATER
    matches = open_matches(output, area.name, version)
    table = complete_table(output, area, matches, is_ice & ~is_water, int(is_rock.sum()), neighbours)
    for k in "12":
        table[f"epoch{k}"] = [epochs.get(scene, "") for scene in matches.pairs[f"image_id{k}"].values]
    pairs = tabulate_pairs(matches, Cleaner(output, area.name, table, DEFAULT_CLEANING)).sort_values(["t1", "t2"])
    patterns = _tabulate_patterns(matches, pairs, is_rock, area.name)
    table = table.join(patterns)
    pairs = pairs.join(patterns)
    period = np.array([str(years[0]), str(years[-1] + 1)], "M8[D]").astype(np.float64) if years else None
    offsets, pace_map, paces = _estimate(
        matches, pairs, outline.astype(np.intp), (is_rock | is_ice) & ~is_water, period
    )
    if np.isfinite(offsets.of_images).any():
        table = _add_offsets(table.loc[pairs.index], offsets).sort_index()
    pace_map[is_water] = WATER
    checksum = write_table(storage_of(output), area.name, REGISTRATION, table)
    checksum += write_glaciers(output, area.name, Glaciers(pace_map, tuple(paces), is_rock))
    sources = np.bincount(table["stable_shift_flag"], minlength=len(ShiftSource)).tolist()
    return {"checksum": checksum, "sources": sources}


def _tabulate_patterns(matches: Matches, pairs: pd.DataFrame, is_rock: Mask, unit: str) -> pd.DataFrame:
    """Return the patterns in which the pairs err together on rock, a column each. No other unit shares these names."""
    if not is_rock.any():
        return pd.DataFrame(index=pairs.index)
    fitter = make_fitter(pairs)
    cells = choose_rock_cells(is_rock)
    rock = _read_sample(matches, pairs, fitter, cells, np.zeros_like(cells[0]), np.zeros(len(cells[0]), complex))
    patterns = estimate_patterns(rock.vectors, fitter.pairs.years)
    return pd.DataFrame({f"{PATTERN}{k}_{unit}": pattern for k, pattern in enumerate(patterns)}, pairs.index)


def _estimate(
    matches: Matches, pairs: pd.DataFrame, outline: Indices, is_matched: Mask, period: NDArray[np.float64] | None
) -> tuple[Offsets, NDArray[np.int32], list[Pace]]:
    """Return the offsets, the number of each cell's pace, and the paces; the pairs are in the order of their dates.

    A sample holds only so many glaciers. The first has the largest ones and gives the offsets; further samples follow.
    """
    fields = read_fields(pairs)
    fitter = make_fitter(pairs)
    is_free = (pairs["stable_shift_flag"] == ShiftSource.NONE).to_numpy()
    inward = find_margins((outline > 0) & is_free.any(), outline == WATER, ground.pixel_size(matches.grid))
    outline = np.maximum(outline, 0)
    offsets = None
    paces: list[Pace] = []
    pace_map = np.zeros(outline.shape, np.int32)
    while True:
        cells, numbers = draw_sample(outline, is_matched, len(pairs), for_offsets=bool(is_free.any()))
        if offsets is not None and not numbers.any():
            return offsets, pace_map, paces
        sample = _read_sample(matches, pairs, fitter, cells, numbers, inward[cells])
        shared = estimate_shared(
            sample, fitter.pairs, fields, is_free & (sample.outline.size >= MIN_CELLS), fitter.pixel, period
        )
        if offsets is None:
            offsets = shared.offsets
            fitter = replace(fitter, pairs=offsets.pairs, offsets=offsets.velocity)
            is_free = np.zeros_like(is_free)
        in_sample = renumber(outline, list(shared.paces))
        pace_map[in_sample > 0] = len(paces) + in_sample[in_sample > 0]
        paces += [replace(pace, offset_speed=fit_offset_speed(pace, offsets)) for pace in shared.paces.values()]
        outline = np.where(np.isin(outline, numbers), 0, outline)


def _read_sample(
    matches: Matches,
    pairs: pd.DataFrame,
    fitter: CellFitter,
    cells: tuple[Indices, ...],
    numbers: Indices,
    inward: Complex,
) -> Sample:
    """Read and register the vectors of some cells, and keep the cells that have any. The fit needs no filter."""
    rows, columns = cells
    raw = {name: values[pairs.index] for name, values in matches.read_all_cells(rows, columns).items()}
    x = matches.pairs["x"].values[columns]
    y = matches.pairs["y"].values[rows]
    *shifts, tilt_variance = evaluate_planes(pairs, x, y)
    layers = {"flag": raw["flag"]}
    for name, shift in zip(COMPONENTS, shifts, strict=True):
        scale, floor, of_pair = (pairs[[f"{name}_error{part}"]].to_numpy() for part in ("_scale", "_floor", ""))
        error = np.sqrt((raw[f"{name}_error_px"] * scale) ** 2 + floor**2 + tilt_variance)
        layers[name] = np.asarray(raw[name] - shift, np.float32)
        layers[f"{name}_error"] = np.where(np.isfinite(error), error, of_pair).astype(np.float32)
    has_vector = np.isfinite(layers["vx"]).any(0)
    vectors = correct_across_orbits(Vectors(pairs, layers).select(has_vector))
    position = (x + 1j * y) / fitter.pixel
    parallax_error = np.asarray(pairs.get(PARALLAX.variable, np.zeros(len(pairs))), np.float64)
    measured = fitter.read_vectors(vectors.values)
    return Sample(measured, numbers[has_vector], position[has_vector], inward[has_vector], parallax_error)


def _add_offsets(table: pd.DataFrame, offsets: Offsets) -> pd.DataFrame:
    """Return the table with the offsets in the shifts of its uncorrected pairs, and with the errors that remain."""
    years = offsets.pairs.years
    drift_error = np.abs(offsets.pairs.shared[-1]) / years
    shifted = table.assign(stable_shift_flag=int(ShiftSource.SLOW_ICE), common_error=drift_error)
    shifts = (offsets.velocity.real, offsets.velocity.imag)
    for name, shift, remaining in zip(COMPONENTS, shifts, offsets.pairs.registration, strict=True):
        before = table[f"{name}_registration_error"]
        after = np.hypot(remaining / years, drift_error)
        for column in (f"{name}_error_floor", f"{name}_error"):
            shifted[column] = np.sqrt(np.maximum(table[column] ** 2 - before**2, 0) + after**2)
        shifted[f"{name}_registration_error"] = after
        shifted[f"{name}_shift"] = shift
    return shifted.where(table["stable_shift_flag"] == ShiftSource.NONE, table, axis=0)
