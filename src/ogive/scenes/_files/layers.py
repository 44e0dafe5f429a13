"""Auxiliary layers among images, recognised by name: masks, quality layers, angles and heights.

The evidence, from strong to weak: a provider's name for a layer, a word that always means a layer (`dsm`), and a word
that may also be a place name (`slope`). The last decides only between files of one scene.
"""

import re
from pathlib import Path
from typing import NamedTuple

from ..._advice import advise
from ...core._storage.paths import as_path
from ...errors import ItemError
from .. import sensors
from .listing import File

HEIGHTS = "a map of heights"
MASK = "a mask"
QUALITY = "a quality layer"
ANGLES = "a map of angles"
_DERIVED = "a derived layer"
_KINDS = {"heights": HEIGHTS, "mask": MASK, "quality": QUALITY, "angles": ANGLES, "derived": _DERIVED}
"""The kinds of layers by their keys under `other_files` in a sensor file."""


def _compile_words(pattern: str) -> re.Pattern[str]:
    """Compile a pattern of whole words in a name that `_to_snake_case` returns."""
    return re.compile(f"(?<![a-z0-9])(?:{pattern})(?![a-z0-9])")


_MASKS = {"scl": _compile_words("scl"), "qa_pixel": _compile_words("qa_pixel"), "udm2": _compile_words("udm2")}
"""The masks that are read with their scene, by asset key."""
_PROVIDERS = {
    "hls": re.compile(r"(?<![a-z])hls_[sl]30_"),
    "setsm": re.compile(r"^setsm_|^(?:wv0\d|w\dw\d|ge01|qb02)_\d{8}_[0-9a-f]{16}_[0-9a-f]{16}_"),
    "opera": re.compile(r"^opera_l[23]_"),
    "hyp3": re.compile(r"^s1[a-d]{1,2}_\w+_(?:rtc|int)\d\d_"),
}
"""Products that are recognised here by their names. SETSM makes the strips of ArcticDEM, REMA and EarthDEM."""
_PROVIDER_LAYERS = {
    "hls": {MASK: _compile_words("fmask"), QUALITY: _compile_words("qa|acmask"), ANGLES: _compile_words("[sv][az]a")},
    "setsm": {
        HEIGHTS: _compile_words("dem"),
        MASK: _compile_words("matchtag|bitmask|datamask"),
        QUALITY: _compile_words("count(?:mt)?|mad"),
    },
    "opera": {
        HEIGHTS: _compile_words("dem"),
        ANGLES: _compile_words("angle"),
        MASK: _compile_words("mask"),
        _DERIVED: _compile_words("static|number_of_looks|nlooks|anf|opera_l3"),
    },
    "hyp3": {
        HEIGHTS: _compile_words("dem"),
        ANGLES: _compile_words("inc_map|lv_(?:theta|phi)"),
        MASK: _compile_words("ls_map|water_mask"),
        _DERIVED: _compile_words("area|rgb|corr|phase|disp"),
    },
}
"""Provider -> kind of layer -> the provider's names for it."""
_GENERIC_LAYERS = {
    HEIGHTS: _compile_words(
        r"(?:[gn]?dem|n?dsm|dtm|dgm|chm|(?:arctic|earth|nasa)dem)(?:\d+c?m?)?|elevation|hill_?shade|astgtm\w*"
        r"|srtm\w*|aw3d\d*|swiss_?(?:alti|surface)_?3_?d"
    ),
    MASK: _compile_words(
        r"c?fmask|matchtag|udm2?|ls_map|(?:bit|data|cloud|shadow|water)_?mask|scene_classification|msk_[a-z]{6}"
        r"|masks?(?:_(?:clip|clipped|\d[a-z0-9]*))*$"
    ),
    QUALITY: _compile_words(
        "qa_(?:pixel|radsat|aerosol|60)|qa60|(?:pixel|radsat)_qa|bqa|intersection_err|good_pixel_map"
    ),
    ANGLES: _compile_words(
        "inc_map|(?:inc|incidence|look|view|zenith|azimuth)_angles?|(?:sun|solar|view)_(?:azimuth|zenith)"
    ),
}
"""Kind of layer -> words that are never place names. "Mask" counts only as the last word."""
_AMBIGUOUS_WORDS = _compile_words(
    "masks?|qa|quality|confidence|scl|aot|wvp|angles?|incidence|[sv][az]a|heights?|slope|aspect|shade|hs|dom|mn[st]"
)
"""Words for layers that also occur in names of places and of images."""
_SHADING = _compile_words(r"(?:hill_?)?shad(?:e[ds]?|ing)\d*|hs\d*|shaded_?relief")
_ORTHO = _compile_words(r"ortho(?:photo|foto|mosaic|image)?\d?")


class Layer(NamedTuple):
    """An auxiliary layer: its kind in words, and whether its provider delivers it with images."""

    kind: str
    delivered: bool

    def error(self, file: File) -> ItemError:
        """Return the error that explains why the file is skipped."""
        fix = "use the images of the product" if self.delivered else "rename it, if it is an image"
        if self.kind == HEIGHTS:
            fix += "; " + advise("{ogive.open_stack} opens elevation models")
            fix += "; hillshades (0 to 255) are matched in a folder without other images"
        return ItemError(f"file {file}", rule=f"is called {self.kind}", fix=fix)


def _to_snake_case(name: str) -> str:
    """Write a name in lower case, with "_" between its words: `RhoneDEM-2m` is `rhone_dem_2m`."""
    return re.sub(r"[\W_]+", "_", re.sub(r"(?<=[a-z])(?=[A-Z])", "_", name).lower()).strip("_")


def mask_key(stem: str) -> str:
    """Find the asset key of a satellite's mask that is read with its scene; "" for other files."""
    return next((key for key, words in _MASKS.items() if words.search(_to_snake_case(stem))), "")


def identify_layer(stem: str, collection: str = "") -> Layer | None:
    """Find the layer that a file's name stands for; None for an image.

    Parameters
    ----------
    stem : str
    collection : str
        The collection of the file's product, if known.

    Examples
    --------
    >>> identify_layer("HLS.S30.T32TLR.2021182T103031.v2.0.SZA"), identify_layer("Demmagletscher_2021-07-01")
    (Layer(kind='a map of angles', delivered=True), None)
    """
    name = _to_snake_case(stem)
    # What follows "ortho" counts: `ArcticDEM_ortho` is an image, `ortho_dem` is not.
    start = max((match.end() for match in _ORTHO.finditer(name)), default=0)
    for delivered, kinds in ((True, _find_delivered_layers(name, collection)), (False, _GENERIC_LAYERS)):
        for kind, words in kinds.items():
            if words.search(name, start if kind == HEIGHTS else 0):
                return Layer(kind, delivered)
    return None


def _find_delivered_layers(name: str, collection: str) -> dict[str, re.Pattern[str]]:
    """Find the words for each kind of layer that the provider of a file delivers with its images."""
    for provider, start in _PROVIDERS.items():
        if start.search(name):
            return _PROVIDER_LAYERS[provider]
    for sensor in sensors.sensors().values():
        if collection.startswith(sensor.name) or any(collection in level.collections for level in sensor.products):
            return {_KINDS[kind]: _compile_words(words) for kind, words in sensor.other_files.items()}
    return {}


def names_shading(stem: str) -> bool:
    """Return True if a name has a word for shaded relief.

    Examples
    --------
    >>> [names_shading(name) for name in ("DEM_hs_az315", "RhoneHillshade", "dem_10m_shade", "Hochschwab_dem")]
    [True, True, True, False]
    """
    return _SHADING.search(_to_snake_case(stem)) is not None


def is_layer_band(description: str) -> bool:
    """Return True if a band description names an auxiliary layer.

    Examples
    --------
    >>> [is_layer_band(name) for name in ("elevation", "angle", "SCL", "nir_mask", "Red", "")]
    [True, True, True, True, False, False]
    """
    name = _to_snake_case(description)
    return bool(_AMBIGUOUS_WORDS.fullmatch(name)) or any(words.search(name) for words in _GENERIC_LAYERS.values())


def ambiguous_words(file: File) -> set[str]:
    """Find the words in the name of a file, and of its folder, that may stand for a layer."""
    folder = identify_layer(Path(file.folder).name)
    return set(_AMBIGUOUS_WORDS.findall(_to_snake_case(file.stem))) | ({folder.kind} if folder else set())


def product_key(file: File) -> str:
    """Return the key that a product's files share: an OPERA burst, else the first date in the name, else the folder."""
    match = re.search(r"T\d{3}-\d{6}-IW\d|\d{7,}|\d{4}-\d\d-\d\d", file.stem)
    return match[0] if match else as_path(file.folder).absolute().as_posix()
