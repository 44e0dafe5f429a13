"""The folder of a run with the section `structure`, on a synthetic fjord."""

from pathlib import Path

import shapely

from ogive import run

from . import once
from .synthetic.calving import Fjord

FJORD = Fjord(speed=400.0, retreat=900.0)
DATES = ("2020-06-01", "2020-06-21", "2020-07-11", "2020-07-31")


def shared_fjord_run() -> Path:
    """The folder; tests that write into it take a copy."""
    with once.place("fjord-run") as folder:
        if not (folder / "result/internal/structure.json").exists():
            FJORD.write(folder / "scenes", DATES)
            FJORD.outline.to_file(folder / "ice.gpkg")
            asked = {"strain": "series", "crevassing": True, "fractures": "all", "fronts": True}
            settings = {
                "output": str(folder / "result"),
                "search": {"source": str(folder / "scenes")},
                "pairs": {"days": [15, 45]},
                "kernel": {"name": "ncc", "chip": 16, "search": 8, "step": 8},
                "stable": {"ice": str(folder / "ice.gpkg"), "buffer": 80},
                "invert": {"every": "20D"},
                "structure": asked | {"centreline": shapely.get_coordinates(FJORD.centreline.geometry).tolist()},
            }
            run.run(run.RunConfig.model_validate(settings), progress=False)
        return folder / "result"
