"""Standing relief: long pairs match zero where short pairs match the flow; all other ice stays as it is."""

from dataclasses import replace

import numpy as np
import pytest

import ogive as og
from ogive.errors import ParameterError
from ogive.testing.plan import WorldSpec, plan_scenes
from ogive.testing.relief import StandingRelief
from ogive.testing.scenes import make_surface, render

PLAIN = WorldSpec(size_km=(2.4, 3.0), n_landsat=0, cloud=0, misregistration=0, snow=False, wedge=False)
RELIEF = replace(PLAIN, relief=StandingRelief())
START = np.datetime64("2021-12-01", "ns")


def after(days):
    return START + np.timedelta64(days, "D")


@pytest.mark.long
def test_long_pairs_match_zero_and_short_pairs_the_flow():
    spec = replace(RELIEF, speed=600.0)
    surface, plan, kernel = make_surface(spec), plan_scenes(spec)[0], og.NCC(chip=32, search=8, step=8)
    scenes = {days: render(surface, replace(plan, time=after(days)), noise=spec.noise) for days in (0, 25, 365)}
    images = {d: kernel.prepare(scene.image.astype(np.float32), scene.image > 0) for d, scene in scenes.items()}
    short, long = (kernel.match(images[0], images[days]) for days in (25, 365))
    (top, left), (rows, columns) = (
        surface.glacier.top_left,
        10 * (kernel.halo() + 4 + 8 * np.indices(short["dx"].shape)),
    )
    y, x = top - rows, left + columns
    dy, dx = np.divide(surface.glacier.displacement(START, after(25), y, x), 10)
    inner = (surface.glacier.margin(y, x) > 200) & (np.hypot(dy, dx) > 2)
    assert inner.sum() > 30
    assert (np.hypot(short["dx"] - dx, short["dy"] + dy)[inner] < 0.5).mean() > 0.7
    assert (np.hypot(long["dx"], long["dy"])[inner] < 0.5).mean() > 0.7


@pytest.mark.slow
def test_the_moving_surface_is_forgotten_as_stated():
    days = 180
    surface = make_surface(replace(PLAIN, relief=StandingRelief(contrast=0, memory_days=120)))
    y, x = surface.glacier.centre_line(np.linspace(0.1, 0.7, 300))
    y, x = np.broadcast_arrays(y + np.linspace(-200, 200, 60)[:, None], x)
    dy, dx = surface.glacier.displacement(START, after(days), y, x)
    first, second = surface.ice(START, y, x), surface.ice(after(days), y + dy, x + dx)
    assert np.corrcoef(first.ravel(), second.ravel())[0, 1] == pytest.approx(np.exp(-days / 120), abs=0.1)


@pytest.mark.long
def test_ice_outside_the_stretch_keeps_its_bits():
    plain, icefall = make_surface(PLAIN), make_surface(replace(PLAIN, relief=StandingRelief(stretch=(0.2, 0.5))))
    y, x = plain.glacier.centre_line(np.linspace(0.01, 0.95, 200))
    is_same, distance = plain.ice(START, y, x) == icefall.ice(START, y, x), abs(plain.glacier.along(x) - 0.35)
    assert set(is_same[distance > 0.18]) == {True}
    assert set(is_same[distance < 0.15]) == {False}


@pytest.mark.parametrize("wrong", [{"contrast": -1}, {"memory_days": 0}, {"stretch": (0.5, 0.2)}])
def test_a_wrong_value_is_named(wrong):
    with pytest.raises(ParameterError, match=next(iter(wrong))):
        StandingRelief(**wrong)
