"""From the network's evidence to a line with an error, and the shipped model on drawn fronts."""

import hashlib
import json

import geopandas as gpd
import numpy as np
import pytest
import rioxarray
import shapely
from benchmarks.structure.fronts import score_drawn
from rasterio.enums import Resampling

from ogive.structure import find_fronts, front_positions
from ogive.structure._fronts import edge, network
from support.synthetic.calving import Fjord

ROWS, COLUMNS = np.arange(60)[:, None], np.arange(240)


def make_evidence(*lines, width=0.6):
    """Lines that are equally likely."""
    front = sum(np.exp(-0.5 * ((COLUMNS - line + 0 * ROWS) / width) ** 2) for line in lines)
    return edge.Evidence(0.99 * front / front.sum(1, keepdims=True), 0 * front, np.ones(front.shape))


def test_the_error_grows_with_the_spread_of_the_evidence():
    sharp, blurred = (edge.find_edge(make_evidence(100.3, width=width)) for width in (0.6, 3))
    np.testing.assert_allclose(sharp.columns, 100.3, atol=0.02)
    assert blurred.error > 1.5 * sharp.error


@pytest.mark.parametrize(
    ("lines", "reason"),
    [([20 + 3 * ROWS], edge.ALONG_FLOW), ([60 + 20 * (ROWS // 9 % 2)], edge.SCATTERED), ([80, 140], edge.TWO_EDGES)],
)
def test_what_is_no_single_front_is_refused(lines, reason):
    found = edge.find_edge(make_evidence(*lines))
    assert found.reason == reason
    assert np.isnan(found.columns).all()


def test_a_prior_chooses_between_edges_and_invents_none():
    prior = np.where(COLUMNS > 100, -3.0, 0)
    np.testing.assert_allclose(edge.find_edge(make_evidence(80, 140), prior).columns, 80, atol=0.01)
    assert np.isnan(edge.find_edge(make_evidence(140), 10 * prior).columns).all()


@pytest.mark.slow
@pytest.mark.parametrize("angle", [0.0, 0.9])
def test_the_stripes_of_landsat_7_leave_gaps_in_the_line(angle):
    fjord = Fjord(seed=3)
    cube, (rows, columns) = fjord.cube([fjord.start], "icebergs"), np.indices(fjord.shape)
    cube["image"].values[:, (np.cos(angle) * rows + np.sin(angle) * columns) % 33 < 6] = np.nan
    found = front_positions(find_fronts(cube, fjord.centreline), fjord.centreline).iloc[0]
    assert found.position == pytest.approx(fjord.position(fjord.start), abs=10)
    assert edge.HIDDEN in found.note


def test_the_card_describes_the_shipped_weights():
    card = json.loads(network.MODEL.with_suffix(".json").read_text())
    assert card["sha256"] == hashlib.sha256(network.MODEL.read_bytes()).hexdigest()
    assert "CC BY 4.0" in card["data"]


@pytest.mark.long
@pytest.mark.real("greenland_fronts/dev")
def test_drawn_fronts_behind_melange_are_found(data):
    """The model has learned these scenes: this guards the code, and is no score."""
    score = score_drawn(data / "greenland_fronts/dev", every=4).loc["all"]
    assert score["valid"] >= 0.9
    assert score["median"] <= 1.5
    assert score["beyond 6"] == 0
    assert score["in 95 %"] >= 0.9


def test_a_jump_near_the_side_allows_for_either_edge():
    found = edge.find_edge(make_evidence(80 + 20 * (ROWS >= 48)))
    assert 100 - np.mean(found.columns) < 2 * found.error


@pytest.mark.slow
@pytest.mark.real("greenland_fronts/dev")
@pytest.mark.parametrize("pixel", [10, 100])
def test_melange_is_recognised_at_other_pixel_sizes(data, pixel):
    folder = data / "greenland_fronts/dev"
    drawn = gpd.read_file(folder / "fronts.geojson").iloc[10]
    line = gpd.read_file(folder / "centrelines.geojson").set_index("glacier").geometry[[drawn.glacier]]
    with rioxarray.open_rasterio(folder / drawn.file) as scene:
        image = scene[0].astype("f4").rio.reproject(scene.rio.crs, resolution=pixel, resampling=Resampling.cubic)
    points = shapely.points(find_fronts(image, line, width=2100).get_coordinates())
    assert shapely.distance(points, drawn.geometry).mean() < 100
