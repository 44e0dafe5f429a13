"""What the provenance of a dataset says about its correction by stable ground."""

from .core.provenance import Correction as Correction
from .core.provenance import correction as correction
