"""The names of the bands of an image file.

The user's names come first, then band descriptions and the file name, then the provider's band order. Colour
interpretation comes last: many programs mark the first three bands of any TIFF as red, green and blue.
"""

import re
from collections.abc import Mapping, Sequence

from ..._advice import advise
from ...core._runtime.words import format_count
from ...errors import ItemError
from .. import sensors
from . import layers, product_names
from .headers import Header, common_name
from .product_names import Recording

Bands = tuple[tuple[str, str], ...]
"""Common name and native name of each band; "" where one is missing."""

_NUMBERED = re.compile(r"(?<![A-Z0-9])B(?:AND)?[-_ ]?\d{1,2}A?(?![A-Z0-9])", re.IGNORECASE)
"""A band's number in the name of a file: B2, band_3."""
_OTHER_CODES = re.compile(r"(?<![A-Z0-9])(?:(?:SR|TOA)_BAND|B0)(?=\d)", re.IGNORECASE)
"""Other prefixes of a band code such as `B5`: Landsat's older surface reflectance (`sr_band5`), two digits (`B05`)."""
_HLS = re.compile(r"HLS[._]([SL])30[._]")
_HLS_BANDS = {"S": ("sentinel-2", "sentinel-2"), "L": ("landsat", "landsat-8")}
"""Harmonized Landsat Sentinel-2 uses the band numbers of these sensors and platforms."""


def name_bands(stem: str, header: Header, recording: Recording, user_names: Sequence[str]) -> Bands:
    """Name the bands of a file. The common name is "" where it cannot be determined.

    Parameters
    ----------
    stem : str
        The file's name without its suffix.
    header : Header
    recording : Recording
    user_names : sequence of str
        The user's names. They apply if there is one for each band and no document lists the bands.

    Raises
    ------
    ItemError
        All bands are described as masks, angles or heights; or there are several bands without names.
    """
    count = len(header.names)
    keys = _band_codes(stem, recording)
    if len(user_names) == count > 1 and len(recording.bands) != count:
        return tuple((name, "") for name in user_names)
    if all(map(layers.is_layer_band, header.names)):
        raise ItemError(
            f"file {header.path}",
            rule="holds a mask, angles or heights",
            value=", ".join(header.names),
            fix="change the description of the band, if it is an image",
        )
    if count == 1:
        return (_name_single_band(stem, header, recording, keys, user_names),)
    described = tuple((_name_from_description(name, keys), name) for name in header.names)
    # A description such as "Band 1" is less informative than the provider's order.
    if not any(common for common, _ in described) and (order := _provider_order(stem, header, recording)):
        return tuple(zip(order, (*header.names, ""), strict=False))
    if any(header.names):
        return described
    if any(header.colours) and not _is_analytic(stem, recording):
        return tuple((colour, colour) for colour in header.colours)
    # As every viewer shows it. The bands of a known satellite must be what they are called.
    if count == 3 and (header.dtype == "uint8" or recording.collection == "ogive-images"):
        return (("red", ""), ("green", ""), ("blue", ""))
    example = ["blue", "green", "red", "nir", *(f"b{number}" for number in range(5, count + 1))][:count]
    raise ItemError(
        f"file {header.path}",
        rule=f"has {format_count(count, 'band')} without names",
        fix=advise("name them in their order: {band=$names}", names=repr(",".join(example))),
    )


def _name_single_band(
    stem: str, header: Header, recording: Recording, keys: Mapping[str, str], user_names: Sequence[str]
) -> tuple[str, str]:
    """Name the only band of a file."""
    numbered = _NUMBERED.search(stem)
    native = header.names[0] or header.colours[0] or (numbered[0] if numbered else "")
    # Places have colours in their names, too (Blue Glacier), so the last word wins.
    words = re.split(r"[-_. ()]+", stem)
    names = (
        recording.bands[0] if len(recording.bands) == 1 else "",
        _name_from_code(stem, keys),
        _name_from_description(header.names[0], keys),
        *(keys.get(word.upper()) or common_name(word) for word in reversed(words) if len(word) > 2),
        header.colours[0],
        user_names[0] if len(user_names) == 1 else "",
    )
    return next(filter(None, names), ""), native


def _name_from_description(description: str, keys: Mapping[str, str]) -> str:
    """Find the common name of a band from its description."""
    if layers.is_layer_band(description):
        return ""
    return keys.get(description.upper(), "") or _name_from_code(description, keys) or common_name(description)


def _name_from_code(text: str, keys: Mapping[str, str]) -> str:
    """Find the common name of the band whose code (`B08`, `sr_band5`) occurs in a text."""
    texts = f"{text} {_OTHER_CODES.sub('B', text)}"
    codes = [key for key in keys if key.lower() not in keys.values() and _has_word(texts, key)]
    return keys[max(codes, key=len)] if codes else ""


def _has_word(name: str, part: str) -> bool:
    """Return True if a name contains `part` between separators."""
    return re.search(rf"(?<![A-Z0-9]){re.escape(part)}(?![A-Z0-9])", name.upper()) is not None


def _is_analytic(stem: str, recording: Recording) -> bool:
    """Return True for a Planet file with bands in order of wavelength."""
    if recording.collection == "planetscope":
        return "visual" not in stem.lower()
    return _has_word(stem, "ANALYTICMS")  # renamed


def _provider_order(stem: str, header: Header, recording: Recording) -> tuple[str, ...]:
    """List the bands in the order in which the provider stores them; empty if that is unknown."""
    count = len(header.names)
    # A fourth band of near infrared is often marked as alpha.
    if len(recording.bands) in (count, count + header.alpha):
        return recording.bands
    if _is_analytic(stem, recording):
        with_nir = re.search("AnalyticMS|BGRN", stem, re.IGNORECASE) and count == 3 and header.alpha
        return product_names.PLANET_BANDS.get(4 if with_nir else count, ())
    if recording.collection == "planetscope" and count in (3, 4):
        return ("red", "green", "blue", "")[:count]
    if recording.collection.startswith("aster") and _has_word(stem, "VNIR") and count == 3:
        return ("green", "red", "nir")
    return ()


def _band_codes(stem: str, recording: Recording) -> dict[str, str]:
    """Map the provider's band codes to common names."""
    bands: Mapping[str, tuple[str, ...]] = {}
    for sensor in sensors.sensors().values():
        if any(recording.collection in product.collections for product in sensor.products):
            platform = sensor.platforms.get(str(recording.properties.get("platform")))
            bands = sensor.bands or (platform.bands if platform else {})
    if hls := _HLS.search(stem):
        name, satellite = _HLS_BANDS[hls[1]]
        bands = sensors.sensors()[name].platforms[satellite].bands
    return {key.upper().partition(".")[0]: common for common, keys in bands.items() for key in keys}
