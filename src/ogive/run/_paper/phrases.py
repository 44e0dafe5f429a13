"""The words for each kernel, pre-filter, filter and inversion. Fields in braces are the recorded parameters.

A method that is not listed here is described by its name and its parameters.
"""

from collections.abc import Iterable, Mapping
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ...kernels import enhance
from .document import quote

_CHIPS = "with chips of {chip} px, a step of {step} px and a search range of ±{search} px"
_DENSE = "for displacements of up to {search} px, sampled every {step} px"
KERNELS = {
    "multipass": "masked normalised cross-correlation [@padfield2012] in several passes, with chips of {chip} px and "
    "a step of {step} px. A first pass on reduced images searched for speeds of up to {max_speed} m/yr, but no "
    "further than {max_shift} px. In shear and curved flow, the second image was deformed and matched again "
    "[@scarano2002]. Sub-pixel displacements came from least-squares matching [@baker2004]",
    "ncc": f"masked normalised cross-correlation [@padfield2012], {_CHIPS}",
    "speckle": f"masked normalised cross-correlation [@padfield2012] of backscatter, {_CHIPS}",
    "orientation": f"orientation correlation [@fitch2002], {_CHIPS}. Sub-pixel displacements came from a quadric "
    "fitted to the correlation peak",
    "phase": f"masked normalised cross-correlation [@padfield2012], {_CHIPS}. Sub-pixel displacements came from a "
    "plane fitted to the phase of the cross-power spectrum [@leprince2007]",
    "hs_robust": "variational optical flow on normalised image gradients [@horn1981 @brox2004] with a smoothness "
    f"weight of {{smoothness}}, {_DENSE}",
    "hs_reference": "variational optical flow on image gradients [@horn1981] with a smoothness weight of "
    f"{{smoothness}} and {{levels}} pyramid levels, {_DENSE}. Any motion beyond the reach of the pyramid was "
    "initialised by orientation correlation [@fitch2002]",
    "flow_net": "variational optical flow [@horn1981 @brox2004], refined by the neural network “{weights}”, " + _DENSE,
    "raft": "the neural network “{weights}”, a small RAFT [@teed2020], "
    f"{_DENSE}. Any search beyond 8 px was initialised by orientation correlation [@fitch2002]",
}
RELIEF = (
    "Only the finest texture was matched, less {percent:.0f} % of the stationary topography that any images of other "
    "years showed."
)
STRIPS_FROM_MOTION = "Glacier margins were located from the motion, and matched with elongated chips along the flow."
STRIPS_FROM_OUTLINES = (
    "Margins and narrow ice were matched with elongated chips along the flow, with outlines separating ice from rock "
    "pixels; ice had to be wide enough for such a chip."
)
REFINEMENTS = {
    "translation": "least-squares matching [@baker2004]",
    "fixed": "least-squares matching [@baker2004] of chips deformed by the velocity gradient of their neighbours",
    "affine": "affine least-squares matching [@baker2004]",
    "quadric": "a quadric fitted to the correlation peak",
}
PREFILTERS = {
    "none": "",
    "high_pass": f"a Gaussian high-pass filter (σ = {enhance.SIGMA:g} px)",
    "band_pass": f"a difference of Gaussians (σ = {enhance.NARROW_SIGMA:g} and {enhance.SIGMA:g} px)",
    "box_high_pass": f"a high-pass filter with a box of {enhance.BOX_WIDTH} px",
    "wallis": f"a Wallis filter of {enhance.WALLIS_WIDTH} px",
    "sobel_x": "the Sobel derivative along x",
    "sobel_y": "the Sobel derivative along y",
    "sobel_sum": "the sum of both Sobel derivatives",
    "sobel": "the magnitude of the Sobel gradient",
    "orientation": "a near-anisotropic orientation filter [@vanwyk2021]",
}
_PATCHES = "To be kept, a vector had to lie outside small isolated patches"
# Filters share their flags, so no result shows what one of them removed: their sentences state the test alone.
STEPS = {
    "filters.patches": "To be kept, an isolated patch of vectors had to cover {chips} chips, or form a narrow band.",
    "filters.local_median": _PATCHES + " and pass a normalised median test [@westerweel2005] among "
    "{window} × {window} neighbours, with a threshold of {threshold} and a noise level of {noise} m.",
    "filters.local_median.mad": _PATCHES + " and within {threshold} median absolute deviations and "
    "{noise} m of the median of {window} × {window} neighbours.",
    "filters.outliers": _PATCHES + ", agree with enough neighbours within {tolerance} m, and "
    "pass a normalised median test [@westerweel2005] with a threshold of {threshold}.",
    "filters.agreement": _PATCHES + " and agree with a fraction of {share} of its neighbours within {tolerance} m.",
    "filters.vector_median": _PATCHES + " and near the vector median [@astola1990] of {window} × "
    "{window} neighbours, with a threshold of {threshold}.",
    "filters.correlation": "Vectors were accepted from a correlation of {minimum}.",
    "filters.speed_limit": "Vectors were accepted up to a speed of {maximum} m/yr.",
    "filters.fill": "Any gaps with enough neighbouring cells were filled by interpolation.",
    "filters.median": "Each component was smoothed by a median filter of {window} × {window} cells.",
    "correct.stable_ground": "To co-register the images, the median velocity of stable ground was subtracted from "
    "{corrected}, and errors were scaled to the scatter there.",
    "correct.stable_ground.found": "Stable ground was selected from the matches themselves, as the area that moved as "
    "one by no more than the offset between images. To co-register the images, its median velocity was subtracted from "
    "{corrected}, and errors were scaled to the scatter there.",
    "correct.stable_ground.planes": "To co-register the images, a plane fitted to stable ground was subtracted from "
    "each pair, and errors were scaled to the scatter there. Pairs without stable ground took the plane of a "
    "neighbouring tile or offsets estimated on the ice, where possible.",
    "correct.add_registration_error": "The errors allow for the co-registration offsets.",
    "correct.widen_errors": "The errors were multiplied by {factor}, to cover the scatter across the flow.",
    "correct.sunlight": "The apparent displacement that follows the height of the sun was estimated from the motion "
    "across the flow, and subtracted on ice.",
    "correct.parallax": "The orthorectification error of pairs across orbits was estimated empirically and subtracted "
    "[@chudley2022].",
    "correct.parallax.assumed": "The errors of pairs across orbits include an assumed parallax of {assumed} m.",
    "structure.flag_beyond_front": "Vectors beyond the calving front of their dates were removed, if any, in a box "
    "{width} m wide.",
    "structure.flag_water": "Vectors on water inside the glacier outlines were removed.",
    "mosaic": "The map is the {method} of each velocity component over the pairs.",
    "fuse": "The pairs of all sources were combined on one grid.",
    "overview": "The maps were reduced by a factor of {factor}.",
    "areas.mean": "Velocities were averaged over areas, with errors that allow for the correlation between cells.",
    "mean_of_period": "The map is the mean velocity from {start} to {end}.",
    "areas.change": "The change between {before} and {after} was computed with its error.",
    "open_velocity": "",
    "update": "",
}
INVERSIONS = {
    "adaptive": "a Bayesian fit of the cumulative displacement, with knots every {knot_spacing} days, which removes "
    "the errors of single images, rejects outliers and pairs that locked on stationary topography, and takes its "
    "variances from the marginal likelihood of each cell [@mackay1992]",
    "annual": "a Bayesian fit of the cumulative displacement [@mackay1992], read as the annual means and the seasonal "
    "cycle of the ITS_LIVE composites [@greene2020]",
    "annual.itslive": "the fit of annual means and a seasonal cycle of ITS_LIVE [@greene2020 @gardner2025]",
    "ticoi": "ogive's implementation of TICOI [@charrier2025], with the regularisation “{regu}” and a coefficient of "
    "{coef}",
}


def fill_phrase(phrases: Mapping[str, str], name: str, parameters: Mapping[str, Any]) -> str | None:
    """Fill the template `phrases[name]` with parameters; None if it is missing, or a parameter was not recorded."""
    texts = {key: _format(value) for key, value in parameters.items() if value is not None}
    try:
        return phrases[name].format_map(texts)
    except KeyError:
        return None


def name_with_parameters(name: str, parameters: Mapping[str, Any]) -> str:
    """Return the name and parameters of a method, for one that has no prepared wording in this module.

    Examples
    --------
    >>> name_with_parameters("short_baselines", {"days": 20.0})
    '“short_baselines” (days = 20)'
    """
    plain = {key: value for key, value in parameters.items() if isinstance(value, int | float | str)}
    settings = ", ".join(f"{quote(key)} = {_format(value)}" for key, value in plain.items())
    if not settings:
        return f"“{quote(name)}”"
    return f"“{quote(name)}” ({settings})"


def join(words: Iterable[str]) -> str:
    """List words as in a sentence, "a, b and c". A repeated word is listed once."""
    distinct = list(dict.fromkeys(words))
    if len(distinct) < 2:
        return "".join(distinct)
    return f"{', '.join(distinct[:-1])} and {distinct[-1]}"


def format_range(low: str, high: str) -> str:
    """Write "low to high", or only one of them if they read the same."""
    return low if low == high else f"{low} to {high}"


def format_dates(times: NDArray[np.datetime64]) -> str:
    """Write the range from the earliest to the latest of some times, as days in ISO 8601."""
    days = times.astype("M8[D]")
    return format_range(str(days.min()), str(days.max()))


def format_days(days: NDArray[np.floating]) -> str:
    """Write the range of some durations [day] in whole days. A duration that would round to 0 keeps its decimals."""

    def format_end(duration: float) -> str:
        return f"{round(duration) or duration:.5g}"

    return format_range(format_end(float(np.min(days))), format_end(float(np.max(days))))


def _format(value: object) -> str:
    if isinstance(value, list | tuple):
        return join(map(_format, value))
    return f"{value:g}" if isinstance(value, float) else quote(value)
