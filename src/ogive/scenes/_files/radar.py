"""Radar products in a folder -> STAC items: Sentinel-1 backscatter as GeoTIFF, and NISAR GCOV."""

import re
from collections import defaultdict
from collections.abc import Callable
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
import pystac

from ...core._inputs.urls import is_url
from ...errors import ItemError
from .. import _passes
from . import gcov
from . import layers as _layers
from .grouping import build_item, file_asset
from .headers import open_image, read_header
from .listing import File, Folder

_SENTINEL_1 = re.compile(r"(?:OPERA_L2_RTC-S1_T[-\w]+?|(?<![A-Z0-9])S1[A-D]_\w*?)(\d{8}T\d{6})")
_GCOV = re.compile(r"NISAR_L2_\w+_GCOV_.*\.h5")
_POLARISATIONS = ("vv", "hh", "vh", "hv")
_POLARISATION_IN_NAME = re.compile(r"[-_.](vv|hh|vh|hv)(?=[-_.]|$)", re.IGNORECASE)
_OPERA_MASK = re.compile(r"(?:_layover_shadow)?_mask(?=[-_.]|$)")
_SIDECAR_NAME = re.compile(r"OPERA_L2_RTC-S1.*\.h5|S1[A-D]_\w+_RTC\d\d_\w+\.kmz")
"""Metadata and previews that come with the images."""
_UNTIMED = re.compile(
    r"Sentinel-1(?!\d)"
    r"|(?<![A-Z0-9])(?:Sentinel[ _]?1|S1[A-D]?)[-_ .](?:.*[-_ .])?(?:IW|EW|GRDH?|RTC|VV|VH|HH|HV)(?![A-Z])",
    re.IGNORECASE,
)
"""Sentinel-1 in a name without satellite and time, as the Copernicus Browser and EO Browser write it."""
_RADAR_REQUEST = re.compile(rb"sentinel-1-grd|S1GRD")
"""Sentinel-1 in a request to Sentinel Hub."""
_HYP3 = re.compile(r"_RTC\d\d_._[gs]([pad])[a-z]{4}_")
_HYP3_SCALES = {"p": "power", "a": "amplitude", "d": "decibels"}


def radar_items(
    files: Folder, left_out: dict[str, str], layers: dict[File, _layers.Layer], attempt: Callable[..., Any]
) -> list[tuple[pystac.Item, File]]:
    """Claim the radar products of a folder; return their items, each with one of its files.

    Parameters
    ----------
    files : Folder
    left_out : dict
        Files that are not read, HDF5 among them, with their reasons; GCOV files are removed from it.
    layers : dict
        Receives the files that hold angles, heights and the like.
    attempt : callable
        `attempt(file, build)` returns `build()`, or records why it failed and returns None.
    """
    items = []
    for path in [Path(name) for name in sorted(left_out) if _GCOV.fullmatch(Path(name).name) and not is_url(name)]:
        del left_out[str(path)]
        items.append((attempt(path, partial(_gcov_item, path)), File(path)))
    for name in [name for name in left_out if _SIDECAR_NAME.fullmatch(Path(name).name)]:
        del left_out[name]
    requests = (document for document in files.documents if document.name == "request.json")
    radar_folders = {request.folder for request in requests if attempt(request, partial(_is_radar_request, request))}
    products: dict[str, list[File]] = defaultdict(list)
    for file in files.list_unclaimed():
        # Planetary Computer names the folder after the product, and the file after the polarisation.
        names = [file.stem, *file.names[1:]] if _POLARISATION_IN_NAME.search(file.stem) else [file.stem]
        name = next(filter(_SENTINEL_1.search, names), "")
        if not (name or _UNTIMED.search(file.stem) or file.folder in radar_folders):
            continue
        files.claim([file])
        if layer := _other_layer(file):
            layers[file] = layer
        elif not name:
            attempt(file, partial(_refuse_untimed, file))
        elif not file.name.lower().endswith(".png"):
            products[_OPERA_MASK.sub("", _POLARISATION_IN_NAME.sub("", name))].append(file)
    for name, members in products.items():
        assets: dict[str, pystac.Asset] = {}
        for file in members:
            assets |= attempt(file, partial(_build_assets, file, assets)) or {}
        if assets.keys() - {_passes.SHADOW}:
            items.append((attempt(members[0], partial(_sentinel_1_item, name, assets)), members[0]))
        else:
            layers |= {file: _layers.Layer(_layers.MASK, False) for file in members if assets and _is_opera_mask(file)}
    return [(scene, file) for scene, file in items if scene is not None]


def _is_radar_request(request: File) -> bool:
    return _RADAR_REQUEST.search(request.read()) is not None


def _refuse_untimed(file: File) -> None:
    """Refuse Sentinel-1 whose track is unknown. Between two tracks, relief moves by many pixels."""
    raise ItemError(
        f"file {file}",
        rule="is Sentinel-1 radar, and its name lacks the satellite and the time that identify its track",
        fix="use an RTC product (OPERA, HyP3, or the source planetary-computer); if this is terrain-corrected "
        "backscatter of one pass, name it like S1A_20230318T053012_VV.tif, with the time of that pass (UTC)",
    )


def _is_opera_mask(file: File) -> bool:
    return file.stem.startswith("OPERA") and "STATIC" not in file.stem and _OPERA_MASK.search(file.stem) is not None


def _other_layer(file: File) -> _layers.Layer | None:
    """Identify a file that is neither backscatter nor OPERA's mask; return None for those two."""
    if _is_opera_mask(file):
        return None
    # Processing steps may precede the polarisation: `_TC_dem_VV`.
    polarisation = _POLARISATION_IN_NAME.search(file.stem)
    return _layers.identify_layer(file.stem[polarisation.end() :] if polarisation else file.stem)


def _build_assets(file: File, existing: dict[str, pystac.Asset]) -> dict[str, pystac.Asset]:
    """Build the assets of the polarisations in a file, or of OPERA's mask."""
    what = f"file {file}"
    if file.member or file.path.suffix.lower() not in (".tif", ".tiff"):
        raise ItemError(
            what, rule="must be a GeoTIFF outside any archive to be read as radar", fix="unpack or convert it"
        )
    header = read_header(file.path, satellite=True, mask=_is_opera_mask(file))
    if header.transform is None or header.crs is None:
        raise ItemError(what, rule="needs a coordinate system and a transform", fix="use a terrain-corrected product")
    if _is_opera_mask(file):
        if len(header.names) > 1:
            raise ItemError(what, rule="must hold one band of classes", value="colours", fix="download the mask again")
        return {_passes.SHADOW: file_asset(header, {})}
    names = [f"{file.stem}_{header.names[0]}"] if len(header.names) == 1 else [f"_{name}" for name in header.names]
    numbers = {
        match[1].lower(): n
        for n, name in enumerate(names, 1)
        if (match := _POLARISATION_IN_NAME.search(name)) and not _layers.is_layer_band(header.names[n - 1])
    }
    if not numbers:
        raise ItemError(what, rule="must name its polarisation", fix="end its name in _VV, _HH, _VH or _HV")
    if duplicates := sorted(numbers.keys() & existing.keys()):
        rule = "shows the same moment and place as another"
        raise ItemError(what, rule=rule, value=existing[duplicates[0]].href, fix="keep one of them")
    return {
        key: file_asset(header, {_passes.LAYER: n, _passes.SCALE: _detect_scale(file, n)}) for key, n in numbers.items()
    }


def _detect_scale(file: File, band: int) -> str:
    """Detect the scale of the backscatter. Power is hardly ever negative; decibels mostly are."""
    if match := _HYP3.search(file.stem):
        return _HYP3_SCALES[match[1]]
    with open_image(file.path) as source:
        sample = source.read(band, out_shape=(8, 256), masked=True).compressed()
    sample = sample[(sample > -100) & (sample != 0)]  # fill values without a tag
    return "decibels" if sample.size and np.mean(sample < 0) > 0.25 else "power"


def _sentinel_1_item(name: str, assets: dict[str, pystac.Asset]) -> pystac.Item:
    start = _SENTINEL_1.findall(name)[0]
    satellite = re.findall(r"S1([A-D])_", name)[0]
    collection = "OPERA_L2_RTC-S1_V1_1" if name.startswith("OPERA") else "sentinel-1-rtc"
    properties = {"platform": f"sentinel-1{satellite.lower()}", "constellation": "sentinel-1"}
    return build_item(name, datetime.fromisoformat(start).replace(tzinfo=UTC), properties, assets, collection)


def _gcov_item(path: Path) -> pystac.Item:
    try:
        with gcov.open_file(str(path)) as file:
            grid, field = gcov.read_grid(file), partial(gcov.read_identification, file)
            present = [name for name in _POLARISATIONS if name.upper() * 2 in file[gcov.GRIDS]]
            start = datetime.fromisoformat(field("zeroDopplerStartTime")).replace(tzinfo=UTC)
            properties = {
                "platform": "nisar",
                "sat:relative_orbit": int(field("trackNumber")),
                "sat:orbit_state": field("orbitPassDirection").lower(),
                "sar:observation_direction": field("lookDirection").lower(),
            }
    except OSError as error:
        raise ItemError(
            f"file {path}", rule="must be a complete HDF5 file", value=error, fix="copy it again"
        ) from error
    if not present:
        raise ItemError(f"file {path}", rule="must hold HHHH, VVVV, HVHV or VHVH", fix="use a product of another mode")
    fields = {"proj:code": str(grid.crs), "proj:shape": list(grid.shape), "proj:transform": list(grid.affine)[:6]}
    asset = pystac.Asset(
        path.absolute().as_posix(), media_type=pystac.MediaType.HDF5, roles=["data"], extra_fields=fields
    )
    return build_item(path.stem, start, properties, {name: asset.clone() for name in present}, "nisar-gcov")
