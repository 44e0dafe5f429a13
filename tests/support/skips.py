"""The last lines of `make test`: the tests that were skipped and why, from pytest's JUnit report."""

import re
import sys
import xml.etree.ElementTree as ET
from collections import defaultdict
from pathlib import Path

from . import LONG

_MAX_FILES = 3


def describe_skips(*reports: Path) -> str:
    """List each reason for a skip with its number of tests and their files, the most frequent first."""
    modules: dict[str, list[str]] = defaultdict(list)
    for case in (case for report in reports for case in ET.parse(report).iter("testcase")):
        skip = case.find("skipped")
        if skip is None or skip.get("type") == "pytest.xfail":
            continue
        # A file that is skipped as a whole has no class name, and its reason is in the text.
        module = case.get("classname", "") or case.get("name", "")
        of_file = re.search(r"Skipped: (.*)['\"]\)$", skip.text or "")
        modules[of_file[1] if of_file else skip.get("message", "")].append(module)
    lines = [f"Skipped tests: {sum(map(len, modules.values()))}"]
    for reason, names in sorted(modules.items(), key=lambda entry: -len(entry[1])):
        files = sorted(set(names))
        more = f" and {len(files) - _MAX_FILES} more files" if len(files) > _MAX_FILES else ""
        lines.append(f"{len(names):5}  {reason} ({', '.join(files[:_MAX_FILES])}{more})")
    return "\n".join(lines if LONG else [*lines, "Most tests marked `long` were left to `make long`."])


if __name__ == "__main__":
    sys.stdout.write(describe_skips(*map(Path, sys.argv[1:])) + "\n")
