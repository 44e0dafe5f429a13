"""The warning that an archive's scenes begin much later, or end much earlier, than the dates of a run."""

from collections.abc import Sequence
from datetime import UTC, date, datetime

import numpy as np
import pandas as pd
import pystac

from .._advice import advise
from ..core._inputs.urls import is_http, strip_secrets
from ..scenes import sensors
from ..scenes._acquisitions import date_of, footprint_of
from ..scenes._query import parse_interval
from ..scenes._remote import endpoints
from .config import SearchSection

_MAX_GAP_DAYS = 60
"""The most days of good light that may pass without a scene."""
_MAX_CLOUDY_GAP_DAYS = 180
"""The same if `max_cloud` is set: a coast can be overcast for a season."""
_MIN_SUN_DEG = 15.0
"""The height of the sun at noon from which satellites take their images regularly."""


def describe_archive_gap(query: SearchSection, source: object, scenes: Sequence[pystac.Item]) -> str:
    """Say which end of a search's dates an archive lacks; "" if none, or if the source is no archive."""
    if not is_archive(source) or query.datetime is None or any(sensors.sensor_of(item).radar for item in scenes):
        return ""
    days = [date_of(item).date() for item in scenes]
    first, last = parse_interval(query.datetime)
    today = datetime.now(UTC).date()
    launch = min(sensors.sensor_of(item).repeat_cycle.get("launch", min(days)) for item in scenes)
    start = min(days) if first is None else max(first.date(), launch)
    end = today if last is None else min(last.date(), today)
    footprint = footprint_of(scenes[0])
    latitude = 0.0 if footprint is None else footprint.centroid.y
    max_days = _MAX_GAP_DAYS if query.max_cloud is None else _MAX_CLOUDY_GAP_DAYS
    gaps = []
    if _count_light_days(start, min(days), latitude) > max_days:
        gaps.append(f"before {min(days)}")
    if _count_light_days(max(days), end, latitude) > max_days:
        gaps.append(f"after {max(days)}")
    if not gaps:
        return ""
    lack = f"{strip_secrets(str(source))} has no scene here {' or '.join(gaps)}"
    return f"{lack}, so the run covers only part of its dates. Fix: " + advise_other_archive(source)


def is_archive(source: object) -> bool:
    """Test whether a source is a known archive or another STAC API, and not a user's files or items."""
    return isinstance(source, str) and (source in endpoints.endpoints() or (is_http(source) and ".json" not in source))


def advise_other_archive(source: object) -> str:
    """Name a free archive that may have the scenes that this one lacks."""
    endpoint = endpoints.find_endpoint(source)
    if endpoint and endpoint.name == "planetary-computer":
        return advise('for a free archive that should have them, set {source="earth-search"}')
    return advise('for a free archive that should have them, set {source="planetary-computer"}')


def _count_light_days(start: date, end: date, latitude: float) -> int:
    """Count the days of a period on which the sun rises high enough; polar night is no gap in an archive."""
    days_of_year = pd.date_range(start, end).day_of_year.to_numpy()
    declination = -23.44 * np.cos(2 * np.pi * (days_of_year + 10) / 365.25)
    return int(np.count_nonzero(90 - np.abs(latitude - declination) >= _MIN_SUN_DEG))
