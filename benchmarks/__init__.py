"""The benchmarks, by subject. Run one from the top of the source tree, as in `python -m benchmarks.maps.stakes`."""

import sys
from pathlib import Path

# They share the folder of real data, servers and synthetic worlds with the tests, in `support`.
sys.path.append(str(Path(__file__).resolve().parents[1] / "tests"))
