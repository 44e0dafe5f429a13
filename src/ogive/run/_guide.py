"""The text of the guide "Can I trust this map?", to which a report links each of its doubts.

Reports are read offline, so each holds the sections that it links to. `python docs/trust.py` writes docs/trust.md from
the same text, and adds the pictures. Backticks mark code, as in Markdown.
"""

from typing import NamedTuple

TITLE = "Can I trust this map?"
CONTRADICTED = "Contradicted map"
"""Key of `RunResult.notes` for a map that its shortest pairs contradict on a large part of the flow."""


class Section(NamedTuple):
    """One fault of a map: how it looks, what flags it, and what to do."""

    title: str
    looks: str
    flags: str
    remedy: str

    @property
    def anchor(self) -> str:
        """The name by which a link finds the section, in a report and in the manual."""
        return self.title.lower().replace(" ", "-")

    @property
    def paragraphs(self) -> dict[str, str]:
        """The text by its headings."""
        return {"How it looks": self.looks, "What flags it": self.flags, "What to do": self.remedy}


class Doubt(NamedTuple):
    """A statement of a report that casts doubt on its result, and the section of the guide that explains it."""

    text: str
    section: Section


ICEFALL = Section(
    "A stuck icefall",
    looks="Steep ice reads zero or has no value. Long pairs have matched standing relief: bumps that stay in place "
    "while the ice flows through them.",
    flags="Dots on the map, and `maybe_stuck` in `quality`. A run warns if this affects 5 % of the ice.",
    remedy="Add images a few weeks apart. Until then, the speed is a lower bound.",
)
OUTLET = Section(
    "A fast outlet that reads zero",
    looks="Fast ice has motionless patches, or ends abruptly. Its surface changes within weeks, so only the shortest "
    "pairs can follow it.",
    flags="A large error, and `contradicted` in `quality`. There is no flag if even the shortest pairs read zero.",
    remedy="Add images a few days apart: a cell needs three good pairs. Until then, read the speed from the shortest "
    "pairs.",
)
SHADOW = Section(
    "A moving shadow",
    looks="A gap, or false motion, follows the edge of a ridge's shadow. The edge moves with the sun.",
    flags="Nothing. If shadows also move on stable ground, the errors are widened, and the section “Accuracy” says so.",
    remedy="Prefer the mean map to single pairs. Look at the images, and list bad ones in `search.leave_out`.",
)
SNOW = Section(
    "A snowy basin",
    looks="The map has gaps, and isolated fast patches. Snow and open water have little texture to match.",
    flags="Dots, where the error is too large to tell motion from noise. Cells that were filled from their neighbours "
    "have the flag `interpolated`.",
    remedy="Do not quote dotted cells. Add images from late summer, when the most ice is bare.",
)
MARGIN = Section(
    "A false margin",
    looks="The edge is faster than the ice beside it: melting snow patches seem to move. Narrow ice can read too slow "
    "instead, because rock is matched with it.",
    flags="Nothing reliable. Only some of these patches are dotted.",
    remedy="Distrust any speed that rises towards the edge. Give current outlines in the setting `stable.ice`, and "
    "draw profiles along the centre.",
)
WINTER = Section(
    "A winter without images",
    looks="A series runs smoothly through months without images. Pairs that span the winter give only its mean speed. "
    "Without such pairs, the map shows a summer speed.",
    flags="In a series, dashes and the flag `interpolated`. In the map, `seasonal` or `some_years` in `quality`.",
    remedy="Do not interpret the shape of a dashed line. Compare the same months of each year with "
    "`og.areas.change_table`.",
)
MELANGE = Section(
    "Melange",
    looks="The flow continues past the calving front. Packed icebergs match well, and can outrun the glacier.",
    flags="The flag `beyond_calving_front`, if the front is known. Otherwise a run warns if fast ice has no outline, "
    "or if the RGI says that the glacier calves.",
    remedy="Outline the glacier in the setting `stable.ice` and the water in `stable.water`, and run again.",
)
BEND = Section(
    "A striped bend",
    looks="A bend reads too slow, because chips lock on curved stripes along the flow.",
    flags="Nothing.",
    remedy="Give outlines in the setting `stable.ice`, so that strong stripes are removed. Distrust a slowdown in a "
    "bend.",
)
OFFSETS = Section(
    "Shifted images",
    looks="The whole map drifts one way, rock included.",
    flags="The title “no stable ground”, or a warning that the ground moves or drifts.",
    remedy="Include rock in the area, and outline all ice in the setting `stable.ice`.",
)
REPEATS = Section(
    "Repeated pixels",
    looks="Slow ice reads a little too slow, because the images were enlarged by nearest neighbour.",
    flags="A run warns, and the single steps refuse them.",
    remedy="Export the images at their native pixel size.",
)
SEARCH = Section(
    "Ice beyond the search",
    looks="The fastest ice is missing or too slow.",
    flags="A warning, and `peak_on_rim_of_search_window`.",
    remedy="Use shorter pairs, or a larger search range.",
)
ERRORS = Section(
    "Errors that are too small",
    looks="Pairs disagree by more than their errors.",
    flags="The run widens them, and says so under “Accuracy”. Its checks miss a bias that affects only the ice.",
    remedy="Compare with stakes.",
)
MISSING_PARTS = Section(
    "Missing parts",
    looks="Glaciers, years or tables are absent.",
    flags="The report lists them. A region marks such glaciers `incomplete`.",
    remedy="Fix the cause and run again. Do not compare means that cover different areas.",
)
SECTIONS = (
    ICEFALL,
    OUTLET,
    SHADOW,
    SNOW,
    MARGIN,
    WINTER,
    MELANGE,
    BEND,
    OFFSETS,
    REPEATS,
    SEARCH,
    ERRORS,
    MISSING_PARTS,
)
