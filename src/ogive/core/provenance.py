"""What was done to a dataset, in its attribute `provenance` (JSON): it travels with the data and identifies a store.

`write` compares it, so a step that changes values must record itself: two thresholds must never look like one store.
"""

import json
import re
from collections.abc import Mapping
from typing import Any, Literal, NamedTuple

import numpy as np
import xarray as xr

UNCORRECTED_PAIRS = "uncorrected_pairs"
"""Global attribute of series, mosaics and exports, such as "3 of 20": pairs that keep the offset of their scenes."""
_STABLE_GROUND = "correct.stable_ground"


def read(ds: xr.Dataset) -> dict[str, Any]:
    """The provenance of a dataset; empty if it has none.

    Examples
    --------
    >>> read(xr.Dataset())
    {}
    """
    return of(ds.attrs)


def of(attrs: Mapping[Any, Any]) -> dict[str, Any]:
    """The provenance in the global attributes of a dataset; empty if there is none."""
    provenance: dict[str, Any] = json.loads(attrs.get("provenance", "{}"))
    return provenance


def without_versions(attrs: Mapping[Any, Any]) -> dict[Any, Any]:
    """Global attributes, whatever versions of packages have made the dataset.

    Examples
    --------
    >>> without_versions({"title": "ice", "provenance": '{"versions": {"numpy": "2.4"}, "items": []}'})
    {'title': 'ice', 'provenance': {'items': []}}
    """
    try:
        steps = {name: value for name, value in of(attrs).items() if name != "versions"}
    except (ValueError, AttributeError):  # somebody else's
        steps = {"text": attrs["provenance"]}
    return {name: steps if name == "provenance" else value for name, value in attrs.items()}


def record(ds: xr.Dataset, step: str, **parameters: Any) -> xr.Dataset:
    """The same dataset with one more step at the end of its provenance.

    Parameters
    ----------
    ds : xr.Dataset
    step : str
        Name of the function.
    **parameters
        Whatever changes its result; anything that JSON cannot hold is stored as text.

    Examples
    --------
    >>> read(record(xr.Dataset(), "correct.stable_ground", floor=0.1))["steps"]
    [{'floor': 0.1, 'step': 'correct.stable_ground'}]
    """
    steps = [*read(ds).get("steps", []), {"step": step, **parameters}]
    return ds.assign_attrs(provenance=json.dumps({**read(ds), "steps": steps}, sort_keys=True, default=str))


def pixel_size(ds: xr.Dataset) -> float | None:
    """Side of a pixel of the images that were matched [units of the map]; None for products of others."""
    size = _origin(ds).get("cube", {}).get("pixel_size")
    return float(size) if size else None


class Correction(NamedTuple):
    """Whether the pairs of a dataset, or those behind it, are corrected by stable ground.

    Attributes
    ----------
    state : {"none", "some", "all", "unknown"}
        Which pairs are corrected. Unknown for products of others, who correct in their own way.
    uncorrected, pairs : int
        How many are uncorrected, of how many; both 0 where they were not counted.
    """

    state: Literal["none", "some", "all", "unknown"]
    uncorrected: int = 0
    pairs: int = 0

    @property
    def label(self) -> str:
        """A few words for a title; "" unless pairs are known to be uncorrected."""
        some = f"{self.uncorrected} of {self.pairs}" if self.pairs else "some"
        return {"none": "uncorrected", "some": f"{some} pairs uncorrected"}.get(self.state, "")

    @property
    def sentence(self) -> str:
        """The same for a log or a report, with its consequence."""
        return self.label and f"{self.label}: the offset between the scenes of a pair remains and looks like flow"


def correction(ds: xr.Dataset, when: int | None = None) -> Correction:
    """Whether none, some or all pairs of a velocity, a series or a mosaic are corrected by stable ground.

    Parameters
    ----------
    ds : xr.Dataset
    when : int, optional
        Position of the only pair of a velocity that counts.

    Examples
    --------
    >>> matches = xr.Dataset(attrs={"provenance": '{"kernel": {"name": "ncc"}}'})
    >>> corrected = record(matches, "correct.stable_ground").assign(stable_shift_flag=("mid_date", [1, 0, 1]))
    >>> correction(matches).label, correction(corrected).label, correction(corrected, 0).state
    ('uncorrected', '1 of 3 pairs uncorrected', 'all')
    >>> correction(xr.Dataset()).state
    'unknown'
    """
    origin = _origin(ds)
    pairs = ds.sizes.get("mid_date", int("mid_date" in ds.coords))
    # 1. The flags of our own correction. Pairs of ITS_LIVE come corrected, whatever ours made of them.
    if "stable_shift_flag" in ds.variables and any(step.get("step") == _STABLE_GROUND for step in _steps(origin)):
        if "source" in ds.coords and (ds["source"].values == "ITS_LIVE").any():
            return Correction("unknown")
        flag = np.atleast_1d(ds["stable_shift_flag"].values)
        flag = flag[[when]] if when is not None and "mid_date" in ds.dims else flag
        return _counted(int((flag == 0).sum()), flag.size)
    # 2. The count that a product took from its pairs; it does not hold for a selection of them.
    count = re.fullmatch(r"(\d+) of (\d+)", str(ds.attrs.get(UNCORRECTED_PAIRS, "")))
    if count and (not pairs or (pairs == int(count[2]) and when is None)):
        return _counted(int(count[1]), int(count[2]))
    # 3. The steps alone.
    if not _never_corrected(origin):
        return Correction("unknown")
    pairs = min(pairs, 1) if when is not None else pairs
    return Correction("none", pairs, pairs)


def correction_attributes(ds: xr.Dataset, when: int | None = None) -> dict[str, str]:
    """Global attributes that carry `correction` into a product without pairs; empty where it is unknown.

    Examples
    --------
    >>> correction_attributes(xr.Dataset({"vx": ("mid_date", [1.0, 2.0])}, attrs={"provenance": '{"kernel": {}}'}))
    {'uncorrected_pairs': '2 of 2'}
    """
    state, uncorrected, pairs = correction(ds, when)
    return {} if state == "unknown" else {UNCORRECTED_PAIRS: f"{uncorrected} of {pairs}" if pairs else "all"}


def _counted(uncorrected: int, pairs: int) -> Correction:
    return Correction("all" if not uncorrected else "none" if uncorrected == pairs else "some", uncorrected, pairs)


def _never_corrected(origin: Mapping[str, Any]) -> bool:
    """Whether all pairs were matched by this package, and no stable ground was applied to them since."""
    steps = _steps(origin)
    if any(step.get("step") == _STABLE_GROUND for step in steps):
        return False
    sources = [source for step in steps for source in step.get("sources", [])]
    return "kernel" in origin or (bool(sources) and all(map(_never_corrected, sources)))


def _origin(ds: xr.Dataset) -> dict[str, Any]:
    """The provenance, also of a file whose attribute of that name is somebody else's text."""
    origin: dict[str, Any] = without_versions(ds.attrs).get("provenance", {})
    return origin


def _steps(origin: Mapping[str, Any]) -> list[dict[str, Any]]:
    return [step for step in origin.get("steps", []) if isinstance(step, dict)]
