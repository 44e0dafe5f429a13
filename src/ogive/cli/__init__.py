"""The command line: a shell over the public functions.

Exit codes: 0 done, 1 failed on the way, 2 could not start (bad input, nothing was written).
"""

from ..core import registry
from ._app import app, main

registry.load("commands", "learn")  # adds its commands to `app`

__all__ = ["app", "main"]
