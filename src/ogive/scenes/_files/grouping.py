"""Image files of one time and location -> one item, with their bands and adjacent tiles as assets."""

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, time, timedelta
from pathlib import Path
from typing import Any

import geopandas as gpd
import pystac
import rasterio
import shapely
from odc.geo.geobox import GeoBox
from shapely.geometry import mapping

from ..._advice import advise
from ...core._dates import has_time
from ...errors import ItemError, get_message
from .. import _assets, _stac_schema
from .._antimeridian import project_to_lonlat
from .._time_of_day import TIME_ERROR
from . import layers
from .headers import Header
from .listing import File
from .product_names import Recording

_MAX_OVERPASS_GAP = timedelta(minutes=1)
"""Files of one overpass are closer in time."""
_MIN_OVERLAP_FRACTION = 0.5
"""Two files show the same ground if they overlap by more than this fraction of the smaller one."""
_TILE_SUFFIX = re.compile(
    r"[-_]\d{10}[-_]\d{10}$|[-_]R\d+C\d+$|[-_](?:tile|part)?[-_]?\d{1,3}[-_]\d{1,3}$", re.IGNORECASE
)
"""Name endings of adjacent tiles."""
_STAC_COMMON_NAMES = {
    "coastal", "blue", "green", "red", "rededge", "yellow", "pan", "nir", "nir08", "nir09", "cirrus", "swir16",
    "swir22",
}  # fmt: skip
"""The common band names that STAC defines."""


@dataclass(frozen=True)
class Image:
    """An image file with its header, product metadata and band names.

    Parameters
    ----------
    file : File
    header : Header
    recording : Recording
    bands : tuple of (str, str)
        Common name and native name of each band; "" where one is missing.
    mask : str
        The asset key of a mask; "" for images.
    guessed : bool
        True if its only band has no name, and `bands` holds the default.
    """

    file: File
    header: Header
    recording: Recording
    bands: tuple[tuple[str, str], ...]
    mask: str = ""
    guessed: bool = False

    @property
    def asset_key(self) -> str:
        """The asset key of the file."""
        if self.mask or len(self.bands) > 1:
            return self.mask or "image"
        common, native = self.bands[0]
        return common or re.sub(r"[^a-z0-9]+", "-", native.lower()).strip("-") or "image"

    @property
    def names(self) -> tuple[str, ...]:
        """The name of each band: its common name if it has one, else its native name."""
        return tuple(common or native for common, native in self.bands)

    @property
    def box(self) -> shapely.Polygon:
        """The extent in map coordinates."""
        return shapely.box(*self.header.grid.boundingbox)

    @property
    def pixel_size(self) -> float:
        """The pixel width in map units."""
        return float(abs(self.header.grid.resolution.x))


def group_into_items(images: Iterable[Image], left_out: dict[str, str]) -> Iterator[pystac.Item]:
    """Group images into items.

    Parameters
    ----------
    images : iterable of Image
    left_out : dict of str to str
        Receives the skipped files, such as duplicates, with their reasons.
    """
    groups: dict[tuple[Any, ...], list[Image]] = defaultdict(list)
    for image in sorted(images, key=lambda image: (image.recording.when, image.file)):
        recording = image.recording
        groups[recording.collection, recording.properties.get("platform"), recording.tile, image.header.crs].append(
            image
        )
    for group in groups.values():
        for overpass in _split_overpasses(group):
            for scene in _group_adjacent(overpass):
                if any(not image.mask for image in scene):
                    yield _build_scene_item(scene, left_out)
                else:
                    _leave_out(scene, left_out, "is a mask without its image", "put both into the folder")


def _leave_out(images: Iterable[Image], left_out: dict[str, str], rule: str, fix: str) -> None:
    for image in images:
        left_out[str(image.file)] = get_message(ItemError(f"file {image.file}", rule=rule, fix=fix))


def drop_images_without_crs(images: list[Image], local_crs: str | None, left_out: dict[str, str]) -> list[Image]:
    """Drop the images without a coordinate system, if other images have one.

    Parameters
    ----------
    images : list of Image
    local_crs : str, optional
        The CRS that was assigned to pictures without georeferencing.
    left_out : dict of str to str
        Receives the skipped files with their reasons.
    """
    georeferenced = [image for image in images if image.header.crs != local_crs]
    if not georeferenced or len(georeferenced) == len(images):
        return images
    other_crs = georeferenced[0].header.code or "that of the others"
    without_crs = [image for image in images if image.header.crs == local_crs]
    _leave_out(
        without_crs,
        left_out,
        "names no coordinate system, and others do",
        advise("set {crs=$other_crs}, if it is the same", other_crs=repr(other_crs)),
    )
    return georeferenced


def _split_overpasses(images: list[Image]) -> Iterator[list[Image]]:
    """Split images that are sorted by time into overpasses."""
    group: list[Image] = []
    for image in images:
        if group and image.recording.when - group[-1].recording.when > _MAX_OVERPASS_GAP:
            yield group
            group = []
        group.append(image)
    yield group


def _group_adjacent(images: list[Image]) -> Iterator[list[Image]]:
    """Group images that are adjacent or overlap; two glaciers on one day are two scenes."""
    if len(images) == 1:
        yield images
        return
    boxes = [image.box for image in images]
    # The buffer bridges one missing tile.
    buffered = [box.buffer(0.6 * max(box.bounds[2] - box.bounds[0], box.bounds[3] - box.bounds[1])) for box in boxes]
    areas = shapely.get_parts(shapely.union_all(buffered))
    tree = shapely.STRtree(areas)
    groups = defaultdict(list)
    for image, box in zip(images, boxes, strict=True):
        groups[int(tree.query(box.centroid, predicate="within")[0])].append(image)
    yield from groups.values()


def _is_same_ground(box: shapely.Polygon, other: shapely.Polygon) -> bool:
    return bool(box.intersection(other).area > _MIN_OVERLAP_FRACTION * min(box.area, other.area))


def _pair_with_overlapping(images: list[Image]) -> Iterator[tuple[Image, list[Image]]]:
    """Yield each file with the images that cover the same ground, including itself."""
    boxes = [image.box for image in images]
    tree = shapely.STRtree(boxes)
    for image, box in zip(images, boxes, strict=True):
        yield image, [images[k] for k in tree.query(box) if not images[k].mask and _is_same_ground(box, boxes[k])]


def _drop_layers(images: list[Image], left_out: dict[str, str]) -> list[Image]:
    """Drop files whose name has a word for a layer that another image of the same ground lacks."""
    retained = []
    for image, others in _pair_with_overlapping(images):
        words = layers.ambiguous_words(image.file)
        plainer = [other for other in others if layers.ambiguous_words(other.file) < words]
        if plainer and not image.mask:
            rule = f"is called a layer of {min(other.file for other in plainer).name}"
            _leave_out([image], left_out, rule, "rename it, if it is an image")
        else:
            retained.append(image)
    return retained


def _withdraw_default_names(images: list[Image]) -> list[Image]:
    """Withdraw the default name of an unnamed band, unless it is finer than the named bands of its scene."""
    return [
        replace(image, bands=(("", _distinct_words(image, named)),))
        if image.guessed
        and (named := [other for other in others if not other.guessed])
        and image.pixel_size >= min(other.pixel_size for other in named)
        else image
        for image, others in _pair_with_overlapping(images)
    ]


def _distinct_words(image: Image, others: Sequence[Image]) -> str:
    """Name a band by the words of its file name that the other names lack."""
    other_words = {word for other in others for word in re.split(r"[-_. ()]+", other.file.stem)}
    words = re.split(r"[-_. ()]+", _TILE_SUFFIX.sub("", image.file.stem))
    return "_".join(word for word in words if word not in other_words) or "unnamed"


def _group_by_asset_key(images: list[Image]) -> dict[str, list[Image]]:
    """Group a scene's files by asset key. Multi-band files with no band in common get `image`, `image-2` and so on."""
    slots: dict[str, list[Image]] = {}
    groups: list[set[str]] = []
    keys = {}
    for image in sorted(images, key=lambda image: (image.pixel_size, "red" not in image.names, image.file)):
        if len(image.bands) > 1:
            names = set(image.names) - {""}
            number = next((n for n, group in enumerate(groups) if group & names), len(groups))
            groups += [names] if number == len(groups) else []
            keys[image.file] = f"image-{number + 1}" if number else "image"
    # The first asset gives the scene its grid, so `image` comes before `image-2`.
    for image in sorted(images, key=lambda image: keys.get(image.file, "image")):
        slots.setdefault(keys.get(image.file, image.asset_key), []).append(image)
    return slots


def _build_scene_item(images: list[Image], left_out: dict[str, str]) -> pystac.Item:
    """Build the item of one scene."""
    slots = _group_by_asset_key(_withdraw_default_names(_drop_layers(images, left_out)))
    assets: dict[str, pystac.Asset] = {}
    used: list[Image] = []
    # Masks last: the first asset gives the scene its grid.
    for slot, candidates in sorted(slots.items(), key=lambda entry: bool(entry[1][0].mask)):
        tiles = _select_tiles(candidates, left_out)
        keys = [slot, *(f"{slot}_{number}" for number in range(2, len(tiles) + 1))]
        for key, tile in zip(keys, tiles, strict=True):
            assets[key] = _image_asset(tile)
        if len(tiles) > 1:
            assets[slot].extra_fields[_assets.PARTS] = keys[1:]
        used += tiles
    first = used[0].recording
    properties: dict[str, Any] = {}
    for image in reversed(used):
        properties |= image.recording.properties
    if has_time(first.when) and first.when.astimezone(UTC).time() == time() and first.collection == "ogive-images":
        properties[TIME_ERROR] = 0.0  # a frame of a camera that was taken at midnight
    return build_item(_choose_scene_id(used), first.when, properties, assets, first.collection)


def _select_tiles(images: list[Image], left_out: dict[str, str]) -> list[Image]:
    """Select the adjacent tiles of one band; of files that cover the same ground, only the finest."""
    ordered = sorted(images, key=lambda image: (image.pixel_size, image.file))
    boxes = [image.box for image in ordered]
    tree = shapely.STRtree(boxes)
    selected: set[int] = set()
    for number, (image, box) in enumerate(zip(ordered, boxes, strict=True)):
        overlapping = (
            k for k in sorted(selected.intersection(tree.query(box).tolist())) if _is_same_ground(boxes[k], box)
        )
        duplicate = next((ordered[k] for k in overlapping if not _is_other_frame(image, ordered[k])), None)
        if duplicate is None and len(image.bands) > 1 and image.names != ordered[0].names:
            # A band is read by its number from all files.
            rule = f"has other bands than {ordered[0].file.name} beside it"
            _leave_out([image], left_out, rule, "give all files of a scene the same bands in the same order")
        elif duplicate is None:
            selected.add(number)
        elif duplicate.pixel_size == image.pixel_size or not image.recording.tile:
            left_out[str(image.file)] = str(
                ItemError(
                    f"file {image.file}",
                    rule="shows the same moment and place as another",
                    value=str(duplicate.file),
                    fix="keep one of them; " + advise("if their times differ, specify them with {dates=}"),
                )
            )
    return [ordered[k] for k in sorted(selected)]


def _is_other_frame(image: Image, other: Image) -> bool:
    """Return True for different Planet frames. These are rotated, so their boxes overlap more than their data."""
    return image.recording.collection == "planetscope" and image.recording.scene != other.recording.scene


def _image_asset(image: Image) -> pystac.Asset:
    """Build the asset of a file, with the fields that its reader needs."""
    header = image.header
    satellite = image.recording.collection != "ogive-images"
    extra: dict[str, Any] = {}
    is_multiband = len(image.bands) > 1
    if image.mask == "udm2":
        extra[_assets.BITS] = list(range(1, len(header.names) + 1))
    elif not image.mask:
        names = [
            {"name": native or common or str(number)}
            | ({"common_name": common} if common in _STAC_COMMON_NAMES else {})
            for number, (common, native) in enumerate(image.bands, 1)
        ]
        extra |= {"eo:bands": names} if is_multiband or not satellite else {}
        # Another dtype means that the values are no longer the product's DN.
        if satellite and (header.dtype != "uint16" or not image.recording.scaled):
            extra |= {"raster:bands": [{"scale": 1.0, "offset": 0.0}] * len(image.bands)}
    is_nonstandard = header.path.suffix.lower() not in (".tif", ".tiff", ".jp2") or header.code is None
    # Loaders know one nodata value: under another tag, they would resample a rim of zeros into the scene.
    has_two_fills = not image.mask and header.filled is False and header.nodata_tag not in (None, header.nodata)
    if not satellite or is_multiband or is_nonstandard or has_two_fills or "raster:bands" in extra:
        extra[_assets.NODATA] = header.nodata
    return file_asset(header, extra)


def file_asset(header: Header, extra: Mapping[str, Any]) -> pystac.Asset:
    """Build an asset with the grid of its file."""
    projection = {"proj:code": header.code} if header.code else {"proj:code": None, "proj:wkt2": header.crs}
    grid = {"proj:shape": list(header.shape), "proj:transform": list(header.grid.affine)[:6]}
    media_types = {"JP2": pystac.MediaType.JPEG2000, "PNG": pystac.MediaType.PNG, "JPG": pystac.MediaType.JPEG}
    media_type = media_types.get(
        Path(header.name).suffix.upper().lstrip(".").replace("JPEG", "JPG"), pystac.MediaType.GEOTIFF
    )
    member = {_assets.MEMBER: header.member} if header.member else {}
    filled = {} if header.filled is None else {_assets.FILLED: header.filled}
    return pystac.Asset(
        header.path.absolute().as_posix(),
        media_type=media_type,
        roles=["data"],
        extra_fields={**projection, **grid, **member, **filled, **extra},
    )


def _choose_scene_id(images: Sequence[Image]) -> str:
    """Choose the id of a scene: the provider's, else the common prefix of its file names."""
    if images[0].recording.scene and len(images) > 1:
        return images[0].recording.scene
    stems = [_TILE_SUFFIX.sub("", image.file.stem) if len(images) > 1 else image.file.stem for image in images]
    prefix = next(
        (stems[0][:size] for size in range(len(stems[0]), 0, -1) if all(s.startswith(stems[0][:size]) for s in stems)),
        "",
    )
    # Do not end in the middle of a word.
    if prefix not in stems:
        prefix = re.sub(r"[-_. ]*[^-_. ]*$", "", prefix) if re.search(r"[-_. ]", prefix) else ""
    return prefix.rstrip("-_. ") or f"{images[0].recording.when:%Y-%m-%d}"


def build_item(
    name: str, date: Any, properties: dict[str, Any], assets: dict[str, pystac.Asset], collection: str
) -> pystac.Item:
    """Build an item whose footprint is that of its first asset, including all its tiles."""
    first = next(iter(assets.values())).extra_fields
    grid = _assets.union_grid(
        [
            GeoBox(
                tuple(fields["proj:shape"]),
                rasterio.Affine(*fields["proj:transform"]),
                fields["proj:code"] or fields["proj:wkt2"],
            )
            for fields in (first, *(assets[part].extra_fields for part in first.get(_assets.PARTS, ())))
        ]
    )
    footprint = project_to_lonlat(gpd.GeoSeries([grid.extent.geom], crs=str(grid.crs))).iloc[0]
    properties |= {key: first[key] for key in ("proj:code", "proj:wkt2") if key in first}
    return pystac.Item(
        name,
        mapping(footprint),
        list(footprint.bounds),
        date,
        properties,
        stac_extensions=_stac_schema.extensions(properties, *(asset.extra_fields for asset in assets.values())),
        assets=assets,
        collection=collection,
    )


def add_with_unique_ids(items: dict[str, pystac.Item], scenes: Sequence[pystac.Item]) -> None:
    """Add scenes to `items`, and extend each id that is not unique: by the date, then the time, then a number."""
    # Files of one name in several folders get their dates as a suffix, so that adding a later one changes no id.
    for suffix_format in ("%Y-%m-%d", "%H%M%S"):
        count = Counter([*items, *(scene.id for scene in scenes)])
        for scene in scenes:
            if count[scene.id] > 1:
                scene.id += f"_{scene.datetime:{suffix_format}}"
    for scene in scenes:
        name = scene.id
        number = 2
        while scene.id in items:
            scene.id = f"{name}-{number}"
            number += 1
        items[scene.id] = scene
