"""RAFT: its correlations against brute force, its symmetry, exact motion, any tiling, training in parts.

What every kernel must do is in test_kernels.py.
"""

import dataclasses
import json
import shutil
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from numpy.typing import NDArray

import ogive.learn.raft as learn
import ogive.learn.train as trainer
from ogive import flags
from ogive.errors import ParameterError
from ogive.kernels import Raft
from ogive.kernels._dense_flow import field
from ogive.kernels._networks import raft_lookup
from ogive.kernels._networks import weights as _flow_weights
from ogive.kernels._networks.raft_lookup import CELL, RADIUS, SEEN, SPACINGS
from ogive.testing.flow_pairs import flow_pair
from ogive.testing.flow_scores import figures
from support import long
from support.matching import match_all as match
from support.matching import share_of_same_tiles
from support.synthetic.pairs import fractal_scene

F = np.float32
ALONE = Raft(search=6, finish=False)


@pytest.fixture(autouse=True, scope="module")
def one_thread() -> None:
    """More of them wait for each other on a busy machine."""
    torch.set_num_threads(1)


# --- correlations ---


@pytest.fixture(scope="module")
def features() -> Any:
    """Features of two images at half a cell, the pooled ones, and flows of up to 9 px."""
    rng = np.random.default_rng(3)
    fine, fine2 = (rng.standard_normal((5, 24, 28)).astype(F) for _ in range(2))
    cells, cells2 = raft_lookup.pool(fine), raft_lookup.pool(fine2)
    flow = rng.uniform(-9, 9, (2, 12, 14)).astype(F)
    return fine, fine2, cells, cells2, raft_lookup.smooth_features(cells2), flow


def by_hand(features: Any, i: int, j: int, level: int) -> NDArray[Any]:
    """The correlations of one cell, in float64."""
    fine, fine2, cells, cells2, coarse2, flow = (np.asarray(a, float) for a in features)
    one, two = ((fine, fine2), (cells, cells2), (cells, coarse2))[level]
    starts = [(2 * i + a, 2 * j + b) for a in (0, 1) for b in (0, 1)] if level == 0 else [(i, j)]
    apart = SPACINGS[level] * one.shape[1] // (cells.shape[1] * CELL)

    def at(y: int, x: int) -> Any:
        inside = 0 <= y < two.shape[1] and 0 <= x < two.shape[2]
        return two[:, y, x] if inside else np.zeros(len(two))

    (v, fy), (u, fx) = (divmod(float(flow[c, i, j]) / SPACINGS[level], 1) for c in (0, 1))
    out = np.zeros((2 * RADIUS + 1, 2 * RADIUS + 1))
    for a, b in np.ndindex(*out.shape):
        for p, wy in ((0, 1 - fy), (1, fy)):
            for q, wx in ((0, 1 - fx), (1, fx)):
                shift = [apart * (int(n) + k - RADIUS + m) for n, k, m in ((v, a, p), (u, b, q))]
                out[a, b] += wy * wx * sum(one[:, y, x] @ at(y + shift[0], x + shift[1]) for y, x in starts)
    return raft_lookup.SCALES[level] * out.ravel()


def test_a_lookup_is_what_is_found_by_hand(features) -> None:
    found = raft_lookup.lookup(*features, 0)
    assert found.shape == (SEEN, 12, 14)
    size = (2 * RADIUS + 1) ** 2
    for i, j in ((0, 0), (5, 6), (11, 13), (7, 2)):
        for level in range(len(SPACINGS)):
            truth = by_hand(features, i, j, level)
            assert np.abs(truth).max() > 0.01
            np.testing.assert_allclose(found[level * size : (level + 1) * size, i, j], truth, atol=2e-5)
    part = raft_lookup.lookup(*features[:5], np.ascontiguousarray(features[5][:, 3:-3, 3:-3]), 3)
    np.testing.assert_array_equal(part, found[:, 3:-3, 3:-3])


def test_training_looks_up_the_same_in_the_correlations_of_all_pairs(features) -> None:
    fine, fine2, *_, flow = (torch.from_numpy(a)[None] for a in features)
    volumes = [learn.Volume(level) for level in learn.correlations(fine, fine2)]
    seen = torch.cat([learn.look_up(volume, flow, s) for volume, s in zip(volumes, SPACINGS)], 1)
    found, size = raft_lookup.lookup(*features, 0), (2 * RADIUS + 1) ** 2
    np.testing.assert_allclose(seen[0, size:], found[size:], atol=1e-5)
    # Patches across the upper or left edge are left out in training.
    np.testing.assert_allclose(seen[0, :size, 4:, 4:], found[:size, 4:, 4:], atol=1e-5)


@pytest.mark.long
def test_gradients_of_all_lookups_are_gathered() -> None:
    values = torch.randn(1, 2, 3, 4, 5, requires_grad=True)
    plain = values.detach().clone().requires_grad_()
    volume, total, other = learn.Volume(values), 0, 0
    for k in range(3):
        at = torch.randint(0, 20, (1, 2, 3, 6))
        total = total + (k + 1) * volume(at).square().sum()
        other = other + (k + 1) * plain.flatten(3).gather(3, at).square().sum()
    total.backward()
    other.backward()
    torch.testing.assert_close(values.grad, plain.grad)


# --- the network ---


@pytest.fixture(scope="module")
def shipped() -> Any:
    """The shipped weights in PyTorch."""
    import safetensors.torch as safetensors

    arrays = safetensors.load_file(_flow_weights.MODELS / "raft-1.safetensors")
    names = {name.partition(".")[0] for name in arrays}
    weights = {name: (arrays[f"{name}.w"].float(), arrays[f"{name}.b"].float()) for name in names}
    net = learn.Raft(len(weights["keep"][0])).eval()
    net.plain = lambda: weights
    return net


def image(level: Any) -> Any:
    return torch.from_numpy(np.concatenate([level.planes, level.known[None]]).astype(F))[None]


@pytest.fixture(scope="module")
def twice(tmp_path_factory) -> Raft:
    """The shipped weights in two updates, whose halo is small."""
    folder = tmp_path_factory.mktemp("raft")
    for path in _flow_weights.MODELS.glob("raft-1.*"):
        shutil.copy(path, folder)
    card = folder / "raft-1.json"
    card.write_text(json.dumps(json.loads(card.read_text()) | {"passes": 2}))
    return Raft(search=4, finish=False, weights=str(card))


@pytest.mark.long
def test_the_kernel_finds_what_the_network_finds_on_the_whole(shipped, twice) -> None:
    """Square by square, looked up on demand, without what is beyond reach: as PyTorch in one piece."""
    kernel, halo = twice, twice.halo()
    pair = flow_pair("glacier", 5, 2 * halo + 16)
    windows = [kernel.prepare(im.astype(F), np.ones(im.shape, bool)) for im in (pair.image1, pair.image2)]
    cells, sigma, at = kernel._flow(*windows)
    one, two = (window.levels[0] for window in windows)
    with torch.no_grad():
        truth, scale = (part[0].numpy() for part in shipped(image(one), image(two), kernel._card.passes)[-1])
    assert np.abs(truth).max() > 1
    inner = np.s_[:, at // CELL : at // CELL + cells.shape[1], at // CELL : at // CELL + cells.shape[2]]
    np.testing.assert_allclose(cells, truth[inner], atol=1e-3)
    np.testing.assert_allclose(sigma, kernel._card.spread * np.exp(scale.clip(-5, 3))[inner], rtol=1e-3)


@pytest.mark.slow
@pytest.mark.parametrize("motion", ["transposed", *long("upside down")])
def test_the_network_turns_with_the_images(motion) -> None:
    torch.manual_seed(0)
    net = learn.Raft(16).eval()
    for weight in net.parameters():
        torch.nn.init.normal_(weight, std=0.15)
    images = torch.randn(2, 1, 3, 96, 112)
    inner = np.s_[..., 10:-10, 10:-10]  # out of reach of the edges

    def moved(x: Any) -> Any:
        if motion == "transposed":
            return torch.cat([x[:, :2].flip(1), x[:, 2:]], 1).transpose(2, 3)
        return (x * torch.tensor([-1.0, 1, 1])[: x.shape[1], None, None]).flip(2)

    with torch.no_grad():
        (flow, scale), (other, scale2) = (net(*pair, 2)[-1] for pair in (images, [moved(im) for im in images]))
    assert flow.abs().mean() > 0.01
    torch.testing.assert_close(other[inner], moved(flow)[inner], atol=1e-4, rtol=1e-3)
    if motion == "transposed":
        torch.testing.assert_close(scale2[inner], scale.flip(1).transpose(2, 3)[inner], atol=1e-4, rtol=1e-3)


# --- motion ---


@pytest.mark.long
def test_translation() -> None:
    surface, (y, x) = fractal_scene(160, seed=4), np.mgrid[:160, :160].astype(float)
    images = surface(y, x), surface(y - 1.37, x + 2.62)
    inner = np.s_[7:-7, 7:-7]
    for finish, most in ((True, 0.07), (False, 0.5)):
        found = match(Raft(search=6, step=4, finish=finish), *images)
        assert (found["flag"][inner] == 0).all()
        np.testing.assert_allclose(found["dy"][inner], 1.37, atol=most)
        np.testing.assert_allclose(found["dx"][inner], -2.62, atol=most)


# Measured over eight seeds of 256 px: benchmarks/matching/flow.json.
@pytest.mark.long
def test_error_and_sigma_on_synthetic_glaciers() -> None:
    pairs = [flow_pair("annual", 1, 160)]
    plain, best = figures(ALONE, pairs), figures(Raft(search=6), pairs)
    assert 0.02 < best["RMSE"] < 0.4
    assert best["RMSE"] < plain["RMSE"] < 0.6
    assert 0.5 < plain["z"] < 1.6
    assert 0.5 < best["z"] < 1.6
    assert plain["rank"] > 0.1


@pytest.mark.slow
def test_a_tile_with_its_halo_has_the_bits_of_the_whole(twice) -> None:
    """Wider than a square of the network, so that cells come to lie elsewhere in it."""
    assert 0.5 < share_of_same_tiles(twice, 20, 1.2, [((1, 2), 3), ((17, 0), 3), ((5, 11), 9)]) < 1


@pytest.mark.long
def test_what_is_masked_has_a_flag_and_no_vector() -> None:
    surface, (y, x) = fractal_scene(160, seed=4), np.mgrid[:160, :160].astype(float)
    clear = np.ones((160, 160), bool)
    clear[64:104, 64:104] = False
    found = match(ALONE, surface(y, x), surface(y - 1, x), clear)
    hole = np.s_[9:12, 9:12]
    for name in ("dy", "dx", "dy_error", "dx_error"):
        assert np.isnan(found[name][hole]).all()
    assert (found["flag"][hole] & flags.NO_DATA != 0).all()
    assert (found["flag"] == 0).mean() > 0.5


@pytest.mark.parametrize(
    ("parameters", "message"),
    [
        ({"search": 0}, "search: .*whole number, at least 1"),
        ({"step": 6}, "step: .*multiple of 4 px"),
        ({"weights": "raft-0"}, "weights: .*raft-1.*, .*path of a card"),
        ({"fill": "drop"}, "fill: .*nan, keep"),
    ],
)
def test_a_wrong_parameter_is_named(parameters, message) -> None:
    with pytest.raises(ParameterError, match=message):
        Raft(**parameters)


def test_the_weights_of_another_kernel_are_refused(tmp_path) -> None:
    card = tmp_path / "other.json"
    card.write_text(json.dumps({"kernel": "flow_net"}))
    with pytest.raises(ParameterError, match=r"weights: .*those of raft .*flow_net"):
        Raft(weights=str(card))


def test_the_halo_holds_what_the_network_sees_and_the_relaxation() -> None:
    assert ALONE.halo() > ALONE._card.passes * CELL * (ALONE._card.reach + 1)
    assert Raft(search=6).halo() - ALONE.halo() >= 24
    assert Raft(search=12).halo() > Raft(search=6).halo()
    assert Raft().origin["weights_sha256.onnx"] == dict(Raft()._card.sha256)[".onnx"]


# --- training ---


@pytest.mark.slow
def test_a_part_of_a_sample_is_where_its_truth_says() -> None:
    from ogive.learn.samples import sample

    made, rng = sample((3, 1, 4), 160), np.random.default_rng(0)
    agree, shifts = [], []
    for _ in range(4):
        one, two, truth, weight = learn.crop_sample(made, rng)
        n = learn.SIZE // CELL
        assert truth.shape == (2, n, n)
        flow = field.spread(truth, 0, CELL, 1, (learn.SIZE, learn.SIZE))[:, 1:-1, 1:-1]
        y, x = (np.mgrid[: learn.SIZE, : learn.SIZE] + np.rint(flow)).astype(int)
        inside = (y >= 0) & (x >= 0) & (y < learn.SIZE) & (x < learn.SIZE)
        y, x = y.clip(0, learn.SIZE - 1), x.clip(0, learn.SIZE - 1)
        agree.append([(one[:2] * other[:2])[:, inside].sum(0).mean() for other in (two[:, y, x], two)])
        shifts.append(np.abs(truth).max())
        assert 0 <= weight.min() < weight.max() <= 1
    found, still = np.mean(agree, axis=0)
    assert found > still + 0.1
    assert len(set(shifts)) == 4


def test_the_card_says_how_the_weights_were_made() -> None:
    card = json.loads((_flow_weights.MODELS / "raft-1.json").read_text())
    recipe = trainer.recipe_of("raft")
    assert card["recipe"] == json.loads(json.dumps(dataclasses.asdict(recipe)))
    assert card["command"].startswith(f"ogive train FOLDER --net raft --seed 0 --steps {recipe.steps}")
    assert set(card["scores"]) == {"easy", "glacier", "annual"}
    sizes = [Path(_flow_weights.MODELS / f"raft-1{suffix}").stat().st_size for suffix in card["sha256"]]
    assert sum(sizes) < 3e6
