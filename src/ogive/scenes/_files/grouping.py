"""Image files of one moment and place -> one item: its bands, and its files side by side."""

import re
from collections import defaultdict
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

from ...core._dates import has_time
from ...errors import ItemError
from .. import _assets, _stac_schema
from .._antimeridian import lonlat
from .._time_of_day import TIME_ERROR
from . import layers
from .headers import Header
from .listing import File
from .product_names import Recording

_MOMENT = timedelta(minutes=1)
"""Files of one overflight are closer in time."""
_SHARED = 0.5
"""Of the smaller of two files: from which part on they show the same place."""
_TILE = re.compile(r"[-_]\d{10}[-_]\d{10}$|[-_]R\d+C\d+$|[-_](?:tile|part)?[-_]?\d{1,3}[-_]\d{1,3}$", re.IGNORECASE)
"""How names of files side by side end."""
_KNOWN = {
    "coastal", "blue", "green", "red", "rededge", "yellow", "pan", "nir", "nir08", "nir09", "cirrus", "swir16",
    "swir22",
}  # fmt: skip
"""Common names that STAC has."""


@dataclass(frozen=True)
class Image:
    """An image file, and what is known of it.

    Parameters
    ----------
    file : File
    header : Header
    recording : Recording
    bands : tuple of (str, str)
        Common name and own name of each; "" where it has none.
    mask : str
        The asset key of a mask; "" for images.
    guessed : bool
        Nothing names its only band, and `bands` has the usual name.
    """

    file: File
    header: Header
    recording: Recording
    bands: tuple[tuple[str, str], ...]
    mask: str = ""
    guessed: bool = False

    @property
    def slot(self) -> str:
        """The asset key that it gets."""
        if self.mask or len(self.bands) > 1:
            return self.mask or "image"
        common, own = self.bands[0]
        return common or re.sub(r"[^a-z0-9]+", "-", own.lower()).strip("-") or "image"

    @property
    def names(self) -> tuple[str, ...]:
        """One name for each band."""
        return tuple(common or own for common, own in self.bands)

    @property
    def box(self) -> shapely.Polygon:
        """Its extent on the map."""
        return shapely.box(*self.header.grid.boundingbox)

    @property
    def pixel(self) -> float:
        """The width of a pixel."""
        return float(abs(self.header.grid.resolution.x))


def gathered(images: Iterable[Image], left_out: dict[str, str]) -> Iterator[pystac.Item]:
    """The items of some images.

    Parameters
    ----------
    images : iterable of Image
    left_out : dict of str to str
        Gets those that show what another one shows.
    """
    kinds: dict[tuple[Any, ...], list[Image]] = defaultdict(list)
    for image in sorted(images, key=lambda image: (image.recording.when, image.file)):
        about = image.recording
        kinds[about.collection, about.properties.get("platform"), about.place, image.header.crs].append(image)
    for same in kinds.values():
        for moment in _moments(same):
            for near in _neighbours(moment):
                if any(not image.mask for image in near):
                    yield _item_of(near, left_out)
                else:
                    _leave_out(near, left_out, "is a mask without its image", "put both into the folder")


def _leave_out(images: Iterable[Image], left_out: dict[str, str], rule: str, fix: str) -> None:
    for image in images:
        left_out[str(image.file)] = str(ItemError(f"file {image.file}", rule=rule, fix=fix))


def on_one_map(images: list[Image], local: str | None, left_out: dict[str, str]) -> list[Image]:
    """Images, without those that name no coordinate system where others do.

    Parameters
    ----------
    images : list of Image
    local : str, optional
        The system of pictures without a place.
    left_out : dict of str to str
        Gets those that are left out.
    """
    placed = [image for image in images if image.header.crs != local]
    if not placed or len(placed) == len(images):
        return images
    other = placed[0].header.code or "that of the others"
    unplaced = [image for image in images if image.header.crs == local]
    _leave_out(unplaced, left_out, "names no coordinate system, and others do", f"say crs={other!r}, if it is the same")
    return placed


def _moments(images: list[Image]) -> Iterator[list[Image]]:
    """Images, sorted by time, in groups of one overflight."""
    group: list[Image] = []
    for image in images:
        if group and image.recording.when - group[-1].recording.when > _MOMENT:
            yield group
            group = []
        group.append(image)
    yield group


def _neighbours(images: list[Image]) -> Iterator[list[Image]]:
    """Those that lie side by side, or on each other; two glaciers of one day are two scenes."""
    if len(images) == 1:
        yield images
        return
    boxes = [image.box for image in images]
    # With room for a missing file between two.
    wide = [box.buffer(0.6 * max(box.bounds[2] - box.bounds[0], box.bounds[3] - box.bounds[1])) for box in boxes]
    areas = shapely.get_parts(shapely.union_all(wide))
    tree = shapely.STRtree(areas)
    groups = defaultdict(list)
    for image, box in zip(images, boxes, strict=True):
        groups[int(tree.query(box.centroid, predicate="within")[0])].append(image)
    yield from groups.values()


def _is_same_place(one: shapely.Polygon, other: shapely.Polygon) -> bool:
    return bool(one.intersection(other).area > _SHARED * min(one.area, other.area))


def _with_others(images: list[Image]) -> Iterator[tuple[Image, list[Image]]]:
    """Each file with the images that show its place, itself among them."""
    boxes = [image.box for image in images]
    tree = shapely.STRtree(boxes)
    for image, box in zip(images, boxes, strict=True):
        yield image, [images[k] for k in tree.query(box) if not images[k].mask and _is_same_place(box, boxes[k])]


def _without_layers(images: list[Image], left_out: dict[str, str]) -> list[Image]:
    """The files of a scene, but for those whose name has a word for a layer that an image of the same place lacks."""
    kept = []
    for image, others in _with_others(images):
        words = layers.doubtful_words(image.file)
        plainer = [other for other in others if layers.doubtful_words(other.file) < words]
        if plainer and not image.mask:
            rule = f"is called a layer of {min(other.file for other in plainer).name}"
            _leave_out([image], left_out, rule, "rename it, if it is an image")
        else:
            kept.append(image)
    return kept


def _without_guesses(images: list[Image]) -> list[Image]:
    """The files of a scene; beside named bands, one without a name is the band to match only if it is finer."""
    return [
        replace(image, bands=(("", _ending(image, named)),))
        if image.guessed
        and (named := [other for other in others if not other.guessed])
        and image.pixel >= min(other.pixel for other in named)
        else image
        for image, others in _with_others(images)
    ]


def _ending(image: Image, others: Sequence[Image]) -> str:
    """The words of a file's name that the names of others lack."""
    taken = {word for other in others for word in re.split(r"[-_. ()]+", other.file.stem)}
    words = re.split(r"[-_. ()]+", _TILE.sub("", image.file.stem))
    return "_".join(word for word in words if word not in taken) or "unnamed"


def _slots(images: list[Image]) -> dict[str, list[Image]]:
    """The files of a scene by asset key. Files of several bands that share none get `image`, `image-2` and so on."""
    slots: dict[str, list[Image]] = {}
    groups: list[set[str]] = []
    keys = {}
    for image in sorted(images, key=lambda image: (image.pixel, "red" not in image.names, image.file)):
        if len(image.bands) > 1:
            names = set(image.names) - {""}
            number = next((n for n, group in enumerate(groups) if group & names), len(groups))
            groups += [names] if number == len(groups) else []
            keys[image.file] = f"image-{number + 1}" if number else "image"
    # The first asset gives the scene its grid, so `image` comes before `image-2`.
    for image in sorted(images, key=lambda image: keys.get(image.file, "image")):
        slots.setdefault(keys.get(image.file, image.slot), []).append(image)
    return slots


def _item_of(images: list[Image], left_out: dict[str, str]) -> pystac.Item:
    slots = _slots(_without_guesses(_without_layers(images, left_out)))
    assets: dict[str, pystac.Asset] = {}
    kept: list[Image] = []
    # Masks last: the first asset gives the scene its grid.
    for slot, candidates in sorted(slots.items(), key=lambda entry: bool(entry[1][0].mask)):
        tiles = _tiles(candidates, left_out)
        keys = [slot, *(f"{slot}_{number}" for number in range(2, len(tiles) + 1))]
        for key, tile in zip(keys, tiles, strict=True):
            assets[key] = _asset(tile)
        if len(tiles) > 1:
            assets[slot].extra_fields[_assets.PARTS] = keys[1:]
        kept += tiles
    first = kept[0].recording
    properties: dict[str, Any] = {}
    for image in reversed(kept):
        properties |= image.recording.properties
    if has_time(first.when) and first.when.astimezone(UTC).time() == time() and first.collection == "ogive-images":
        properties[TIME_ERROR] = 0.0  # a frame of a camera that was taken at midnight
    return item(_name(kept), first.when, properties, assets, first.collection)


def _tiles(images: list[Image], left_out: dict[str, str]) -> list[Image]:
    """The files of one band that lie side by side; of the same place the finest, and others are left out."""
    ordered = sorted(images, key=lambda image: (image.pixel, image.file))
    boxes = [image.box for image in ordered]
    tree = shapely.STRtree(boxes)
    kept: set[int] = set()
    for number, (image, box) in enumerate(zip(ordered, boxes, strict=True)):
        over = (k for k in sorted(kept.intersection(tree.query(box).tolist())) if _is_same_place(boxes[k], box))
        twin = next((ordered[k] for k in over if not _is_other_frame(image, ordered[k])), None)
        if twin is None and len(image.bands) > 1 and image.names != ordered[0].names:
            # A band is read by its number from all files.
            rule = f"has other bands than {ordered[0].file.name} beside it"
            _leave_out([image], left_out, rule, "give all files of a scene the same bands in the same order")
        elif twin is None:
            kept.add(number)
        elif twin.pixel == image.pixel or not image.recording.place:
            left_out[str(image.file)] = str(
                ItemError(
                    f"file {image.file}",
                    rule="shows the same moment and place as another",
                    value=str(twin.file),
                    fix="keep one of them; if their times differ, say them with dates=",
                )
            )
    return [ordered[k] for k in sorted(kept)]


def _is_other_frame(one: Image, other: Image) -> bool:
    """Whether two files are different frames of Planet. These lie askew, so their boxes overlap more than they do."""
    return one.recording.collection == "planetscope" and one.recording.scene != other.recording.scene


def _asset(image: Image) -> pystac.Asset:
    """The asset of a file, with what its reader has to know."""
    header, satellite = image.header, image.recording.collection != "ogive-images"
    extra: dict[str, Any] = {}
    several = len(image.bands) > 1
    if image.mask == "udm2":
        extra[_assets.BITS] = list(range(1, len(header.names) + 1))
    elif not image.mask:
        names = [
            {"name": own or common or str(number)} | ({"common_name": common} if common in _KNOWN else {})
            for number, (common, own) in enumerate(image.bands, 1)
        ]
        extra |= {"eo:bands": names} if several or not satellite else {}
        # Numbers of other kinds are no longer those of the product.
        if satellite and (header.dtype != "uint16" or not image.recording.scaled):
            extra |= {"raster:bands": [{"scale": 1.0, "offset": 0.0}] * len(image.bands)}
    odd = header.path.suffix.lower() not in (".tif", ".tiff", ".jp2") or header.code is None
    if not satellite or several or odd or "raster:bands" in extra:
        extra[_assets.BLANK] = header.blank
    return file_asset(header, extra)


def file_asset(header: Header, extra: Mapping[str, Any]) -> pystac.Asset:
    """An asset with the grid of its file."""
    projection = {"proj:code": header.code} if header.code else {"proj:code": None, "proj:wkt2": header.crs}
    grid = {"proj:shape": list(header.shape), "proj:transform": list(header.grid.affine)[:6]}
    kinds = {"JP2": pystac.MediaType.JPEG2000, "PNG": pystac.MediaType.PNG, "JPG": pystac.MediaType.JPEG}
    kind = kinds.get(Path(header.name).suffix.upper().lstrip(".").replace("JPEG", "JPG"), pystac.MediaType.GEOTIFF)
    member = {_assets.MEMBER: header.member} if header.member else {}
    filled = {} if header.filled is None else {_assets.FILLED: header.filled}
    return pystac.Asset(
        header.path.absolute().as_posix(),
        media_type=kind,
        roles=["data"],
        extra_fields={**projection, **grid, **member, **filled, **extra},
    )


def _name(images: Sequence[Image]) -> str:
    """The id of a scene: its maker's, or what the names of its files share."""
    if images[0].recording.scene and len(images) > 1:
        return images[0].recording.scene
    stems = [_TILE.sub("", image.file.stem) if len(images) > 1 else image.file.stem for image in images]
    shared = next(
        (stems[0][:size] for size in range(len(stems[0]), 0, -1) if all(s.startswith(stems[0][:size]) for s in stems)),
        "",
    )
    # Not in the middle of a word.
    if shared not in stems:
        shared = re.sub(r"[-_. ]*[^-_. ]*$", "", shared) if re.search(r"[-_. ]", shared) else ""
    return shared.rstrip("-_. ") or f"{images[0].recording.when:%Y-%m-%d}"


def item(
    name: str, date: Any, properties: dict[str, Any], assets: dict[str, pystac.Asset], collection: str
) -> pystac.Item:
    """An item whose footprint is that of its first asset, with all files of it."""
    first = next(iter(assets.values())).extra_fields
    grid = _assets.together(
        [
            GeoBox(
                tuple(fields["proj:shape"]),
                rasterio.Affine(*fields["proj:transform"]),
                fields["proj:code"] or fields["proj:wkt2"],
            )
            for fields in (first, *(assets[part].extra_fields for part in first.get(_assets.PARTS, ())))
        ]
    )
    footprint = lonlat(gpd.GeoSeries([grid.extent.geom], crs=str(grid.crs))).iloc[0]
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
