"""The trackers of `real_pairs.py`: each takes the two files of a pair, and gives displacements in pixels."""

import hashlib
import json
import os
import shutil
import subprocess
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import rasterio
import xarray as xr
from numpy.typing import NDArray

import ogive as og
from benchmarks.matching.real_pairs_scenes import CELL, Pair
from ogive import run
from ogive.core import grid

WORKER = Path(__file__).with_name("real_pairs_autorift.py")
ANY_BASELINE = (1, 10_000)
"""[days]"""


class Map(NamedTuple):
    """What a tracker has measured in a pair."""

    shifts: NDArray[np.complex128]
    """dx + i dy [px, y down] at the centres of every `stride`-th cell; NaN: no vector."""
    stride: int
    seconds: float
    """CPU time from the files to these numbers."""
    reading: float = 0.0
    """The part of it that the peer took to read the files."""


def default_chain(pair: Pair, folder: Path, **kernel: Any) -> Map:
    """The steps of `ogive run` without stores and report; all settings but those of `kernel` are defaults."""
    with tempfile.TemporaryDirectory() as name:
        images = _copied(pair, folder, Path(name))
        start = time.process_time()
        sections = {"search": {"source": str(images)}, "pairs": {"days": ANY_BASELINE}, "invert": None}
        config = run.RunConfig.model_validate({"output": name, "kernel": kernel, **sections})
        matches = run.prepare(config)[1].compute(scheduler="synchronous")
        run.find_and_save_ground(config, matches)
        velocity = run.correct_and_filter(config, matches).compute(scheduler="synchronous")
        seconds = time.process_time() - start
    return Map(_in_pixels(velocity, pair, folder), 1, seconds)


def from_arrays(pair: Pair, folder: Path, step: int, ice: str | None) -> Map:
    """`track` with the default kernel, timed from images in memory to unfiltered vectors. With `ice` it has strips."""
    with tempfile.TemporaryDirectory() as name:
        cube = og.open_cube(og.local_items(_copied(pair, folder, Path(name)))).load()
    planned = og.track(cube, og.make_pairs(cube, days=ANY_BASELINE), og.Multipass(step=step), ice=ice)
    start = time.process_time()
    matches = planned.compute(scheduler="synchronous")
    seconds = time.process_time() - start
    return Map(_in_pixels(matches, pair, folder), 1, seconds)


def plain_ncc(pair: Pair, folder: Path, **settings: Any) -> Map:
    """`NCC(**settings)` and `local_median`."""
    with tempfile.TemporaryDirectory() as name:
        images = _copied(pair, folder, Path(name))
        start = time.process_time()
        cube = og.open_cube(og.local_items(images))
        pairs = og.make_pairs(cube, days=ANY_BASELINE)
        matches = og.track(cube, pairs, og.NCC(**settings)).compute(scheduler="synchronous")
        velocity = og.filters.local_median(matches).compute(scheduler="synchronous")
        seconds = time.process_time() - start
    return Map(_in_pixels(velocity, pair, folder), 1, seconds)


def _copied(pair: Pair, folder: Path, scratch: Path) -> Path:
    """A folder with the two images alone."""
    (scratch / "images").mkdir()
    for file in pair.files(folder):
        shutil.copy(file, scratch / "images")
    return scratch / "images"


def _in_pixels(velocity: xr.Dataset, pair: Pair, folder: Path) -> NDArray[np.complex128]:
    """The measured vectors of a velocity at the cells of the whole image; filled ones do not count."""
    with rasterio.open(pair.files(folder)[0]) as file:
        place, (rows, columns) = file.transform, (np.arange(CELL / 2, n, CELL) for n in file.shape)
    layer = velocity.isel(mid_date=0).drop_vars("mapping")
    shifts = (layer["vx"] - 1j * layer["vy"]).where(layer["interp_mask"] == 0)
    centres = {"y": place.f + place.e * rows, "x": place.c + place.a * columns}
    shifts = shifts.reindex(centres, method="nearest", tolerance=CELL * place.a / 2)
    return shifts.to_numpy().astype(np.complex128) * pair.days / grid.YEAR_DAYS / place.a


@dataclass(frozen=True)
class AutoRift:
    """The peer, in a Python of its own. Its vectors count whether it has measured or filled them.

    Parameters
    ----------
    python : str
        Can import autoRIFT and GDAL.
    cache : Path
        Folder for its results, which are named by the images, the settings and the program that has made them.
    chips : tuple of int
    spacing : int
        Of its grid [px].
    """

    python: str
    cache: Path
    chips: tuple[int, ...] = (32, 64)
    spacing: int = 32

    def __call__(self, pair: Pair, folder: Path, again: bool = False) -> Map:
        """Track a pair, unless the result is cached; `again` ignores the cache, and times a warm process."""
        with np.load(self._result(pair, folder, again)) as result:
            seconds = float(result["seconds"]), float(result["reading"])
            return Map(result["dx"] + 1j * result["dy"], self.spacing // CELL, *seconds)

    def version(self) -> str:
        """Of autoRIFT."""
        asked = [self.python, "-c", "import autoRIFT; print(autoRIFT.__version__)"]
        return subprocess.run(asked, capture_output=True, text=True, check=True).stdout.strip()

    def _result(self, pair: Pair, folder: Path, again: bool) -> Path:
        files, settings = pair.files(folder), {"chips": self.chips, "spacing": self.spacing, "centre": CELL // 2}
        inputs = b"".join(path.read_bytes() for path in (*files, WORKER)) + repr((self.python, settings)).encode()
        result = self.cache / f"{'_'.join(pair)}_{hashlib.sha256(inputs).hexdigest()[:16]}.npz"
        if again or not result.exists():
            self.cache.mkdir(parents=True, exist_ok=True)
            unfinished = result.with_suffix(".partial.npz")
            job = {"files": [str(path) for path in files], "output": str(unfinished), **settings}
            threads = dict.fromkeys(("OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS", "NUMBA_NUM_THREADS"), "1")
            done = subprocess.run(
                [self.python, str(WORKER)],
                # The second run of a process has its libraries loaded, and replaces the result of the first.
                input=json.dumps([job, job] if again else [job]),
                capture_output=True,
                text=True,
                env=os.environ | threads,
                check=False,
            )
            if done.returncode:
                raise RuntimeError(f"autoRIFT has failed on {pair}:\n{done.stderr}")
            unfinished.replace(result)
        return result
