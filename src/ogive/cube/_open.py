"""`open_cube`: STAC items of satellite scenes or user-supplied images to a lazy cube."""

import logging
import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

import numpy as np
import pandas as pd
import pystac
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from xarray.core import indexing

from .._advice import advise
from ..core import grid as grids
from ..core import ground
from ..core._inputs.arguments import accepts_text
from ..core._inputs.untrusted import wrap_parse_errors
from ..core._runtime.progress import count_parts
from ..core._runtime.unreadable import record_unreadable
from ..errors import ParameterError, ReadError, SearchError, enough_memory
from ..scenes import _acquisitions, _footprints, sensors
from ..scenes._missing_band import drop_scenes_without_band
from ..scenes._remote import signing
from ..scenes._remote.signing import Sign
from ..scenes.aoi import resolve_aoi, sides_of
from ..scenes.search import SEARCHED
from . import quality
from ._bands import band_attributes, warn_of_mixed_bands
from ._clip import load_aoi
from ._grid import check_overlap, choose_grid
from ._io.assets import Reader, check_asset_href
from ._io.backscatter import ATTRIBUTES, radar_asset
from ._io.loaders import READERS, Loader, with_overviews
from ._io.rasters import OwnReader, asset_from_item
from ._left_out import warn_if_beyond_scenes, warn_if_not_shared
from ._pixel_sizes import mark_own_pixels
from ._previews import read_usable_fractions
from ._scene_labels import list_scene_labels, read_time
from ._stack import Band, Scene, SceneStack, adapt_scenes
from ._window_reader import Windows

log = logging.getLogger("ogive")

BandChoice = str | Sequence[str] | Mapping[str, str] | None
"""One band, several, one for each sensor, or None for each sensor's default."""

_OVERSIZE_RATIO = 10
"""A cube larger than this many times the searched area, with a margin of 1 km, is probably a mistake."""


@accepts_text
@enough_memory("open_cube")
def open_cube(
    items: Iterable[pystac.Item],
    band: str | Sequence[str] | Mapping[str, str] | None = None,
    *,
    resolution: float | None = None,
    aoi: Any = None,
    outlines: Any = None,
    buffer: float = 0.0,
    grid: GeoBox | None = None,
    loader: str | Reader = "odc",
    resampling: str = "cubic",
    sign: Sign | str | None = None,
    cloud_mask: bool = True,
) -> xr.Dataset:
    """Build a lazy cube of one band, or of several; no file is opened.

    Parameters
    ----------
    items : iterable of pystac.Item
    band : str, sequence of str or mapping, optional
        Common band name (`"nir"`, `"pan"`), or one per sensor (`{"sentinel-2": "nir", "landsat": "pan"}`), or several
        (`["red", "nir"]`), which `hs_robust` and `flow_net` compare at once.
        Default: each sensor's default band for matching, or the only band of local files.
    resolution : float, optional
        Pixel size [m]. Scenes with another size are resampled, and marked in `resampled`. Default: the finest size that
        two scenes have; `track` then matches coarser scenes on their own pixels (`own_pixel`).
    aoi : optional
        Area to cover, in any form that `search` takes; a warning says what lies outside all scenes. Default: the area
        that all scenes share, with a warning where that is far more than was searched, or lacks a part of it.
    outlines : path or GeoDataFrame, optional
        The outlines in which an RGI id is looked up.
    buffer : float
        Extra margin around the AOI [m]; for example, for stable ground next to a glacier.
    grid : GeoBox, optional
        Take this grid as it is. Default: on the pixels of the scenes, in the UTM zone that covers the area best. Scenes
        of another zone are resampled; north and south of one zone are the same grid.
    loader : {"odc", "stackstac"} or Reader
    resampling : str
        For scenes that are not congruent with the grid; cubic keeps sharpness, bilinear blurs.
    sign : callable or str, optional
        Signs an address at read time; or the name of a signer (`planetary-computer`, `usgs`, `cdse`,
        `aws-requester-pays`, `none`). Default: that of the archive in which `search` found the scene.
    cloud_mask : bool
        If False, the quality bands are not read and `mask` is 0. Use it where they mistake snow for cloud. NaN in the
        image still means no data.

    Returns
    -------
    xr.Dataset
        Dimensions (time, y, x), sorted by time: `image` float32 (reflectance; radar: dB), `mask` uint8 (bits of
        `ogive.quality`), and per-scene coordinates (see docs/stores.md). Of several bands, `image` has the dimensions
        (time, band, y, x).

    Raises
    ------
    SearchError
        No items.
    ItemError
        An item lacks the band or its projection fields.
    GridError
        An AOI outside every scene, or no AOI and no area that all scenes share.
    ParameterError
        Unknown loader or signer, a resolution that is not positive, or bands that are no names or named twice.

    Notes
    -----
    * Duplicates. If an archive holds an acquisition twice, `search` keeps the highest processing baseline or tier.
      `replaced` in `scene_table` counts the others. Two halves of a tile both stay. An update does not repeat pairs of
      Landsat's real-time scenes when the final ones arrive.
    * Grids. `proj:transform` may be in the order of STAC or of GDAL.
    * Zeros. In Sentinel-2 and Landsat, 0 is no data. In your own images, 0 is no data only if the file says so or zeros
      fill a corner.
    * Reflectance. From baseline 04.00 on, Sentinel-2 reflectance is (DN - 1000) / 10000, unless the item says the
      offset is applied already. ogive ignores the item's `raster:bands`, which one provider states wrongly. Landsat
      uses the scale and offset of the item, or else of the product.
    * Resampling. Scenes on the cube's grid are copied. Others are resampled (cubic), even if less than 0.05 px off, and
      marked `resampled`.
    * Overviews. Tracking always reads full resolution, because overviews can be shifted by half of their pixel. Only
      thumbnails and cover estimates use them.
    * Loaders. `odc` and `stackstac` give the same pixels, except for resampled windows smaller than any kernel uses.

    Slices, bursts and frames of one radar pass become one scene, and are resampled in linear power. Their zeros are no
    data, and so are 5 px beside an area without data.

    Failed reads are repeated as `Options` specifies:

    * A busy service (429, 502, 503, 504, or any error that states a wait) is asked again for `patience` (300 s). ogive
      logs the wait, and keeps to `Retry-After` or "Try again in 23 seconds", except for `s3://` addresses. A stated
      wait beyond that limit fails at once. After giving up on a host, ogive waits only briefly for it during the next
      minute.
    * Other failures get `attempts` (4), with a pause that doubles from `backoff` (0.5 s); `attempts=1` turns all
      retries off. As a last resort ogive downloads the whole file, to tell a bad connection from a bad file. On S3 that
      needs the extra `s3`.
    * A silent server gets 15 s at first, then `timeout` (60 s); pixels that keep arriving may take ten times as long.

    Leave the `rasterio` logger at `WARNING` or below: only its warnings reveal a header that arrived in part. Without
    them, GDAL also repeats each request itself.

    A header or a window that takes three times as long as the host's recent ones is requested a second time, and the
    first answer counts. ogive waits at least 1 s for that, and 5 s before it has timed the host. Each process may send
    a host two second requests, and one more for every 20 answers, so a slow server or line gets about 5 % more
    requests. Reads that queue behind a stalled one do not count towards this limit. No second request is sent during
    the pause after a refusal (429, 5xx), or to an archive with a rate limit (`cdse`).

    Temporary failures are 429, 5xx, timeouts, cut connections, and 400, 401 or 403 from a bucket or a signed URL.
    Permanent ones are 404, 410, a missing or corrupt file, and 401 or 403 from an unsigned URL.

    Access to the files:

    * `s3://` addresses use `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, `AWS_SESSION_TOKEN` and `AWS_REGION`, or
      `AWS_PROFILE`. `AWS_NO_SIGN_REQUEST=YES` or `AWS_SKIP_SIGNATURE=true` reads public buckets, and
      `AWS_ENDPOINT_URL` or the profile's `endpoint_url` names another object store. A web server must support range
      requests. `write` first reads one pixel of each archive, so bad keys fail at once.
    * The signers `aws-requester-pays` and `usgs` (which reads `s3://usgs-landsat`) bill your AWS account. `cdse` reads
      `s3://eodata` with your Copernicus keys. `planetary-computer` fetches and renews tokens, also for links that are
      signed already. A function of your own is called with the URL before each attempt, and must be picklable.
    * If links that you signed beforehand expire, the remaining blocks fail. Sign the items again and repeat the call.

    A run reads a small preview of each scene, and then only the parts that it matches. Each process caches up to 1.5
    GB. Some parts are downloaded twice: on a cluster, in a run too large for the cache, from resampled scenes, for the
    background of maps, to check the search range, and after a stalled read. A run leaves out scenes of another UTM zone
    that only repeat an acquisition.

    With several pixel sizes, `track` interpolates the vectors of coarser pairs to its cells, and a run corrects and
    filters each size separately. Sizes within 25 % count as one. All scenes are matched at the cube's pixel size, with
    a warning, if you give a prior, load the cube into memory, or split it into Dask chunks. Finer scenes that an update
    adds are reduced to the pixel size of the run.
    """
    # 1. List the files of each scene, and choose the grid.
    band = _normalize_bands(band)
    matchable = drop_scenes_without_band(_acquisitions.select_matchable(items), band)
    ordered = sorted(matchable, key=lambda item: (read_time(item), str(item.id)))
    if not ordered:
        raise SearchError("items", rule="must hold at least one scene", value=0, fix="widen the search")
    scenes = tuple(_scene_from_item(item, band, sign) for item in ordered)
    if not cloud_mask:
        scenes = tuple(replace(scene, mask=None) for scene in scenes)
    if outlines is not None and aoi is not None:
        aoi = resolve_aoi(aoi, outlines)
    if grid is None:
        aoi = load_aoi(aoi)
        geobox = choose_grid(scenes, aoi, buffer, resolution)
    else:
        geobox = grid
    check_overlap(geobox, scenes)
    scene_grids = [scene.bands[0].asset.geobox for scene in scenes]
    footprints = _footprints.footprint_coords(ordered, scene_grids, geobox)
    if grid is None:
        _warn_of_area(aoi, items, footprints["footprint"][1], geobox)
        warn_of_mixed_bands(ordered, band)
    scenes, resampled = adapt_scenes(scenes, geobox)
    # 2. Wrap images and masks in lazy arrays.
    reader = _choose_reader(loader)
    attributes = {
        "image": {"long_name": "reflectance after scale and offset", "units": "1"},
        "mask": quality.attributes(),
    }
    if all(sensors.sensor_of(item).radar for item in ordered):
        attributes["image"] = ATTRIBUTES
    dims: dict[str, tuple[str, ...]] = {"image": ("time", "y", "x"), "mask": ("time", "y", "x")}
    if isinstance(band, tuple):
        dims["image"] = ("time", "band", "y", "x")
    data = {}
    for kind, attrs in attributes.items():
        stack = indexing.LazilyIndexedArray(SceneStack(scenes, geobox, kind, reader, resampling))
        data[kind] = xr.Variable(dims[kind], stack, {"grid_mapping": "mapping", **attrs})
    # 3. Label the cube.
    coords = {**grids.georeference(geobox), **list_scene_labels(ordered), **footprints}
    if isinstance(band, tuple):
        coords["band"] = ("band", np.array(band, object))
    coords["resampled"] = ("time", np.array(resampled))
    # A grid that the caller chose is meant to be resampled to; the preview of usable_share is one.
    if grid is None and any(resampled):
        log.info("%d of %d scenes are resampled (%s) to the grid", sum(resampled), len(resampled), resampling)
    loader_name = loader if isinstance(loader, str) else type(loader).__name__
    attrs = {"resampling": resampling, "loader": loader_name, **band_attributes(ordered, band)}
    if not cloud_mask:
        attrs["cloud_mask"] = "off"
    cube = xr.Dataset(data, coords, attrs)
    if grid is None and resolution is None:
        cube = mark_own_pixels(cube)
    return cube


def _choose_reader(loader: str | Reader) -> Reader:
    """Return the reader of pixels that the argument `loader` of `open_cube` stands for."""
    if not isinstance(loader, str):
        reader = loader
    elif loader in READERS:
        reader = READERS[loader]()
    else:
        raise ParameterError("loader", rule=f"must be one of {', '.join(READERS)}, or a Reader", value=repr(loader))
    return OwnReader(reader) if isinstance(reader, Loader) else reader


def usable_share(
    items: Iterable[pystac.Item], cube: xr.Dataset, band: BandChoice = None, *, sign: Sign | str | None = None
) -> pd.Series:
    """Estimate the usable fraction of each scene over the cube's area, at about 1/16 of the resolution.

    Every scene is read once, through its overviews. That reveals missing files, scenes without pixels in the area, and
    cloud over the glacier, before any matching.

    Returns
    -------
    pd.Series
        0 ... 1, index = scene id, in the cube's order; NaN, with a warning, for a permanently unreadable scene.

    Raises
    ------
    ReadError
        A scene is temporarily unreadable.
    """
    fractions, errors = preview_scenes(items, cube, band, sign)
    for error in errors.values():
        record_unreadable(error)
    return pd.Series(fractions, name="usable")


def open_previews(
    items: Iterable[pystac.Item], cube: xr.Dataset, band: BandChoice, sign: Sign | str | None
) -> xr.Dataset:
    """Lazily open scenes over the cube's area, at about 1/16 of its resolution."""
    full = grids.geobox_of(cube)
    factor = max(1, min(16, min(full.shape) // 16))
    coarse = full.zoom_out(factor) if factor > 1 else full
    masked = "mask" in cube and cube.attrs.get("cloud_mask") != "off"
    return open_cube(
        items, band, grid=coarse, loader=with_overviews("odc"), resampling="nearest", sign=sign, cloud_mask=masked
    )


def read_thumbnail(cube: xr.Dataset, position: int, max_side: int) -> tuple[NDArray[np.float32], GeoBox]:
    """Read the first band of one scene with at most `max_side` pixels a side; return the pixels and their grid."""
    full = grids.geobox_of(cube)
    factor = math.ceil(max(full.shape) / max_side)
    coarse = full.zoom_out(factor)
    scenes = Windows(cube.variables["image"], cube.variables["mask"]).scenes()
    if factor == 1 or scenes is None:
        image = cube.variables["image"].isel(time=position, band=0, missing_dims="ignore")
        return image[::factor, ::factor].values, coarse
    adapted, _ = adapt_scenes([scenes[position]], coarse)
    stack = SceneStack(adapted, coarse, "image", _choose_reader(with_overviews("odc")), "average")
    return stack.read_window(adapted[0], 0, coarse), coarse


def preview_scenes(
    items: Iterable[pystac.Item], cube: xr.Dataset, band: BandChoice, sign: Sign | str | None
) -> tuple[dict[str, float], dict[str, ReadError]]:
    """Return the fractions of `usable_share` and the errors of the permanently unreadable scenes, both by id."""
    preview = open_previews(items, cube, band, sign)
    scenes = preview["scene_id"].values
    outcomes = read_usable_fractions(preview.variables["image"], preview.variables["mask"], range(len(scenes)))
    fractions = {}
    errors = {}
    for outcome, scene in zip(count_parts(outcomes, len(scenes)), scenes, strict=True):
        if isinstance(outcome, ReadError):
            errors[scene] = outcome
            fractions[scene] = math.nan
        else:
            fractions[scene] = outcome
    return fractions, errors


def _normalize_bands(band: object) -> str | tuple[str, ...] | Mapping[str, str] | None:
    """Validate `band`, and return one name, a tuple of two or more, or a mapping by sensor."""
    if band is None or isinstance(band, str):
        return band
    if isinstance(band, Mapping):
        names = list(band.values())
    elif isinstance(band, Iterable):
        names = list(band)
    else:
        names = [band]
    if not names or not all(isinstance(name, str) for name in names):
        raise ParameterError(
            "band", rule="must be a name, several, or one for each sensor", value=repr(band), fix='["red", "nir"]'
        )
    if isinstance(band, Mapping):
        return band
    if len(set(names)) < len(names):
        raise ParameterError("band", rule="must name each band once", value=names, fix='["red", "nir"]')
    return tuple(names) if len(names) > 1 else str(names[0])


def _scene_from_item(item: pystac.Item, band: BandChoice, sign: Sign | str | None) -> Scene:
    """Describe the files of an item that hold the chosen bands and the mask, and how to sign their addresses."""
    with wrap_parse_errors(f"item {item.id!r:.80}"):
        sensor = sensors.sensor_of(item)
        selected = band.get(sensor.name) if isinstance(band, Mapping) else band
        names = selected if isinstance(selected, tuple) else (selected,)
        keys = [sensors.band_asset(item, name) for name in names]
        check_href = partial(_check_href, item)
        describe_asset = radar_asset if sensor.radar else asset_from_item
        bands = []
        for key in keys:
            asset = describe_asset(item, key, check_href)
            scale, offset = sensors.scale_offset(item, key)
            bands.append(Band(asset, scale, offset))
        mask_key = sensors.mask_asset(item)
        mask = None if mask_key is None else asset_from_item(item, mask_key, check_href)
        if sign is None:
            sign = item.properties.get(signing.SIGNER_PROPERTY)
        if isinstance(sign, str):
            sign = signing.signer(sign)
        return Scene(tuple(bands), mask, sensor.mask_decoder or "", sign)


def _check_href(item: pystac.Item, key: str) -> str:
    return check_asset_href(item, key, _acquisitions.asset_href(item, key))


def _warn_of_area(aoi: Any, items: Iterable[pystac.Item], footprints: Sequence[str], grid: GeoBox) -> None:
    """Warn if the cube does not match `aoi` or, without one, the area that `search` was given."""
    box = items.extra_fields.get(SEARCHED) if isinstance(items, pystac.ItemCollection) else None
    if aoi is not None:
        warn_if_beyond_scenes(aoi, footprints, grid)
        if max(grid.shape) == 1:
            log.warning(
                "open_cube: the area is a point, so the cube has one pixel. Fix: %s",
                advise("give an outline", "{buffer=5000}"),
            )
    elif box is not None and ground.is_map(grid):
        with wrap_parse_errors(f"items, field {SEARCHED}"):
            _warn_if_oversized(grid, box)
            if min(sides_of(box)) > 0:
                warn_if_not_shared(box, footprints, grid)


def _warn_if_oversized(grid: GeoBox, box: Sequence[float]) -> None:
    """Warn if a cube far exceeds the searched area: Sentinel-2 returns 110 km for a glacier of two."""
    width, height = sides_of(box)
    pixel_km = ground.pixel_size(grid) / 1000
    ratio = grid.width * grid.height * pixel_km**2 / ((width + 2) * (height + 2))
    if ratio > _OVERSIZE_RATIO:
        area = tuple(round(degrees, 4) for degrees in box) if min(width, height) > 0.1 else "your_area"
        log.warning(
            "open_cube: opens whole scenes, %d x %d px, but the search was for %.1f x %.1f km: %.0f times the work. "
            "Fix: %s",
            grid.width,
            grid.height,
            width,
            height,
            ratio,
            advise("{open_cube(items, aoi=$area, buffer=1000)}", area=area),
        )
