"""A synthetic range on disk, with its truth."""

import json
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import pyproj
import pystac
from dask.system import CPU_COUNT
from numpy.typing import ArrayLike

from ...core._crs import get_transformer
from ...errors import ParameterError
from ...scenes._antimeridian import project_to_lonlat
from ...scenes._stac_schema import collection_link
from ..render.items import collections
from ..textures import Floats
from .flow import MARGIN_M, Flow, make_flows
from .ground import Ground
from .images import write_overpass
from .outlined import OutlinedFlow, fill_outlines
from .overpasses import Overpass, plan_overpasses
from .spec import RangeSpec

_REVISION = 1
"""Raise this when a specification gives other files than before, so that folders are rendered again."""


@dataclass(frozen=True, eq=False)
class SyntheticRange:
    """A synthetic range on disk, with its truth.

    Attributes
    ----------
    folder : Path
    items : pystac.ItemCollection
        All scenes in the order of time; absolute hrefs.
    source : Path
        The same items as one file, a source for `search`.
    outlines : Path
        GeoPackage of the glaciers.
    glaciers : geopandas.GeoDataFrame
        The same: `rgi_id` and the outline in EPSG:4326, cut at 180 degrees.
    years : tuple of int
        The years in which the summers end. A southern summer begins in December of the year before.
    spec : RangeSpec
    flows : list of Flow or OutlinedFlow
        The glaciers in the map `spec.local_crs`, in the same order, with their depths below the elevation model.
    overpasses : list of Overpass
        Times, view angles and misregistration.
    """

    folder: Path
    items: pystac.ItemCollection = field(repr=False)
    source: Path
    outlines: Path
    glaciers: gpd.GeoDataFrame = field(repr=False)
    years: tuple[int, ...]
    spec: RangeSpec
    flows: list[Flow] | list[OutlinedFlow] = field(repr=False)
    overpasses: list[Overpass] = field(repr=False)

    def velocity(self, x: ArrayLike, y: ArrayLike, crs: Any) -> tuple[Floats, Floats]:
        """Return the true velocity at points.

        Parameters
        ----------
        x, y : arrays that broadcast against each other
        crs : str, int or CRS
            Their coordinate system, a projected one.

        Returns
        -------
        vx, vy : arrays
            Metres on the ground per 365 d, along the axes of `crs`; 0 off the ice. The vector points where the ice
            moves on that map, and its length is the speed on the ground.

        Raises
        ------
        ParameterError
            `crs` is not projected.
        """
        if not pyproj.CRS.from_user_input(crs).is_projected:
            raise ParameterError("crs", rule="must be projected", value=str(crs), fix="use the UTM zone of the points")
        x, y = np.broadcast_arrays(np.asarray(x, np.float64), np.asarray(y, np.float64))
        to_local = get_transformer(crs, self.spec.local_crs)
        to_map = get_transformer(self.spec.local_crs, crs)
        east, north = to_local.transform(x.flatten(), y.flatten())
        velocity = np.zeros(x.size, complex)
        for flow in self.flows:
            left, bottom, right, top = flow.outline.buffer(10).bounds
            near = np.flatnonzero((east > left) & (east < right) & (north > bottom) & (north < top))
            vx, vy = flow.velocity(east[near], north[near])
            velocity[near] += vx + 1j * vy
        # The direction on the other map is that of a step of 2 m along the flow.
        moving = velocity != 0
        speed = np.abs(velocity[moving])
        step = velocity[moving] / speed
        points = east[moving] + 1j * north[moving]
        (x0, y0), (x1, y1) = (to_map.transform(at.real, at.imag) for at in (points - step, points + step))
        velocity[moving] = speed * np.exp(1j * np.arctan2(y1 - y0, x1 - x0))
        return velocity.real.reshape(x.shape), velocity.imag.reshape(x.shape)

    def truth(self, margin: float = MARGIN_M) -> pd.DataFrame:
        """Return the true speeds of each glacier, on a lattice of 10 m.

        Parameters
        ----------
        margin : float
            Only ice farther than this inside the outline counts [m].

        Returns
        -------
        pandas.DataFrame
            `id`, and `v_mean`, `v_median`, `v_p90` [m per 365 d]; NaN where the margin leaves no ice.
        """
        samples = (pd.Series(flow.sample_speeds(margin)) for flow in self.flows)
        rows = [(speeds.mean(), speeds.median(), speeds.quantile(0.9)) for speeds in samples]
        ids = pd.Index(self.glaciers["rgi_id"], name="id")
        return pd.DataFrame(rows, ids, ["v_mean", "v_median", "v_p90"]).reset_index()


def make_range(
    folder: str | Path, spec: RangeSpec | None = None, *, inventory: gpd.GeoDataFrame | None = None
) -> SyntheticRange:
    """Write a synthetic range into a folder, unless it is there already.

    Parameters
    ----------
    folder : path
        Created if missing; files of another range are overwritten.
    spec : RangeSpec, optional
        What it contains; default: `RangeSpec()`, which takes about a minute of CPU.
    inventory : geopandas.GeoDataFrame, optional
        Outlines of the RGI 6 or 7, with their attributes. Those under the tiles replace the glaciers of `spec`.

    Returns
    -------
    SyntheticRange

    Raises
    ------
    ParameterError
        The glaciers do not fit under the tiles.

    Examples
    --------
    >>> import tempfile
    >>> tiny = RangeSpec(glaciers=1, tiles=(1, 1), tile_size=3000, years=(2021,), overpasses=1, sensors=("sentinel-2",))
    >>> with tempfile.TemporaryDirectory() as folder:
    ...     make_range(folder, tiny).truth().round()[["id", "v_median"]].to_numpy().tolist()
    [['SYN-00001', 8.0]]
    """
    spec = spec or RangeSpec()
    folder = Path(folder).resolve()
    flows: list[Flow] | list[OutlinedFlow] = make_flows(spec) if inventory is None else fill_outlines(spec, inventory)
    overpasses = plan_overpasses(spec)
    shapes = project_to_lonlat(gpd.GeoSeries([flow.outline for flow in flows], crs=spec.local_crs))
    glaciers = gpd.GeoDataFrame({"rgi_id": [f"SYN-{k + 1:05}" for k in range(len(flows))]}, geometry=shapes)
    source = folder / "items.json"
    outlines = folder / "outlines.gpkg"
    record = folder / "range.json"
    # The record is written last. It names the folder because the hrefs do.
    areas = {} if inventory is None else {"areas": [round(flow.outline.area) for flow in flows]}
    wanted = json.dumps({"revision": _REVISION, "folder": str(folder), **asdict(spec), **areas}, default=float)
    if not (record.exists() and record.read_text(encoding="utf-8") == wanted and _is_complete(source, outlines)):
        folder.mkdir(parents=True, exist_ok=True)
        record.unlink(missing_ok=True)
        with ThreadPoolExecutor(min(4, CPU_COUNT)) as pool:
            scenes = pool.map(partial(write_overpass, folder / "scenes", Ground(spec, flows)), overpasses)
            _write_items(source, [item for items in scenes for item in items])
        outlines.unlink(missing_ok=True)
        glaciers.to_file(outlines, driver="GPKG", engine="pyogrio")
        record.write_text(wanted, encoding="utf-8")
    return SyntheticRange(folder, _read_items(source), source, outlines, glaciers, spec.years, spec, flows, overpasses)


def _read_items(source: Path) -> pystac.ItemCollection:
    return pystac.ItemCollection.from_dict(json.loads(source.read_text(encoding="utf-8")))


def _is_complete(source: Path, outlines: Path) -> bool:
    if not (source.exists() and outlines.exists()):
        return False
    return all(Path(asset.href).exists() for item in _read_items(source) for asset in item.assets.values())


def _write_items(source: Path, items: list[pystac.Item]) -> None:
    """Write the items, and beside them the collections to which they link."""
    features = [item.to_dict(include_self_link=False, transform_hrefs=False) for item in items]
    for collection in collections():
        document = source.with_name(f"{collection.id}.json")
        document.write_text(json.dumps(collection.to_dict(include_self_link=False) | {"links": []}), encoding="utf-8")
        for feature in features:
            if feature["collection"] == collection.id:
                feature["links"] = [collection_link(document)]
    source.write_text(json.dumps({"type": "FeatureCollection", "features": features}), encoding="utf-8")
