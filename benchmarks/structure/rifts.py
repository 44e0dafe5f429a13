"""`track_rift` on synthetic rifts with exact truth: bias, RMSE, stated error, its coverage, and the valid share.

python -m benchmarks.structure.rifts [world ...] [--seeds N]
"""

import argparse
from collections.abc import Iterable
from typing import Any

import numpy as np
import pandas as pd

from ogive.structure import track_rift
from support.synthetic.rifts import Rift

WORLDS: dict[str, dict[str, Any]] = {
    "wedge": {},
    "low sun": {"sun": True},
    "noisy": {"noise": 0.03, "texture": 0.04},
    "neighbour": {"neighbour": 300.0},
    "elastic": {"taper": 0.5},
    "thin": {"opening": (30.0, 45.0)},
    "hairline": {"taper": 2.0},
}
FIRST_SEED = 200


def compare(rift: Rift, table: pd.DataFrame) -> pd.DataFrame:
    """Return the misses and the stated errors [px] of each scene, and the miss of the length in per cent."""
    truth = rift.truth()
    openings = [rift.opening_at(row.opening_x, row.opening_y, k) for k, row in enumerate(table.itertuples())]
    misses = pd.DataFrame(
        {
            "tip": np.hypot(table["tip_x"] - truth["tip_x"], table["tip_y"] - truth["tip_y"]),
            "length": table["length"] - truth["length"],
            "opening": table["opening"] - openings,
            "advance": (table["advance"] - truth["advance"]).iloc[1:],
        }
    )
    errors = table[[f"{name}_error" for name in misses]]
    return (misses.join(errors) / rift.pixel).assign(percent=100 * misses["length"] / truth["length"])


def measure(seeds: Iterable[int], **world: Any) -> pd.DataFrame:
    """Return the misses and errors of three scenes for each seed."""
    rifts = [Rift(seed, scenes=3, **world) for seed in seeds]
    return pd.concat([compare(rift, track_rift(rift.cube(), rift.point(), velocity=rift.velocity())) for rift in rifts])


def score(misses: pd.DataFrame) -> pd.DataFrame:
    """Summarise the result of `measure` by variable; the miss of a tip is a distance, and has no sign."""
    rows = {}
    for name in ("tip", "length", "opening", "advance"):
        scenes = misses.drop(0) if name == "advance" else misses
        miss, error = scenes[[name, f"{name}_error"]].dropna().T.to_numpy()
        if len(miss):
            rows[name] = {
                "mean": miss.mean(),
                "rmse": np.sqrt(np.mean(miss**2)),
                "error": np.median(error),
                "in 1 sigma": np.mean(np.abs(miss) <= error),
                "in 2 sigma": np.mean(np.abs(miss) <= 2 * error),
                "valid": len(miss) / len(scenes),
            }
    return pd.DataFrame(rows).T


def main() -> None:
    """Print the scores of each world."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("worlds", nargs="*", help=", ".join(WORLDS))
    parser.add_argument("--seeds", type=int, default=10)
    arguments = parser.parse_args()
    for name in arguments.worlds or WORLDS:
        misses = measure(range(FIRST_SEED, FIRST_SEED + arguments.seeds), **WORLDS[name])
        percent = misses["percent"]
        print(f"\n{name} [px]; length: RMSE {np.sqrt((percent**2).mean()):.1f} %, at most {percent.abs().max():.1f} %")
        print(score(misses).round(2).to_string())


if __name__ == "__main__":
    main()
