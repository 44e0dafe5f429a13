"""The study of Rhone Glacier runs as written on the published images, and finds what its text says."""

import re
import runpy

import geopandas as gpd
import numpy as np
import pytest
import rasterio

import ogive as og
from support import ROOT
from support.rhone import NEEDS_DATA, PUBLISHED, run_study

pytestmark = NEEDS_DATA

PAGE = (ROOT / "docs/rhone.md").read_text(encoding="utf-8")
NUMBER = re.compile(r" *(-?\d+(?:\.\d+)?)")
SEASONAL, MAYBE_STUCK = 1, 32


@pytest.mark.slow
@pytest.mark.guard
def test_the_files_come_as_published_and_with_their_credit() -> None:
    study = run_study()
    files = list(PUBLISHED.glob("*/*"))
    assert len(files) == 26 + 5
    for file in files:
        assert (study.folder / "rhone" / file.relative_to(PUBLISHED)).read_bytes() == file.read_bytes()
    assert all(name in study.credit for name in ("Copernicus", "snowicesen", "GLAMOS", "non-commercial"))


def test_the_page_shows_what_its_code_gives() -> None:
    """If not, run `docs/rhone.py`."""
    study = run_study()
    assert NUMBER.sub("#", study.page) == NUMBER.sub("#", PAGE)
    made, written = (np.array(NUMBER.findall(text), float) for text in (study.page, PAGE))
    # Another processor may round a match otherwise, and so the last digit.
    last_digit = np.array([0.1 if "." in number else 1 for number in NUMBER.findall(PAGE)])
    assert (abs(made - written) < 1.5 * last_digit).all()
    drawn = {path.stem for path in study.folder.glob("rhone-*") if path.suffix in (".png", ".pdf")}
    assert drawn == set(re.findall(r"images/([\w-]+)\.png", PAGE))


def test_the_plain_call_agrees_with_the_stakes() -> None:
    """The bands have no names, and zeros stand around the glacier although the no-data tag is 65535."""
    study = run_study()
    assert study.table["diff_map"].count() == 38
    assert study.table["diff_map"].abs().median() < 5.5
    assert abs(study.table["diff_map"].mean()) < 3
    assert study.mean["v"].sel(x=0, y=5_160_000, method="nearest").isnull()


def test_the_weak_places_are_marked_as_the_page_says() -> None:
    def read_cell(x: float, y: float) -> tuple[float, float, int]:
        cell = run_study().mean.sel(x=x, y=y, method="nearest")
        return float(cell["v"]), float(cell["v_error"]), int(cell["quality"])

    assert read_cell(-1000, 5_161_700) == (pytest.approx(82, abs=2), pytest.approx(4, abs=1), 0)
    for margin_or_basin in ((-2280, 5_160_950), (-550, 5_163_250)):
        speed, error, quality = read_cell(*margin_or_basin)
        assert error > 0.3 * speed
        assert quality == SEASONAL
    speed, _, quality = read_cell(-560, 5_164_120)
    assert speed < 5
    assert quality == MAYBE_STUCK
    assert read_cell(-1440, 5_159_467) == (pytest.approx(16, abs=1), pytest.approx(5, abs=1), 0)


def test_single_years_read_too_slow_and_show_no_change() -> None:
    study = run_study()
    on_tongue = study.years[study.years["name"].isin(["1506", "1606"])].sort_values("t1")
    assert on_tongue["measured"].round(1).tolist() == [36.7, 34.5]
    change = study.change.iloc[0]
    assert abs(change["dv"] - on_tongue["measured"].diff().iloc[1]) < change["dv_error"] < 6
    assert -change["dv_error"] < change["dv"] < 0
    assert not change["significant"]
    covered = study.years[study.years["covered"] > 0.9]
    assert (covered["difference"] < 0).mean() > 0.7
    assert len(covered) == 19
    assert (~covered["inside_95"]).sum() == 4


def test_the_files_for_the_paper_and_for_qgis() -> None:
    study = run_study()
    assert "from 26 scenes" in (study.folder / "paper/methods.txt").read_text(encoding="utf-8")
    assert (study.folder / "rhone-paper.pdf").read_bytes().startswith(b"%PDF")
    with rasterio.open(study.folder / "rhone-run/speed.tif") as raster:
        assert [raster.descriptions[band - 1] for band in (1, 4, 7)] == ["v", "v_error", "quality"]
        np.testing.assert_allclose(raster.read(1), study.mean["v"], rtol=1e-6)
    arrows = gpd.read_file(study.folder / "rhone-arrows.gpkg")
    on_trunk = arrows.cx[-1400:-800, 5_161_500:5_161_900]
    assert 60 < on_trunk["v"].median() < 80
    assert 210 < on_trunk["direction"].median() < 240


@pytest.mark.slow
def test_the_figure_of_the_gallery_has_four_panels_and_its_maps_lie_on_the_scene() -> None:
    folder = run_study().folder
    first, second, change, series = runpy.run_path(str(ROOT / "docs/gallery.py"))["run_page"](folder).axes
    assert [len(ax.images) for ax in (first, second, change, series)] == [2, 2, 2, 0]
    assert first.images[0].norm is second.images[0].colorbar.norm
    assert og.view.speed_map(folder / "rhone-run").axes[0].get_title().startswith("Rhone")
