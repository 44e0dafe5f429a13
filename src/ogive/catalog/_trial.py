"""Archives tried, as a program: `_archives.py` tells it what to ask, it answers with a line for each query.

It ends in time whatever the archives do: a watchdog outside of the interpreter stops it, for GDAL may hold the
interpreter while it waits.
"""

import faulthandler
import json
import os
import re
import sys
import time
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import pystac
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from rasterio.errors import RasterioError

from .. import options
from ..core._inputs.urls import strip_secrets
from ..core._runtime.words import format_count
from ..cube import open_cube
from ..cube._io.assets import Asset
from ..cube._io.loaders import OdcReader
from ..cube._unreadable import unwrap_lazy
from ..scenes import sensors
from ..scenes._remote.payment import pays
from ..scenes.search import scene_table, search

WINDOW = 16
"""Pixels along a side of what is read: one block of a file at most places."""
_STEPS = 6
"""Waits for a server that the time for an archive has room for: GDAL asks again, whatever it is told."""
_LATER = "try again later, or check the network, if others fail, too"
_CAUSES = (
    (r"no scene is left", "no scene of this area and these dates", "name others with --aoi and --datetime"),
    (
        r"requester pays",
        "the requester pays for pixels, and you have not agreed to",
        'if you do: AWS_REQUEST_PAYER=requester, or open_cube(items, sign="aws-requester-pays")',
    ),
    (
        r"AWS_SECRET_ACCESS_KEY|[Cc]redentials",
        "keys are missing",
        "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to your keys for this archive; for usgs, to those of AWS",
    ),
    (
        r"code: 40[13]\b|\b40[13] Client Error|Access ?Denied|Forbidden|Unauthorized|Access Key Id|signature",
        "refused",
        "check your keys, and that your account may read this archive",
    ),
    (
        r"code: 4(?:04|10)\b|\b4(?:04|10) Client Error|does not exist|Not Found",
        "not there",
        "try other dates with --datetime; if all fail, the archive has moved: update ogive, or correct your catalog",
    ),
    (r"code: 429\b|\b429 (?:Client )?Error|code: 5\d\d\b|\b5\d\d (?:Server )?[Ee]rror", "the archive is busy", _LATER),
    (r"[Tt]imed? ?out|too slow|[Cc]onnect|resolve|reset by peer|Empty reply", "no answer", _LATER),
)
"""Patterns of error messages, each with its meaning and its fix. The first that matches is used."""


@dataclass(frozen=True)
class Once:
    """Reads a window or fails at once.

    `read` answers a broken connection with a copy of the whole file, which takes minutes and may cost; not where the
    values of the file are at fault.
    """

    def read(self, asset: Asset, window: GeoBox, resampling: str) -> NDArray[np.float32]:
        """Read the pixels with the default loader."""
        try:
            return OdcReader().read(asset, window, resampling)
        except (OSError, RuntimeError, RasterioError) as error:
            raise ValueError(str(error)) from error


def reason(error: Exception) -> str:
    """Explain an error to a user who tries an archive, with the fix if one is known.

    Examples
    --------
    >>> reason(OSError("HTTP response code: 403"))
    'refused. Fix: check your keys, and that your account may read this archive'
    """
    text = f"{error} code: {getattr(error.__cause__, 'status_code', 0)}"
    for pattern, meaning, fix in _CAUSES:
        if re.search(pattern, text):
            return f"{meaning}. Fix: {fix}"
    return " ".join(strip_secrets(f"{error}").split())


def answers(task: Mapping[str, Any], limit: float) -> list[dict[str, Any]]:
    """Try a query, and return one result for each collection in which it finds scenes.

    Whatever goes wrong is an answer, too: what an archive says can break any code, and the others are still to
    be tried.
    """
    query = task["query"]
    begun = time.monotonic()

    def answer(collection: str, works: bool, said: str) -> dict[str, Any]:
        seconds = round(time.monotonic() - begun, 1)
        return {"collection": collection, "works": works, "seconds": seconds, "said": said}

    with options.using(attempts=1, timeout=limit):  # an archive may think about a search for long
        try:
            items = search(source=task["source"], **query)
        except Exception as error:
            return [answer(query["sensor"] or "", False, f"search: {reason(error)}")]
    with options.using(attempts=1, timeout=limit / _STEPS):
        levels: dict[str, list[pystac.Item]] = {}
        for item in items:
            levels.setdefault(sensors.product_of(item).name, []).append(item)
        result = []
        for level, scenes in levels.items():
            count = format_count(len(scenes), "scene")
            try:
                result.append(answer(level, True, f"{count}; {_look(scenes, query['aoi'], task['load'])}"))
            except Exception as error:
                result.append(answer(level, False, f"{count}; pixels: {reason(error)}"))
        return result


def _look(items: list[pystac.Item], aoi: Any, load: Mapping[str, Any]) -> str:
    """Read a few pixels of the latest scene of those that cover most of the area."""
    scenes = scene_table(items, aoi).sort_values(["overlap", "datetime"])
    best = next(item for item in items if item.id == scenes["id"].iloc[-1])
    cube = open_cube([best], aoi=aoi, loader=Once(), resampling="nearest", **load)
    scene = unwrap_lazy(cube["image"].variable).scenes[0]
    asset = scene.bands[0].asset
    # Here, so that a signer that fails is no reason to fetch the whole file; it keeps its token for the next line.
    address = asset.href if scene.sign is None else scene.sign(asset.href)
    y, x = (max(0, (cube.sizes[side] - WINDOW) // 2) for side in ("y", "x"))
    cube["image"].isel(time=0, y=slice(y, y + WINDOW), x=slice(x, x + WINDOW)).load()
    return f"pixels of {best.id} read" + (
        ", for a fraction of a cent that you pay" if pays(address, scene.sign) else ""
    )


def main() -> None:
    """Do the tasks on standard input, all at once, and tell each when it is done."""
    job = json.load(sys.stdin)
    tasks = job["tasks"]
    limit = job["limit"]
    # These imports are slow, and must not count as the time of an archive.
    import odc.stac  # noqa: F401
    import pystac_client  # noqa: F401

    _tell("begun", [])
    with Path(os.devnull).open("w", encoding="utf-8") as nothing:
        faulthandler.dump_traceback_later(limit, exit=True, file=nothing)
        with ThreadPoolExecutor(len(tasks)) as pool:
            running = {pool.submit(answers, task, limit): number for number, task in enumerate(tasks)}
            for done in as_completed(running):
                _tell(running[done], done.result())
        faulthandler.cancel_dump_traceback_later()


def _tell(what: int | str, answers: list[dict[str, Any]]) -> None:
    sys.stdout.write(json.dumps([what, answers]) + "\n")
    sys.stdout.flush()


if __name__ == "__main__":
    main()
