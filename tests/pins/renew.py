"""`make pins`: compute the cases, store those that have moved, and run the long tests of their folders."""

import logging
import os
import subprocess
import sys
import tempfile
from pathlib import Path

from support import ROOT, once

from .cases import CASES
from .values import describe_moves, find_moves, pin_result, read_pins, write_pins


def renew_pins(scratch: Path) -> list[str]:
    """Renew the pins that have moved, say how far, and return their folders of tests."""
    stored = read_pins()
    pins = {}
    folders = set()
    for name, case in CASES.items():
        old, new = stored.get(name, {}), pin_result(case(Path(tempfile.mkdtemp(dir=scratch))))
        # Within the tolerance the old figures stay, so that another processor changes no line.
        pins[name] = new if find_moves(old, new) else old
        if pins[name] is new:
            print(f"{name}\n{describe_moves(old, new)}" if old else f"{name}: new")
            if any(variable in old for variable in find_moves(old, new)):
                folders.add(f"tests/{name.rpartition('/')[0]}")
    write_pins(pins)
    return sorted(folders)


if __name__ == "__main__":
    logging.getLogger("ogive").setLevel(logging.ERROR)
    with tempfile.TemporaryDirectory() as scratch:
        os.environ[once.FOLDER] = scratch
        moved = " ".join(renew_pins(Path(scratch)))
    if not moved:
        print("No pinned value has moved.")
    else:
        print(f"The pins are renewed. To score the new values: make long TESTS='{moved}'")
        sys.exit(subprocess.call(["make", "long", f"TESTS={moved}"], cwd=ROOT))
