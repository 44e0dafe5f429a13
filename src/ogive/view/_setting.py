"""What a user puts around the values of a map: the ice to clip to, outlines, and the image below."""

import math
from dataclasses import KW_ONLY, dataclass, field
from typing import Any

import geopandas as gpd
import numpy as np
import pyproj
import shapely
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from rasterio.features import geometry_mask

from .._advice import advise
from ..core import grid, ground, provenance
from ..core._inputs.numbers import check_number
from ..core._velocity import not_asked
from ..core._velocity.map_variables import GLACIER
from ..core._velocity.rock_check import STILL_GROUND
from ..cube._masks import as_shapes
from ..cube.places import read_places
from ..errors import MaskError, ParameterError
from ..products._layers import clip_mask
from ..store._run_place import read_place_name, read_scene
from ._background import read_background
from ._options import Options
from ._page import is_for_print
from .style import crs_text

_MARGIN = 0.08
"""Ground around the ice of a clipped map, as a share of its longer side."""


@dataclass(frozen=True)
class Setting:
    """The surroundings of a map on the grid `geobox`."""

    geobox: GeoBox
    _: KW_ONLY
    inside: NDArray[np.bool_] | None = None
    """Cells that are shown; None: all."""
    outlines: Any = None
    background: xr.DataArray | None = None
    opacity: float | None = None
    for_print: bool = False
    """Leave out what a caption says, and the statistics of a first look."""
    ice: NDArray[np.bool_] | None = None
    """The cells that the legend counts, as far as they are shown; None: all."""
    not_asked_share: float = 0.0
    """The share of the map, or of its clip, that the run did not match."""
    hides_not_asked: bool = False
    """Whether those cells are left out of `inside`, so that the ground shows in them."""
    options: Options = field(default_factory=dict)
    place: str = ""
    """The name of the glacier, with which the title begins."""
    rock: NDArray[np.bool_] | None = None
    """The stable ground on which a mean map was checked."""
    shows_scene: bool = False
    """Whether the background is the run's scene, for which the caller did not ask."""

    def __post_init__(self) -> None:
        _assert_same_projection(self.options.get("ax"), self.geobox)

    @property
    def window(self) -> tuple[slice, slice]:
        """Rows and columns that the figure shows."""
        if self.inside is None:
            return slice(0, self.geobox.shape.y), slice(0, self.geobox.shape.x)
        rows, columns = (np.flatnonzero(self.inside.any(axis)) for axis in (1, 0))
        margin = 1 + int(_MARGIN * max(np.ptp(rows), np.ptp(columns)))
        y, x = (
            slice(max(0, int(cells[0]) - margin), min(size, int(cells[-1]) + 1 + margin))
            for cells, size in zip((rows, columns), self.inside.shape, strict=True)
        )
        return y, x

    @property
    def frame(self) -> GeoBox:
        """The grid of `window`."""
        return self.geobox if self.inside is None else self.geobox[self.window]

    def clip_values(self, values: NDArray[Any]) -> NDArray[Any]:
        """Return values (y, x) with NaN outside the cells that are shown."""
        return values if self.inside is None else np.where(self.inside, values, np.nan)


def _assert_same_projection(ax: Any, geobox: GeoBox) -> None:
    """Refuse cartopy axes in another projection. Libraries name projections differently, so a point is compared."""
    projection = getattr(ax, "projection", None)
    if not isinstance(projection, pyproj.crs.CRS):
        return
    corner = geobox.affine.c, geobox.affine.f
    try:
        moved = pyproj.Transformer.from_crs(str(geobox.crs), projection, always_xy=True).transform(*corner)
    except pyproj.exceptions.ProjError:
        moved = math.inf, math.inf
    if math.dist(moved, corner) > abs(geobox.resolution.x):
        code = geobox.crs and geobox.crs.epsg
        if not ground.is_map(geobox):
            same = "ccrs.PlateCarree()"
        else:
            same = f"ccrs.epsg({code})" if code else "ccrs.Projection(data.odc.crs.wkt)"
        raise ParameterError(
            "ax",
            rule=f"must have the projection of the map, {crs_text(geobox)}",
            value=type(projection).__name__,
            fix=f"in Python, make the axes with `projection={same}`, or move the data to theirs with `ogive.regrid`",
        )


def read_setting(
    dataset: xr.Dataset, options: Options, *, of_flags: bool = False, opened: xr.Dataset | None = None
) -> Setting:
    """Read the keywords of `MapStyle` for the grid of a dataset.

    Without a clip, the cells that a run did not match are left out, as they are no gaps; but not from a map `of_flags`.
    `opened` is the dataset as the user gave it. If it is of a run, the run's scene is the default background, and a
    default title names its glacier.

    Raises
    ------
    ParameterError, MaskError, GridError
    """
    clip, background, opacity = (options.get(name) for name in ("clip", "background", "opacity"))
    geobox = grid.geobox_of(dataset)
    inside = None if clip is None else clip_mask(clip, dataset)
    if isinstance(background, np.ndarray) and background.shape == geobox.shape.yx:
        background = xr.DataArray(background, grid.georeference(geobox), ("y", "x"))
    frame = Setting(geobox, inside=inside).frame
    pixel = provenance.pixel_size(dataset)
    if background is None:
        image = None if opened is None else read_scene(opened)
    else:
        image = None if background is False else read_background(background, frame, pixel=pixel)
    shapes = as_shapes(options.get("outlines"), dataset)
    is_other = not_asked.read_cells(dataset)
    share = float(is_other.mean(where=True if inside is None else inside))
    is_hidden = inside is None and 0 < share < 1 and not of_flags
    has_own_title = options.get("title") is None and options.get("ax") is None
    return Setting(
        geobox,
        inside=~is_other if is_hidden else inside,
        outlines=shapes,
        background=image,
        opacity=None if opacity is None else check_number("opacity", opacity, 0, 1, "write 0.7"),
        for_print=is_for_print(options),
        ice=_find_ice(dataset, shapes, geobox),
        not_asked_share=share,
        hides_not_asked=is_hidden,
        options=options,
        place=read_place_name(opened) if opened is not None and has_own_title else "",
        rock=dataset[STILL_GROUND].values == 1 if STILL_GROUND in dataset else None,
        shows_scene=background is None and image is not None,
    )


def _find_ice(dataset: xr.Dataset, outlines: Any, geobox: GeoBox) -> NDArray[np.bool_] | None:
    """Return the cells within the outlines of a figure, or else within those of a mean map; None if there are none."""
    if outlines is not None:
        shapes = read_outlines(outlines, geobox)
        polygons = shapes[shapely.area(shapes) > 0]
        ice = geometry_mask(polygons, geobox.shape.yx, geobox.affine, invert=True) if len(polygons) else np.zeros(0)
    else:
        ice = dataset[GLACIER].values > 0 if GLACIER in dataset else np.zeros(0)
    return np.asarray(ice, np.bool_) if ice.any() else None


def read_outlines(outlines: Any, geobox: GeoBox) -> NDArray[Any]:
    """Return polygons and lines in any form of `read_places` as geometries on the map.

    Raises
    ------
    MaskError
    """
    if not isinstance(outlines, gpd.GeoDataFrame | gpd.GeoSeries):
        outlines = read_places(outlines, geobox)
    if outlines.crs is None:
        raise MaskError("outlines", rule="need a coordinate system", fix=advise("{outlines.set_crs('EPSG:...')}"))
    return np.asarray(outlines.to_crs(str(geobox.crs)).geometry.to_numpy())
