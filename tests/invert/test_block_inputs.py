"""The inputs of an inversion's block are known by name, and in the tasks of earlier releases by their order."""

from importlib import import_module
from itertools import product

import numpy as np
import pytest

_invert = import_module("ogive.invert._invert")

MAPS = np.zeros((3, 2, 2), np.float32)
FLAG = {"flag": MAPS.astype(np.uint16)}
GUIDE = {"kappa": MAPS[0], "season": MAPS[0].astype(complex)}
SMOOTHING = {f"{name}_smoothing_{kind}": MAPS for kind in ("error", "estimate") for name in ("vx", "vy")}


@pytest.mark.parametrize(("flag", "guide", "smoothing"), list(product(({}, FLAG), ({}, GUIDE), ({}, SMOOTHING))))
def test_a_task_of_an_earlier_release_gets_the_names_of_its_arrays(monkeypatch, flag, guide, smoothing):
    monkeypatch.setattr(_invert, "_invert_block", lambda inputs, *_, **__: inputs)
    inputs = dict.fromkeys(("vx", "vy", "ex", "ey"), MAPS) | flag | guide | smoothing
    assert list(_invert._block(*inputs.values(), fixed=(None,) * 5)) == list(inputs)
