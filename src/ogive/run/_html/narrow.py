"""What a run did about narrow ice, in sentences for its notes."""

import numpy as np
import xarray as xr

from ... import flags
from ...core import grid as grids
from ...core import ground, provenance
from ...track import radar
from ...track._ice import AUTO, find_narrow
from .._steps.ice import find_outlines, hash_ice, load_mask, rasterize_ice
from .._steps.scenes import make_image_grid
from ..config import RunConfig
from ..report import format_value
from ..result import CHANGED_OUTLINES, NARROW


def describe_narrow_ice(config: RunConfig, raw: xr.Dataset) -> dict[str, str]:
    """Return the note on narrow ice, and one on outlines that are not those of the matches; none without chips."""
    history = provenance.read(raw)
    kernel, begun = history["kernel"], history.get("ice")
    if not kernel.get("chip"):
        return {}
    chip_px, step = int(np.min(kernel["chip"])), kernel.get("step", 1)
    cell_m = ground.pixel_size(grids.geobox_of(raw))
    narrower = f"narrower than a chip ({format_value(chip_px * cell_m / step, digits=2)} m)"
    if begun is None:
        text = f"Only square chips were matched, so ice {narrower} may read too slow."
        advice = " A new run with the kernel multipass and outlines in stable.ice matches it in strips along the flow."
        return {NARROW: text + advice * (raw.attrs.get("source") != radar.SOURCE)}

    # Without a saved mask, the cells suffice to tell whether there are outlines now.
    saved = load_mask(config.output)
    pixels = xr.Dataset(coords=grids.georeference(make_image_grid(raw, step, saved)), attrs=raw.attrs)
    ice = rasterize_ice(config, raw if saved is None else pixels)
    is_current = hash_ice(ice) == begun
    text = f"Margins were matched in strips along the flow, on cells of {format_value(cell_m, digits=2)} m."
    if begun == AUTO or find_outlines(config) is None:
        text += f" Without outlines of the ice, ice {narrower} may still read too slow"
        text += ": name them in stable.ice." if is_current else "."
    elif is_current:
        reduced = np.asarray(ice)[::2, ::2]
        share = find_narrow(reduced, chip_px / 2).sum() / max(1, reduced.sum())
        text += f" Of the outlined ice, {100 * share:.0f} % is {narrower}."
    if begun != AUTO and (cells := int(flags.has(raw["flag"], flags.TOO_NARROW).any("mid_date").sum())):
        text += (
            f" {format_value(cells * cell_m**2 / 1e6, digits=2)} km² of ice is too narrow to measure and has no "
            "velocity: no strip fits between its margins, so it needs images with finer pixels. The table of "
            "areas.glaciers names the glaciers that are mostly such ice."
        )
    if is_current:
        return {NARROW: text}
    changed = (
        f"The matches were begun {'without' if begun == AUTO else 'with other'} outlines and stay so; only the later "
        "steps use the present ones. To match again, use `ogive run --overwrite`, or overwrite=True in Python."
    )
    return {NARROW: text, CHANGED_OUTLINES: changed}
