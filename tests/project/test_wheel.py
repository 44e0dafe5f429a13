"""The wheel as a user gets it: built, looked into, installed into empty environments, and used from elsewhere.

One environment has the lowest version of every package that pyproject.toml allows, the other the newest versions that
the newest Python of this machine gets.
"""

import ast
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from packaging.version import Version

from support import ROOT
from support.errors import MissingError

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]

PANGEO = """
affine 2.4.0, cloudpickle 3.1.2, dask 2026.1.1, distributed 2026.1.1, geopandas 1.1.2, intake 2.0.8, jinja2 3.1.6,
matplotlib 3.10.8, numba 0.63.1, numpy 2.3.5, obstore 0.8.2, odc-geo 0.5.0, odc-stac 0.5.2, pandas 2.3.3,
pyarrow 22.0.0, pydantic 2.12.5, pyogrio 0.12.1, pyproj 3.7.2, pystac 1.14.3, pystac-client 0.9.0, pyyaml 6.0.3,
rasterio 1.5.0, requests 2.32.5, rich 14.3.1, rioxarray 0.21.0, scipy 1.17.0, shapely 2.1.2, typer 0.21.1,
pooch 1.8.2, urllib3 2.6.3, xarray 2025.12.0, zarr 3.1.5
"""
"""What the image pangeo-notebook of January 2026 has of the packages that ogive needs."""
CRYOCLOUD = """
affine 2.4.0, bokeh 3.9.0, cloudpickle 3.1.2, dask 2026.3.0, distributed 2026.3.0, geopandas 1.1.3, intake 2.0.9,
jinja2 3.1.6, matplotlib 3.10.9, numba 0.65.1, numcodecs 0.15.1, numpy 2.4.3, pandas 2.3.3, pooch 1.9.0, pyarrow 21.0.0,
pydantic 2.13.3, pyogrio 0.12.1, pyproj 3.7.2, pystac 1.14.3, pystac-client 0.9.0, pyyaml 6.0.3, rasterio 1.5.0,
requests 2.32.5, rich 15.0.0, rioxarray 0.22.0, scipy 1.17.1, shapely 2.1.2, urllib3 2.6.3, xarray 2026.4.0, zarr 2.18.7
"""
"""The same for CryoCloud's image of May 2026. Both have Python 3.12."""
HUBS = {"Pangeo": (PANGEO, "obstore"), "CryoCloud": (CRYOCLOUD, "zarr")}
"""The packages of each hub, and the one among them that ogive needs newer."""

QUICK = {
    "cube/test_cube.py": "window_is_the_slice or indexing or reflectance or usable_share",
    "products/test_export.py": "geotiff or netcdf_round_trip or named_points or itslive_dates",
    "run/test_report.py": "test_values",
    "store/test_store.py": "exact_to_the_microsecond or without_a_single_match",
}
"""Tests that ask much of other packages and little of the machine, for `make versions`: file -> which."""


SMOKE = """
import sys
import warnings
from pathlib import Path

warnings.filterwarnings("error", module="ogive")
import numpy as np
import xarray as xr
from typer.testing import CliRunner

import ogive as og
from ogive import catalog
from ogive.cli import app
from ogive.invert._water import Observations, Screening, find_water
from ogive.scenes.sensors import sensors
from ogive.testing.plan import WorldSpec
from ogive.testing.scenes import make_world

assert Path(og.__file__).is_relative_to(sys.prefix), og.__file__
assert set(sensors()) >= {"sentinel-2", "landsat"}
assert "earth-search" in catalog.open_catalog("stac")
card = og.kernels.FlowNet()._card
assert all(card.path.with_suffix(suffix).is_file() for suffix, _ in card.sha256), card
dates = {"start": "2022-07-01", "end": "2022-08-01"}
spec = WorldSpec(size_km=(1.2, 1.5), n_sentinel2=2, n_landsat=0, cloud=0, speed=60, **dates)
world = make_world("world", spec)
cube = og.open_cube(og.search(None, source=world.items_file))
kernel = og.NCC(chip=16, search=4, step=8)
written = []
for _ in range(2):  # the second call knows the first one's work, and changes no file
    lazy = og.track(cube, og.make_pairs(cube, days=(1, 60), same_orbit=False), kernel)
    velocity = og.open_velocity(og.write(lazy, "velocity.zarr", progress=False))
    written.append({file: file.stat().st_mtime_ns for file in Path("velocity.zarr").rglob("*") if file.is_file()})
assert written[0] == written[1]
plain, ours = (ds["vx"].load().reset_coords(drop=True) for ds in (xr.open_zarr("velocity.zarr"), velocity))
xr.testing.assert_equal(plain, ours)
valid = float(np.isfinite(velocity["vx"]).mean())
assert valid > 0.3, valid
print("valid", valid)
with xr.open_dataset(og.export.to_netcdf(velocity, "velocity.nc")) as exported:
    np.testing.assert_array_equal(exported["vx"], ours)
shifted = og.grid.geobox_of(velocity).translate_pix(*np.ones(2))
assert og.grid.geobox_of(xr.Dataset(coords=og.grid.georeference(shifted))) == shifted
# The smallest function of the inversion that extends numba, with `borrow`.
days, speed = np.arange(0.0, 200.0, 10.0), np.full((20, 1), 500.0)
assert not find_water(Observations(days, days + 10, speed, speed, speed / 10, speed / 10), Screening()).periods
for command, words in {"init run.yaml": "run.yaml", "status velocity.zarr": "1 of 1 block done"}.items():
    said = CliRunner().invoke(app, command.split())
    assert said.exit_code == 0 and words in said.output, said.output
"""


def call(*command: object, cwd: Path) -> str:
    # Nothing of the environment that runs the tests may leak in.
    clean = {k: v for k, v in os.environ.items() if k not in ("PYTHONPATH", "PYTHONHOME", "VIRTUAL_ENV")}
    done = subprocess.run(
        [str(c) for c in command], cwd=cwd, env=clean, capture_output=True, text=True, timeout=900, check=False
    )
    assert done.returncode == 0, f"{command}\n{done.stdout[-3000:]}\n{done.stderr[-3000:]}"
    return done.stdout


def find_uv() -> str:
    """Return the program uv. Unlike pip, it can install the lowest versions."""
    found = shutil.which("uv", path=str(Path(sys.executable).parent)) or shutil.which("uv")
    if found is None:
        raise MissingError("uv", rule="must be installed", fix="pip install uv")
    return found


def assert_lowest_versions(python: Path, requirements: list[str]) -> None:
    """Check that an environment has exactly the lower bound of each requirement."""
    listed = json.loads(call(find_uv(), "pip", "list", "--format", "json", "--python", python, cwd=python.parent))
    installed = {canonicalize_name(package["name"]): Version(package["version"]) for package in listed}
    bounds = {
        canonicalize_name(requirement.name): Version(specifier.version)
        for requirement in map(Requirement, requirements)
        for specifier in requirement.specifier
        if specifier.operator == ">="
    }
    assert len(bounds) > 30
    assert {name: installed[name] for name in bounds} == bounds


def newest_python() -> str:
    """The newest Python of this machine, of those that the project names; else the one that runs the tests."""
    versions = [c.split()[-1] for c in PROJECT["classifiers"] if " Python :: 3." in c]
    for version in reversed(versions):
        name = f"python{version}"
        for path in (shutil.which(name), *sorted(Path.home().glob(f".pyenv/versions/{version}.*/bin/{name}"))):
            # A shim may stand for a Python that is not there.
            if path and subprocess.run([path, "-c", "import ssl"], capture_output=True, check=False).returncode == 0:
                return str(path)
    return sys.executable


def read_image(hub: str) -> dict[str, str]:
    return dict(entry.split() for entry in HUBS[hub][0].replace("\n", " ").split(", "))


@pytest.mark.parametrize("hub", HUBS)
def test_a_hub_keeps_its_packages_but_for_one(hub: str) -> None:
    image = read_image(hub)
    listed = map(Requirement, PROJECT["dependencies"])
    needed = [r for r in listed if r.marker is None or r.marker.evaluate({"sys_platform": "linux"})]
    assert [r.name for r in needed if r.name in image and image[r.name] not in r.specifier] == [HUBS[hub][1]]


@pytest.mark.long
@pytest.mark.parametrize("hub", HUBS)
def test_the_line_of_the_manual_resolves_beside_the_packages_of_a_hub(hub: str, tmp_path: Path) -> None:
    section = (ROOT / "docs" / "install.md").read_text().partition("## On a hub")[2]
    (extra,) = re.findall(r'^pip install "\.\[(\w+)\]"$', section, re.M)
    image = read_image(hub)
    del image[HUBS[hub][1]]
    if hub == "Pangeo":
        del image["rioxarray"]  # on PyPI, 0.21.0 refuses the image's own xarray, so pip replaces one of the two
    kept = [f"{name}=={version}" for name, version in image.items()]
    (tmp_path / "kept.txt").write_text("\n".join(kept))
    options = ["--extra", extra, "--constraint", "kept.txt", "--python-version", "3.12", "--python", sys.executable]
    resolved = call(find_uv(), "pip", "compile", ROOT / "pyproject.toml", *options, cwd=tmp_path).split()
    assert set(kept) <= set(resolved)
    assert {"mgrs", "odc-stac", "typer", "dask-gateway"} <= {line.partition("==")[0] for line in resolved}


@pytest.mark.long
def test_every_dependency_is_imported() -> None:
    imported = ""
    for path in (ROOT / "src" / "ogive").rglob("*.py"):
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.Import):
                imported += "".join(f" {alias.name}." for alias in node.names)
            elif isinstance(node, ast.ImportFrom) and not node.level:
                imported += "".join(f" {node.module}.{alias.name}." for alias in node.names)
    called = {"odc-stac": "odc.stac", "odc-geo": "odc.geo", "pyyaml": "yaml"}
    names = [canonicalize_name(Requirement(line).name) for line in PROJECT["dependencies"]]
    assert [n for n in names if f" {called.get(n, n.replace('-', '_'))}." not in imported] == []


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    out = tmp_path_factory.mktemp("dist")
    installer = ["--installer", "uv"] if shutil.which("uv") else []
    call(sys.executable, "-m", "build", "--wheel", *installer, "--outdir", out, ROOT, cwd=out)
    (found,) = out.glob("*.whl")
    return found


@pytest.fixture
def home() -> Iterator[Path]:
    """For an environment, on the disk of this one: there uv links packages, which it would copy into memory."""
    with tempfile.TemporaryDirectory(dir=ROOT, prefix=".venv-") as folder:
        yield Path(folder, "venv")


@pytest.mark.slow
def test_wheel_holds_everything(wheel: Path) -> None:
    names = set(zipfile.ZipFile(wheel).namelist())
    source = ROOT / "src" / "ogive"
    wanted = {
        f"ogive/{p.relative_to(source).as_posix()}"
        for p in source.rglob("*")
        if p.is_file() and "__pycache__" not in p.parts
    }
    wanted |= {
        f"ogive/catalogs/{p.relative_to(ROOT / 'catalogs').as_posix()}" for p in (ROOT / "catalogs").rglob("*.yaml")
    }
    assert {"ogive/py.typed", "ogive/run/_html/report.html.j2", "ogive/catalogs/stac.yaml"} <= wanted
    assert wanted <= names
    # And nothing else: no tests, no caches, no notes.
    assert all(n in wanted or ".dist-info/" in n for n in names), sorted(names - wanted)
    metadata = zipfile.ZipFile(wheel).read(next(n for n in names if n.endswith("METADATA"))).decode()
    assert "License-Expression: BSD-3-Clause" in metadata
    assert any(n.endswith("licenses/LICENSE") for n in names)


@pytest.mark.long
@pytest.mark.parametrize("versions", ["lowest", "newest"])
def test_wheel_works_in_an_empty_environment(
    wheel: Path, home: Path, tmp_path: Path, versions: str, capsys: pytest.CaptureFixture[str]
) -> None:
    elsewhere = tmp_path / "elsewhere"
    elsewhere.mkdir()
    python, tool = home / "bin" / "python", find_uv()
    source = newest_python() if versions == "newest" else sys.executable
    with capsys.disabled():
        print(f"\n{versions} versions: with {source}")  # noqa: T201
    tools = [t for t in PROJECT["optional-dependencies"]["test"] if t.startswith(("pytest>", "hypothesis>"))]
    call(tool, "venv", "--quiet", "--python", source, home, cwd=elsewhere)
    install = [tool, "pip", "install", "--quiet", "--python", python, f"{wheel}[netcdf]", *tools]
    if versions == "lowest":
        # uv lowers only the packages that its command names, and not those that a wheel requires.
        requirements = PROJECT["dependencies"] + PROJECT["optional-dependencies"]["netcdf"]
        call(*install, "--resolution", "lowest-direct", *requirements, cwd=elsewhere)
        assert_lowest_versions(python, requirements)
    else:
        call(*install, cwd=elsewhere)
    assert "valid" in call(python, "-c", SMOKE, cwd=elsewhere)
    command = home / "bin" / "ogive"
    assert "Glacier velocity" in call(command, "--help", cwd=elsewhere)
    assert "source: earth-search" in (elsewhere / "run.yaml").read_text()
    chosen = " or ".join(f"({Path(file).name} and ({which}))" for file, which in QUICK.items())
    # stackstac holds pandas below 3, and is not installed here.
    which = [*(ROOT / "tests" / file for file in QUICK), "-k", f"({chosen}) and not stackstac"]
    done = call(python, "-m", "pytest", "-q", "-p", "no:cacheprovider", "--rootdir", ROOT, *which, cwd=elsewhere)
    assert int(re.findall(r"(\d+) passed", done)[-1]) >= 20, done
