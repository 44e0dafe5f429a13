"""`open_cube`, and the lazy array of scenes behind its variables."""

import logging
import math
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from statistics import median_high
from typing import Any

import numpy as np
import pandas as pd
import pyproj
import pystac
import xarray as xr
from affine import Affine
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from xarray.backends.common import BackendArray
from xarray.core import indexing

from ..core import grid as grids
from ..core import ground
from ..core._affine import joined
from ..core._inputs.arguments import accepts_text
from ..core._inputs.untrusted import check_href, is_web, understood
from ..core._runtime.progress import counted
from ..core._runtime.unreadable import note
from ..errors import GridError, ItemError, ParameterError, ReadError, SearchError, enough_memory
from ..scenes import _acquisitions, _footprints, sensors
from ..scenes._missing_band import with_band
from ..scenes._remote import signing
from ..scenes._remote.signing import Sign
from ..scenes.aoi import resolve_aoi, sides_of
from ..scenes.search import SEARCHED
from . import quality
from ._bands import band_attributes
from ._clip import bounds_of
from ._io import cache_policy
from ._io.backscatter import ATTRIBUTES, pass_of
from ._io.decode import read_as, reflectance
from ._io.prefetch import read_ahead
from ._io.rasters import OwnFile, OwnReader, asset_of, fitting
from ._io.read import READERS, Asset, Reader, _Loader, for_a_look

log = logging.getLogger("ogive")


@dataclass(frozen=True)
class Band:
    """Where the pixels of a band are and what they mean: value = scale * DN + offset, DN 0 = no data."""

    asset: Asset
    scale: float
    offset: float


@dataclass(frozen=True)
class Scene:
    """What is read of one scene."""

    bands: tuple[Band, ...]
    mask: Asset | None
    decoder: str
    sign: Sign | None


class SceneStack(BackendArray):
    """A (time, y, x) or (time, band, y, x) array that reads exactly the window it is asked for.

    Parameters
    ----------
    scenes : tuple of Scene
    geobox : GeoBox
        The cube's grid.
    kind : {"image", "mask"}
        float32 values with NaN, or uint8 mask bits, which have no bands.
    """

    def __init__(self, scenes: tuple[Scene, ...], geobox: GeoBox, kind: str, reader: Reader, resampling: str) -> None:
        self.scenes, self.geobox, self.kind = scenes, geobox, kind
        self.reader, self.resampling = reader, resampling
        bands = len(scenes[0].bands) if kind == "image" else 1
        self.shape = (len(scenes), *((bands,) if bands > 1 else ()), *geobox.shape)
        self.dtype = np.dtype(np.float32 if kind == "image" else np.uint8)

    def __getitem__(self, key: indexing.ExplicitIndexer) -> Any:
        """Read what xarray's indexer asks for."""
        return indexing.explicit_indexing_adapter(key, self.shape, indexing.IndexingSupport.OUTER, self._get)

    def _get(self, key: tuple[int | slice | NDArray[np.int64], ...]) -> NDArray[Any]:
        # Outer indexing: a list of times reads these scenes only; a whole number drops its axis.
        axes = [np.arange(n)[k] for k, n in zip(key, self.shape, strict=True)]
        times, *chosen, rows, columns = (np.atleast_1d(axis) for axis in axes)
        bands = chosen[0] if chosen else np.array([0])
        shape = tuple(n for axis in axes for n in axis.shape)
        if 0 in shape:
            return np.empty(shape, self.dtype)
        y, x = int(rows.min()), int(columns.min())
        corner = joined(self.geobox.affine, Affine.translation(x, y))  # as slicing the grid, and several times sooner
        window = GeoBox((int(rows.max()) + 1 - y, int(columns.max()) + 1 - x), corner, self.geobox.crs)
        if cache_policy.kept()[1].ahead:
            self._read_ahead(times, bands, window)
            return np.broadcast_to(self.dtype.type(0), shape)
        # Mostly the whole window of one scene is asked for: a copy would take as long as to read it.
        whole = window.shape == (rows.size, columns.size)
        if whole and times.size == bands.size == 1:
            return self._window(self.scenes[times[0]], bands[0], window).reshape(shape)
        out = np.empty((times.size, bands.size, rows.size, columns.size), self.dtype)
        for k, i in enumerate(times):
            for m, band in enumerate(bands):
                values = self._window(self.scenes[i], band, window)
                out[k, m] = values if whole else values[np.ix_(rows - y, columns - x)]
        return out.reshape(shape)

    def _read_ahead(self, times: NDArray[np.int64], bands: NDArray[np.int64], window: GeoBox) -> None:
        for scene in (self.scenes[i] for i in times):
            assets = [scene.mask] if self.kind == "mask" else [scene.bands[number].asset for number in bands]
            resampling = "nearest" if self.kind == "mask" else self.resampling
            read_ahead([asset for asset in assets if asset is not None], window, resampling, scene.sign)

    def _window(self, scene: Scene, number: int, window: GeoBox) -> NDArray[Any]:
        if self.kind == "mask":
            if scene.mask is None:
                return np.zeros(window.shape, np.uint8)
            bits = partial(quality.decode, scene.decoder)
            return read_as(bits, self.reader, scene.mask, window, "nearest", scene.sign)
        band = scene.bands[number]
        # 0 is no data for every optical product; files without a nodata tag still hold it.
        is_product = not isinstance(band.asset, OwnFile)
        scaled = partial(reflectance, scale=band.scale, offset=band.offset, blank_zeros=is_product)
        return read_as(scaled, self.reader, band.asset, window, self.resampling, scene.sign)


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
        Default: each sensor's own band for matching.
    resolution : float, optional
        Pixel size [m]. Default: the finest native one; of images of one's own that of most. Any other than native is
        resampled, and said in `resampled`.
    aoi : optional
        Area to cover, in any form that `search` takes. Default: the area that all scenes share, with a warning
        where that is far more than was searched.
    outlines : path or GeoDataFrame, optional
        Where an RGI id is looked up.
    buffer : float
        Extra margin around the AOI [m]; stable ground beside a glacier, say.
    grid : GeoBox, optional
        Take this grid as it is; scenes of another coordinate system are then resampled to it.
    loader : {"odc", "stackstac"} or Reader
    resampling : str
        For scenes that are not congruent with the grid; cubic keeps sharpness, bilinear blurs.
    sign : callable or str, optional
        Address to readable address, called at read time; or the name of a signer (`planetary-computer`, `usgs`, `cdse`,
        `aws-requester-pays`, `none`). Default: that of the archive in which `search` found the scene.
    cloud_mask : bool
        False: quality bands are not read and `mask` is 0, for snow that they call cloud. NaN still is no data.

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
        Scenes in several coordinate systems, or an AOI outside every scene.
    ParameterError
        Unknown loader or signer, a resolution that is not positive, or bands that are no names or named twice.
    """
    # 1. What is read of each scene, and the grid of all.
    band = _named(band)
    several = band if isinstance(band, tuple) else ()
    dated = ((_time(item), item) for item in with_band(_acquisitions.matchable(items), band))
    ordered = [item for _, item in sorted(dated, key=lambda t: (t[0], str(t[1].id)))]
    if not ordered:
        raise SearchError("items", rule="must hold at least one scene", value=0, fix="widen the search")
    scenes = tuple(_scene(item, band, sign) for item in ordered)
    if not cloud_mask:
        scenes = tuple(replace(scene, mask=None) for scene in scenes)
    if outlines is not None and aoi is not None:
        aoi = resolve_aoi(aoi, outlines)
    geobox = grid if grid is not None else _grid(scenes, aoi, buffer, resolution)
    _check_overlap(geobox, scenes)
    if grid is None and aoi is None:
        _warn_if_oversized(geobox, items)
    elif grid is None and max(geobox.shape) == 1:
        log.warning("open_cube: the area is a point, so the cube has one pixel. Fix: give an outline, or buffer=5000")
    files = [scene.bands[0].asset.geobox for scene in scenes]
    scenes, resampled = _fitting(scenes, geobox)
    # 2. Images and masks that are read when they are asked for.
    reader = READERS[loader]() if isinstance(loader, str) and loader in READERS else loader
    if isinstance(reader, str):
        raise ParameterError("loader", rule=f"must be one of {', '.join(READERS)}, or a Reader", value=repr(reader))
    reader = OwnReader(reader) if isinstance(reader, _Loader) else reader
    about = {"image": {"long_name": "reflectance after scale and offset", "units": "1"}, "mask": quality.attributes()}
    if all(sensors.sensor_of(item).radar for item in ordered):
        about["image"] = ATTRIBUTES
    dims = {"image": ("time", "band", "y", "x") if several else ("time", "y", "x"), "mask": ("time", "y", "x")}
    data = {}
    for kind, attrs in about.items():
        stack = indexing.LazilyIndexedArray(SceneStack(scenes, geobox, kind, reader, resampling))
        data[kind] = xr.Variable(dims[kind], stack, {"grid_mapping": "mapping", **attrs})
    coords = {
        **grids.georeference(geobox),
        **_scene_coordinates(ordered),
        **_footprints.coordinates(ordered, files, geobox),
    }
    coords |= {"band": ("band", np.array(several, object))} if several else {}
    coords["resampled"] = ("time", np.array(resampled))
    # A grid that the caller chose is meant to be resampled to; the coarse look of usable_share is one.
    if grid is None and any(resampled):
        log.info("%d of %d scenes are resampled (%s) to the grid", sum(resampled), len(resampled), resampling)
    name = loader if isinstance(loader, str) else type(loader).__name__
    attrs = {"resampling": resampling, "loader": name, **band_attributes(ordered, band)}
    return xr.Dataset(data, coords, attrs if cloud_mask else {**attrs, "cloud_mask": "off"})


def usable_share(
    items: Iterable[pystac.Item], cube: xr.Dataset, band: Any = None, *, sign: Sign | str | None = None
) -> pd.Series:
    """Share of usable pixels of each scene over the cube's area, from a coarse look (about 1/16 of the resolution).

    Reads every scene once through its overviews: a missing file, a scene without pixels here and cloud over the
    glacier show up before any matching.

    Returns
    -------
    pd.Series
        0 ... 1, index = scene id, in the cube's order; NaN where the scene cannot be read for good, with a warning.

    Raises
    ------
    ReadError
        A scene cannot be read now.
    """
    full = grids.geobox_of(cube)
    factor = max(1, min(16, min(full.shape) // 16))
    coarse = full.zoom_out(factor) if factor > 1 else full
    masked = "mask" in cube and cube.attrs.get("cloud_mask") != "off"
    look = open_cube(
        items, band, grid=coarse, loader=for_a_look("odc"), resampling="nearest", sign=sign, cloud_mask=masked
    )
    count = look.sizes["time"]
    share = [_usable(look.isel(time=k)) for k in counted(range(count), count)]
    return pd.Series(share, index=look["scene_id"].values, name="usable")


def _usable(scene: xr.Dataset) -> float:
    try:
        good = quality.usable(scene["mask"].values) & quality.finite(scene["image"].values)
    except ReadError as error:
        if not error.permanent:
            raise
        note(error)
        return math.nan
    return float(good.mean())


def _time(item: pystac.Item) -> np.datetime64:
    with understood(f"item {item.id!r:.80}"):
        stamp = item.datetime or item.common_metadata.start_datetime
        if stamp is None:
            raise ItemError(f"item {item.id}", rule="needs a datetime", fix="leave the item out")
        utc = pd.Timestamp(stamp)
        return (utc.tz_convert("UTC").tz_localize(None) if utc.tzinfo else utc).as_unit("ns").to_datetime64()


def _named(band: Any) -> str | tuple[str, ...] | Mapping[str, str] | None:
    """A band's name, several, or one for each sensor; several are two and more."""
    if band is None or isinstance(band, str):
        return band
    names = list(band.values() if isinstance(band, Mapping) else band) if isinstance(band, Iterable) else [band]
    if not names or not all(isinstance(name, str) for name in names):
        raise ParameterError(
            "band", rule="must be a name, several, or one for each sensor", value=repr(band), fix='["red", "nir"]'
        )
    if isinstance(band, Mapping):
        return band
    if len(set(names)) < len(names):
        raise ParameterError("band", rule="must name each band once", value=names, fix='["red", "nir"]')
    return tuple(names) if len(names) > 1 else str(names[0])


def _scene(item: pystac.Item, band: str | Sequence[str] | Mapping[str, str] | None, sign: Sign | str | None) -> Scene:
    with understood(f"item {item.id!r:.80}"):
        sensor = sensors.sensor_of(item)
        wanted = band.get(sensor.name) if isinstance(band, Mapping) else band
        keys = [sensors.band_asset(item, name) for name in (wanted if isinstance(wanted, tuple) else (wanted,))]
        image_of = pass_of if sensor.radar else asset_of
        bands = tuple(Band(image_of(item, key, partial(_href, item)), *sensors.scale_offset(item, key)) for key in keys)
        mask_key = sensors.mask_asset(item)
        mask = None if mask_key is None else asset_of(item, mask_key, partial(_href, item))
        sign = item.properties.get(signing.PROPERTY) if sign is None else sign
        sign = signing.signer(sign) if isinstance(sign, str) else sign
        return Scene(bands, mask, sensor.mask_decoder or "", sign)


def _href(item: pystac.Item, key: str) -> str:
    href = _acquisitions.address(item, key)
    what = f"item {item.id!r}, asset {key!r}"
    own = item.get_self_href()
    if own and is_web(own) and not is_web(check_href(href, what)):
        raise ItemError(what, rule="names a file of this machine, and comes from elsewhere", value=href)
    return check_href(href, what)


def _fitting(scenes: tuple[Scene, ...], grid: GeoBox) -> tuple[tuple[Scene, ...], list[bool]]:
    """The scenes as they are read for a grid, and which of them are resampled."""
    ready, resampled = [], []
    for scene in scenes:
        images = [fitting(band.asset, grid) for band in scene.bands]
        bands = tuple(replace(band, asset=image) for band, (image, _) in zip(scene.bands, images, strict=True))
        mask = None if scene.mask is None else fitting(scene.mask, grid)[0]
        ready.append(replace(scene, bands=bands, mask=mask))
        resampled.append(any(how for _, how in images))
    return tuple(ready), resampled


def _scene_coordinates(items: list[pystac.Item]) -> dict[str, Any]:
    rows = []
    for item in items:
        with understood(f"item {item.id!r:.80}"):
            rows.append(
                {"scene_id": item.id, **_acquisitions.described(item), "time_error": _acquisitions.time_error(item)}
            )
    columns = {k: [row[k] for row in rows] for k in rows[0]}
    return {
        "time": ("time", np.array([_time(item) for item in items])),
        **{k: ("time", np.array(v, np.float64 if isinstance(v[0], float) else object)) for k, v in columns.items()},
    }


def _grid(scenes: tuple[Scene, ...], aoi: Any, buffer: float, resolution: float | None) -> GeoBox:
    """One explicit grid, on the pixels of the reference scene."""
    # 1. One coordinate system.
    images = _on_one_map(scenes)
    # 2. The size of a pixel; the first scene that has it is the reference.
    sizes = [abs(image.resolution.x) for image in images]
    # Images of one's own may differ tenfold: the usual one, because finer pixels have nothing to show in the others.
    own = any(isinstance(band.asset, OwnFile) for s in scenes for band in s.bands)
    pixel = resolution or (median_high(sizes) if own else min(sizes))
    if not (pixel > 0 and math.isfinite(pixel)):
        raise ParameterError("resolution", rule="must be positive [m]", value=pixel)
    if not (buffer >= 0 and math.isfinite(buffer)):
        raise ParameterError("buffer", rule="must be 0 or more [m]", value=buffer)
    if resolution:
        pixel = _on_map(resolution, images)
    reference = next((image for image in images if math.isclose(abs(image.resolution.x), pixel)), images[0])
    # 3. The area: what all scenes share, or the AOI as far as any scene reaches.
    boxes = np.array([tuple(image.boundingbox) for image in images])
    if aoi is None:
        left, bottom = boxes[:, :2].max(0)
        right, top = boxes[:, 2:].min(0)
        if left >= right or bottom >= top:
            raise GridError("scenes", rule="must share an area when no AOI is given", fix="pass aoi=")
    else:
        margin = ground.on_map(buffer, reference) if buffer else 0.0
        left, bottom, right, top = bounds_of(aoi, reference.crs, margin)
        (west, south), (east, north) = boxes[:, :2].min(0), boxes[:, 2:].max(0)
        # An AOI outside all scenes is refused by _check_overlap.
        if left < east and right > west and bottom < north and top > south:
            left, bottom, right, top = max(left, west), max(bottom, south), min(right, east), min(top, north)
    # 4. Whole pixels of the reference; a hair of tolerance keeps an edge that lies on a pixel boundary there.
    a = reference.affine
    x0, x1 = math.floor((left - a.c) / pixel + 1e-6), math.ceil((right - a.c) / pixel - 1e-6)
    y0, y1 = math.floor((a.f - top) / pixel + 1e-6), math.ceil((a.f - bottom) / pixel - 1e-6)
    if max(y1 - y0, x1 - x0) > sensors.LARGEST:
        raise GridError(
            "grid",
            rule=f"must have at most {sensors.LARGEST} pixels a side",
            value=(y1 - y0, x1 - x0),
            fix="choose a smaller area or a larger resolution",
        )
    transform = Affine(pixel, 0, a.c + x0 * pixel, 0, -pixel, a.f - y0 * pixel)
    return GeoBox((max(1, y1 - y0), max(1, x1 - x0)), transform, reference.crs)


def _on_one_map(scenes: tuple[Scene, ...]) -> list[GeoBox]:
    """The grids of all images in one coordinate system.

    Scenes of archives come in zones, each with its own scenes of the same ground: they are not mixed unasked. Images of
    one's own are as they are, and go onto the map of the others; in degrees, onto that of their UTM zone.
    """
    assets = [band.asset for scene in scenes for band in scene.bands]
    fixed = [asset for asset in assets if not isinstance(asset, OwnFile)]
    systems = Counter(str(asset.geobox.crs) for asset in fixed or assets)
    if fixed and len(systems) > 1:
        raise GridError(
            "scenes",
            rule="must share one coordinate system",
            value=", ".join(f"{crs}: {n} scenes" for crs, n in sorted(systems.items())),
            fix="search one tile or path-row, or pass grid= to resample all of them to one grid",
        )
    common = next(asset.geobox for asset in assets if str(asset.geobox.crs) == systems.most_common(1)[0][0])
    crs: Any = common.crs
    if crs.geographic and not fixed:
        crs = common.to_crs("utm").crs
    others = {str(asset.geobox.crs) for asset in assets} - {str(crs)}
    if others:
        log.info("images in %d other coordinate systems are resampled to %s", len(others), pyproj.CRS(str(crs)).name)
    return [_moved(asset.geobox, crs) for asset in assets]


def _moved(image: GeoBox, crs: Any) -> GeoBox:
    """The grid of an image on another map, with pixels of about the same size, which is a round number."""
    if image.crs == crs:
        return image
    moved = image.to_crs(crs)
    size = float(f"{abs(moved.resolution.x):.2g}")
    return GeoBox.from_bbox(moved.boundingbox, resolution=size)


def _on_map(resolution: float, images: list[GeoBox]) -> float:
    """The size of a pixel that is asked for [m], in units of the map; that of a scene where it is meant."""
    if not ground.is_map(images[0]):
        return resolution
    pixel = ground.on_map(resolution, images[0])
    own = min((abs(image.resolution.x) for image in images), key=lambda size: abs(size - pixel))
    return own if pixel != resolution and abs(own / pixel - 1) < _MEANT else pixel


_MEANT = 0.02
"""Within a scene of 100 km the scale of Web Mercator changes by so much."""


_OVERSIZED = 10
"""So many times the searched area, with a kilometre of stable ground around it, is hardly what was meant."""


def _warn_if_oversized(grid: GeoBox, items: Iterable[pystac.Item]) -> None:
    """A search returns whole scenes: 110 km of Sentinel-2 for a glacier of two."""
    box = items.extra_fields.get(SEARCHED) if isinstance(items, pystac.ItemCollection) else None
    if box is None or not ground.is_map(grid):
        return
    with understood(f"items, field {SEARCHED}"):
        width, height = sides_of(box)
    kilometres = ground.pixel_size(grid) / 1000
    times = grid.width * grid.height * kilometres**2 / ((width + 2) * (height + 2))
    if times > _OVERSIZED:
        area = tuple(round(degrees, 4) for degrees in box) if min(width, height) > 0.1 else "your_area"
        log.warning(
            "open_cube: opens whole scenes, %d x %d px, but the search was for %.1f x %.1f km: %.0f times the work. "
            "Fix: open_cube(items, aoi=%s, buffer=1000)",
            grid.width,
            grid.height,
            width,
            height,
            times,
            area,
        )


def _check_overlap(grid: GeoBox, scenes: tuple[Scene, ...]) -> None:
    """Refuse a grid that no scene touches: all-NaN cubes are the quietest of failures."""
    ours = grid.extent
    touching = [s for s in scenes if ours.intersects(s.bands[0].asset.geobox.extent.to_crs(str(grid.crs)))]
    if not touching:
        box = [round(v) for v in scenes[0].bands[0].asset.geobox.boundingbox]
        raise GridError(
            "AOI",
            rule="must lie inside at least one scene",
            value=[round(v) for v in grid.boundingbox],
            fix=f"the first scene covers {box} in {grid.crs}",
        )
