"""Size limits of all inputs. `python -m ogive.limits` prints the table that is in `docs/operators.md`.

Each limit is well above realistic input. With it, a file or a response that exceeds any memory ends in an error within
seconds, and not in a process that the system kills.
"""

import sys
from dataclasses import dataclass, field

from ._advice import advise
from .errors import MaskError, OgiveError, PairError, ParameterError, SearchError, StoreError


@dataclass(frozen=True)
class Limit:
    """The maximum size of one kind of input, and the fix for exceeding it.

    Parameters
    ----------
    given : str
        The input, as the table names it.
    most : int
        The maximum.
    unit : str
        The unit of `most`.
    fix : str
        Advice for a user whose input is larger.
    kind : type
        The class of the error that is raised.
    """

    given: str
    most: int
    unit: str
    fix: str
    kind: type[OgiveError] = field(default=ParameterError, repr=False)

    def check(self, size: int, what: str) -> None:
        """Refuse a size above the limit.

        Raises
        ------
        OgiveError
            An instance of `kind`.

        Examples
        --------
        >>> Limit("Cheese", 2, "wheels", "eat one").check(3, "larder")
        Traceback (most recent call last):
            ...
        ogive.errors.ParameterError: larder: must have at most 2 wheels (found 3). Fix: eat one
        """
        if size > self.most:
            raise self.kind(what, rule=f"must have at most {self.most:,} {self.unit}", value=f"{size:,}", fix=self.fix)


ITEMS = Limit(
    "STAC items of a file or a static catalog", 100_000, "scenes", "save them by area or by year", SearchError
)
ITEM_FILE = Limit("File of STAC items", 1_000_000_000, "bytes", "save them by area or by year", SearchError)
FOUND = Limit("Search in a STAC API", 50_000, "scenes", "search a smaller area or fewer years", SearchError)
UNBOUNDED = Limit(
    "Search in a STAC API without area and dates",
    1_000,
    "scenes",
    "give an area (aoi) or dates (datetime)",
    SearchError,
)
COLLECTIONS = Limit(
    "Collections of a STAC API or catalog", 20_000, "collections", "name the address of one of them", SearchError
)
ANSWER = Limit(
    "One response of a STAC server", 100_000_000, "bytes", "save the file here, and name it as the source", SearchError
)
TABLE_BYTES = Limit(
    "Tables of stakes, positions or points, a file", 100_000_000, "bytes", "split it by station or year"
)
TABLE_COLUMNS = Limit("Tables, columns", 1_000, "columns", "save only the columns that are needed")
TABLE_LINE = Limit("Tables, a line", 100_000, "characters", "delete columns of long texts")
YAML_FILE = Limit(
    "Run files and catalogs", 1_000_000, "bytes", "save an outline as a file of its own, and write its name here"
)
YAML_DEPTH = Limit("Run files and catalogs, nesting", 50, "levels", "write names and values, not documents")
AREA_TEXT = Limit(
    "Areas, typed or pasted", 10_000_000, "characters", "save the outline as a file, and give its name", SearchError
)
AREA_VERTICES = Limit(
    "Files of outlines", 20_000_000, "vertices", "save only the glaciers that are needed", SearchError
)
PAIRS = Limit(
    "Pairs of scenes", 2_000_000, "pairs", "shorten days, set max_per_scene, or make pairs of each area", PairError
)
FOLDER = Limit("Folder of scenes", 500_000, "files", "name the folder that the scenes are in", SearchError)
DOCUMENT = Limit(
    "Metadata beside images, a file", 100_000_000, "bytes", advise("leave it out, and pass {dates=}"), SearchError
)
ELEVATIONS = Limit(
    "Elevations below a grid",
    5_000_000_000,
    "pixels",
    "make them coarser first: gdalwarp -tr 10 10 -r average",
    MaskError,
)
DRAWN = Limit(
    "Outlines drawn on a map of the explorer", 2_000, "outlines", "zoom in: of more in view the largest are drawn"
)

STORE = Limit(
    "Velocity stores and cubes, to be opened", 2_000_000, "pairs", "take fewer years, or cut it into areas", StoreError
)

LIMITS = (
    ITEMS,
    ITEM_FILE,
    FOUND,
    UNBOUNDED,
    COLLECTIONS,
    ANSWER,
    FOLDER,
    DOCUMENT,
    PAIRS,
    TABLE_BYTES,
    TABLE_COLUMNS,
    TABLE_LINE,
    YAML_FILE,
    YAML_DEPTH,
    AREA_TEXT,
    AREA_VERTICES,
    STORE,
    ELEVATIONS,
    DRAWN,
)
"""All limits, in the order of the table."""


def table() -> str:
    """Format the limits as a Markdown table."""
    rows = [f"| {limit.given} | {limit.most:,} {limit.unit} | {limit.fix} |" for limit in LIMITS]
    return "\n".join(["| input | at most | if there is more |", "|---|---:|---|", *rows])


if __name__ == "__main__":
    sys.stdout.write(f"{table()}\n")
