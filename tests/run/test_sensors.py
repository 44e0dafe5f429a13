"""A run of Landsat and Sentinel-2 is as good as either alone."""

import numpy as np
import pytest

import ogive as og
from ogive.core import provenance
from ogive.run.update import update
from ogive.scenes.local import write_items
from support.runs import answer_only
from support.valley import Valley

pytestmark = pytest.mark.long


@pytest.fixture
def valley(tmp_path):
    with answer_only():
        yield Valley(tmp_path, [(75, 81, 100.0)], power=2, misplaced_px=0.2)


def publish(valley, items):
    write_items(items, valley.folder / "items.json")


def measure(valley, items, **settings):
    publish(valley, items)
    usual = {"ice": valley.outlines(), "kernel": {"max_shift": 32}, "progress": False}
    return og.measure(source=valley.folder / "items.json", output=valley.folder / "out", **usual | settings)


def test_steady_ice_shows_no_jump_where_a_sensor_begins(valley):
    result = measure(valley, valley.landsat(0, 32, 64, 96) + valley.sentinel(97, 127, 157))
    series = result.open_series().compute()
    truth = valley.speed(series["x"])
    errors, sigmas = (values.values[..., truth > 0] for values in (-series["vy"] - truth, series["vy_error"]))
    assert len(errors) >= 5
    assert np.isfinite(errors).mean((1, 2)).min() > 0.8
    assert np.abs(np.nanmean(errors, (1, 2))).max() < 5  # enlarged, Landsat's months read 17 m/yr too slow
    assert np.mean(np.abs(errors) < 1.96 * sigmas) > 0.85
    assert "3 pairs on 10 m, 6 pairs on 30 m" in result.notes["Grid"]
    assert "each pair on its own pixels of 10 and 30 m" in og.methods(result).text


def test_an_update_adds_a_coarser_sensor_on_its_own_pixels(valley):
    items = valley.sentinel(20, 50)
    measure(valley, items, invert=None)
    publish(valley, items + valley.landsat(0, 64))
    velocity = update(valley.folder / "out", progress=False).open_velocity()
    assert provenance.list_pair_pixels(velocity).tolist() == [30, 10]
    middle = valley.speed(velocity["x"]) > 50
    assert abs(np.nanmean((-velocity["vy"][0] - valley.speed(velocity["x"])).values[:, middle])) < 5
    assert not update(valley.folder / "out", progress=False).tables
