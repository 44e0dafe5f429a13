"""Write the golden stores of the current schema: `python tests/golden/make.py`, once for each schema, never again.

A zip file holds two stores with their ledgers and, beside them, the values that went into them, as plain NumPy arrays.
`unfinished-*.zip`, made by `python tests/golden/make.py unfinished`, holds the first one as a killed run leaves it.
What is committed stays as it is: `tests/store/test_golden.py` opens, or finishes, it with every later ogive.
"""

import sys
import tempfile
import zipfile
from pathlib import Path

import numpy as np
import pandas as pd
import pystac
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

import ogive as og
from ogive import grid
from ogive.testing.fakes.readers import FakeReader
from support.runs import READER

GRID = GeoBox((80, 96), Affine(10, 0, 600000, 0, -10, 5100000), "EPSG:32632")
DATES = [f"{day:%Y-%m-%d}" for day in pd.date_range("2021-07-01", periods=14, freq="5D")]


def item(date: str) -> pystac.Item:
    """A scene whose pixels are those of `support.runs`."""
    stamp, extent = pd.Timestamp(date, tz="UTC"), GRID.geographic_extent
    found = pystac.Item(
        f"S2A_32TPS_{stamp:%Y%m%d}_0_L2A",
        extent.json,
        list(extent.boundingbox),
        stamp.to_pydatetime(),
        {
            "platform": "sentinel-2a",
            "constellation": "sentinel-2",
            "sat:relative_orbit": 22,
            "eo:cloud_cover": 5.0,
            "view:sun_azimuth": 150.0,
            "view:sun_elevation": 50.0,
            "proj:code": f"EPSG:{GRID.crs.epsg}",
            "s2:processing_baseline": "03.01",
        },
        collection="sentinel-2-l2a",
    )
    fields = {"proj:shape": list(GRID.shape), "proj:transform": list(GRID.affine)[:6]}
    found.add_asset("nir", pystac.Asset(f"{found.id}_nir.tif", extra_fields=fields))
    return found


def matches(**how: str) -> xr.Dataset:
    """The velocity of the golden stores, lazy."""
    cube = og.open_cube([item(date) for date in DATES], "nir", loader=FakeReader(READER.pixels))
    kernel = og.NCC(chip=16, search=10, step=8)
    return og.track(cube, og.make_pairs(cube, days=(5, 16)), kernel, tile=8, batch=20, **how)


def packed(folder: Path, target: Path) -> None:
    """All files of a folder in one."""
    with zipfile.ZipFile(target, "w", zipfile.ZIP_DEFLATED) as archive:
        for path in sorted(p for p in folder.rglob("*") if p.is_file()):
            archive.write(path, path.relative_to(folder))


def unfinished(target: Path) -> None:
    """The velocity, interrupted after three blocks."""
    with tempfile.TemporaryDirectory() as name:
        path = Path(name) / "velocity.zarr"

        def stop(row: object) -> None:
            if row is not None and og.status(path)["done"] == 3:
                raise KeyboardInterrupt

        try:
            og.write(matches(), path, progress=False, workers=1, watch=stop)
        except KeyboardInterrupt:
            packed(Path(name), target)


def main() -> None:
    """Both stores, computed once and written from memory, so that the arrays beside them are what was asked for."""
    kind = "unfinished" if "unfinished" in sys.argv else "schema"
    target = Path(__file__).with_name(f"{kind}-{grid.SCHEMA_VERSION}.zip")
    if target.exists():
        raise SystemExit(f"{target} stays as it is")
    if kind == "unfinished":
        unfinished(target)
        return
    velocity = matches()
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        og.write(velocity, folder / "velocity.zarr", progress=False)
        series = og.invert(og.open_velocity(folder / "velocity.zarr"), every="30D")
        og.write(series, folder / "series.zarr", progress=False)
        for kind, lazy in (("velocity", velocity), ("series", series)):
            values = {str(k): v.values for k, v in lazy.compute().variables.items() if v.dtype.kind != "O"}
            np.savez_compressed(folder / f"{kind}.npz", **values)
        packed(folder, target)


if __name__ == "__main__":
    main()
