"""The training of the model of calving fronts."""

import numpy as np
import pytest
import torch
from benchmarks.structure.front_model import samples
from benchmarks.structure.front_model import train as fronts

from ogive.structure._fronts import network
from support.synthetic.calving import Fjord


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder, fjord = tmp_path_factory.mktemp("labels"), Fjord()
    (path,) = fjord.write(folder, [fjord.start])
    fjord.fronts([fjord.start]).assign(glacier="a", file=path.name).to_file(folder / "fronts.geojson")
    fjord.centreline.assign(glacier="a", width=800).to_file(folder / "centrelines.geojson")
    return folder


def test_a_warped_scene_keeps_its_label_on_the_front(folder):
    (scene,) = samples.read_labels(folder)["a"]
    for seed, scale in enumerate((0.5, 1, 1.5)):
        image, front = samples._warp(np.random.default_rng(seed), scene, 80, scale)
        assert np.abs((image > 0.55).sum(1) - 0.5 - front[:, 0]).mean() < 0.7


@pytest.mark.long
def test_numpy_computes_what_pytorch_has_learned():
    model, inputs = fronts._fit(fronts._FrontNetwork(), [], 2), samples.draw_sample(np.random.default_rng(1), []).inputs
    ours = network.apply_network(inputs, model.export())
    np.testing.assert_allclose(ours, model(torch.from_numpy(inputs.copy()[None]))[0].detach(), atol=1e-4)


@pytest.mark.long
def test_the_command_repeats_itself_and_writes_a_model_without_each_glacier(folder, tmp_path):
    fronts.main([str(folder), str(tmp_path / "first.npz"), "--steps", "2", "--folds"])
    fronts.main([str(folder), str(tmp_path / "second.npz"), "--steps", "2"])
    first, second, fold = (network.load_weights(tmp_path / f"{name}.npz") for name in ("first", "second", "without-a"))
    np.testing.assert_equal(first, second)
    assert not np.array_equal(first["down0"], fold["down0"])
    assert {name: x.shape for name, x in first.items()} == {name: x.shape for name, x in network.load_weights().items()}
