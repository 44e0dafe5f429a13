"""Local scenes that lack the band are skipped with a warning, so one incomplete download does not stop a run."""

import logging
from collections.abc import Iterable, Mapping, Sequence

import pystac

from .._advice import translate
from ..core._inputs.untrusted import wrap_parse_errors
from ..errors import ItemError, get_message, join_names
from . import sensors
from ._assets import is_own

log = logging.getLogger("ogive")


def drop_scenes_without_band(
    items: Iterable[pystac.Item], band: str | Sequence[str] | Mapping[str, str] | None
) -> list[pystac.Item]:
    """Drop local items that lack a band which other scenes of their sensor have.

    If no scene of a sensor has the band, the choice of band is wrong: these items remain, and `open_cube` refuses them.
    """
    items = list(items)
    lacking: list[tuple[int, str, ItemError]] = []
    sensors_with_band = set()
    for number, item in enumerate(items):
        with wrap_parse_errors(f"item {item.id!r:.80}"):
            if not is_own(item):
                continue
            sensor = sensors.sensor_of(item).name
            wanted = band.get(sensor) if isinstance(band, Mapping) else band
            try:
                for name in [wanted] if wanted is None or isinstance(wanted, str) else wanted:
                    sensors.band_asset(item, name)
                sensors_with_band.add(sensor)
            except ItemError as error:
                lacking.append((number, sensor, error))
    left_out = {
        number: translate(get_message(error)) for number, sensor, error in lacking if sensor in sensors_with_band
    }
    if left_out:
        log.warning("%d of %d scenes are left out: %s", len(left_out), len(items), join_names(left_out.values()))
    return [item for number, item in enumerate(items) if number not in left_out]
