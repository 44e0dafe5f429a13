"""Why a pixel is or is not valid: one bit for each reason, the same bits from the kernel to the series.

`flag` is a CF bit field (`flag_masks`, `flag_values`), uint16. 0 means valid and measured. Bits in `WARNINGS`
keep the value; any other bit means that the value is NaN. A block that was never computed reads
`NOT_COMPUTED`, because that is the fill value of the variable in the store: "no match" and "not done" never look alike.
"""

from functools import reduce
from operator import or_
from typing import Any

import numpy as np
from numpy.typing import NDArray

OUTSIDE = 1
"""The chip or its search window leaves the image."""
NO_DATA = 2
"""Too few valid pixels: no data, cloud, shadow or a mask."""
FLAT = 4
"""The chip has no texture."""
RIM = 8
"""The correlation peak lies on the edge of the search window, or next to displacements that the masks forbid: the true
motion may be larger."""
LOW_CORRELATION = 16
AMBIGUOUS = 32
"""The second peak is almost as high as the first."""
NOT_REFINED = 64
"""Warning: the sub-pixel step failed, the whole-pixel peak is kept."""
NEIGHBOURS = 128
"""Too few neighbours agree: a small patch among failed or different vectors, or low displacement coherence."""
OUTLIER = 256
"""Rejected by the local median test."""
FEW_NEIGHBOURS = 512
"""Warning: too few neighbours to test against."""
INTERPOLATED = 1024
"""Warning: filled, not measured."""
PRIOR_MISSING = 2048
"""Warning: no prior here, the full window was searched."""
TOO_FEW_PAIRS = 4096
"""Inversion: not enough valid pairs at this pixel."""
GAP = 8192
"""Inversion: no pair covers this time."""
SCREENED = 16384
"""Inversion: the pairs of this pixel were screened out."""
NOT_COMPUTED = 32768
"""The block was never computed; the fill value of `flag`."""
UNREADABLE = NO_DATA | NOT_COMPUTED
"""A scene of the pair is permanently unreadable. All sixteen bits are taken, and these two never occur together
otherwise. Read separately, they still mean that nothing was computed for lack of data."""
RANDOM_MATCHES = GAP | OUTLIER
"""Inversion: the matches of this time are random, as on open water. These two bits never occur together
otherwise; read separately, they mean a gap left by outliers."""
BEYOND_FRONT = OUTSIDE | SCREENED
"""The cell lies beyond the calving front of its dates. These two bits never occur together otherwise; read
separately, they mean that the cell lies outside and was screened out."""
TOO_NARROW = FLAT | NEIGHBOURS
"""The outlined ice is too narrow for any window. These two bits never occur together otherwise; read separately, they
mean that the cell has neither texture of its own nor neighbours that move like it."""
NOT_ASKED = OUTSIDE | NOT_COMPUTED
"""The run did not match this cell: it lies outside its glacier, its places and its sample of rock. These two bits never
occur together otherwise; read separately, they mean that the cell lies outside and was not computed."""
REJECTED = OUTLIER | SCREENED
"""`apply_mean_map` has removed the vector as a chance match or a clear outlier. These two bits never occur together
otherwise; read separately, they mean an outlier that was screened out."""
_COMBINED = (UNREADABLE, RANDOM_MATCHES, BEYOND_FRONT, TOO_NARROW, NOT_ASKED, REJECTED)

MEANINGS: dict[int, str] = {
    OUTSIDE: "outside_image",
    NO_DATA: "no_data_or_masked",
    FLAT: "flat_chip",
    RIM: "peak_on_rim_of_search_window",
    LOW_CORRELATION: "low_correlation",
    AMBIGUOUS: "ambiguous_peak",
    NOT_REFINED: "not_refined",
    NEIGHBOURS: "neighbours_disagree",
    OUTLIER: "local_median_outlier",
    FEW_NEIGHBOURS: "too_few_neighbours_to_test",
    INTERPOLATED: "interpolated",
    PRIOR_MISSING: "prior_missing",
    TOO_FEW_PAIRS: "too_few_pairs",
    GAP: "gap_in_time",
    SCREENED: "all_pairs_screened_out",
    NOT_COMPUTED: "not_computed",
    UNREADABLE: "scene_unreadable",
    RANDOM_MATCHES: "random_matches",
    BEYOND_FRONT: "beyond_calving_front",
    TOO_NARROW: "ice_too_narrow",
    NOT_ASKED: "not_asked_for",
    REJECTED: "rejected_by_mean_map",
}
WARNINGS = NOT_REFINED | FEW_NEIGHBOURS | INTERPOLATED | PRIOR_MISSING


def attributes() -> dict[str, Any]:
    """Return the CF attributes of a `flag` variable. A reason holds where `flag & mask == value`, as in `has`.

    Examples
    --------
    >>> attributes()["flag_meanings"].split()[0]
    'outside_image'
    """
    reasons = sorted(MEANINGS)
    return {
        "long_name": "reason why a pixel is not valid, 0 = valid and measured",
        "standard_name": "status_flag",
        "flag_masks": np.array([_mask_of(reason) for reason in reasons], np.uint16),
        "flag_values": np.array(reasons, np.uint16),
        "flag_meanings": " ".join(MEANINGS[reason] for reason in reasons),
    }


def _mask_of(reason: int) -> int:
    """Return the bits that decide on a reason: its own, and those with which a single bit has another meaning."""
    partners = () if reason in _COMBINED else (bits for bits in _COMBINED if reason & bits)
    return reduce(or_, partners, reason)


def has(flag: Any, reason: int) -> Any:
    """Test where a flag includes this reason.

    Parameters
    ----------
    flag : array of uint16, any shape
    reason : int
        A key of `MEANINGS`.

    Examples
    --------
    >>> flag = np.array([NO_DATA, NOT_COMPUTED, UNREADABLE], np.uint16)
    >>> has(flag, NO_DATA).tolist(), has(flag, UNREADABLE).tolist()
    ([True, False, False], [False, False, True])
    """
    return (flag & np.uint16(_mask_of(reason))) == np.uint16(reason)


def explain(value: int) -> list[str]:
    """List the reasons in one flag value.

    Examples
    --------
    >>> explain(18)
    ['no_data_or_masked', 'low_correlation']
    """
    return [text for reason, text in MEANINGS.items() if has(np.uint16(value), reason)]


def tally(flag: Any) -> dict[str, int]:
    """Count each reason in an array of flags, by its name in plain words, most frequent first.

    Examples
    --------
    >>> tally(np.array([0, RIM, LOW_CORRELATION, LOW_CORRELATION | RIM, LOW_CORRELATION], np.uint16))
    {'low correlation': 3, 'peak on rim of search window': 2}
    """
    counts = {text.replace("_", " "): int(np.count_nonzero(has(flag, reason))) for reason, text in MEANINGS.items()}
    return {text: n for text, n in sorted(counts.items(), key=lambda item: -item[1]) if n}


def invalid(flag: Any) -> Any:
    """Test where a value is invalid: a bit other than a warning is set, and the cell was not filled.

    Parameters
    ----------
    flag : array of uint16, any shape

    Examples
    --------
    >>> invalid(np.array([0, NOT_REFINED, RIM], np.uint16)).tolist()
    [False, False, True]
    """
    return ((flag & np.uint16(0xFFFF & ~WARNINGS)) != 0) & ((flag & np.uint16(INTERPOLATED)) == 0)


def failed(flag: Any) -> Any:
    """Test where a match was rejected; cells that are masked, outside or without texture were never matched.

    Parameters
    ----------
    flag : array of uint16, any shape

    Examples
    --------
    >>> failed(np.array([0, LOW_CORRELATION, OUTLIER, NO_DATA, NO_DATA | RIM], np.uint16)).tolist()
    [False, True, True, False, False]
    """
    rejected = np.uint16(RIM | LOW_CORRELATION | AMBIGUOUS | NEIGHBOURS | OUTLIER)
    unmatched = np.uint16(OUTSIDE | NO_DATA | FLAT | NOT_COMPUTED)
    return ((flag & rejected) != 0) & ((flag & unmatched) == 0)


def first_reason(flag: Any) -> NDArray[np.uint16]:
    """Return the lowest bit that makes a pixel invalid, which is the first test that it failed; 0 = valid.

    Reasons of two bits, such as an unreadable scene, take precedence.

    Examples
    --------
    >>> first_reason(np.array([0, NOT_REFINED, RIM | OUTLIER, UNREADABLE], np.uint16)).tolist()
    [0, 0, 8, 32770]
    """
    reasons = np.asarray(flag, np.uint16) & np.uint16(0xFFFF & ~WARNINGS)
    first = reasons & (~reasons + np.uint16(1))
    for bits in _COMBINED:
        first = np.where(has(reasons, bits), np.uint16(bits), first)
    return first
