"""How often the checks of errors fire, on honest errors and on wrong ones: `python benchmarks/checks.py`.

Each row has many synthetic valleys with their own errors of images. "Honest" errors include those. "Halved" ones are
half of the honest ones. "Left out" states the noise of the matches alone, a third of the truth.
`series_halves` checks the errors of the series, which widens them where its pairs disagree: it should mostly pass.
"""

import argparse
from collections.abc import Callable

import pandas as pd
import xarray as xr

from ogive import validate
from ogive.run.report import to_markdown
from ogive.testing.image_errors import Valley, make_valley

CHECKS: dict[str, tuple[Callable[[Valley], validate.ErrorCheck], tuple[int, ...]]] = {
    "across_flow": (lambda valley: validate.across_flow(valley.velocity, valley.ice), (3, 5, 9, 30)),
    "images_hold_out": (lambda valley: validate.images_hold_out(valley.velocity, valley.ice, cells=50), (9, 30)),
    "series_halves": (lambda valley: validate.series_halves(valley.velocity, valley.ice, cells=50), (9, 30)),
    "ground_hold_out": (lambda valley: validate.ground_hold_out(valley.velocity, valley.rock, split=False), (2, 9)),
}
"""Each check, and the numbers of images with which it is tried."""


def halve_errors(velocity: xr.Dataset) -> xr.Dataset:
    """The same pairs with half of their errors."""
    return velocity.assign({name: velocity[name] / 2 for name in velocity.data_vars if "error" in str(name)})


def measure_rates(name: str, images: int, seeds: int) -> dict[str, object]:
    """The percentage of valleys whose errors a check calls too small or passes, and the mean honest coverage."""
    rows = []
    for seed in range(seeds):
        honest = make_valley(images, seed, offset=2.6, warp=1.1)
        cases = {
            "honest": honest,
            "halved": honest._replace(velocity=halve_errors(honest.velocity)),
            "left out": make_valley(images, seed, offset=2.6, warp=1.1, honest=False),
        }
        checks = {case: CHECKS[name][0](valley) for case, valley in cases.items()}
        fired = {f"fires: {case}": check.verdict == "too small" for case, check in checks.items()}
        passed = {
            f"passes: {case}": checks[case].verdict in ("consistent", "too large") for case in ("honest", "left out")
        }
        rows.append(fired | passed | {"inside: honest": checks["honest"].scores["coverage_95"]})
    return {"check": name, "images": images, **(100 * pd.DataFrame(rows).mean()).round(1)}


def main() -> None:
    """Print the table [%]."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=200, help="valleys for each row")
    parser.add_argument("--check", choices=list(CHECKS), action="append", help="only this one")
    arguments = parser.parse_args()
    names = arguments.check or CHECKS
    rows = [measure_rates(name, images, arguments.seeds) for name in names for images in CHECKS[name][1]]
    print(to_markdown(pd.DataFrame(rows)))


if __name__ == "__main__":
    main()
