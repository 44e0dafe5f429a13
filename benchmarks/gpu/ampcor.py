"""NCC beside PyCuAmpcor on the same card: one pair, chips of 32 px, search 8, step 8.

The pair is the truth case P1, four times along each axis. Both programs begin with raw files of float32 in memory
(/dev/shm), and ogive's time includes its filter. PyCuAmpcor has no filter, so it is also given the images with
ogive's high-pass, for free. It runs with several settings; the table has its fastest and its most exact. Errors are
those of the first copy of P1, at least 72 px from its edges.
"""

import sys
import tempfile
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ogive.kernels import enhance
from support.synthetic.pairs import TruthPair, truth_pair

from . import LEFT_OUT
from .common import REHEARSES, USUAL, open_device, report, time_best

COPIES, EDGE_PX = 4, 72
_QUICK = {"corrSurfaceZoomInWindow": 8, "rawDataOversamplingFactor": 1}
_LARGE_CHUNKS = {"numberWindowDownInChunk": 32, "numberWindowAcrossInChunk": 64}
SETTINGS: dict[str, dict[str, Any]] = {
    "defaults": {},
    "large chunks": _LARGE_CHUNKS,
    "steps of 1/128 px": {"corrSurfaceOverSamplingFactor": 64},
    "steps of 1/16 px": _QUICK,
    "steps of 1/16 px, large chunks": _QUICK | _LARGE_CHUNKS,
    "steps of 1/16 px, large chunks, no FFT": _QUICK | _LARGE_CHUNKS | {"algorithm": "time"},
}


def score(pair: TruthPair, vectors: NDArray[Any], seconds: float) -> dict[str, float]:
    """Return the speed, the RMSE of a component without errors beyond 1 px, and the share of all others."""
    centres = USUAL.halo() + USUAL.step * np.arange(vectors.shape[1]) + (USUAL.step - 1) / 2
    inside = (centres > EDGE_PX) & (centres < len(pair.image1) - EDGE_PX)
    errors = vectors[:, inside][:, :, inside] - pair.displacement(centres[inside, None], centres[None, inside])
    is_near = np.hypot(*errors) < 1
    return {
        "million vectors/s": vectors[0].size / seconds / 1e6,
        "RMSE [px]": float(np.sqrt(np.mean(errors[:, is_near] ** 2))),
        "share within 1 px": float(is_near.mean()),
    }


def run_ogive(files: list[Path], side: int) -> NDArray[Any]:
    """Return the vectors (2, ny, nx)."""
    valid = np.ones((side, side), np.bool_)
    windows = {k: (np.memmap(file, np.float32, "r", shape=valid.shape), valid) for k, file in enumerate(files)}
    found = USUAL.match_on_gpu(windows, [[(0, 1)]], [None])
    return np.concatenate([found["dy"], found["dx"]])


def run_ampcor(files: list[Path], side: int, settings: dict[str, Any]) -> NDArray[Any]:
    """Return the vectors (2, ny, nx) at the same places."""
    import pycuampcor

    pycuampcor.set_log_level("warning")
    cells = (side - 2 * USUAL.halo()) // USUAL.step
    options: dict[str, Any] = {"nStreams": 2, **settings}
    for role, file in zip(("reference", "secondary"), files, strict=True):
        options |= {f"{role}ImageName": file, f"{role}ImageDataType": "float32"}
        options |= {f"{role}ImageHeight": side, f"{role}ImageWidth": side}
    for axis, extent in (("Down", "Height"), ("Across", "Width")):
        options |= {f"windowSize{extent}": USUAL.chip, f"halfSearchRange{axis}": USUAL.search}
        options |= {f"skipSample{axis}": USUAL.step, f"numberWindow{axis}": cells}
        options[f"referenceStartPixel{axis}Static"] = USUAL.halo() + (USUAL.step - USUAL.chips[0]) // 2
    for output in ("offset", "grossOffset", "snr", "cov", "peakValue"):
        options[f"{output}ImageName"] = files[0].with_name(f"{output}.bip")
    pycuampcor.PyCuAmpcor(**options).runAmpcor()
    return np.moveaxis(np.fromfile(options["offsetImageName"], np.float32).reshape(cells, cells, 2), 2, 0)


def main() -> None:
    """Time and score both programs."""
    if REHEARSES or find_spec("pycuampcor") is None:
        print("needs a card, and pycuampcor 2.3")
        sys.exit(LEFT_OUT)
    open_device()
    pair = truth_pair("P1")
    raw = [np.tile(image, (COPIES, COPIES)).astype(np.float32) for image in (pair.image1, pair.image2)]
    # PyCuAmpcor takes absolute values, so the filtered images get a level.
    filtered = [enhance.high_pass(image, np.isfinite(image))[0] + image.mean() for image in raw]
    side, theirs = len(raw[0]), {}
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        files = [Path(folder, f"{k}.raw") for k in range(2)]
        for kind, images, names in (("high-pass", filtered, SETTINGS), ("raw", raw, ["defaults"])):
            for image, file in zip(images, files, strict=True):
                image.tofile(file)
            for name in names:
                seconds, vectors = time_best(partial(run_ampcor, files, side, SETTINGS[name]), 2)
                theirs[f"{kind}, {name}"] = score(pair, vectors, seconds)
        seconds, vectors = time_best(partial(run_ogive, files, side))
    rows = {
        "ogive": score(pair, vectors, seconds),
        "PyCuAmpcor, fastest": max(theirs.values(), key=lambda row: row["million vectors/s"]),
        "PyCuAmpcor, most exact": min(theirs.values(), key=lambda row: row["RMSE [px]"]),
    }
    report({"PyCuAmpcor": theirs, "all": rows})
    report({f"{who}: {name}": row[name] for who, row in rows.items() for name in ("million vectors/s", "RMSE [px]")})


if __name__ == "__main__":
    main()
