"""The ratios of speed that `make test` watches, in half a minute: fails if one is 20 % below that of `short.json`.

Ratios differ between kinds of processors, so the file has them for each kind; `--record` adds or renews this one's.
A busy machine spoils single timings: what has fallen is measured again, and the best counts.
"""

import argparse
import json
import sys
from dataclasses import replace
from pathlib import Path

import cases
import from_files
import numpy as np
import report
import speed
from report import DROP, RATIO
from speed import PLAIN, Entry

KEPT = Path(__file__).with_suffix(".json")
TRIES = 5
ENTRIES = [
    Entry("quadric", PLAIN),
    Entry("15 % masked", PLAIN, cloud=0.15),
    Entry("refined", replace(PLAIN, refine="translation")),
]


def ratios() -> dict[str, float]:
    """Speeds as multiples of OpenCV's loop."""
    setting = speed.Setting(cases.cut(cases.pair_of("P1"), 512), repeats=2, most=32, turn=0.15)
    measured = {row.name: row.figures[RATIO] for row in speed.measured(setting, ENTRIES) if RATIO in row.figures}
    return measured | {"files to a store": from_files.one_pair(setting, 1536).rows[0].figures[RATIO]}


def fallen(kept: dict[str, float]) -> list[str]:
    """Those of the kept ratios that no try comes near."""
    missed = list(kept)
    for _ in range(TRIES):
        measured = ratios()
        print(", ".join(f"{name} {ratio:.1f} {RATIO}" for name, ratio in measured.items()), flush=True)
        if not (missed := [name for name in missed if measured[name] < (1 - DROP) * kept[name]]):
            break
    return missed


def main() -> str | None:
    """Measure, and compare or record; returns what is wrong."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument(
        "--record", action="store_true", help="keep the medians of some runs for this kind of processor"
    )
    kept, kind = json.loads(KEPT.read_text()), "{processor}, {code for}".format(**report.machine())
    if parser.parse_args().record:
        runs = [ratios() for _ in range(TRIES)]
        kept[kind] = {name: round(float(np.median([run[name] for run in runs])), 2) for name in runs[0]}
        KEPT.write_text(json.dumps(kept, indent=1) + "\n")
    elif missed := fallen(kept.get(kind, {})):
        return f"Slower than on record for {kind}: " + ", ".join(f"{name} ({kept[kind][name]})" for name in missed)
    elif kind not in kept:
        print(f"Not compared: no ratios of {kind} are on record. `python benchmarks/short.py --record` keeps them.")
    return None


if __name__ == "__main__":
    sys.exit(main())
