"""Image files on disk or in a bucket -> STAC items, so that they enter the same pipeline as scenes of an archive.

    list the files (`listing`) ─► parse product names and metadata (`product_names`) ─► read headers (`headers`)
        ─► set masks, angles and heights aside (`layers`) ─► name the bands (`band_names`)
        ─► find missing dates (`dates`) ─► one item for each time and location (`grouping`)

The steps are modules of `_files`. Unusable files are listed with a reason and skipped. Only corner pixels are read,
and a coarse copy of what may be a hillshade.
"""

import logging
import os
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any, NoReturn, TypeVar

import pyproj
import pystac
import rasterio
from affine import Affine

from .._advice import Advice, advise, translate
from ..core._inputs.arguments import accepts_text
from ..core._inputs.untrusted import wrap_parse_errors
from ..core._inputs.urls import is_url, scheme_of, strip_secrets, strip_signature
from ..core._runtime.progress import Progress
from ..core._runtime.words import format_count
from ..core._storage.credentials import for_scenes
from ..core._storage.paths import AnyPath, BucketPath, as_path, map_files
from ..core.ground import PICTURE_GRID
from ..errors import ItemError, OgiveError, ParameterError, SearchError, get_message, join_names
from . import _acquisitions, _assets, _stac_schema
from ._date_orbits import assume_orbits
from ._files import layers, product_names
from ._files import mtl as _mtl
from ._files.band_names import name_bands
from ._files.dates import Dates, parse_date_tag, require_unambiguous
from ._files.dimap import Dimap
from ._files.grouping import Image, add_with_unique_ids, drop_images_without_crs, group_into_items
from ._files.headers import Header, read_header
from ._files.hillshades import HILLSHADE, is_hillshade
from ._files.listing import File, Folder
from ._files.only_band import mark_only_band
from ._files.product_names import Recording
from ._files.radar import radar_items
from .sensors._metadata import ASSUMED_ORBIT

log = logging.getLogger("ogive")
T = TypeVar("T")
LEFT_OUT = "ogive:left_out"
"""Key in the `extra_fields` of an item collection: skipped file -> reason."""
NOT_GEOREFERENCED = "needs a coordinate system and a transform: it is not georeferenced"
_ACQUISITION_TAGS = (
    "EXIF_DateTimeOriginal",
    "ACQUISITIONDATETIME",
    "DATE_ACQUIRED",
    "ACQUISITION_DATE",
    "acquisition_date",
)
"""Tags that hold the acquisition time. The usual TIFF date tag is the time of saving, so it is not among them."""


@accepts_text
def local_items(
    folder: str | Path,
    *,
    band: str | Sequence[str] | None = None,
    relative_orbit: int | None = None,
    dates: Any = None,
    pixel_size: float | None = None,
    crs: Any = None,
) -> pystac.ItemCollection:
    """Make STAC items of the image files in a folder (its subfolders and .tar archives included).

    Parameters
    ----------
    folder : str or Path
        On a disk, or in a bucket (`s3://`, `gs://`). In a bucket, .tar archives, VRT and HDF5 files are left out.
    band : str or sequence of str, optional
        Common names for bands that the files leave unnamed. Give one name for files of one band (default: `nir` for
        Sentinel-2, else `pan`), or the names of all bands of a file in order (`["blue", "green", "red", "nir"]`).
    relative_orbit : int, optional
        Relative orbit of the Sentinel-2 files, if their names do not carry it (`_R042_`). Without it, orbits are
        assumed where the dates reveal them, also for unnamed images with the pixels of Sentinel-2 or Landsat. With
        any number given, unnamed images count as of one view, and their pairs get no error of parallax.
    dates : optional
        Acquisition dates of images that lack them: a mapping of names to dates, a table with both (path), a pattern of
        `strptime` for the names (`"%d%m%Y"`), or one date for all. Default: a table in the folder whose name has
        "date" in it, then metadata, then names.
    pixel_size : float, optional
        Pixel size [m] of pictures that are not georeferenced; they are put on a local grid.
    crs : optional
        Coordinate system of files that name none (`"EPSG:31254"`).

    Returns
    -------
    pystac.ItemCollection
        Sorted by date and id. Assets are keyed by common band name (files of several bands: `image`), with absolute
        paths, `proj:code`, `proj:shape` and `proj:transform`; Landsat bands carry the reflectance scale of their MTL in
        `raster:bands`. `extra_fields["ogive:left_out"]` lists the skipped files with their reasons, which are also
        logged. `write_items` saves the items.

    Raises
    ------
    SearchError
        The folder does not exist or has no usable image; the message gives the first reason.
    ItemError
        The folder has no usable image, and only one file was skipped.

    Notes
    -----
    In names, ogive recognises `2021-07-01`, `20210701`, `01.07.2021`, `1Jul2021` and `2021182` (day of the year), each
    with an optional time such as `T101559`, `_08-30` or ` 8.30 PM`. It leaves out a file with only a year, or with an
    ambiguous date such as `01-07-2021`, and shows both readings. Table cells and metadata are read whole, like all
    dates.

    * Bands taken at the same time form one scene, whether they are in one file or several. So do adjacent tiles.
    * Bands are named by their descriptions in the file, else by the maker's order, else by the TIFF's colours. So the
      first band of Planet's `AnalyticMS` is blue, even where the TIFF calls it red. Three bands of unknown origin
      and without names are `red`, `green` and `blue`.
    * A single band without a name is `pan`. Beside named bands of the same place, it is `pan` only if its pixels are
      finer.
    * If all scenes of a sensor have the same single band, it is matched by default.
    * SPOT and Pléiades take their bands from the DIMAP document. SPOT 1 to 5 have `green`, `red`, `nir` and, from SPOT
      4 on, `swir16`. The `RGB` and `NED` files of Pléiades Neo form one scene, with `nir`, `rededge` and `coastal`
      (deep blue).
    * Planet's frames of one pass form one scene. Snow in `udm2` is matched: the cloud bit of its eighth band is
      ignored, because Planet sets it on snow too.
    * 8-bit, 16-bit and floating-point values are used as they are.
    * Missing pixels come from the file's no-data value, mask or alpha band. Besides, 0, -9999 or the largest value
      of the data type counts as missing if it fills a corner. If the file declares a no-data value, the largest
      value must fill three corners.
    * Pictures with `--pixel-size` or a world file (`.jgw`, `.pgw`, `.tfw`) get a local grid in metres. If the world
      file has real map coordinates, name the system: `--crs EPSG:31254`. On a local grid, x points to the right and y
      up in the picture; the report gives no north and no latitudes.
    * Products that are projected without an elevation model (SPOT 2A, Airbus `PROJECTED`, WorldView OR2A) are taken,
      but in mountains their pairs show parallax.

    `SCL`, `QA_PIXEL`, Planet's `udm2` and OPERA's `mask` are read as the scene's mask. The makers' other layers are
    passed over, including HLS's `Fmask` and HyP3's `ls_map`.

    A maker's layer is listed as left out only if no image of its product was taken. Other files are left out and listed
    if their name has a word such as `dem`, `dsm`, `dtm`, `hillshade`, `cloud_mask` or `incidence_angle`, or ends in
    `mask`. Only whole words count: `Demmagletscher` is an image. Words that can name a place (`angle`, `slope`,
    `height`), and the name of the folder, count only beside an image of the same place and time that lacks them.
    A folder without other images gives its hillshades: files with values of 0 to 255 and a word such as `hillshade`,
    `shade` or `hs`, and 8-bit files with a word such as `dem` that are rougher than terrain.

    Images in raw sensor geometry (levels 1A, 1B and `SENSOR`, or with only RPCs or control points) are left out:
    orthorectify them, and add `_ortho` to their names. Sentinel-1 needs satellite and time in its name, as in
    `S1A_20230318T053012_VV.tif`. Adjacent files need the same bands, and no two may show one place at one time.

    HyP3 files hold power, amplitude or decibels, as their names say. Files from SNAP or Earth Engine are read as power,
    or as decibels if many values are negative. Of NISAR GCOV, frequency A is read.

    In a table of dates, a name is a file name, a part of one, a folder, or `folder/file.tif`. A third column may hold
    the time of day. Symbolic links are followed. If a border of missing pixels touches no corner, declare its value
    with `gdal_edit -a_nodata 0 image.tif`.

    Inferred orbits get names such as `day 2 of 5`. From dates, a file's name must say Sentinel-2, or its pixels measure
    10 or 20 m (Sentinel-2), or 15 or 30 m (Landsat); two orbits need six or four dates, to rule out chance at the 5 %
    level. From times of day, any pixels from 10 m will do; half the passes, and at least two, must repeat another.

    An image counts as enlarged if at least a tenth of its rows and of its columns repeat. A new run matches such files
    at their native pixel size, which removed two thirds of the bias on one pair of Yahtse Glacier. Regions and `track`
    refuse them. Identical images are noticed only within one batch of pairs.
    """
    items = read_folder(folder, band=band, relative_orbit=relative_orbit, dates=dates, pixel_size=pixel_size, crs=crs)
    if left_out := items.extra_fields.get(LEFT_OUT):
        log.warning(
            "folder %s: %s left out: %s",
            folder,
            format_count(len(left_out), "file is", "files are"),
            join_names(map(translate, left_out.values())),
        )
    return items


@accepts_text
@for_scenes()
def read_folder(
    folder: str | Path,
    *,
    band: str | Sequence[str] | None,
    relative_orbit: int | None,
    dates: Any,
    pixel_size: float | None,
    crs: Any,
) -> pystac.ItemCollection:
    """Do the work of `local_items` without its warning, for callers that report skipped files themselves."""
    root = as_path(folder)
    if isinstance(root, BucketPath) and scheme_of(root) not in ("s3", "gs"):
        rule = "must lie on a disk, or in a bucket at s3:// or gs://"
        raise SearchError(f"folder {strip_secrets(root)!r}", rule=rule, fix="copy the images there")
    if not root.is_dir():
        raise SearchError(f"folder {str(folder)!r}", rule="must exist", fix="check the path")
    if pixel_size is not None and not 0 < pixel_size < 1e6:
        raise ParameterError("pixel_size", rule="must be positive [m]", value=pixel_size)
    files = Folder(root)
    bands = _parse_band_names(band)
    reader = _FolderReader(files, root, bands, relative_orbit, Dates(dates, root), pixel_size, _parse_crs(crs))
    # GDAL still finds sidecar files (.tfw), but does not list the folder for each image.
    with rasterio.Env(GDAL_DISABLE_READDIR_ON_OPEN="TRUE"):
        items = reader.build_items()
    left_out = dict(sorted(reader.left_out.items()))
    if not items:
        _raise_no_images(root, left_out, reader.errors)
    if relative_orbit is None:
        assume_orbits(items)
    else:
        for item in items:
            if item.properties.get("platform") == "image":
                item.properties[ASSUMED_ORBIT] = f"R{relative_orbit:03d}"
    mark_only_band(items)
    items.sort(key=lambda item: (item.datetime, item.id))
    return pystac.ItemCollection(items, extra_fields={LEFT_OUT: left_out} if left_out else {}, clone_items=False)


def _raise_no_images(root: AnyPath, left_out: Mapping[str, str], errors: Sequence[OgiveError]) -> NoReturn:
    """Raise the error for a folder without usable images."""
    if len(left_out) == 1 and errors:
        raise errors[-1]
    what = f"folder {str(root)!r}"
    rule = "must hold images that can be used"
    if not left_out:
        raise SearchError(what, rule=rule, value="none", fix="name the folder that the images are in") from None
    first_reason = next(iter(left_out.values()))
    cause = next((error for error in errors if get_message(error) == first_reason), None)
    value = Advice(f"{len(left_out)} unusable files, the first: ", first_reason)
    raise SearchError(what, rule=rule, value=value, fix="") from cause


def _parse_band_names(band: str | Sequence[str] | None) -> tuple[str, ...]:
    names = band.split(",") if isinstance(band, str) else list(band or ())
    return tuple(str(name).strip() for name in names)


def _parse_crs(crs: str | int | pyproj.CRS | None) -> str | None:
    """Normalise the user's `crs` to an EPSG code, else to WKT."""
    if crs is None:
        return None
    try:
        parsed = pyproj.CRS.from_user_input(crs)
    except pyproj.exceptions.CRSError as error:
        raise ParameterError("crs", rule="must be a coordinate system", value=crs, fix="'EPSG:32632'") from error
    return f"EPSG:{parsed.to_epsg()}" if parsed.to_epsg() else str(parsed.to_wkt())


class _FolderReader:
    """Builder of the items of one folder, which records each skipped file with its reason."""

    def __init__(
        self,
        files: Folder,
        root: AnyPath,
        bands: tuple[str, ...],
        relative_orbit: int | None,
        dates: Dates,
        pixel_size: float | None,
        crs: str | None,
    ) -> None:
        self.files = files
        self.root = root
        self.bands = bands
        self.relative_orbit = relative_orbit
        self.dates = dates
        self.pixel_size = pixel_size
        self.crs = crs
        self.local_crs: str | None = None
        self.layers: dict[File, layers.Layer] = {}
        self.left_out = dict(files.left_out)
        self.errors: list[OgiveError] = [ItemError(text) for text in files.left_out.values()]
        self.documents_by_name = {document.name: document for document in files.documents}
        self.requests = {document.folder: document for document in files.documents if document.name == "request.json"}
        self.dimap = Dimap(files.documents)
        self.left_out |= self.dimap.left_out
        self.sun = self._attempt("documents", lambda: product_names.read_safe_metadata(files.documents)) or {}

    def _attempt(self, what: File | Path | str, build: Callable[[], T]) -> T | None:
        """Return `build()`; if it fails, record the file as skipped and return None."""
        try:
            with wrap_parse_errors(f"file {what}"):
                return build()
        except OgiveError as error:
            self.left_out[str(what)] = get_message(error)
            self.errors.append(error)
            return None

    def _read_all(self, files: Sequence[File], read: Callable[[File], T | None], kind: str) -> dict[File, T]:
        """Return `read(file)` for each file that gives a result."""
        progress = Progress(f"folder {self.root}: %d of %d {kind} read")
        outcomes = map_files(lambda file: self._attempt(file, partial(read, file)), files, self.root)
        results = {}
        for number, (file, outcome) in enumerate(zip(files, outcomes, strict=True)):
            progress.update(number, len(files))
            if outcome is not None:
                results[file] = outcome
        return results

    def build_items(self) -> list[pystac.Item]:
        """Build all items of the folder."""
        items: dict[str, pystac.Item] = {}
        # 1. Radar products; Landsat, whose MTL files name their images.
        for scene, file in radar_items(self.files, self.left_out, self.layers, self._attempt):
            self._add(items, scene, file)
        bands = {mtl: self.files.claim_for_mtl(mtl) for mtl in self.files.mtls}
        landsat = self._read_all(self.files.mtls, lambda mtl: _mtl.landsat_item(mtl, bands[mtl]), "MTL files")
        for mtl, item in landsat.items():
            self._add(items, item, mtl)
        # 2. All other images: inspect each, then group them into scenes.
        images = self._inspect_unclaimed()
        if not items and not images:  # beside other images, a hillshade is a background
            images = self._inspect_hillshades()
        images = drop_images_without_crs(images, self.local_crs, self.left_out)
        scenes = list(group_into_items(images, self.left_out))
        add_with_unique_ids(items, scenes)
        self._report_layers(items.values())
        # 3. One version of each acquisition.
        for name, later in _acquisitions.find_superseded(items.values()).items():
            rule = "is also present in a later collection of Landsat"
            fix = "remove the older one"
            self.left_out[name] = str(ItemError(f"scene {name}", rule=rule, value=later, fix=fix))
            del items[name]
        return list(items.values())

    def _inspect_unclaimed(self) -> list[Image]:
        """Inspect the image files that belong to no radar product and to no MTL file."""
        headers = self._read_all(self.files.list_unclaimed(), self._read_image, "other images")
        images = [self._attempt(file, partial(self._inspect_image, file, *read)) for file, read in headers.items()]
        return [image for image in images if image is not None]

    def _inspect_hillshades(self) -> list[Image]:
        """Return the hillshades among the files that were set aside as maps of heights."""
        files = [file for file, layer in self.layers.items() if layer.kind == layers.HEIGHTS]
        images = [self._attempt(file, partial(self._inspect_relief, file)) for file in files]
        return [image for image in images if image is not None]

    def _report_layers(self, items: Iterable[pystac.Item]) -> None:
        """Record auxiliary layers as skipped, except those delivered with an image that is used."""
        assets = (asset for item in items for asset in item.assets.values())
        used_files = (File(as_path(asset.href), asset.extra_fields.get(_assets.MEMBER, "")) for asset in assets)
        products = set(map(layers.product_key, used_files))
        for file, layer in self.layers.items():
            if not layer.delivered or layers.product_key(file) not in products:
                self.errors.append(layer.error(file))
                self.left_out[str(file)] = get_message(self.errors[-1])

    def _add(self, items: dict[str, pystac.Item], item: pystac.Item | None, file: File) -> None:
        """Add an item to `items`; record its file as skipped if the id is already in use."""
        if item is not None and item.id in items:
            duplicate = next(iter(items[item.id].assets.values())).href
            rule = "shows the same moment and place as another"
            fix = "keep one of them"
            self.left_out[str(file)] = str(ItemError(f"file {file}", rule=rule, value=duplicate, fix=fix))
        elif item is not None:
            items[item.id] = item

    def _read_image(self, file: File) -> tuple[Header, Recording | None, str] | None:
        """Return a file's header, its product, and its key if it is a mask; None for a product's auxiliary files."""
        recording = (
            product_names.parse_sentinel2(file, self.relative_orbit)
            or self.dimap.lookup(file)
            or product_names.parse_planet(file, self.documents_by_name)
            or product_names.parse_listed_name(file)
            or product_names.parse_landsat(file)
        )
        if recording and any(part.endswith(".SAFE") for part in file.parts) and "IMG_DATA" not in file.parts:
            return None
        mask = layers.mask_key(file.stem) if recording else ""
        collection = recording.collection if recording else ""
        if not mask and (layer := layers.identify_layer(file.stem, collection)):
            self.layers[file] = layer
            return None
        return read_header(file.path, file.member, satellite=recording is not None, mask=bool(mask)), recording, mask

    def _inspect_image(self, file: File, header: Header, recording: Recording | None, mask: str) -> Image:
        """Give an image its georeference, its date and the names of its bands."""
        if recording is not None and header.transform is not None:
            if (header.crs or self.crs) is None:
                raise _georeferencing_error(header)
            header = replace(header, crs=header.crs or self.crs)
            recording = replace(recording, properties={**recording.properties, **self.sun.get(recording.scene, {})})
        elif mask:
            raise _georeferencing_error(header)
        else:  # an image of unknown origin, or a picture of a scene
            header = self._georeference(header)
            when = recording.when if recording else self._find_date(file, header)
            recording = Recording("ogive-images", when, properties={"platform": "image"})
        if mask:
            return Image(file, header, recording, (), mask)
        bands = name_bands(file.stem, header, recording, self.bands)
        common_name, native_name = bands[0]
        is_sentinel = recording.collection.startswith("sentinel-2")
        if len(bands) > 1 or common_name or (native_name and not is_sentinel):
            return Image(file, header, recording, bands)
        guessed_name = "nir" if is_sentinel else "pan"
        return Image(file, header, recording, ((guessed_name, native_name),), guessed=True)

    def _inspect_relief(self, file: File) -> Image | None:
        """Move a file from `layers` to the images if it is a hillshade that is named like a DEM; else return None."""
        if not is_hillshade(file):
            return None
        del self.layers[file]
        header = self._georeference(read_header(file.path, file.member))
        recording = Recording("ogive-images", self._find_date(file, header), properties={"platform": HILLSHADE})
        # Further bands repeat the grey. The name of a colour in the file's name is that of a place.
        unnamed_bands = [("", "")] * (len(header.names) - 1)
        return Image(file, header, recording, (("pan", ""), *unnamed_bands))

    def _georeference(self, header: Header) -> Header:
        """Complete the georeferencing of a header from the user's `pixel_size` and `crs`."""
        if header.transform is None and self.pixel_size is None:
            raise ItemError(
                f"file {header.path}",
                rule=NOT_GEOREFERENCED,
                fix=advise("set {pixel_size=<metres>} for a local grid", "add a world file (.tfw, .jgw, .pgw)"),
            )
        if header.transform is None:
            size = float(self.pixel_size or 1)
            header = replace(header, transform=Affine(size, 0, 0, 0, -size, 0), crs=None)
        if header.crs is None:
            # All pictures of a folder share one local system.
            if self.crs is None and self.local_crs is None:
                self.local_crs = _make_local_crs(header.transform)
            header = replace(header, crs=self.crs or self.local_crs)
        return header

    def _find_date(self, file: File, header: Header) -> datetime:
        """Find the acquisition time: from the user, else the tags, else a sidecar document, else the file name."""
        if specified := self.dates.lookup(file.path):
            return specified
        for tag in _ACQUISITION_TAGS:
            text = header.tags.get(tag, "")
            zone = header.tags.get("EXIF_OffsetTimeOriginal", "") if text and tag.startswith("EXIF") else ""
            # Cameras without a zone write blanks around a colon.
            if when := parse_date_tag(text + zone.strip("\0 :"), f"file {file}, tag {tag}"):
                return when
        request = self.requests.get(file.folder)
        if request is not None and (candidates := product_names.read_request_dates(request)):
            return require_unambiguous(candidates, f"file {file}", f"{request} requests a time")
        return self.dates.parse_name(file.path, file.stem)


def _make_local_crs(transform: Affine | None) -> str:
    """Define a local CRS for pictures without georeferencing, true to scale around the corner of the first."""
    x = round(transform.c, -5) if transform else 0.0
    y = round(transform.f, -5) if transform else 0.0
    crs = pyproj.CRS.from_proj4(f"+proj=tmerc +lat_0=0 +lon_0=0 +k=1 +x_0={x} +y_0={y} +datum=WGS84 +units=m")
    return str(crs.to_wkt()).replace("unknown", PICTURE_GRID, 1)


@accepts_text
def write_items(items: Iterable[pystac.Item], path: str | Path) -> AnyPath:
    """Save items as one GeoJSON file that `ogive.search(source=path)` reads back; signatures are left out.

    The items are valid STAC 1.1. No archive describes the collections of local files, so each is written to a
    document beside the file, such as `items.landsat-c2-l1.json`.

    Parameters
    ----------
    items : ItemCollection or iterable of items
    path : str or Path
        On a disk, or in a bucket that the keys for scenes may write; written atomically.

    Returns
    -------
    Path
    """
    features = [item.to_dict(transform_hrefs=False) for item in items]
    for feature in features:
        feature["stac_extensions"] = _stac_schema.list_used_extensions(feature)
        for linked in (*feature["assets"].values(), *feature["links"]):
            linked["href"] = strip_signature(linked["href"])
    _stac_schema.add_collections(features, as_path(path))
    return _stac_schema.write_json(as_path(path), {"type": "FeatureCollection", "features": features})


@accepts_text
def beyond(items: Iterable[pystac.Item], path: str | Path) -> Path | None:
    """Return the folder that `search` needs as `files=` to read these items; None if it needs none.

    Parameters
    ----------
    items : ItemCollection or iterable of items
        Symbolic links to their files are followed.
    path : str or Path
        The file in which the items are saved.
    """
    hrefs = (asset.href for item in items for asset in item.assets.values())
    folders = [Path(href).resolve().parent for href in hrefs if not is_url(href)]
    if all(folder.is_relative_to(Path(path).resolve().parent) for folder in folders):
        return None
    return Path(os.path.commonpath(folders))


def _georeferencing_error(header: Header) -> ItemError:
    return ItemError(
        f"file {header.path}",
        rule="needs a coordinate system and a transform",
        value=header.crs or "none",
        fix=advise("set {crs='EPSG:...'}", "copy the file from the product again"),
    )
