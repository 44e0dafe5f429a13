"""A check of a run's stated errors, by a method that also detects the errors of whole images."""

from collections.abc import Callable
from typing import NamedTuple

import numpy as np
import pandas as pd
import xarray as xr

from ... import validate
from ...clean._registration import RegistrationSource
from ...core import provenance
from ...core._velocity.vector_errors import is_corrected
from ...errors import MaskError, ParameterError
from ...validate._error_check import ACROSS_FLOW, UNITS
from ...validate._sample import read_network

WIDENING = "correct.widen_errors"
"""The step in the provenance of pairs whose errors a run has widened."""
_MIN_IMAGES_FOR_FLOW = 4
"""Fewest images for the check across the flow, which takes the flow direction from pairs that share no image."""
_MIN_VALUES = 200
"""Fewest values for a check: with 200, a coverage of 95 % is known to 1.5 % at best."""
_N_VECTORS_ON_ICE = 200_000
"""Number of vectors that the check across the flow samples."""
_CELL_COUNT_RANGE = (2000, 20_000)
"""Fewest and most cells that the check across the flow samples. Few pairs need more cells to find a small glacier."""
_N_PAIRS_ON_GROUND = 6
"""Number of pairs checked on withheld stable ground. Each is corrected four times, which must stay cheap."""


class RunCheck(NamedTuple):
    """The outcome of the check of a run's stated errors."""

    text: str
    """The result and the advice, in a few sentences."""
    table: pd.DataFrame | None
    """The statistics, in one row; None if no check was possible."""
    failed: bool
    """True if the stated errors are too small."""


def check_errors(
    raw: xr.Dataset,
    velocity: xr.Dataset,
    stable: xr.DataArray | None,
    ice: xr.DataArray | None,
    *,
    max_offset: float | None = None,
) -> RunCheck:
    """Check the errors of a run's pairs in the best way that its data allow, or explain why there is none.

    With four images or more, the check uses the motion across the flow, which is measured on the ice itself. With fewer
    it uses withheld stable ground. If the preferred method has too few values, the other one is tried.

    Parameters
    ----------
    raw, velocity : xr.Dataset
        The matches, and the same corrected and filtered.
    stable, ice : xr.DataArray or None
        bool (y, x), where the run has them.
    max_offset : float, optional
        The limit on the offset between two images that the run passed to `correct.stable_ground`.
    """
    n_images = read_network(velocity).count_images()
    has_ground = stable is not None

    def check_on_ice() -> RunCheck | None:
        check = check_across_flow(velocity, choose_moving_cells(stable, ice))
        if check is None:
            return None
        return _describe_check(check, _qualify_flow(velocity), has_ground=has_ground)

    def check_on_ground() -> RunCheck | None:
        if stable is None or not is_corrected(velocity).any():
            return None
        check = _try_check(
            lambda: validate.ground_hold_out(
                raw, stable, filtered=velocity, max_offset=max_offset, pairs=_N_PAIRS_ON_GROUND
            )
        )
        if check is None:
            return None
        return _describe_check(check, _qualify_ground(stable), has_ground=True)

    if n_images >= _MIN_IMAGES_FOR_FLOW:
        methods = [check_on_ice, check_on_ground]
    else:
        methods = [check_on_ground, check_on_ice]
    for method in methods:
        outcome = method()
        if outcome is not None:
            return outcome
    return RunCheck(_explain_absence(n_images, has_ground=has_ground), table=None, failed=False)


def choose_moving_cells(stable: xr.DataArray | None, ice: xr.DataArray | None) -> xr.DataArray | None:
    """Return the cells for the check across the flow; None stands for all."""
    if ice is not None and ice.any():
        return ice
    return None if stable is None else ~stable


def check_across_flow(velocity: xr.Dataset, moving: xr.DataArray | None) -> validate.ErrorCheck | None:
    """Check the errors of pairs by their motion across the flow; None if too few vectors have a direction."""
    cells = int(np.clip(_N_VECTORS_ON_ICE // velocity.sizes["mid_date"], *_CELL_COUNT_RANGE))
    return _try_check(lambda: validate.across_flow(velocity, moving, cells=cells))


def _try_check(run_check: Callable[[], validate.ErrorCheck]) -> validate.ErrorCheck | None:
    """Run a check; return None if it has too few data."""
    try:
        check = run_check()
    except (ParameterError, MaskError):
        return None
    return check if check.scores["count"] >= _MIN_VALUES else None


def _describe_check(check: validate.ErrorCheck, caveats: str, *, has_ground: bool) -> RunCheck:
    """Put the result of a check into words and a table; `caveats` are appended to the text."""
    sentences = [str(check), _advise_on_errors(check, has_ground=has_ground), caveats]
    text = " ".join(filter(None, sentences))
    return RunCheck(text, _tabulate_check(check), failed=check.verdict == "too small")


def _advise_on_errors(check: validate.ErrorCheck, *, has_ground: bool) -> str:
    """Say what to do about errors that are or may be too small; "" for any other verdict."""
    if check.verdict == "undecided":
        return "More scenes would decide it."
    if check.verdict != "too small":
        return ""
    if has_ground:
        remedy = (
            "Check that the stable ground stands still and lies on all sides of the ice, and leave out cloudy scenes"
        )
    else:
        remedy = (
            "Name outlines in the setting stable.ice or stable.rock, so that the offsets between the images are "
            "corrected"
        )
    advice = f"{remedy}."
    if check.name == ACROSS_FLOW:
        advice += " Ice that changes its direction also counts as error here."
    return advice


def _tabulate_check(check: validate.ErrorCheck) -> pd.DataFrame:
    """Return the statistics of a check as a table of one row, with shares in percent."""
    scores = check.scores
    row = {
        "check": check.name,
        "images": int(scores["images"]),
        "values": int(scores["count"]),
        "valid": 100 * scores["valid"],
        "within ±1σ": 100 * scores["coverage_68"],
        "within ±1.96σ": 100 * scores["coverage_95"],
        "width": scores["width"],
        "RMSE": scores["rmse"],
        "bias": scores["bias"],
        "factor needed": scores["factor"],
        "at least": scores["factor_low"],
        "at most": scores["factor_high"],
        "errors": check.verdict,
    }
    table = pd.DataFrame([row])
    units = dict.fromkeys(("valid", "within ±1σ", "within ±1.96σ"), "%")
    for column in ("width", "RMSE", "bias"):
        units[column] = UNITS[column.lower()]
    table.attrs["units"] = units
    return table


def _qualify_flow(velocity: xr.Dataset) -> str:
    """Return a caveat if the errors were sized on the ice, so that the check is not independent; else ""."""
    steps = provenance.read(velocity).get("steps", [])
    if factors := [step["factor"] for step in steps if step["step"] == WIDENING]:
        return f"The run has widened the errors by a factor of {factors[0]:.1f}, because they had failed this check."
    if "registration_source" not in velocity:
        return ""
    sources = velocity["registration_source"].values
    n_without_ground = int((sources != RegistrationSource.STABLE_GROUND).sum())
    if not n_without_ground:
        return ""
    pairs = "all pairs" if n_without_ground == sources.size else f"{n_without_ground} of {sources.size} pairs"
    return f"The check is not independent: the errors of {pairs} were estimated partly from the same motion."


def _qualify_ground(stable: xr.DataArray) -> str:
    """Return a caveat if the stable ground was selected because it stands still in the same matches; else "".

    The mask of such ground has the attribute `reason` or `doubt`; see `examine_ground`.
    """
    if not (stable.attrs.get("reason") or stable.attrs.get("doubt")):
        return ""
    return "The check is not independent: this ground was chosen by the same pairs."


def _explain_absence(images: int, *, has_ground: bool) -> str:
    """Say why neither check was possible, and what would make one possible."""
    if images < 3:
        flow = f"{images} images give no direction of flow"
        scenes = "Add scenes"
    else:
        flow = "too few cells have a clear direction of flow"
        scenes = "Add longer pairs"
    if has_ground:
        ground = "too few vectors lie on stable ground to withhold half of them"
        rock = "include more rock in the area"
    else:
        ground = "the run has no stable ground"
        rock = "name outlines in the setting stable.ice or stable.rock"
    return f"The errors could not be checked: {flow}, and {ground}. {scenes}, or {rock}."
