"""The installed version. Reading it takes 20 ms, so `import ogive` leaves it to the first use."""

from importlib.metadata import version

__version__ = version("ogive")
