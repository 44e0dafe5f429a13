"""What a store in a bucket costs beside one in a folder: `make azurite`, then `python benchmarks/to_bucket.py`."""

import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import cases
import from_files
import report
from report import Row, Table
from speed import Setting

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests"))
from support.azure import azure_container

report.FORMATS["CPU-s"] = ".2f"


def to_bucket(setting: Setting, size: int) -> Table:
    """The pair of `from_files.one_pair`, written to both in turn."""
    with from_files.scenes(setting, size) as (items, folder), azure_container() as bucket:
        places = {"folder": folder, "bucket": bucket}
        writes: dict[str, list[dict[str, float]]] = {name: [] for name in places}
        for turn in range(setting.repeats):
            for name, place in places.items():
                writes[name].append(from_files.spent(partial(from_files.stored, items, f"{place}/{turn}.zarr")))
    rows = []
    for name, turns in writes.items():
        parts = min(turns, key=lambda parts: sum(parts.values()))
        seconds = sum(parts.values())
        rows.append(Row(name, {"CPU-s": seconds} | {part: spent / seconds for part, spent in parts.items()}))
    about = f"A pair of {size} x {size} px. Azure's emulator runs in another process, whose time does not count."
    return Table("To a bucket", about, rows)


def tables(quick: bool) -> Iterator[Table]:
    """A quarter of a tile, or one block."""
    yield to_bucket(Setting(cases.pair_of("P1"), repeats=1 if quick else 3), 512 if quick else 5490)


if __name__ == "__main__":
    sys.exit(report.program(__doc__, tables, lambda _: iter(()), None))
