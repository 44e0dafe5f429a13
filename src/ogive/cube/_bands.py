"""The bands of a cube as global attributes, which the provenance carries into every store made from it."""

import logging
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence

import pystac

from .._advice import advise
from ..core._inputs.untrusted import wrap_parse_errors
from ..errors import join_names
from ..scenes import _assets, sensors

log = logging.getLogger("ogive")

PREFIX = "band_of_"
"""Start of the attributes' names; the sensor follows."""
OR = " or "
"""Separator of the bands of one sensor whose scenes differ, as Landsat 5 and 8 do by default."""

Bands = str | Sequence[str] | Mapping[str, str] | None


def band_attributes(items: Iterable[pystac.Item], band: Bands) -> dict[str, str]:
    """Name the band that is read from each sensor's scenes, such as `{"band_of_sentinel-2": "nir"}`."""
    names: dict[str, set[str]] = {}
    for item in items:
        with wrap_parse_errors(f"item {item.id!r:.80}"):
            names.setdefault(sensors.sensor_of(item).name, set()).add(band_name(item, band))
    return {PREFIX + sensor: OR.join(sorted(bands)) for sensor, bands in sorted(names.items())}


def warn_of_mixed_bands(items: Iterable[pystac.Item], band: Bands) -> None:
    """Warn of scenes that are read in another band than most of their sensor, though their satellite has that band."""
    scenes: dict[str, dict[str, list[pystac.Item]]] = defaultdict(lambda: defaultdict(list))
    for item in items:
        scenes[sensors.sensor_of(item).name][band_name(item, band)].append(item)
    for by_band in scenes.values():
        usual = max(by_band, key=lambda name: len(by_band[name]))
        for name, others in by_band.items():
            if name != usual and (ids := [item.id for item in others if usual in sensors.band_keys(item)]):
                fix = advise("complete their files", "choose one band with {band=}")
                log.warning(
                    "most scenes are read in %s, but these in %s: %s. Fix: %s", usual, name, join_names(ids), fix
                )


def band_name(item: pystac.Item, band: Bands) -> str:
    """Name what `band` selects in a scene; `None`, "nir" and "B08" of Sentinel-2 all give "nir".

    Raises
    ------
    ItemError
        The scene has no such band.
    """
    selected = band.get(sensors.sensor_of(item).name) if isinstance(band, Mapping) else band
    names = [selected] if selected is None or isinstance(selected, str) else selected
    return "+".join(_common_name(item, sensors.band_asset(item, name)) for name in names)


def _common_name(item: pystac.Item, key: str) -> str:
    for name, keys in sensors.band_keys(item).items():
        if key in keys:
            return name
    asset, number = _assets.split_key(item, key)
    declared = _assets.band_names(item.assets[asset])[max(number - 1, 0) :]
    return (declared[0][0] or declared[0][1] or key) if declared else key
