"""Co-register the user's own images, and save the shifts so that an update never moves an image of a stored pair."""

from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import pystac
from pydantic import TypeAdapter

from ...clean.align import align_onto, choose_reference, in_date_order, shift_item
from ...core._inputs.untrusted import wrap_parse_errors
from ...core._storage import storage_of
from ...core._storage._ledger import Ledger, is_store
from ...core._storage.paths import AnyPath, as_path, delete_file, put_file, read_file
from ...cube._io.rasters import asset_from_item
from ...errors import ItemError, ParameterError
from ...scenes import _acquisitions, _assets, sensors
from ...store._identity.scene_files import find_changed_files, local_paths, record_files, sample_size
from ...store._resume import read_scene_record
from ..config import ALIGNMENT, MATCHES, RunConfig, locate_internal


@dataclass(frozen=True)
class Shift:
    """The shift that co-registers one image."""

    east: float = 0.0
    """Shift along x [units of the image's coordinate system]."""
    north: float = 0.0
    """Shift along y, in the same units."""
    measured: bool = False
    """False if the matches on stable ground disagreed, or no stable ground was named."""
    files: dict[str, dict[str, Any]] = field(default_factory=dict)
    """Checksums of the image's files. The shift is valid only as long as these files are unchanged."""


@dataclass(frozen=True)
class Alignment:
    """The co-registration of all images of a run. It is empty if all scenes come from archives."""

    reference: str | None = None
    """Id of the image to which the others are aligned."""
    shifts: dict[str, Shift] = field(default_factory=dict)
    """The shift of each image, by its id."""


class Aligned(NamedTuple):
    """The result of co-registering the scenes of a run."""

    items: pystac.ItemCollection
    """All scenes, with their shifts applied."""
    alignment: Alignment
    """The reference and the shifts."""


def align_run(config: RunConfig, items: pystac.ItemCollection) -> Aligned:
    """Co-register all scenes of a run. A resumed run keeps the reference image that it has saved."""
    if _all_well_placed(items) or not _sort_usable_scenes(config, items):
        return Aligned(items, Alignment())
    saved = load_alignment(config.output) or Alignment()
    aligned = _align(config, items, _find_saved_reference(saved, items), {})
    if config.stable.named:
        return aligned
    return Aligned(items, aligned.alignment)


def align_update(config: RunConfig, items: pystac.ItemCollection, saved: Alignment, stored: Collection[str]) -> Aligned:
    """Apply the saved shifts to the scenes of stored pairs, and align the other scenes to them.

    Raises
    ------
    ParameterError
        The search no longer finds any of the images that the run has aligned.
    """
    if _all_well_placed(items) or not _sort_usable_scenes(config, items):
        return Aligned(items, saved)
    saved_shifts = {}
    has_stored_scene = False
    for item in _sort_usable_scenes(config, items):
        if item.id in stored or item.id == saved.reference:
            has_stored_scene = True
            shift = saved.shifts.get(item.id, Shift(measured=sensors.sensor_of(item).well_placed))
            # A file that was corrected since must not get the shift of the old one.
            if not find_changed_files(_image_paths(config, item), shift.files):
                saved_shifts[item.id] = shift
    if not has_stored_scene and any(shift.measured for shift in saved.shifts.values()):
        raise ParameterError(
            "search",
            rule="must find an image of the old pairs, to which new images are aligned",
            fix=f"include the reference {saved.reference or min(saved.shifts)}, or make a new run",
        )
    aligned = _align(config, items, _find_saved_reference(saved, items), saved_shifts)
    reference = saved.reference or aligned.alignment.reference
    return Aligned(aligned.items, Alignment(reference, saved.shifts | aligned.alignment.shifts))


def read_stored_shifts(config: RunConfig, items: pystac.ItemCollection) -> Alignment:
    """Return the shifts with which a run's scenes were matched, from the ledger. It does not name the reference."""
    record = read_scene_record(Ledger(storage_of(as_path(config.output) / MATCHES)))
    shifts = {}
    for item in _sort_usable_scenes(config, (item for item in items if item.id in record)):
        east, north = np.subtract(record[item.id]["shift"], _read_applied_shift(config, item)).tolist()
        if east or north:
            shifts[item.id] = Shift(east, north, measured=True, files=record[item.id]["files"])
    return Alignment(shifts=shifts)


def load_alignment(output: str | Path) -> Alignment | None:
    """Read the alignment that a run has saved in its folder; None if the folder lacks that file or the matches."""
    path = locate_internal(output, ALIGNMENT)
    content = read_file(path)
    if content is None or not is_store(storage_of(as_path(output) / MATCHES)):
        return None
    with wrap_parse_errors(f"file {path}", ParameterError):
        return TypeAdapter(Alignment).validate_json(content)


def save_alignment(alignment: Alignment, output: AnyPath) -> None:
    """Write the alignment into a run's folder, or delete that file if there are no shifts, as with archive scenes."""
    if alignment.shifts:
        put_file(locate_internal(output, ALIGNMENT), TypeAdapter(Alignment).dump_json(alignment, indent=2).decode())
    else:
        delete_file(locate_internal(output, ALIGNMENT))


def _find_saved_reference(saved: Alignment, items: pystac.ItemCollection) -> str | None:
    """Return the id of the saved reference image if it is still among the scenes, otherwise None."""
    ids = {item.id for item in items}
    return saved.reference if saved.reference in ids else None


def _align(
    config: RunConfig, items: Iterable[pystac.Item], reference: str | None, saved_shifts: dict[str, Shift]
) -> Aligned:
    """Co-register scenes: apply their saved shifts, and measure the missing ones if the run names outlines."""
    ordered = _sort_usable_scenes(config, items)
    shifted: dict[str, pystac.Item] = {}
    pending = []
    for item in ordered:
        if item.id in saved_shifts:
            shifted[item.id] = _apply_shift(config, item, saved_shifts[item.id])
        else:
            pending.append(item)

    # Anchors are the images to which others may be aligned: preferably those whose shift was measured.
    anchors = [item for item in shifted.values() if saved_shifts[item.id].measured]
    if not anchors:
        anchors = list(shifted.values()) if shifted else ordered
    reference_item = next((item for item in anchors if item.id == reference), None)
    if reference_item is None:
        reference_item = choose_reference(anchors)

    measured: dict[str, pystac.Item] = {}
    if config.stable.named:
        outlines = config.stable.model_dump(include={"ice", "rock", "water", "crs"})
        aligned_anchors = anchors if shifted else []
        measured = align_onto(pending, reference_item, aligned_anchors, outlines, band=config.cube.band)

    shifts = dict(saved_shifts)
    sample_bytes = sample_size(len(ordered))
    for item in pending:
        east_before, north_before = _read_applied_shift(config, item)
        east_after, north_after = _read_applied_shift(config, measured.get(item.id, item))
        shifts[item.id] = Shift(
            east=east_after - east_before,
            north=north_after - north_before,
            measured=item.id in measured,
            files=record_files(_image_paths(config, item), sample_bytes),
        )
    items_by_id = {item.id: item for item in items} | shifted | measured
    collection = pystac.ItemCollection(items_by_id.values(), clone_items=False)
    return Aligned(collection, Alignment(reference_item.id, shifts))


def _apply_shift(config: RunConfig, item: pystac.Item, shift: Shift) -> pystac.Item:
    geobox = sensors.scene_geobox(item, _band_key(config, item))
    return shift_item(item, shift.east, shift.north, geobox)


def _band_key(config: RunConfig, item: pystac.Item) -> str:
    """Return the key of the scene's asset that holds the run's band, or the first band if the run has several."""
    band = config.cube.band
    if isinstance(band, dict):
        band = band.get(sensors.sensor_of(item).name)
    elif isinstance(band, list):
        band = band[0] if band else None
    return sensors.band_asset(item, band)


def _read_applied_shift(config: RunConfig, item: pystac.Item) -> tuple[float, float]:
    """Return the shift (east, north) that the image of a scene already has [units of its coordinate system]."""
    asset_key = _assets.split_key(item, _band_key(config, item))[0]
    east, north = item.assets[asset_key].extra_fields.get(_assets.SHIFT) or (0.0, 0.0)
    return east, north


def _image_paths(config: RunConfig, item: pystac.Item) -> list[Path]:
    asset = asset_from_item(item, _band_key(config, item), partial(_acquisitions.asset_href, item))
    return list(local_paths(asset))


def _sort_usable_scenes(config: RunConfig, items: Iterable[pystac.Item]) -> list[pystac.Item]:
    """Return the scenes that have the run's band, sorted by date. `open_cube` reports the scenes that lack it."""
    usable = []
    for item in items:
        with suppress(ItemError), wrap_parse_errors(f"item {item.id!r:.80}"):
            _band_key(config, item)
            usable.append(item)
    return in_date_order(usable)


def _all_well_placed(items: Iterable[pystac.Item]) -> bool:
    return all(sensors.sensor_of(item).well_placed for item in items)
