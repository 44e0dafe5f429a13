"""The processing history of a dataset, as JSON in its attribute `provenance`. It also identifies a store.

`write` compares it, so a step that changes values must record itself: two thresholds must never look like one store.
"""

import json
import re
from collections.abc import Mapping
from functools import cache
from importlib.metadata import version
from typing import Any, Literal, NamedTuple

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ._inputs.arguments import accepts_text

UNCORRECTED_PAIRS = "uncorrected_pairs"
"""Global attribute of series, mosaics and exports, such as "3 of 20": pairs that keep the offset of their scenes."""
RELIEF = "relief"
"""The share of the standing relief that `Multipass` has removed, as it does from pixels of `COARSE_PIXEL_M` on."""
COARSE_PIXEL_M = 18.0
OWN_PIXELS = "own_pixels"
"""Entry of the provenance: id and pixel size of each scene that was matched on coarser pixels than the cube's."""
LATER_VERSION = "ogive_later_steps"
"""Entry of `versions`: the version of ogive that took the last step, if another one matched the images."""
MAP_FIT, MAP_STEP = "mean_map", "apply_mean_map"
"""The steps that estimate a mean map, and that correct pairs by it. Both record what the map has found."""
AFTER_INVERSION = ("mean_of_period", "areas.", "overview", "update")
"""How the names of the steps begin that may follow the inversion of a series."""
_STABLE_GROUND = "correct.stable_ground"


def read(ds: xr.Dataset) -> dict[str, Any]:
    """Return the provenance of a dataset; empty if it has none.

    Examples
    --------
    >>> read(xr.Dataset())
    {}
    """
    return of(ds.attrs)


def of(attrs: Mapping[Any, Any]) -> dict[str, Any]:
    """Parse the provenance in the global attributes of a dataset; empty if there is none."""
    provenance: dict[str, Any] = json.loads(attrs.get("provenance", "{}"))
    return provenance


def without_versions(attrs: Mapping[Any, Any]) -> dict[Any, Any]:
    """Return global attributes with the provenance parsed, and without its package versions.

    Examples
    --------
    >>> without_versions({"title": "ice", "provenance": '{"versions": {"numpy": "2.4"}, "items": []}'})
    {'title': 'ice', 'provenance': {'items': []}}
    """
    try:
        steps = _drop_versions(of(attrs))
        if "appended" in steps:
            steps["appended"] = [_drop_versions(append) for append in steps["appended"]]
    except (ValueError, AttributeError, TypeError):  # free text from other software
        steps = {"text": attrs["provenance"]}
    return {name: steps if name == "provenance" else value for name, value in attrs.items()}


def _drop_versions(entries: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in entries.items() if name != "versions"}


def record(ds: xr.Dataset, step: str, **parameters: Any) -> xr.Dataset:
    """Return the dataset with a step appended to its provenance.

    Parameters
    ----------
    ds : xr.Dataset
    step : str
        Name of the function.
    **parameters
        All that affect its result; anything that JSON cannot hold is stored as text.

    Examples
    --------
    >>> read(record(xr.Dataset(), "correct.stable_ground", floor=0.1))["steps"]
    [{'floor': 0.1, 'step': 'correct.stable_ground'}]
    """
    history = _add_version(read(ds))
    steps = [*history.get("steps", []), {"step": step, **parameters}]
    return ds.assign_attrs(provenance=json.dumps({**history, "steps": steps}, sort_keys=True, default=str))


def find_step(ds: xr.Dataset, *names: str) -> dict[str, Any] | None:
    """Return the last recorded step that has one of these names; None if there is none.

    Examples
    --------
    >>> find_step(record(xr.Dataset(), "mosaic", method="mean"), "mosaic")
    {'method': 'mean', 'step': 'mosaic'}
    """
    return next((step for step in reversed(_list_steps(_read_leniently(ds))) if step.get("step") in names), None)


def remove_step(ds: xr.Dataset, name: str) -> xr.Dataset:
    """Return the dataset without the record of a step, so that another can take its place."""
    history = read(ds)
    steps = [step for step in history.pop("steps", []) if step.get("step") != name]
    return ds.assign_attrs(provenance=json.dumps(history | ({"steps": steps} if steps else {}), sort_keys=True))


def carry_over(ds: xr.Dataset) -> str:
    """Return the attribute `provenance` for a result that is computed from this dataset, but records no step."""
    text: str = ds.attrs.get("provenance", "{}")
    history = read(ds) if "kernel" in _read_leniently(ds) else {}  # that of other software may be free text
    return text if (later := _add_version(history)) == history else json.dumps(later, sort_keys=True)


def _add_version(history: dict[str, Any]) -> dict[str, Any]:
    versions = history.get("versions")
    if not isinstance(versions, dict) or versions.get("ogive") in (None, _read_version()):
        return history
    return history | {"versions": versions | {LATER_VERSION: _read_version()}}


def read_release(attrs: Mapping[Any, Any]) -> tuple[int, ...]:
    """Return the version of ogive that took the last step, by the global attributes; empty if they name none.

    Examples
    --------
    >>> read_release({"provenance": '{"versions": {"ogive": "0.6.0.dev1"}}'}), read_release({"provenance": "by hand"})
    ((0, 6, 0), ())
    """
    try:
        versions = of(attrs)["versions"]
        return tuple(map(int, re.findall(r"\d+", versions.get(LATER_VERSION, versions["ogive"]))[:3]))
    except (KeyError, TypeError, ValueError, AttributeError):
        return ()


@cache
def _read_version() -> str:
    return version("ogive")


def pixel_size(ds: xr.Dataset) -> float | None:
    """Return the pixel size of the matched images, the finest of several [map units]; None for third-party products."""
    size = _read_leniently(ds).get("cube", {}).get("pixel_size")
    return float(size) if size else None


def list_pair_pixels(ds: xr.Dataset) -> NDArray[np.float64]:
    """Return the size of the pixels on which each pair was matched [map units]; 0 for third-party products."""
    own = dict(_read_leniently(ds).get(OWN_PIXELS, ()))
    usual = pixel_size(ds) or 0.0
    if not own or "image_id1" not in ds.variables:
        return np.full(ds.sizes.get("mid_date", 1), usual)
    sizes = [[own.get(scene, usual) for scene in np.ravel(ds[f"image_id{k}"].values)] for k in (1, 2)]
    return np.asarray(np.max(sizes, axis=0), np.float64)


def list_pixel_ratios(ds: xr.Dataset) -> NDArray[np.float64]:
    """Return the size of each pair's pixels in those of the cube: 1, or more for a coarser sensor."""
    sizes = list_pair_pixels(ds)
    return sizes / usual if (usual := pixel_size(ds)) else np.ones_like(sizes)


MIN_NOTED_SHARE = 0.1
"""Fewer pairs without stable ground get no warning. Their errors hold their offsets, and the others outweigh them."""


class Correction(NamedTuple):
    """State of the stable-ground correction of a dataset's pairs, or of the pairs that it was made from.

    Attributes
    ----------
    state : {"none", "some", "all", "unknown"}
        The pairs that are corrected. Unknown for third-party products, which use other corrections.
    uncorrected, pairs : int
        Number of uncorrected pairs and of all pairs; both 0 if they were not counted. Pairs in which
        `correct.stable_ground` found no vector at all are in neither number.
    """

    state: Literal["none", "some", "all", "unknown"]
    uncorrected: int = 0
    pairs: int = 0

    @property
    def label(self) -> str:
        """A few words for a title; "" unless at least a tenth of the pairs are known to lack stable ground."""
        if self.uncorrected < MIN_NOTED_SHARE * self.pairs:
            return ""
        some = f"{self.uncorrected} of {self.pairs}" if self.pairs else "some"
        return {"none": "no stable ground", "some": f"no stable ground in {some} pairs"}.get(self.state, "")

    @property
    def sentence(self) -> str:
        """The label and its consequence, for a log or a report."""
        return self.label and f"{self.label}: the offset between the scenes of a pair remains and looks like flow"


class _CorrectionByMap(Correction):
    """The state of pairs without stable ground, whose offsets a mean map has removed."""

    __slots__ = ()

    @property
    def sentence(self) -> str:
        """The label and its consequence, for a log or a report."""
        doubt = "the offsets between the scenes were estimated from the ice, so some of their drift may pass for flow"
        return self.label and f"{self.label}: {doubt}"


def has_map_offsets(ds: xr.Dataset) -> bool:
    """Test whether a mean map has removed offsets of images from a dataset, or from the pairs that it was made from."""
    return bool((find_step(ds, MAP_FIT, MAP_STEP) or {}).get("offsets"))


@accepts_text
def correction(ds: xr.Dataset, when: int | None = None) -> Correction:
    """Determine whether none, some or all pairs of a velocity, a series or a mosaic are corrected by stable ground.

    Parameters
    ----------
    ds : xr.Dataset
    when : int, optional
        Position of a single pair to examine; all pairs by default.

    Examples
    --------
    >>> matches = xr.Dataset(attrs={"provenance": '{"kernel": {"name": "ncc"}}'})
    >>> corrected = record(matches, "correct.stable_ground").assign(stable_shift_flag=("mid_date", [1, 0, 1]))
    >>> correction(matches).label, correction(corrected).label, correction(corrected, 0).state
    ('no stable ground', 'no stable ground in 1 of 3 pairs', 'all')
    >>> correction(xr.Dataset()).state
    'unknown'
    """
    state = _read_correction(ds, when)
    return _CorrectionByMap(*state) if has_map_offsets(ds) else state


def _read_correction(ds: xr.Dataset, when: int | None) -> Correction:
    history = _read_leniently(ds)
    pairs = ds.sizes.get("mid_date", int("mid_date" in ds.coords))
    # 1. The flags of `correct.stable_ground`. ITS_LIVE pairs are already corrected, regardless of these flags.
    if "stable_shift_flag" in ds.variables and any(step.get("step") == _STABLE_GROUND for step in _list_steps(history)):
        if "source" in ds.coords and (ds["source"].values == "ITS_LIVE").any():
            return Correction("unknown")
        return _count_flags(ds.isel(mid_date=[when]) if when is not None and "mid_date" in ds.dims else ds)
    # 2. The count that a product took from its pairs; it does not hold for a selection of them.
    count = re.fullmatch(r"(\d+) of (\d+)", str(ds.attrs.get(UNCORRECTED_PAIRS, "")))
    if count and (not pairs or (pairs == int(count[2]) and when is None)):
        return _from_counts(int(count[1]), int(count[2]))
    # 3. The steps alone.
    if not _never_corrected(history):
        return Correction("unknown")
    pairs = min(pairs, 1) if when is not None else pairs
    return Correction("none", pairs, pairs)


def correction_attributes(ds: xr.Dataset, when: int | None = None) -> dict[str, str]:
    """Return global attributes that carry `correction` into a product without pairs; empty if it is unknown.

    Examples
    --------
    >>> correction_attributes(xr.Dataset({"vx": ("mid_date", [1.0, 2.0])}, attrs={"provenance": '{"kernel": {}}'}))
    {'uncorrected_pairs': '2 of 2'}
    """
    state, uncorrected, pairs = correction(ds, when)
    return {} if state == "unknown" else {UNCORRECTED_PAIRS: f"{uncorrected} of {pairs}" if pairs else "all"}


def _count_flags(ds: xr.Dataset) -> Correction:
    """Count the pairs by their `stable_shift_flag`, except empty ones (with a NaN shift) beside others."""
    is_uncorrected = ds["stable_shift_flag"].values == 0
    is_empty = is_uncorrected & np.isnan(ds.get("vx_stable_shift", xr.DataArray(0.0)).values)
    if is_empty.all():
        return _from_counts(is_empty.size, is_empty.size)
    return _from_counts(int((is_uncorrected & ~is_empty).sum()), int((~is_empty).sum()))


def _from_counts(uncorrected: int, pairs: int) -> Correction:
    return Correction("all" if not uncorrected else "none" if uncorrected == pairs else "some", uncorrected, pairs)


def _never_corrected(history: Mapping[str, Any]) -> bool:
    """Test whether ogive matched all pairs, and none was corrected on stable ground since."""
    steps = _list_steps(history)
    if any(step.get("step") == _STABLE_GROUND for step in steps):
        return False
    sources = [source for step in steps for source in step.get("sources", [])]
    return "kernel" in history or (bool(sources) and all(map(_never_corrected, sources)))


def _read_leniently(ds: xr.Dataset) -> dict[str, Any]:
    """Return the provenance, tolerating files in which that attribute is free text."""
    history: dict[str, Any] = without_versions(ds.attrs).get("provenance", {})
    return history


def _list_steps(history: Mapping[str, Any]) -> list[dict[str, Any]]:
    return [step for step in history.get("steps", []) if isinstance(step, dict)]


def label_rows(dataset: xr.Dataset) -> str:
    """Return the column `correction` of rows that stand for all pairs; "" unless some lack stable ground."""
    state, n_uncorrected, n_pairs = correction(dataset)
    some = f"{n_uncorrected} of {n_pairs}" if n_pairs else "some"
    return {"none": "uncorrected", "some": f"{some} pairs uncorrected"}.get(state, "")
