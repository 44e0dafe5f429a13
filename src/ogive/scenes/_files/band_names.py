"""Which band is which in an image file.

The user's names count first, then what the file or its name calls a band, then the maker's order. Colours come last:
many programs mark the first three bands of any TIFF as red, green and blue.
"""

import re
from collections.abc import Mapping, Sequence

from ...errors import ItemError
from .. import sensors
from . import layers, product_names
from .headers import Header, common_name
from .product_names import Recording

Bands = tuple[tuple[str, str], ...]
"""Common name and own name of each band; "" where it has none."""

_NUMBERED = re.compile(r"(?<![A-Z0-9])B(?:AND)?[-_ ]?\d{1,2}A?(?![A-Z0-9])", re.IGNORECASE)
"""A band's number in the name of a file: B2, band_3."""
_OTHER_CODES = re.compile(r"(?<![A-Z0-9])(?:(?:SR|TOA)_BAND|B0)(?=\d)", re.IGNORECASE)
"""How `B5` begins in the older surface reflectance of Landsat (`sr_band5`), and with two digits (`B05`)."""
_HLS = re.compile(r"HLS[._]([SL])30[._]")
_HLS_BANDS = {"S": ("sentinel-2", "sentinel-2"), "L": ("landsat", "landsat-8")}
"""Harmonized Landsat Sentinel-2 keeps the band numbers of these sensors and platforms."""


def bands_of(stem: str, header: Header, recording: Recording, wanted: Sequence[str]) -> Bands:
    """Name the bands of a file. The common name is "" where nothing tells it.

    Parameters
    ----------
    stem : str
        The file's name without its suffix.
    header : Header
    recording : Recording
    wanted : sequence of str
        The user's names. They count where their number is that of the bands, and no document lists the bands.

    Raises
    ------
    ItemError
        All bands are described as masks, angles or heights; or there are several, and nothing says which is which.
    """
    count, keys = len(header.names), _keys(stem, recording)
    if len(wanted) == count > 1 and len(recording.bands) != count:
        return tuple((name, "") for name in wanted)
    if all(map(layers.is_layer_band, header.names)):
        raise ItemError(
            f"file {header.path}",
            rule="holds a mask, angles or heights",
            value=", ".join(header.names),
            fix="change the description of the band, if it is an image",
        )
    if count == 1:
        return (_single(stem, header, recording, keys, wanted),)
    described = tuple((_described(name, keys), name) for name in header.names)
    # A description such as "Band 1" says less than the maker's order.
    if not any(common for common, _ in described) and (order := _makers_order(stem, header, recording)):
        return tuple(zip(order, (*header.names, ""), strict=False))
    if any(header.names):
        return described
    if any(header.colours) and not _is_analytic(stem, recording):
        return tuple((colour, colour) for colour in header.colours)
    if count == 3 and header.dtype == "uint8":  # as every viewer shows it
        return (("red", ""), ("green", ""), ("blue", ""))
    raise ItemError(
        f"file {header.path}",
        rule=f"has {count} bands without names",
        fix="name them in their order: band='blue,green,red,nir'",
    )


def _single(
    stem: str, header: Header, recording: Recording, keys: Mapping[str, str], wanted: Sequence[str]
) -> tuple[str, str]:
    """Name the only band of a file."""
    numbered = _NUMBERED.search(stem)
    own = header.names[0] or header.colours[0] or (numbered[0] if numbered else "")
    # Places have colours in their names, too (Blue Glacier), so the last word counts.
    words = re.split(r"[-_. ()]+", stem)
    names = (
        recording.bands[0] if len(recording.bands) == 1 else "",
        _keyed(stem, keys),
        _described(header.names[0], keys),
        *(keys.get(word.upper()) or common_name(word) for word in reversed(words) if len(word) > 2),
        header.colours[0],
        wanted[0] if len(wanted) == 1 else "",
    )
    return next(filter(None, names), ""), own


def _described(description: str, keys: Mapping[str, str]) -> str:
    """Find the common name of a band from its description."""
    if layers.is_layer_band(description):
        return ""
    return keys.get(description.upper(), "") or _keyed(description, keys) or common_name(description)


def _keyed(text: str, keys: Mapping[str, str]) -> str:
    """Find the common name of the band whose code (`B08`, `sr_band5`) stands in a text."""
    texts = f"{text} {_OTHER_CODES.sub('B', text)}"
    codes = [key for key in keys if key.lower() not in keys.values() and _has(texts, key)]
    return keys[max(codes, key=len)] if codes else ""


def _has(name: str, part: str) -> bool:
    """Tell whether a name has a part between signs."""
    return re.search(rf"(?<![A-Z0-9]){re.escape(part)}(?![A-Z0-9])", name.upper()) is not None


def _is_analytic(stem: str, recording: Recording) -> bool:
    """Tell whether a file is one of Planet's with bands in the order of their wavelengths."""
    if recording.collection == "planetscope":
        return "visual" not in stem.lower()
    return _has(stem, "ANALYTICMS")  # renamed


def _makers_order(stem: str, header: Header, recording: Recording) -> tuple[str, ...]:
    """List the bands in the order that the maker stores them in; empty if that is unknown."""
    count = len(header.names)
    # A fourth band of near infrared is often marked as alpha.
    if len(recording.bands) in (count, count + header.alpha):
        return recording.bands
    if _is_analytic(stem, recording):
        with_nir = re.search("AnalyticMS|BGRN", stem, re.IGNORECASE) and count == 3 and header.alpha
        return product_names.PLANET_BANDS.get(4 if with_nir else count, ())
    if recording.collection == "planetscope" and count in (3, 4):
        return ("red", "green", "blue", "")[:count]
    if recording.collection.startswith("aster") and _has(stem, "VNIR") and count == 3:
        return ("green", "red", "nir")
    return ()


def _keys(stem: str, recording: Recording) -> dict[str, str]:
    """Map the maker's names of its bands to common names."""
    bands: Mapping[str, tuple[str, ...]] = {}
    for sensor in sensors.sensors().values():
        if any(recording.collection in product.collections for product in sensor.products):
            platform = sensor.platforms.get(str(recording.properties.get("platform")))
            bands = sensor.bands or (platform.bands if platform else {})
    if hls := _HLS.search(stem):
        name, satellite = _HLS_BANDS[hls[1]]
        bands = sensors.sensors()[name].platforms[satellite].bands
    return {key.upper().partition(".")[0]: common for common, keys in bands.items() for key in keys}
