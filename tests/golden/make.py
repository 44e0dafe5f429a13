"""Write the golden stores of the current schema: `python tests/golden/make.py`, once for each schema, never again.

A zip file holds two stores with their ledgers and, beside them, the values that went into them, as plain NumPy arrays.
`unfinished-*.zip`, made by `python tests/golden/make.py unfinished`, holds the first one as a killed run leaves it.
`python tests/golden/make.py release`, run with a release on the path, writes the names that it defines, its pickled
tasks, and stores that it left unfinished at each later step.
What is committed stays as it is: `tests/store/test_golden.py` opens, or finishes, it with every later ogive.
"""

import ast
import sys
import tempfile
import zipfile
from contextlib import suppress
from pathlib import Path

import cloudpickle
import numpy as np
import pandas as pd
import pystac
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

import ogive as og
from ogive import grid
from ogive.testing.readers import FakeReader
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


def interrupt(lazy: xr.Dataset, path: Path, blocks: int) -> None:
    """Write some blocks, and stop as a killed run does."""

    def stop(row: object) -> None:
        if row is not None and og.status(path)["done"] == blocks:
            raise KeyboardInterrupt

    with suppress(KeyboardInterrupt):
        og.write(lazy, path, progress=False, workers=1, watch=stop)


def unfinished(target: Path) -> None:
    """The velocity, interrupted after three blocks."""
    with tempfile.TemporaryDirectory() as name:
        interrupt(matches(), Path(name) / "velocity.zarr", 3)
        packed(Path(name), target)


def later_steps(velocity: xr.Dataset) -> dict[str, xr.Dataset]:
    """The lazy results that are made of a velocity and then written."""
    filtered = og.filters.fill(og.filters.outliers(og.filters.speed_limit(velocity, 2000)))
    return {"filtered": filtered, "series": og.invert(velocity, every="30D"), "mosaic": og.mosaic(velocity)}


def tasks(velocity: xr.Dataset) -> dict[str, xr.Dataset]:
    """Lazy results of all kinds, none of which reads a file."""
    cube = og.open_cube([item(date) for date in DATES[:2]], "nir", loader=FakeReader(READER.pixels))
    pairs, everywhere = og.make_pairs(cube), xr.ones_like(velocity["vx"].isel(mid_date=0, drop=True), dtype=bool)
    return {
        **later_steps(velocity),
        "matches": matches(),
        "cube in chunks": og.track(cube.chunk({"x": 48}), pairs, og.NCC(chip=16, search=10, step=8)),
        "corrected": og.correct.stable_ground(velocity, everywhere.compute()),
        "local median": og.filters.median(og.filters.local_median(velocity)),
        "vector median": og.filters.vector_median(og.filters.agreement(velocity)),
        "ticoi": og.invert(velocity, method="ticoi", every="30D"),
        "screened": og.invert(velocity, every="30D", screening=og.Screening(dt_max=12)),
    }


def names() -> str:
    """Every module of the package, and the public names that the public ones define."""
    package, lines = Path(og.__file__).parent, []
    for file in sorted(package.rglob("*.py")):
        parts = [part for part in file.relative_to(package.parent).with_suffix("").parts if part != "__init__"]
        defined = set()
        for node in [] if any(part.startswith("_") for part in parts) else ast.parse(file.read_text()).body:
            targets = [getattr(node, "target", None), *getattr(node, "targets", ())]
            words = {word.id for t in filter(None, targets) for word in ast.walk(t) if isinstance(word, ast.Name)}
            defined |= set(ast.literal_eval(node.value)) if "__all__" in words else {getattr(node, "name", "_"), *words}
        public = sorted(name for name in defined if not name.startswith("_") and name != "log")
        lines.append(" ".join([".".join(parts) + ":", *public]) + "\n")
    return "".join(lines)


def release(target: Path) -> None:
    """What programs, schedulers and folders may hold of the release that is on the path."""
    target.with_name(f"names-{grid.SCHEMA_VERSION}.txt").write_text(names())
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        interrupt(matches(), folder / "matches.zarr", 3)
        og.write(matches(), folder / "velocity.zarr", progress=False)
        for step, lazy in later_steps(og.open_velocity(folder / "velocity.zarr")).items():
            interrupt(lazy, folder / f"{step}.zarr", 1)
        in_memory = matches().compute().chunk({"mid_date": 20, "y": 8, "x": 8})
        (folder / "tasks.pickle").write_bytes(cloudpickle.dumps(tasks(in_memory)))
        packed(folder, target)


def main() -> None:
    """Both stores, computed once and written from memory, so that the arrays beside them are what was asked for."""
    kind = sys.argv[1] if sys.argv[1:] else "schema"
    target = Path(__file__).with_name(f"{kind}-{grid.SCHEMA_VERSION}.zip")
    if target.exists():
        raise SystemExit(f"{target} stays as it is")
    if kind != "schema":
        {"unfinished": unfinished, "release": release}[kind](target)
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
