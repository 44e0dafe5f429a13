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
    looks="Steep ice reads zero or is empty. It flows through bumps that stay in place, and long pairs match them.",
    flags="Dots, and `quality` bit 32, `maybe_stuck`. From 5 % of the ice on, a run warns. "
    "`stuck_count` counts the stuck pairs that were recognised and left out.",
    remedy="Add images a few weeks apart. Until then, the speed is a lower bound.",
)
OUTLET = Section(
    "A fast outlet that reads zero",
    looks="Fast ice has still patches, or ends abruptly. Its surface changes within weeks, so only the shortest pairs "
    "match it. Three of them overrule the stuck ones; fewer do not.",
    flags="A wide error, and `quality` bit 128, `contradicted`. The first lines of a run give the share. Nothing flags "
    "a cell in which even the shortest pairs stick.",
    remedy="Add images a few days apart, or finer ones. Until then, read the speed from the shortest pairs.",
)
SHADOW = Section(
    "A moving shadow",
    looks="A gap, or false motion, follows the edge of a ridge's shadow. The edge moves with the sun.",
    flags="No flag: such matches can pass every filter. If the rock shows them too, the errors of the map and the "
    "series grow, and the row “Errors” says so.",
    remedy="Prefer the mean map to single pairs. Look at the images, and name bad ones in `search.leave_out`.",
)
SNOW = Section(
    "A snowy basin",
    looks="Gaps, and fast patches that no ice flows into. Snow and open water have little to match.",
    flags="Dots, where `v_error` is too large to tell motion from noise. A cell without a good pair is empty, or takes "
    "its neighbours' value: `flag` 1024, `interpolated`.",
    remedy="Quote no dotted cell. Add images of late summer, when the most ice is bare.",
)
MARGIN = Section(
    "A false margin",
    looks="The edge is faster than the ice beside it: melting snow patches seem to move. Narrow ice can read too slow "
    "instead, because rock is matched with it.",
    flags="Nothing reliable. A fast patch may be dotted, but can also look measured.",
    remedy="Distrust any speed that rises towards the edge. Give current outlines in `stable.ice`, and draw profiles "
    "along the centre.",
)
WINTER = Section(
    "A winter without images",
    looks="A series runs smoothly through months that no image saw. Long pairs give only the mean of these months. "
    "Without them, the map shows a summer speed.",
    flags="Dashes in a series, or `flag` 8192, `gap_in_time`. In the map, `quality` bit 1, `seasonal`, "
    "which is dotted unless all cells have it. Bit 64, `some_years`, marks missing months.",
    remedy="Read no trend or peak from a dashed line. Compare years by the same months: `og.areas.change_table`.",
)
MELANGE = Section(
    "Melange",
    looks="The flow goes on past the calving front. Packed icebergs match well, and can outrun the glacier.",
    flags="No flag, until the front is known; then `beyond_calving_front`. A run warns if it is fast and has no "
    "outlines, or if the RGI says that its glacier calves.",
    remedy="Look at an image. Give the glacier in `stable.ice`, and the water in `stable.water`, even after a run.",
)
BEND = Section(
    "A striped bend",
    looks="A bend reads too slow: chips lock on curved stripes along the flow.",
    flags="On outlined ice, runs remove strong stripes. Nothing flags faint ones.",
    remedy="Give `stable.ice`. Distrust a dip in a bend.",
)
OFFSETS = Section(
    "Shifted images",
    looks="The whole map drifts one way, rock included.",
    flags="The title “no stable ground”, or a warning that ground off the outlines moves or drifts.",
    remedy="Include rock in the area, and name all ice in `stable.ice`.",
)
REPEATS = Section(
    "Repeated pixels",
    looks="Ice reads too slow. Images were enlarged by nearest neighbour, or one has two dates.",
    flags="A warning.",
    remedy="Export them with cubic resampling, and remove the copy.",
)
SEARCH = Section(
    "Ice beyond the search",
    looks="The fastest ice is empty or too slow.",
    flags="A warning, and `peak_on_rim_of_search_window`.",
    remedy="Use shorter pairs, or search further.",
)
ERRORS = Section(
    "Errors that are too small",
    looks="Pairs disagree by more than their errors.",
    flags="The row “Errors”. Its checks cannot see a bias that only ice has.",
    remedy="Multiply the errors of pairs by the factor in the report. Compare with stakes.",
)
MISSING_PARTS = Section(
    "Missing parts",
    looks="Glaciers, years or tables are absent.",
    flags="The report names each. In a region, `incomplete` marks the glaciers.",
    remedy="Mend the cause and run again; finished work is kept. Do not compare means of different ice.",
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
