"""What earlier releases stored, in today's format. Data are migrated in memory as they are opened; no file is changed.

    0.1.0          Schema 2: no `v_error` of pairs, no chunks of fill values, and the unit "day of year".
                   `Multipass` has no `shortcuts`. Pairs may lack their orbits and geometries.
    0.3.0          The corrections of a run's pairs lie in a second store beside them.
                   Only `stuck_crc` in the `parameters` of a series shows that a map has corrected its pairs.
    up to 0.5.0    `Multipass` has no `half_chips`. The warning in a ledger may be a plain text.
    up to 0.6.0    Matches in metres of the map, and their results, have no attribute `lengths`.
                   The `parameters` of an adaptive series name options without effect.
                   Schema 3: no groups, and the labels of pairs are data variables. Some variables have the
                   `FORMER_NAMES`. The attributes of `flag` name only its single bits.

All of them open, but today's code adds blocks only to those whose values it would repeat: see `find_obstacle`.
"""

import hashlib
import json
import re
from collections.abc import Callable, Container, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import xarray as xr

from ... import flags
from ...core import ground, provenance
from ...core._attrs import OPTIONAL_LABELS, make_variable
from ...core._storage import storage_of
from ...core._storage._ledger import COMPLETE, STATUS, attributes_of, is_store
from ...core._velocity.corrections import IS_STUCK, OFFSET, OFFSET_PRIOR, apply_corrections, read_findings
from ...errors import StoreError

Attributes = Mapping[Any, Any]

CORRECTIONS = "corrections.zarr"
"""The store beside a run's `velocity.zarr` that has the corrections in 0.3.0. From 0.4.0 to 0.6.0, it has none."""
_RUN_VELOCITY = re.compile(r"(?<![^/\\])velocity\.zarr/?(?=\?|$)")
"""Matches `velocity.zarr`, the store of a run's pairs, at the end of a path or URL."""
FORMER_NAMES = {
    "outline": "pace_id",
    "vx_mean": "mean_vx",
    "vy_mean": "mean_vy",
    "v_mean_noise": "mean_v_noise",
    **{f"mapped_{name}": f"checksum_{name}" for name in ("count", "vx", "vy", "error")},
}
"""Today's name of each variable that had another up to schema 3."""
_LABELS = "labels"
"""The global attribute that names the coordinates which are stored as data variables."""
_IDLE_OPTIONS = ("huber", "tukey", "huber_passes")
_IDLE_KAPPAS = [0.25 * 2 ** (k / 2) for k in range(-10, 7)]
"""The default of `kappas`, of which only the first and the last had an effect."""
_SAME_MATCHES_SINCE, _SAME_RESULTS_SINCE = (0, 5, 0), (0, 7, 0)
"""The first releases that gave today's values, in raw matches and in all other results. Raise them with any change.

Matches on striped ice have changed since, but have the same accuracy, so old and new ones may share a store.
So may those of `NCC` with a step of 1 px or with chips far apart, which have changed only in their rounding.
"""


def migrate(ds: xr.Dataset) -> xr.Dataset:
    """Give a dataset of any release today's names and attributes; that of another program stays as it is."""
    ds = migrate_variables(ds).copy()
    if ("vx" in ds or "v" in ds) and "kernel" in provenance.without_versions(ds.attrs).get("provenance", {}):
        ds.attrs.setdefault(ground.LENGTHS, ground.MAP)
    if ds.attrs.get("method") == "adaptive":
        with suppress(KeyError, TypeError, ValueError, AttributeError):  # its user has replaced them
            ds.attrs["parameters"] = _drop_idle_options(ds.attrs["parameters"])
    if "stuck_crc" in str(ds.attrs.get("parameters")) and not provenance.find_step(ds, provenance.MAP_STEP):
        with suppress(ValueError, TypeError):  # likewise
            ds.attrs["provenance"] = _add_map_step(provenance.read(ds))
    if has_old_layout(ds.attrs):
        for variable in ds.variables.values():
            if variable.attrs.get("units") == "day of year":
                variable.attrs["units"] = "day"
    return ds


def migrate_variables(ds: xr.Dataset) -> xr.Dataset:
    """Give the variables of schema 2 or 3 today's names, and today's table of flags."""
    if ds.attrs.get("schema_version") not in (2, 3):
        return ds
    ds = ds.set_coords([name for name in str(ds.attrs.get(_LABELS, "")).split() if name in ds.data_vars])
    ds.attrs.pop(_LABELS, None)
    # Only a mean map has made these; a user's own variable of such a name stays.
    of_pace = "pace_gain" if "pace_gain" in ds else "pace_share"  # a series of 0.3 has only the second
    made = {"outline": of_pace, "vx_mean": "v_mean_noise", "vy_mean": "v_mean_noise"}
    names = {old: new for old, new in FORMER_NAMES.items() if {old, made.get(old, old)} <= set(ds) and new not in ds}
    ds = ds.rename_vars(names)
    for variable in ds.variables.values():
        if str(variable.attrs.get("flag_meanings")).startswith("outside_image no_data_or_masked"):
            variable.attrs.pop("comment", None)
            variable.attrs |= flags.attributes()
    return ds


def _drop_idle_options(parameters: str) -> str:
    options = {name: value for name, value in json.loads(parameters).items() if name not in _IDLE_OPTIONS}
    if options.get("kappas") == _IDLE_KAPPAS:
        options["kappas"] = [_IDLE_KAPPAS[0], _IDLE_KAPPAS[-1]]
    return json.dumps(options)


def _add_map_step(history: dict[str, Any]) -> str:
    steps = history.get("steps", [])
    n_before = sum(not step["step"].startswith(provenance.AFTER_INVERSION) for step in steps)
    steps.insert(n_before, {"step": provenance.MAP_STEP})
    return json.dumps(history | {"steps": steps}, sort_keys=True)


def migrate_kernel(kernel: Mapping[str, Any]) -> dict[str, Any]:
    """Complete the kernel in a provenance: a method that did not exist yet was off.

    Examples
    --------
    >>> migrate_kernel({"name": "multipass", "shortcuts": True})
    {'shortcuts': True, 'half_chips': False, 'name': 'multipass'}
    """
    methods = {"shortcuts": False, "half_chips": False} if kernel.get("name") == "multipass" else {}
    return {**methods, **kernel}


def migrate_warning(record: Mapping[str, Any]) -> dict[str, Any]:
    """Give the warning in a ledger its `parts`."""
    return dict(record) if "parts" in record else {"parts": [record["warning"]]}


def drop_newer_labels(ds: xr.Dataset, stored: Container[str]) -> xr.Dataset:
    """Drop the labels of pairs that a store with these variables lacks, so that the two can be compared."""
    newer = [name for name in OPTIONAL_LABELS if name in ds.variables and name not in stored]
    return ds.drop_vars(newer) if newer else ds


def has_old_layout(attrs: Attributes) -> bool:
    """Test whether a store with these global attributes has a schema that is read, but not continued."""
    return attrs.get("schema_version") == 2


def find_obstacle(attrs: Attributes) -> str:
    """Say why today's code would not repeat the values of a store with these global attributes; "" if it would.

    Examples
    --------
    >>> find_obstacle({"kind": "series", "provenance": '{"kernel": {}, "versions": {"ogive": "0.5.0"}}'})
    'ogive 0.5.0 computed it, and this version gives other values'
    >>> find_obstacle({"kind": "velocity", "provenance": '{"kernel": {}, "versions": {"ogive": "0.5.0"}}'})
    ''
    """
    if has_old_layout(attrs):
        return f"it has the schema {attrs['schema_version']}, which is no longer written"
    history = provenance.without_versions(attrs).get("provenance", {})
    is_raw = attrs.get("kind") == "velocity" and "kernel" in history and not history.get("steps")
    release = provenance.read_release(attrs)
    same_since = _SAME_MATCHES_SINCE if is_raw and not _lacks_relief(attrs, history) else _SAME_RESULTS_SINCE
    if release and release < same_since:
        return f"ogive {'.'.join(map(str, release))} computed it, and this version gives other values"
    return ""


def _lacks_relief(attrs: Attributes, history: Mapping[str, Any]) -> bool:
    """Test whether raw matches are of coarse optical images from which `Multipass` has removed no relief."""
    is_coarse = history.get("cube", {}).get("pixel_size", 0) >= provenance.COARSE_PIXEL_M
    is_optical = "optical" in str(attrs.get("source"))
    is_multipass = history["kernel"].get("name") == "multipass"
    return is_coarse and is_optical and is_multipass and provenance.RELIEF not in history


def correct_pairs(velocity: xr.Dataset, path: object, open_store: Callable[[str], xr.Dataset]) -> xr.Dataset:
    """Return the pairs of a run of 0.3.0 with the corrections that lie beside them; any other dataset as it is."""
    if "vx" not in velocity or read_findings(velocity) is not None:
        return velocity
    corrections_path = _find_corrections(path, velocity)
    if corrections_path is None:
        return velocity
    corrections = open_store(corrections_path)
    found = corrections.variables
    corrected = apply_corrections(velocity, corrections)
    # That version's pairs had these variables, too.
    for name in ("vx", "vy"):
        prior = OFFSET_PRIOR.format(name)
        if prior in found:
            corrected[prior] = found[prior]
        if IS_STUCK in corrected:
            shifted = velocity.variables[name] - found.get(OFFSET.format(name), 0)
            attrs = {"units": "meter/year", "long_name": f"{name} of stuck matches", "grid_mapping": "mapping"}
            corrected[f"{name}_stuck"] = make_variable(shifted.where(found[IS_STUCK] == 1), attrs)  # type: ignore[no-untyped-call]
    return corrected


def _find_corrections(path: object, velocity: xr.Dataset) -> str | None:
    """Return the path of the corrections beside these pairs; None unless they are finished and of these pairs."""
    if not isinstance(path, str | Path):
        return None
    name, count = _RUN_VELOCITY.subn(CORRECTIONS, str(path))
    if not count:
        return None
    target = storage_of(name)
    try:
        attributes = attributes_of(target) if is_store(target) else {}
    except StoreError:  # a server may refuse to say that an object is missing
        return None
    is_of_pairs = attributes.get("pairs_checksum") == _hash_pairs(velocity)
    return name if is_of_pairs and attributes.get(STATUS) == COMPLETE else None


def _hash_pairs(velocity: xr.Dataset) -> str:
    """Hash the steps and the number of pairs."""
    history = provenance.without_versions(velocity.attrs).get("provenance", {})
    content = [history | {"steps": history.get("steps", [])}, dict(velocity["vx"].sizes)]
    return hashlib.sha256(json.dumps(content, sort_keys=True).encode()).hexdigest()[:32]
