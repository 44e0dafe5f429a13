"""Each doubt of a report links to a section of the guide that the page holds, and the manual has the same text."""

import html
import re
import runpy

import numpy as np
import pytest
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

from ogive import flags
from ogive.core import grid
from ogive.core._velocity.map_variables import COARSE_STUCK, Remark
from ogive.core.provenance import Correction
from ogive.run import _guide as guide
from ogive.run import result
from ogive.run._answer import _describe_season
from ogive.run._html import doubts
from ogive.run.config import RunConfig
from ogive.run.region._report import write_report
from ogive.run.report import Chapter, Exhibit, _render_page
from support import ROOT, browser
from support.region_outputs import make_glaciers, make_grid, make_mosaic, make_units

CONFIG = RunConfig.model_validate({"search": {"source": "images"}})
WARNINGS = {
    "Warning": guide.SEARCH,
    result.REPEATED_PIXELS: guide.REPEATS,
    result.MOVING_GROUND: guide.OFFSETS,
    result.CHANGED_OUTLINES: guide.MARGIN,
    result.SQUARE_CHIPS: guide.MARGIN,
    result.STANDING_RELIEF: guide.ICEFALL,
    result.CALVING: guide.MELANGE,
    guide.CONTRADICTED: guide.OUTLET,
}


def follow_links(page, words):
    """The titles of the sections to which the first paragraph, item or caption with these words leads."""
    texts = re.findall(r"<(?:p|li|figcaption)\b.*?</(?:p|li|figcaption)>", page)
    text = next(text for text in texts if words in html.unescape(text))
    titles = dict(re.findall(r'<h3 id="(.*?)">(.*?)</h3>', page))
    return [titles[anchor] for anchor in re.findall(r'href="#(.*?)"', text)]


def assert_no_dead_link(page):
    ids = re.findall(r' id="(.*?)"', page)
    assert len(ids) == len(set(ids))
    assert set(re.findall(r'href="#(.*?)"', page)) <= set(ids)


def make_mean(**first_cell):
    """A mean map of four cells, of which the first has the given values."""
    cells = {"v": 50.0, "count": 9, "flag": 0, "quality": 0, "stuck_count": 0, "months": 0b111010000, COARSE_STUCK: 0}
    maps = {name: np.full((2, 2), value) for name, value in cells.items()}
    for name, value in first_cell.items():
        maps[name][0, 0] = value
    box = GeoBox((2, 2), Affine(100, 0, 498_000, 0, -100, 5_002_000), "EPSG:32632")
    period = {"time_coverage_start": "2018-05-01", "time_coverage_end": "2021-09-01"}
    return xr.Dataset({name: (("y", "x"), values) for name, values in maps.items()}, grid.georeference(box), period)


def test_every_warning_of_a_run_has_a_link(monkeypatch):
    assert set(result.DOUBTS) <= set(WARNINGS)
    monkeypatch.setattr("ogive.core.provenance.correction", lambda *_, **__: Correction("none"))
    notes = {topic: f"On {topic}." for topic in WARNINGS}
    chapter = Chapter("Structure", "Structure", warnings=["The fronts are missing."])
    warnings = doubts.list_warnings(make_mean(), make_mean(), notes, [chapter])
    page = _render_page("Run", [], [], provenance={}, alerts=[("Warning", doubt) for doubt in warnings])
    for topic, section in WARNINGS.items():
        assert follow_links(page, notes[topic]) == [section.title]
    assert follow_links(page, "pairs have no stable ground") == [guide.OFFSETS.title]
    assert follow_links(page, "fronts are missing") == [guide.MISSING_PARTS.title]


@pytest.mark.parametrize(
    ("cell", "words", "section"),
    [
        ({"quality": Remark.SEASONAL}, "only pairs of one season matched (mostly May, Jul-Sep)", guide.WINTER),
        ({"quality": Remark.SOME_YEARS}, "the record has a gap", guide.WINTER),
        ({"quality": Remark.MAYBE_STUCK}, "a speed near zero may be false", guide.ICEFALL),
        ({"stuck_count": 2}, "some long pairs were left out", guide.ICEFALL),
        ({COARSE_STUCK: 1}, "long pairs of coarse images", guide.ICEFALL),
        ({"flag": flags.INTERPOLATED}, "no pair was good", guide.SNOW),
    ],
)
def test_a_doubt_about_cells_has_a_link_and_the_page_no_other_section(cell, words, section):
    page = _render_page("Run", [], [("Speed", doubts.describe_map(CONFIG, make_mean(**cell)))], provenance={})
    assert follow_links(page, f"On 25 % of the area, {words}") == [section.title]
    assert page.count("<h3") == 1
    shown = html.unescape(re.sub(r"</?code>", "`", page))
    assert all(text in shown for text in section.paragraphs.values())


@pytest.mark.parametrize(("on_rock", "words"), [(None, "to its errors too"), (object(), "Do not apply that factor")])
def test_a_failed_check_says_briefly_whether_it_concerns_the_answer(monkeypatch, on_rock, words):
    monkeypatch.setattr(doubts, "read_check", lambda *_, **__: on_rock)
    (warning,) = doubts.list_warnings(make_mean(), make_mean(), {result.FAILED_CHECK: "A long text. " * 50}, [])
    assert words in warning.text
    assert len(warning.text.split()) < 40
    assert warning.section is guide.ERRORS


def test_answer_and_coverage_give_the_same_shares_of_seasonal_cells():
    mean = make_mean(quality=Remark.SEASONAL | Remark.SOME_YEARS)
    mean["quality"][0, 1] = Remark.SOME_YEARS
    mean["v"][1, 1] = np.nan
    for text in (_describe_season(mean, np.ones((2, 2), bool), "area"), doubts.summarize_map(CONFIG, mean)):
        assert re.search(r"50 % of the area[^%]*gap of over two months", text)
        assert re.search(r"25 % of the area[^%]*one season", text)


def test_one_pair_is_not_called_the_shortest_pairs():
    mean = make_mean(quality=Remark.CONTRADICTED)
    assert "the shortest pairs contradict" in doubts.summarize_map(CONFIG, mean)
    mean["count"][:] = 1
    assert "single vectors differ" in doubts.summarize_map(CONFIG, mean)


@pytest.mark.slow
def test_warnings_follow_answer_and_map_and_their_links_unfold_the_guide(tmp_path):
    alerts = [("Warning", guide.Doubt("It may calve.", guide.MELANGE))]
    page = _render_page(
        "Run", [], [], provenance={}, answer={"Speed": "9 m/yr"}, lead=Exhibit("Map", b""), alerts=alerts
    )
    assert page.index("9 m/yr") < page.index("Figure 1. Map") < page.index("It may calve")
    path = tmp_path / "report.html"
    path.write_text(page, encoding="utf-8")
    with browser.watched(path.as_uri()) as seen:
        assert not seen.page.locator("#melange").is_visible()
        seen.page.locator(".alert a").click()
        seen.page.locator("#melange").wait_for()


def test_a_page_without_a_doubt_has_no_guide():
    page = _render_page("Run", [], [("Speed", doubts.describe_map(CONFIG, make_mean()))], provenance={})
    assert "covers 100 % of the area" in page
    assert guide.TITLE not in page


@pytest.mark.slow
def test_every_doubt_of_a_region_has_a_link(tmp_path):
    speeds = {(0, 0): 10, (1, 2): 50, (1, 0): None}
    output, store = make_mosaic(tmp_path, speeds, None, pyramid=True)
    sections = {
        "Incomplete": guide.MISSING_PARTS,
        "Left out": guide.MISSING_PARTS,
        "Unreadable": guide.MISSING_PARTS,
        "Glaciers": guide.WINTER,
        "Registration": guide.OFFSETS,
    }
    notes = {heading: f"On {heading}." for heading in sections}
    write_report(output, store, make_glaciers(store, speeds), make_units(make_grid()), "Alps", notes)
    page = output.get("report.html").decode()
    assert_no_dead_link(page)
    for heading, section in sections.items():
        assert follow_links(page, notes[heading]) == [section.title]
    assert follow_links(page, "are means of a season") == [guide.WINTER.title]
    assert follow_links(page, "Why glaciers have no speed") == [guide.MISSING_PARTS.title]
    assert guide.MELANGE.title in follow_links(page, "Surface speed in")


def test_the_manual_shows_the_same_text_with_seven_pictures():
    page = (ROOT / "docs/trust.md").read_text(encoding="utf-8")
    assert page == runpy.run_path(str(ROOT / "docs/trust.py"))["compose_page"](), "run python docs/trust.py --text"
    assert len(re.findall(r"\S*\w\S*", page)) < 1000
    pictures = re.findall(r"\((images/.*?)\)", page)
    assert len(pictures) == 7
    assert all((ROOT / "docs" / picture).exists() for picture in pictures)
    assert {value for value in vars(guide).values() if isinstance(value, guide.Section)} == set(guide.SECTIONS)
