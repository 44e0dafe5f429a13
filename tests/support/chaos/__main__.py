"""`PYTHONPATH=tests python -m support.chaos`."""

import sys

from . import main

sys.exit(main())
