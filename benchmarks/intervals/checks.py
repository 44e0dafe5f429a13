"""How often the checks of errors fire, on right errors and on wrong ones: `python -m benchmarks.intervals.checks`.

Each row has many synthetic valleys with their own errors of images. The stated errors are the right ones divided by
1, 2 or 3. For `series_halves` those of the series are divided, and for the other checks those of the pairs.
"""

import argparse
from collections import Counter
from dataclasses import replace
from typing import Any, get_args

import pandas as pd

from ogive import validate
from ogive.invert._invert import METHODS
from ogive.testing.image_errors import Valley, make_valley
from ogive.validate._error_check import Verdict
from support.markdown import to_markdown

IMAGES = {"across_flow": (3, 5, 9, 30), "images_hold_out": (9, 30), "series_halves": (9, 30), "ground_hold_out": (2, 9)}
"""The numbers of images with which each check is tried."""


def register_understating_method(divisor: int) -> str:
    """Add a method to `METHODS` that fits as the default does but divides its errors, and return its name."""
    adaptive = METHODS["adaptive"]

    def estimate(*arguments: Any, **options: Any) -> dict[str, Any]:
        series = adaptive.estimate(*arguments, **options)
        return {**series, "vx_error": series["vx_error"] / divisor, "vy_error": series["vy_error"] / divisor}

    name = f"errors divided by {divisor}"
    METHODS[name] = replace(adaptive, estimate=estimate)
    return name


def run_check(name: str, valley: Valley, divisor: int) -> validate.ErrorCheck:
    """Divide the errors that a check tests, and run it."""
    pairs = valley.velocity
    if name == "series_halves":
        return validate.series_halves(pairs, valley.ice, cells=50, method=register_understating_method(divisor))
    pairs = pairs.assign({key: pairs[key] / divisor for key in pairs.data_vars if "error" in str(key)})
    if name == "images_hold_out":
        return validate.images_hold_out(pairs, valley.ice, cells=50)
    if name == "across_flow":
        return validate.across_flow(pairs, valley.ice)
    return validate.ground_hold_out(pairs, valley.rock, split=False)


def measure_rates(name: str, images: int, divisor: int, seeds: int) -> dict[str, object]:
    """Return the percentage of valleys with each verdict, and their mean coverage."""
    checks = [run_check(name, make_valley(images, seed, offset=2.6, warp=1.1), divisor) for seed in range(seeds)]
    counts = Counter(check.verdict for check in checks)
    rates = {verdict: 100 * counts[verdict] / seeds for verdict in get_args(Verdict)}
    inside = 100 * sum(check.scores["coverage_95"] for check in checks) / seeds
    return {"check": name, "images": images, "errors divided by": divisor, **rates, "inside": inside}


def main() -> None:
    """Print the table [%]."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=200, help="valleys for each row")
    parser.add_argument("--check", choices=list(IMAGES), action="append", help="only this one")
    parser.add_argument("--divisors", type=int, nargs="+", default=[1, 2, 3], help="of the stated errors")
    arguments = parser.parse_args()
    rows = []
    for name in arguments.check or IMAGES:
        for images in IMAGES[name]:
            rows += [measure_rates(name, images, divisor, arguments.seeds) for divisor in arguments.divisors]
    print(to_markdown(pd.DataFrame(rows)))


if __name__ == "__main__":
    main()
