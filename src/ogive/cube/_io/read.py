"""Reading pixels: the one seam between ogive and files.

A `Reader` turns an asset and a window (a GeoBox) into a float32 array, NaN where there is no data. `OdcReader` (the
default) and `StackstacReader` give identical pixels on congruent grids; `ogive.testing.fakes.readers.FakeReader` needs
none. `read` wraps any of them: it signs the URL at read time (a token never reaches a graph, a store or a log), tries
again with growing pauses, and turns every failure into a `ReadError` that names scene, URL, window and cause. An I/O
error never becomes nodata.
"""

import datetime as dt
import logging
import math
import os
import re
import shutil
import tempfile
import time
import warnings
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, replace
from functools import lru_cache
from http.client import HTTPException
from pathlib import Path
from typing import Any, Protocol
from urllib.request import urlopen

import numpy as np
import pystac
import rasterio
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from rasterio.enums import Resampling
from rasterio.env import get_gdal_config
from rasterio.errors import NotGeoreferencedWarning, RasterioError
from rasterio.session import DummySession
from rasterio.vrt import WarpedVRT

from ...core import options
from ...core._affine import joined, placed
from ...core._inputs.untrusted import assert_image, without_secrets
from ...core._inputs.urls import is_http, is_url
from ...errors import GridError, Quoted, ReadError, diagnosis, quoted
from ...scenes._remote.endpoints import buckets
from ...scenes._remote.rate_limits import TOLD, Limit
from ...scenes._remote.signing import AWS, PAY, Sign, s3_settings, unpaid
from . import cache_policy
from .tile_cache import pixels

log = logging.getLogger("ogive")

GDAL_OPTIONS = {
    "GDAL_DISABLE_READDIR_ON_OPEN": "EMPTY_DIR",
    "CPL_VSIL_CURL_ALLOWED_EXTENSIONS": ".tif,.TIF,.tiff,.jp2,.img",
    # GDAL remembers that a URL failed, and what came of it; without this a second attempt would not ask again.
    "CPL_VSIL_CURL_NON_CACHED": "/vsicurl/:/vsis3/",
    # Less than a byte a second is silence.
    "GDAL_HTTP_LOW_SPEED_LIMIT": "1",
    # A tile index that is read bit by bit ends at a short answer without an error: its tiles would be "no data".
    "GTIFF_USE_DEFER_STRILE_LOADING": "NO",
    # JPEG 2000 is decoded in threads of GDAL's own, which know no option of a reader: neither endpoint nor payment.
    "GDAL_NUM_THREADS": "1",
}
HASTE = 15.0
"""How long an early attempt bears silence [s]: most answers that do not come by then never come."""
_EPOCH = dt.datetime(1970, 1, 1, tzinfo=dt.UTC)


@dataclass(frozen=True)
class Asset:
    """One file of one scene: where it is and the pixel grid it has; small enough to travel with every task."""

    scene: str
    href: str
    geobox: GeoBox
    name: str = ""
    """The address before it was signed."""

    @property
    def url(self) -> str:
        """The address without its query, which may carry a signature."""
        return self.href.split("?")[0]


# Loaders silence it themselves, but `warnings` cannot do that for one of several threads.
warnings.filterwarnings("ignore", category=NotGeoreferencedWarning, module=r"rasterio\.warp")


class Reader(Protocol):
    """Reads one window of one asset."""

    def read(self, asset: Asset, window: GeoBox, resampling: str) -> NDArray[np.float32]:
        """Pixels on the window's grid, raw values of the file, NaN where it has none."""


class _Loader:
    """What loaders have in common: what they are not given, and what they would get wrong."""

    def read(self, asset: Asset, window: GeoBox, resampling: str) -> NDArray[np.float32]:
        """Paste where the grids are congruent, else resample (see `relation`)."""
        related = relation(window, asset.geobox)  # almost equal grids are refused before a file is opened
        if (stored := self._stored(asset, window, resampling)) is not None:
            return stored
        assert_image(asset.href)
        if related == "resample" and _untagged(asset.href):
            return _warp_untagged(asset, window, resampling)
        return np.asarray(self._load(asset, window, resampling), np.float32)

    def _stored(self, asset: Asset, window: GeoBox, resampling: str) -> NDArray[np.float32] | None:
        """Pixels as the file has them, if that is what the window shows."""
        return None

    def _load(self, asset: Asset, window: GeoBox, resampling: str) -> Any:
        raise NotImplementedError


@dataclass(frozen=True)
class OdcReader(_Loader):
    """The default loader: odc-stac, eager, one window at a time.

    Overviews are a look at a scene, never an image to match: made with "nearest", as many archives make them, they lie
    up to half an overview's pixel off the ground that they show.
    """

    overviews: bool = False

    def _stored(self, asset: Asset, window: GeoBox, resampling: str) -> NDArray[np.float32] | None:
        return pixels(asset.href, asset.name or asset.href, asset.geobox.crs, window, resampling)

    def _load(self, asset: Asset, window: GeoBox, resampling: str) -> Any:
        import odc.stac

        loaded = odc.stac.load(
            [_item(asset)],
            bands=["data"],
            geobox=window,
            dtype="float32",
            nodata=float("nan"),
            resampling=resampling,
            fail_on_error=True,
            groupby="id",
            use_overviews=self.overviews,
        )
        return loaded["data"].values[0]


@dataclass(frozen=True)
class StackstacReader(_Loader):
    """The second loader: stackstac, kept to check the first. Needs the extra `ogive[stackstac]`."""

    def _load(self, asset: Asset, window: GeoBox, resampling: str) -> Any:
        """With every default stated that would shift or hide something."""
        import stackstac

        item = _item(asset).to_dict(include_self_link=False, transform_hrefs=False)
        # stackstac 0.5.1 knows proj:epsg only; pystac has rewritten it to proj:code.
        item["properties"]["proj:epsg"] = _epsg(window)
        item["assets"]["data"]["proj:epsg"] = _epsg(asset.geobox)
        stack = stackstac.stack(
            [item],
            assets=["data"],
            epsg=_epsg(window),
            resolution=abs(window.resolution.x),
            bounds=tuple(window.boundingbox),
            snap_bounds=False,
            xy_coords="center",
            rescale=False,
            dtype="float32",
            fill_value=np.float32("nan"),
            resampling=Resampling[resampling],
            errors_as_nodata=(),
            properties=False,
            band_coords=False,
        )
        return stack.data.compute(scheduler="synchronous")[0, 0]


READERS: dict[str, Callable[[], Reader]] = {"odc": OdcReader, "stackstac": StackstacReader}


def for_a_look(loader: str | Reader) -> str | Reader:
    """The loader, by way of the files' overviews where it can use them: quick, and good enough to see cloud.

    Examples
    --------
    >>> for_a_look("odc"), for_a_look("stackstac")
    (OdcReader(overviews=True), 'stackstac')
    """
    reader = READERS[loader]() if isinstance(loader, str) and loader in READERS else loader
    return replace(reader, overviews=True) if isinstance(reader, OdcReader) else loader


def relation(grid: GeoBox, scene: GeoBox, tolerance: float = 1e-3) -> str:
    """How a scene's pixels lie in a grid: "congruent" (the same pixels) or "resample".

    The zone between is refused: a loader pastes pixels that are shifted by less than 0.05 px or differ by less than
    1e-3 in size, and the image keeps that error without a word (odc-loader 0.6.5, measured).

    Raises
    ------
    GridError
        Grids that differ by too little to be resampled and too much to be equal.

    Examples
    --------
    >>> from affine import Affine
    >>> grid = GeoBox((100, 100), Affine(10, 0, 600000, 0, -10, 5000000), "EPSG:32632")
    >>> coarser = GeoBox((9, 9), grid.affine * Affine.scale(1.5), grid.crs)
    >>> relation(grid[10:50, 20:60], grid), relation(coarser, grid)
    ('congruent', 'resample')
    """
    if scene.crs != grid.crs:
        return "resample"
    a = joined(~grid.affine, scene.affine)
    scale = max(abs(a.a - 1), abs(a.e - 1))
    shift = max(abs(a.c - round(a.c)), abs(a.f - round(a.f)))
    if max(abs(a.b), abs(a.d)) > 1e-9 or scale >= 1e-3:
        return "resample"
    if scale < 1e-9 and shift <= tolerance:
        return "congruent"
    if scale > 1e-9 or shift < 0.05:
        raise GridError(
            "grid",
            rule="a scene's pixels must coincide with the grid's, or differ enough to be resampled",
            value=f"shift {shift:.4f} px, pixel size {scale:.1e} off",
            fix="take the grid from the scene (grid=None)",
        )
    return "resample"


def read(
    reader: Reader, asset: Asset, window: GeoBox, resampling: str, sign: Sign | None = None, *, whole: bool = True
) -> NDArray[np.float32]:
    """Read a window, try again, and say what failed.

    A file that the same run has just read is read by what GDAL remembers of it, without the three requests before its
    pixels. Where that fails it is forgotten, and the attempts begin.

    A file that no attempt could read is fetched whole and read here: what a broken connection spoils is read at last,
    and what cannot be read even so is damaged. Whoever only asks whether a file is there says `whole=False`.

    Raises
    ------
    ReadError
        After the last attempt; names scene, URL (without its query), window and cause, and whether it is `permanent`.
    """
    if not touches(asset.geobox, window):
        return np.full(window.shape, np.nan, np.float32)
    if unpaid(asset.href, sign):
        raise unpaid_error(asset)
    settings = options.current()
    # Attempt 0 relies on what GDAL remembers of the file.
    for attempt in range(0 if cache_policy.is_known(asset.href) else 1, settings.attempts + 1):
        try:
            # Signed anew for every attempt: the usual reason to fail half-way is a token that has run out.
            with signed_for(asset, sign, attempt) as signed:
                values = reader.read(signed, window, resampling)
            if attempt > 0:
                cache_policy.learn(asset.href)
            return values
        except GridError:
            raise
        except FAILURES as error:
            failure = _failure(error, asset, window, sign)
            hopeless = failure.permanent or isinstance(error, ValueError)
        cache_policy.forget(asset.href)
        if attempt == 0:
            continue
        # Never chained: the signed address would be printed below ours, and GDAL's exceptions do not pickle.
        if hopeless or (attempt == settings.attempts and not whole):
            raise failure
        if attempt == settings.attempts:
            return _read_whole(reader, asset, window, resampling, sign, failure)
        _pause(asset, attempt)
    raise AssertionError("unreachable")


def unpaid_error(asset: Asset) -> ReadError:
    """What is said of a scene for which somebody must agree to pay."""
    return ReadError(
        f"scene {asset.scene}",
        rule="lies where the requester pays",
        value=asset.url,
        fix=PAY,
        scene=asset.scene,
        url=asset.url,
        window="",
    )


FAILURES = (OSError, RuntimeError, ValueError, RasterioError)


def _read_whole(
    reader: Reader, asset: Asset, window: GeoBox, resampling: str, sign: Sign | None, failure: ReadError
) -> NDArray[np.float32]:
    """Read a copy of the whole file; if that fails too, or no copy is to be had, raise the failure."""
    attempts = options.current().attempts
    with tempfile.TemporaryDirectory(prefix="ogive-") as folder:
        # 1. Fetch the file; only what may pass is worth another attempt.
        copy = Path(folder) / Path(asset.url).name
        for attempt in range(1, attempts + 1):
            try:
                with signed_for(asset, sign) as signed:
                    _fetch(signed.href, copy, s3_settings() | getattr(sign, "settings", {}))
                break
            except (OSError, HTTPException, ImportError) as error:
                failure.permanent = getattr(error, "code", None) in _GONE
                passing = is_url(asset.href) and not failure.permanent and not isinstance(error, ImportError)
            if attempt == attempts or not passing:
                raise failure
            _pause(asset, attempt)
        # 2. Read the copy: what fails now is the fault of the file.
        log.warning("scene %s: read from a copy of the whole file", asset.scene)
        try:
            return reader.read(replace(asset, href=str(copy)), window, resampling)
        except FAILURES as error:
            failure = _failure(error, asset, window, sign)
            failure.permanent = not isinstance(error, ValueError)
        raise failure


def _pause(asset: Asset, attempt: int) -> None:
    settings = options.current()
    pause = settings.backoff * 2 ** (attempt - 1)
    text = "scene %s: attempt %d of %d failed, next in %.1f s"
    log.warning(text, asset.scene, attempt, settings.attempts, pause)
    time.sleep(pause)


@contextmanager
def signed_for(asset: Asset, sign: Sign | None, attempt: int = 1) -> Iterator[Asset]:
    """The asset with a readable address, and GDAL told how to read it: in attempt 0 by what it remembers."""
    signed = replace(asset, href=asset.href if sign is None else sign(asset.href), name=asset.href)
    limit: Limit | None = getattr(sign, "limit", None)
    gdal = dict(GDAL_OPTIONS)
    if is_url(signed.href) or signed.href.startswith("/vsi"):
        counted = {} if limit is None else TOLD  # requests, which the limit must know
        gdal |= _patience(attempt) | _keyless(signed.href) | s3_settings() | getattr(sign, "settings", {}) | counted
    # Given no session, rasterio makes one of boto3 wherever keys of AWS are set, which takes longer than most reads.
    with nullcontext() if limit is None else limit.connection(), rasterio.Env(session=DummySession(), **gdal):
        yield signed


def _patience(attempt: int) -> dict[str, str]:
    """GDAL's options for how long it waits for a server, and what it remembers of it."""
    settings = options.current()
    # A slow archive is given its time: by the last attempts, and by all while anything comes.
    silence = min(HASTE, settings.timeout) if attempt < min(2, settings.attempts) else settings.timeout
    return {
        **({"CPL_VSIL_CURL_NON_CACHED": ""} if attempt == 0 else {}),
        "GDAL_HTTP_TIMEOUT": str(10 * settings.timeout),
        "GDAL_HTTP_LOW_SPEED_TIME": str(math.ceil(silence)),
        "GDAL_HTTP_CONNECTTIMEOUT": str(min(20.0, settings.timeout)),
        # A request is repeated sooner than a read, and more often: one in twenty may fail at any time.
        "GDAL_HTTP_MAX_RETRY": str(2 * (settings.attempts - 1)),
        "GDAL_HTTP_RETRY_DELAY": str(settings.backoff / 5),
    }


def _keyless(href: str) -> dict[str, str]:
    """What keeps rasterio from looking for keys for a web address at amazonaws.com, such as those of Earth Search.

    GDAL would not send them, and without any, boto3 waits for a service of Amazon's machines at every opening. rasterio
    asks only whether the option is there; its value stays, because other threads may see it.
    """
    option = "AWS_NO_SIGN_REQUEST"
    return {option: get_gdal_config(option, normalize=False) or "NO"} if is_http(href) else {}


def _failure(error: Exception, asset: Asset, window: GeoBox, sign: Sign | None) -> ReadError:
    """What failed, in words; permanent where asking again cannot help."""
    causes: list[str] = []
    link: BaseException | None = error
    while link is not None:
        text = without_secrets(str(link))
        causes += [] if any(text in earlier for earlier in causes) else [text]
        link = link.__cause__
    cause = ": ".join(causes)
    return ReadError(
        f"scene {asset.scene}",
        rule="its pixels must be readable",
        value=Quoted(f"{quoted(asset.url)}, window {_text(window)}: {type(error).__name__}: {diagnosis(cause)}"),
        fix="check the address, the file and the access rights, then run the same line again",
        scene=asset.scene,
        url=asset.url,
        window=_text(window),
        permanent=_final(cause, asset, sign is not None),
    )


_GONE = (404, 410)
_REFUSED = (401, 403)


def _final(cause: str, asset: Asset, signs: bool) -> bool:
    """A missing file stays missing; asking again only wastes minutes on a large cube.

    A refusal is final only where nothing is signed: object stores answer 401 or 403 to a token that has run out, and
    S3 to credentials that have.
    """
    status = re.search(r"HTTP response code: (\d+)", cause)
    if status:
        refused = int(status[1]) in _REFUSED and not signs and not asset.href.startswith("s3://")
        return int(status[1]) in _GONE or refused
    return is_missing(cause, asset.href) or (is_url(asset.href) and "The specified key does not exist" in cause)


def _fetch(href: str, path: Path, settings: Mapping[str, str]) -> None:
    """Copy a whole file of the disk, the web or S3, and make sure that it is whole."""
    if not is_url(href):
        shutil.copyfile(href, path)
        return
    if href.startswith("s3://"):
        from obstore.exceptions import BaseError

        try:
            stream, length = _open_s3(href, settings)
            with path.open("wb") as file:
                for part in stream:
                    file.write(part)
        except BaseError as error:
            raise ConnectionError(type(error).__name__) from error
    else:
        with urlopen(href, timeout=options.current().timeout) as answer, path.open("wb") as file:
            shutil.copyfileobj(answer, file)
            length = int(answer.headers["Content-Length"] or -1)
    if path.stat().st_size != length:
        raise ConnectionError(f"{path.stat().st_size} of {length} bytes came")


def _open_s3(href: str, settings: Mapping[str, str]) -> tuple[Iterable[Any], int]:
    """The bytes of an object, as obstore reads it under GDAL's settings, and their number."""
    from obstore.store import S3Store

    bucket, _, key = href.removeprefix("s3://").partition("/")
    store: dict[str, Any] = {"retry_config": {"max_retries": 0}}
    if settings.get("AWS_S3_ENDPOINT") == AWS:
        # GDAL follows an object store to the region of a bucket, obstore does not.
        region = buckets().get(bucket) or os.environ.get("AWS_REGION", "us-east-1")
        store |= {"region": region, "endpoint": f"https://s3.{region}.amazonaws.com"}
    elif "AWS_S3_ENDPOINT" in settings:
        plain = settings["AWS_HTTPS"] == "NO"
        store |= {
            "endpoint": f"{'http' if plain else 'https'}://{settings['AWS_S3_ENDPOINT']}",
            "virtual_hosted_style_request": settings["AWS_VIRTUAL_HOSTING"] != "FALSE",
            "client_options": {"allow_http": plain},
        }
    if os.environ.get("AWS_NO_SIGN_REQUEST", "NO").upper() in ("YES", "TRUE", "1"):
        store["skip_signature"] = True
    if "AWS_REQUEST_PAYER" in settings or "AWS_REQUEST_PAYER" in os.environ:
        store["request_payer"] = True
    answer = S3Store(bucket, **store).get(key)
    return answer.stream(), int(answer.meta["size"])


def is_missing(error: str, url: str) -> bool:
    """Whether a file of a disk could not be read because it was not there.

    Examples
    --------
    >>> is_missing("a.tif: No such file or directory", "a.tif"), is_missing("404: No such file", "https://x/a.tif")
    (True, False)
    """
    return "No such file" in error and not is_url(url)


def touches(scene: GeoBox, window: GeoBox) -> bool:
    """Whether a scene reaches into a window; if not there is nothing to open."""
    if scene.crs == window.crs:
        # Mostly the middle of the window tells it, without any polygons.
        column, row = placed(~scene.affine, *placed(window.affine, window.width / 2, window.height / 2))
        if 0 <= row <= scene.height and 0 <= column <= scene.width:
            return True
    return bool(scene.extent.to_crs(str(window.crs)).intersects(window.pad(2).extent))


def _text(window: GeoBox) -> str:
    (height, width), box = window.shape, window.boundingbox
    return f"{height} x {width} px at x {box.left:.0f}-{box.right:.0f}, y {box.bottom:.0f}-{box.top:.0f}"


def _epsg(geobox: GeoBox) -> int | None:
    return None if geobox.crs is None else geobox.crs.epsg


@lru_cache(64)
def _outline(geobox: GeoBox) -> Any:
    """In degrees. That takes longer than to read a small window, and the scenes of a tile share it."""
    return geobox.geographic_extent


def _item(asset: Asset) -> pystac.Item:
    """A minimal STAC item of one asset, all that the loaders need."""
    box = _outline(asset.geobox)
    item = pystac.Item(
        id=asset.scene,
        geometry=box.json,
        bbox=list(box.boundingbox),
        properties={},
        datetime=_EPOCH,
        stac_extensions=["https://stac-extensions.github.io/projection/v2.0.0/schema.json"],
    )
    fields: dict[str, Any] = {
        "proj:code": f"EPSG:{_epsg(asset.geobox)}",
        "proj:shape": list(asset.geobox.shape),
        "proj:transform": list(asset.geobox.affine)[:6],
    }
    item.add_asset("data", pystac.Asset(asset.href, media_type="image/tiff; application=geotiff", extra_fields=fields))
    item.properties["proj:code"] = fields["proj:code"]
    return item


def _untagged(href: str) -> bool:
    """True where a file names no nodata value; its zeros would bleed into their neighbours when resampled."""
    with rasterio.open(href) as source:
        return source.nodata is None


def _warp_untagged(asset: Asset, window: GeoBox, resampling: str) -> NDArray[np.float32]:
    """Resample a file without a nodata tag, taking 0 as no data (both Sentinel-2 and Landsat mean it so)."""
    with (
        rasterio.open(asset.href) as source,
        WarpedVRT(
            source,
            crs=str(window.crs),
            transform=window.affine,
            height=window.shape[0],
            width=window.shape[1],
            resampling=Resampling[resampling],
            src_nodata=0,
            nodata=np.nan,
            dtype="float32",
        ) as vrt,
    ):
        return np.asarray(vrt.read(1), np.float32)
