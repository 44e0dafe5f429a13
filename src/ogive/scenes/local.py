"""Image files on disk -> STAC items, so that they enter the same pipeline as scenes of an archive.

    files ─► what their makers' names and documents say (`_products`) ─► their headers (`_headers`)
          ─► masks, angles and heights are set aside (`_layers`), bands are named (`_band_names`)
          ─► dates, where nobody has said them yet (`_dates`)
          ─► files of one moment and place are one item (`_gather`)

What cannot be taken is listed with its reason, and the rest is taken. Of pixels only the corners are read.
"""

import logging
import os
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any

import pyproj
import pystac
import rasterio
from affine import Affine

from ..core._inputs.arguments import accepts_text
from ..core._inputs.untrusted import understood, unsigned
from ..errors import ItemError, OgiveError, ParameterError, Quoted, SearchError, listed
from . import _acquisitions, _assets, _stac_schema
from ._files import layers, product_names
from ._files import mtl as _mtl
from ._files.band_names import bands_of
from ._files.dates import Dates, one, tagged
from ._files.dimap import Dimap
from ._files.grouping import Image, gathered, on_one_map
from ._files.headers import Header, header_of
from ._files.listing import File, Folder
from ._files.product_names import Recording
from ._files.radar import radar_items
from ._progress import Progress

log = logging.getLogger("ogive")
LEFT_OUT = "ogive:left_out"
"""Where a collection of items keeps the files that were not taken: name -> reason."""
_TAKEN = ("EXIF_DateTimeOriginal", "ACQUISITIONDATETIME", "DATE_ACQUIRED", "ACQUISITION_DATE", "acquisition_date")
"""Tags that say when an image was taken; the usual tag of a TIFF says when it was saved."""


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
    band : str or sequence of str, optional
        Common names of bands that files do not name: one for files of one band (default: `nir` for Sentinel-2, else
        `pan`), or all of a file in their order (`["blue", "green", "red", "nir"]`).
    relative_orbit : int, optional
        Relative orbit of the Sentinel-2 files, if their names do not carry it (`_R042_`). Without it `relative_orbit`
        is unknown.
    dates : optional
        When images were taken that do not say it: a mapping of names to dates, a table with both (path), a pattern of
        `strptime` for the names (`"%d%m%Y"`), or one date for all. Default: a table in the folder whose name has
        "date" in it, then metadata, then names.
    pixel_size : float, optional
        Of pictures without a place [m]: they get a grid of their own.
    crs : optional
        Coordinate system of files that name none (`"EPSG:31254"`).

    Returns
    -------
    pystac.ItemCollection
        Sorted by date and id. Assets are keyed by common band name (files of several bands: `image`), with absolute
        paths, `proj:code`, `proj:shape` and `proj:transform`; Landsat bands carry the reflectance scale of their MTL in
        `raster:bands`. `extra_fields["ogive:left_out"]` has the files that were not taken, each with its reason, which
        the log says, too. `write_items` saves them.

    Raises
    ------
    SearchError
        No such folder, or no image in it that can be taken; the message has the first reasons.
    ItemError
        The same, where there is one reason only.
    """
    found = read_folder(folder, band=band, relative_orbit=relative_orbit, dates=dates, pixel_size=pixel_size, crs=crs)
    if left_out := found.extra_fields.get(LEFT_OUT):
        log.warning("folder %s: %d files are left out: %s", folder, len(left_out), listed(left_out.values()))
    return found


@accepts_text
def read_folder(
    folder: str | Path,
    *,
    band: str | Sequence[str] | None,
    relative_orbit: int | None,
    dates: Any,
    pixel_size: float | None,
    crs: Any,
) -> pystac.ItemCollection:
    """`local_items` for who says himself what is left out."""
    root = Path(folder)
    if not root.is_dir():
        raise SearchError(f"folder {str(folder)!r}", rule="must exist", fix="check the path")
    if pixel_size is not None and not 0 < pixel_size < 1e6:
        raise ParameterError("pixel_size", rule="must be positive [m]", value=pixel_size)
    reader = _Reader(Folder(root), root, _names(band), relative_orbit, Dates(dates, root), pixel_size, _system(crs))
    # Headers are read with the files beside them (.tfw), without a list of the whole folder for each.
    with rasterio.Env(GDAL_DISABLE_READDIR_ON_OPEN="TRUE"):
        items = reader.items()
    left_out = dict(sorted(reader.left_out.items()))
    if not items:
        _refuse(root, left_out, reader.errors)
    items.sort(key=lambda item: (item.datetime, item.id))
    return pystac.ItemCollection(items, extra_fields={LEFT_OUT: left_out} if left_out else {}, clone_items=False)


def _refuse(root: Path, left_out: Mapping[str, str], errors: Sequence[OgiveError]) -> None:
    if len(left_out) == 1 and errors:
        raise errors[-1]
    first = next(iter(left_out.values()), "")
    raise SearchError(
        f"folder {str(root)!r}",
        rule="must hold images that can be taken",
        value=Quoted(f"{len(left_out)} files that cannot, the first: {first}") if left_out else "none",
        fix="" if left_out else "name the folder that the images are in",
    )


def _names(band: str | Sequence[str] | None) -> tuple[str, ...]:
    names = band.split(",") if isinstance(band, str) else list(band or ())
    return tuple(str(name).strip() for name in names)


def _system(crs: Any) -> str | None:
    if crs is None:
        return None
    try:
        known = pyproj.CRS.from_user_input(crs)
    except pyproj.exceptions.CRSError as error:
        raise ParameterError("crs", rule="must be a coordinate system", value=crs, fix="'EPSG:32632'") from error
    return f"EPSG:{known.to_epsg()}" if known.to_epsg() else str(known.to_wkt())


class _Reader:
    """Makes the items of one folder."""

    def __init__(
        self,
        files: Folder,
        root: Path,
        bands: tuple[str, ...],
        relative_orbit: int | None,
        dates: Dates,
        pixel_size: float | None,
        crs: str | None,
    ) -> None:
        self.files, self.root, self.bands, self.relative_orbit = files, root, bands, relative_orbit
        self.dates, self.pixel_size, self.crs = dates, pixel_size, crs
        self.local: str | None = None
        self.layers: dict[File, layers.Layer] = {}
        self.left_out = dict(files.left_out)
        self.errors: list[OgiveError] = [ItemError(text) for text in files.left_out.values()]
        self.by_name = {document.name: document for document in files.documents}
        self.requests = {document.folder: document for document in files.documents if document.name == "request.json"}
        self.dimap = Dimap(files.documents)
        self.left_out |= self.dimap.left_out
        self.sun = self._tried("documents", lambda: product_names.safe_sun(files.documents)) or {}

    def _tried(self, what: Any, make: Any) -> Any:
        """What comes of a file; None, and a reason, where nothing does."""
        try:
            with understood(f"file {what}"):
                return make()
        except OgiveError as error:
            self.left_out[str(what)] = str(error)
            self.errors.append(error)
            return None

    def items(self) -> list[pystac.Item]:
        """All items that can be made."""
        items: dict[str, pystac.Item] = {}
        # 1. Radar products; Landsat, whose MTL files name their images.
        for scene, file in radar_items(self.files, self.left_out, self.layers, self._tried):
            self._add(items, scene, file)
        progress = Progress(f"folder {self.root}: %d of %d MTL files read")
        for number, mtl in enumerate(self.files.mtls):
            progress.at(number, len(self.files.mtls))
            self._add(items, self._tried(mtl, partial(_mtl.landsat_item, mtl, self.files.take(mtl))), mtl)
        # 2. All others, one by one, and then together.
        progress = Progress(f"folder {self.root}: %d of %d other images read")
        others, images = self.files.left(), list[Image]()
        for number, file in enumerate(others):
            progress.at(number, len(others))
            image = self._tried(file, partial(self._image, file))
            images += [image] if image is not None else []
        scenes = list(gathered(on_one_map(images, self.local, self.left_out), self.left_out))
        # Files of one name in several folders are told apart by their dates, so that a later one renames none.
        for form in ("%Y-%m-%d", "%H%M%S"):
            count = Counter([*items, *(made.id for made in scenes)])
            for made in scenes:
                made.id += f"_{made.datetime:{form}}" if count[made.id] > 1 else ""
        for made in scenes:
            name, number = made.id, 2
            while made.id in items:
                made.id, number = f"{name}-{number}", number + 1
            items[made.id] = made
        self._list_layers(items.values())
        # 3. One version of each acquisition.
        for name, later in _acquisitions.superseded(items.values()).items():
            rule, fix = "is there in a later collection of Landsat, too", "remove the older one"
            self.left_out[name] = str(ItemError(f"scene {name}", rule=rule, value=later, fix=fix))
            del items[name]
        return list(items.values())

    def _list_layers(self, items: Iterable[pystac.Item]) -> None:
        """List the layers as left out, but for those that a maker delivers with an image that was taken."""
        assets = (asset for made in items for asset in made.assets.values())
        taken = (File(Path(asset.href), asset.extra_fields.get(_assets.MEMBER, "")) for asset in assets)
        products = set(map(layers.product_key, taken))
        for file, layer in self.layers.items():
            if not layer.delivered or layers.product_key(file) not in products:
                self.errors.append(layer.error(file))
                self.left_out[str(file)] = str(self.errors[-1])

    def _add(self, items: dict[str, pystac.Item], made: pystac.Item | None, file: File) -> None:
        if made is not None and made.id in items:
            twin = next(iter(items[made.id].assets.values())).href
            rule, fix = "shows the same moment and place as another", "keep one of them"
            self.left_out[str(file)] = str(ItemError(f"file {file}", rule=rule, value=twin, fix=fix))
        elif made is not None:
            items[made.id] = made

    def _image(self, file: File) -> Image | None:
        """An image and what is known of it; None for what products have beside their bands."""
        recording = (
            product_names.sentinel2(file, self.relative_orbit)
            or self.dimap.of(file)
            or product_names.planet(file, self.by_name)
            or product_names.aster(file)
            or product_names.landsat(file)
        )
        if recording and any(part.endswith(".SAFE") for part in file.parts) and "IMG_DATA" not in file.parts:
            return None
        mask = layers.mask_key(file.stem) if recording else ""
        if not mask and (layer := layers.layer_named(file.stem, recording.collection if recording else "")):
            self.layers[file] = layer
            return None
        header = header_of(file.path, file.member, satellite=recording is not None, mask=bool(mask))
        if recording is not None and header.transform is not None:
            if (header.crs or self.crs) is None:
                raise _unplaced(header)
            header = replace(header, crs=header.crs or self.crs)
            recording = replace(recording, properties={**recording.properties, **self.sun.get(recording.scene, {})})
        elif mask:
            raise _unplaced(header)
        else:  # an image of unknown origin, or a picture of a scene
            header = self._placed(header)
            when = recording.when if recording else self._date(file, header)
            recording = Recording("ogive-images", when, properties={"platform": "image"})
        if mask:
            return Image(file, header, recording, (), mask)
        bands = bands_of(file.stem, header, recording, self.bands)
        (common, own), is_sentinel = bands[0], recording.collection.startswith("sentinel-2")
        if len(bands) > 1 or common or (own and not is_sentinel):
            return Image(file, header, recording, bands)
        return Image(file, header, recording, (("nir" if is_sentinel else "pan", own),), guessed=True)

    def _placed(self, header: Header) -> Header:
        """An image with a grid: its own, or one that the user has given."""
        if header.transform is None and self.pixel_size is None:
            raise ItemError(
                f"file {header.path}",
                rule="needs a coordinate system and a transform: it has no place on a map",
                fix="say pixel_size=<metres> for a grid of its own, or add a world file (.tfw, .jgw, .pgw)",
            )
        if header.transform is None:
            size = float(self.pixel_size or 1)
            header = replace(header, transform=Affine(size, 0, 0, 0, -size, 0), crs=None)
        if header.crs is None:
            # One for all pictures of a folder.
            if self.crs is None and self.local is None:
                self.local = _local_system(header.transform)
            header = replace(header, crs=self.crs or self.local)
        return header

    def _date(self, file: File, header: Header) -> datetime:
        """When an image was taken: as the user says, its tags, a document beside it, or its name."""
        if said := self.dates.said(file.path):
            return said
        for tag in _TAKEN:
            text = header.tags.get(tag, "")
            zone = header.tags.get("EXIF_OffsetTimeOriginal", "") if text and tag.startswith("EXIF") else ""
            # Cameras without a zone write blanks round a colon.
            if when := tagged(text + zone.strip("\0 :"), f"file {file}, tag {tag}"):
                return when
        request = self.requests.get(file.folder)
        if request is not None and (found := product_names.requested(request)):
            return one(found, f"file {file}", f"{request} asks for a time")
        return self.dates.named(file.path, file.stem)


def _local_system(transform: Affine | None) -> str:
    """A map for pictures that have a grid and no place: true in length round the corner of the first."""
    x, y = (round(value, -5) for value in (transform.c, transform.f)) if transform else (0.0, 0.0)
    crs = pyproj.CRS.from_proj4(f"+proj=tmerc +lat_0=0 +lon_0=0 +k=1 +x_0={x} +y_0={y} +datum=WGS84 +units=m")
    return str(crs.to_wkt()).replace("unknown", "grid of pictures without a place", 1)


@accepts_text
def write_items(items: Iterable[pystac.Item], path: str | Path) -> Path:
    """Save items as one GeoJSON file that `ogive.search(source=path)` reads back; signatures are left out.

    The items are valid STAC 1.1. Those of your own files name a collection that no archive describes, so it gets a
    document beside the file: `items.landsat-c2-l1.json`.

    Parameters
    ----------
    items : ItemCollection or iterable of items
    path : str or Path
        Written whole or not at all.

    Returns
    -------
    Path
    """
    features = [item.to_dict(transform_hrefs=False) for item in items]
    for feature in features:
        feature["stac_extensions"] = _stac_schema.used(feature)
        for linked in (*feature["assets"].values(), *feature["links"]):
            linked["href"] = unsigned(linked["href"])
    _stac_schema.add_collections(features, Path(path))
    return _stac_schema.replace(Path(path), {"type": "FeatureCollection", "features": features})


@accepts_text
def beyond(items: Iterable[pystac.Item], path: str | Path) -> Path | None:
    """The folder that holds the images of items, where `search` has to be told it: links on disk are followed.

    Parameters
    ----------
    items : ItemCollection or iterable of items
    path : str or Path
        The file that they are saved as.
    """
    places = [Path(asset.href).resolve().parent for item in items for asset in item.assets.values()]
    if all(place.is_relative_to(Path(path).resolve().parent) for place in places):
        return None
    return Path(os.path.commonpath(places))


@accepts_text
def read_mtl(path: str | Path) -> dict[str, str]:
    """The fields of a Landsat MTL file (text, XML or JSON), whatever its groups are called and whatever its encoding.

    Level-2 files repeat the Level-1 fields further down under the same names; the first one is that of the product.

    Examples
    --------
    >>> import tempfile
    >>> file = Path(tempfile.mkdtemp()) / "X_MTL.txt"
    >>> _ = file.write_text('GROUP = A\\n  SUN_AZIMUTH = 159.6\\n  SPACECRAFT_ID = "LANDSAT_8"\\nEND_GROUP = A\\nEND')
    >>> read_mtl(file)
    {'SUN_AZIMUTH': '159.6', 'SPACECRAFT_ID': 'LANDSAT_8'}
    """
    return _mtl.fields_of(Path(path).read_bytes(), path)


def _unplaced(header: Header) -> ItemError:
    return ItemError(
        f"file {header.path}",
        rule="needs a coordinate system and a transform",
        value=header.crs or "none",
        fix="say crs='EPSG:...', or copy the file from the product again",
    )
