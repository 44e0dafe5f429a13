"""The synthetic crevasses and rifts show what their truth says."""

import numpy as np
import pytest
from scipy import ndimage

from ogive.errors import ParameterError
from ogive.testing.fractures import crevasse_field
from support.synthetic.rifts import Rift


def test_crevasses_are_dark_where_the_truth_is_and_run_in_its_direction():
    field = crevasse_field(3, size=160, sets=1, lighting="dark", texture=0, noise=0)
    image, truth = field["image"].values, field["truth"].values
    assert image[truth].mean() < 0.55
    assert np.allclose(image[~ndimage.binary_dilation(truth, iterations=4)], 0.7, atol=0.005)
    down, right = np.gradient(image)
    across = ndimage.gaussian_filter((right - 1j * down) ** 2, 1.5)[truth]
    turn = np.degrees(np.angle(-across * np.exp(-2j * np.radians(field["direction"].values[truth])))) / 2
    assert np.median(np.abs(turn)) < 3


def test_flanks_are_brighter_than_the_ice_and_other_light_is_refused():
    assert crevasse_field(1, size=128, lighting="flank", texture=0, noise=0)["image"].max() > 0.75
    with pytest.raises(ParameterError, match="lighting"):
        crevasse_field(lighting="noon")


def test_a_rift_takes_as_much_light_as_its_opening():
    rift = Rift(scenes=2, texture=0, noise=0, fill=0)
    image, truth = rift.cube()["image"][1], rift.truth().iloc[1]
    area = float((1 - image[:, 40:] / 0.7).sum()) * rift.pixel**2
    points = np.array(truth.geometry.coords)
    points = points[points[:, 0] > float(image["x"][40]) - rift.pixel / 2]
    step = np.hypot(*np.diff(points, axis=0).T).mean()
    assert area == pytest.approx(step * sum(rift.opening_at(*point, 1) for point in points), rel=0.02)
    assert truth.geometry.length == pytest.approx(truth["length"], rel=1e-3)


def test_the_mouth_moves_with_the_velocity():
    rift = Rift(scenes=2, days=36.5)
    (x, y), later = rift.point(0, 0), rift.point(0, 1)
    flow = rift.velocity().interp(x=x, y=y)
    assert later == pytest.approx((x + float(flow["vx"]) / 10, y + float(flow["vy"]) / 10), abs=0.1)
