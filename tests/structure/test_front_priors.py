"""What matches and neighbouring dates add to the image in the search for a calving front."""

import weakref

import numpy as np
import pandas as pd
import pytest
import xarray as xr

import ogive as og
from ogive import flags
from ogive.errors import ParameterError
from ogive.structure import find_fronts
from ogive.structure._fronts import edge, sequence
from ogive.structure._fronts.box import Box
from ogive.structure._fronts.flow import Flow
from ogive.structure._fronts.tables import to_days
from support.synthetic.calving import Fjord

FJORD = Fjord(seed=3, bay=0)
LINE = FJORD.centreline
DATES = pd.date_range("2020-06-01", periods=3, freq="16D").as_unit("ns")
FRONT, MELANGE, MORAINE = 176, 230, 100
"""Columns of the box."""


def make_pairs(beyond=flags.LOW_CORRELATION, ends=(FRONT, FRONT), speed=FJORD.speed):
    """Two pairs that match up to these columns, and have a flag beyond."""
    coords = og.grid.georeference(FJORD.geobox.zoom_out(8))
    is_ice = np.broadcast_to(8 * np.arange(40) - 12 < np.reshape(ends, (2, 1, 1)), (2, 24, 40))
    vx, flag = np.where(is_ice, speed, np.nan), np.where(is_ice, 0, beyond).astype(np.uint16)
    maps = {"vx": vx, "vy": 0 * vx, "flag": flag, "chip_size_width": 160 * is_ice}
    dates = {
        "mid_date": DATES[1:] - pd.Timedelta(days=8),
        "acquisition_date_img1": DATES[:-1],
        "acquisition_date_img2": DATES[1:],
    }
    pairs = xr.Dataset({name: (("mid_date", "y", "x"), values) for name, values in maps.items()}, coords)
    return pairs.assign_coords({name: ("mid_date", values) for name, values in dates.items()})


def expect(pairs, date=DATES[1]):
    box = Box.along(LINE, 1000, FJORD.geobox)
    return Flow(pairs, box, *box.lay_out(10), 10).expect_front(float(to_days(date))).prior.mean(0)


@pytest.mark.parametrize("date", [*DATES, "2020-07-20"])
def test_a_front_is_expected_where_the_matches_end(date):
    prior = expect(make_pairs(), date)
    assert not prior[FRONT - 5 : FRONT + 8].any()
    assert -4 < prior[MELANGE] < -2


def test_rigid_melange_cannot_decide_for_its_far_side():
    prior = expect(make_pairs(ends=(MELANGE, MELANGE)))
    assert 0 < prior[MELANGE] - prior[FRONT] < 1


def test_calving_after_a_date_does_not_move_its_front():
    assert expect(make_pairs(ends=(FRONT, MORAINE)))[FRONT] == 0


@pytest.mark.parametrize("flag", [flags.BEYOND_FRONT, flags.NO_DATA, flags.NOT_COMPUTED])
def test_cells_that_were_not_matched_are_no_evidence(flag):
    assert not expect(make_pairs(flag))[FRONT:].any()


def test_failed_and_distant_pairs_are_no_evidence():
    assert not expect(make_pairs(ends=(-20, 8))).any()
    assert not expect(make_pairs(), "2021-01-01").any()
    assert not expect(make_pairs(), "NaT").any()


@pytest.mark.slow
@pytest.mark.parametrize(
    "form",
    [
        lambda pairs: pairs.chunk().isel(mid_date=0),
        lambda pairs: pairs[["vx", "vy"]].mean("mid_date"),
        lambda pairs: og.regrid(pairs, og.grid.geobox_of(pairs).to_crs(3413)),
    ],
)
def test_the_velocity_tells_the_direction(form):
    cube, velocity = FJORD.cube(DATES[:2]), form(make_pairs())
    assert not find_fronts(cube, LINE, width=300, velocity=velocity).is_empty.any()
    with pytest.raises(ParameterError, match="must run with the flow"):
        find_fronts(cube, LINE.reverse(), velocity=velocity)


@pytest.mark.slow
def test_an_edge_far_beyond_the_matches_has_that_distance_as_its_error():
    cube = FJORD.cube(DATES[:1])
    right, far = (find_fronts(cube, LINE, velocity=make_pairs(ends=(end, end))).iloc[0] for end in (FRONT, MORAINE))
    assert (right["note"], far["note"]) == ("", sequence.UNMATCHED)
    assert right["error"] < 30
    assert far["error"] == pytest.approx(10 * (FRONT - MORAINE), abs=80)


@pytest.mark.slow
def test_misregistration_is_no_direction():
    assert not find_fronts(FJORD.cube(DATES[:1]), LINE, velocity=make_pairs(speed=-100)).is_empty.any()


def test_a_velocity_of_another_place_is_refused():
    with pytest.raises(ParameterError, match="velocity's grid"):
        find_fronts(FJORD.cube(DATES[:1]), LINE, velocity=make_pairs().isel(y=slice(3)))


@pytest.fixture
def follow(monkeypatch):
    """Find the fronts of scenes that have equally good edges at given columns; ice flows a pixel a day at most."""

    def choose(evidence, prior, *_, **__):
        score = (evidence + prior).mean(0)
        is_clear = np.sum(score > score.max() - 1) == 1 and evidence[0, score.argmax()] == 0
        return edge.Edge(np.full(len(evidence), score.argmax() if is_clear else np.nan), "", 1.0)

    def find(scenes, days=None):
        images = []

        def read(scene):
            assert not any(image() is not None for image in images), "an earlier scene is still in memory"
            image = np.full((4, 200), -8.0)
            image[:, scenes[scene]] = 0
            images.append(weakref.ref(image))
            return image

        edges = sequence.find_edges(read, np.array(days or range(len(scenes)), float), 46.0, None)
        return [None if np.isnan(front.columns[0]) else front.columns[0] for front in edges]

    monkeypatch.setattr(edge, "weigh", lambda image, *_, **__: image)
    monkeypatch.setattr(edge, "find_edge", choose)
    return find


@pytest.mark.parametrize(
    ("scenes", "expected"),
    [
        pytest.param([80, 80, [80, 120], 80], [80] * 4, id="melange"),
        pytest.param([[40, 80], 80, 80], [80] * 3, id="moraine"),
        pytest.param([80, 80, 120, 80], [80, 80, None, 80], id="too fast"),
        pytest.param([80, 80, [], 80], [80, 80, None, 80], id="no edge"),
        pytest.param([180, 180, 20, 20], [180, 180, 20, 20], id="calving"),
        pytest.param([80, 80, [40, 80]], [80, 80, None], id="perhaps calving"),
        pytest.param([40, [40, 80]], [40, None], id="one neighbour"),
        pytest.param([20, 40, 60, 80, 100], [20, 40, 60, 80, 100], id="surge"),
    ],
)
def test_neighbours_choose_between_edges(follow, scenes, expected):
    assert follow(scenes) == expected
    assert follow(scenes[::-1], range(len(scenes), 0, -1)) == expected[::-1]


@pytest.mark.parametrize("wrong", [20, 150])
def test_one_wrong_date_erases_no_right_front(follow, wrong):
    for day in range(6):
        others = [other for other in range(6) if other != day]
        assert follow([wrong] * 2 + [80] * 5, [day, day, *others])[2:] == [80] * 5


@pytest.mark.parametrize("day", [100, np.nan])
def test_a_distant_or_undated_front_is_free(follow, day):
    assert follow([80, 80, 150], [0, 1, day]) == [80, 80, 150]
