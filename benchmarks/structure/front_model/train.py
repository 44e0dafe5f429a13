"""Train the model of `structure.find_fronts`; needs the extra `torch`.

    python -m benchmarks.structure.front_model.train FOLDER model.npz [--folds]

The network first learns synthetic fjords, and then these together with the drawn fronts in the folder.
"""

import argparse
import copy
import logging
from collections import deque
from collections.abc import Iterator, Sequence
from itertools import pairwise
from pathlib import Path
from typing import Any

import numpy as np
import torch
from torch import Tensor, nn
from torch.nn import functional

from ogive.core._files import replacing
from ogive.structure._fronts.network import CHANNELS, N_INPUTS, Weights

from .samples import LabelledScene, Sample, draw_sample, read_labels

log = logging.getLogger("ogive")

STEPS = 1400
"""The training steps with drawn fronts; twice as many with synthetic ones come before."""
_BATCH = 8
_RATE = 8e-3


class _Layer(nn.Module):
    """A convolution whose batch normalisation is folded into it for export."""

    def __init__(self, inputs: int, outputs: int, size: int = 3, *, normalise: bool = True) -> None:
        super().__init__()
        self.convolution = nn.Conv2d(inputs, outputs, size, padding=size // 2)
        self.norm = nn.BatchNorm2d(outputs, momentum=0.02) if normalise else None

    def forward(self, maps: Tensor) -> Any:
        return self.convolution(maps) if self.norm is None else self.norm(self.convolution(maps)).relu_()

    def fold(self) -> Any:
        return self.convolution if self.norm is None else nn.utils.fuse_conv_bn_eval(self.convolution, self.norm)


class _FrontNetwork(nn.Module):
    """The twin of `apply_network`."""

    def __init__(self) -> None:
        super().__init__()
        self.layers = {"down0": _Layer(N_INPUTS, CHANNELS[0]), "out": _Layer(CHANNELS[0], 2, 1, normalise=False)}
        for level, (fine, coarse) in enumerate(pairwise(CHANNELS)):
            self.layers |= {f"down{level + 1}": _Layer(fine, coarse), f"mix{level + 1}": _Layer(coarse, coarse)}
            self.layers |= {f"lift{level}": _Layer(coarse, fine, 1, normalise=False), f"up{level}": _Layer(fine, fine)}
        for name, layer in self.layers.items():
            self.add_module(name, layer)
        # Of a row's many pixels, at most one is the front.
        nn.init.constant_(self.get_parameter("out.convolution.bias")[:1], -4)

    def forward(self, inputs: Tensor) -> Any:
        layers = self.layers
        finer = []
        maps = layers["down0"](inputs.permute(0, 3, 1, 2))
        for level in range(1, len(CHANNELS)):
            finer.append(maps)
            maps = layers[f"mix{level}"](layers[f"down{level}"](functional.avg_pool2d(maps, 2)))
        for level in reversed(range(len(finer))):
            lifted = functional.interpolate(layers[f"lift{level}"](maps), scale_factor=2)
            maps = layers[f"up{level}"](finer[level] + lifted)
        return layers["out"](maps).permute(0, 2, 3, 1)

    def export(self) -> Weights:
        weights: dict[str, Tensor] = {}
        for name, layer in self.eval().layers.items():
            folded = layer.fold()
            weights |= {name: folded.weight.permute(2, 3, 1, 0), f"{name}_bias": folded.bias}
        return {name: values.detach().numpy().copy() for name, values in weights.items()}


def train_fronts(folder: Path, *, steps: int = STEPS, folds: bool = False) -> Iterator[tuple[str, Weights]]:
    """Train on all glaciers of a folder, and yield "" with the weights.

    Parameters
    ----------
    folder : Path
        It holds georeferenced images, `fronts.geojson` with the `glacier` and `file` of each drawn line, and
        `centrelines.geojson` with the `glacier` and the `width` of its box [m]. All are on the same map.
    steps : int
        See `STEPS`.
    folds : bool
        Also train without each glacier in turn, and yield its name with those weights.
    """
    glaciers = read_labels(folder)
    with torch.random.fork_rng():
        torch.manual_seed(0)
        synthetic = _fit(_FrontNetwork(), [], 2 * steps)
    for left_out in [*(glaciers if folds else ()), ""]:
        used = [scenes for name, scenes in glaciers.items() if name != left_out]
        yield left_out, _fit(copy.deepcopy(synthetic), used, steps).export()


def _fit(network: _FrontNetwork, glaciers: Sequence[Sequence[LabelledScene]], steps: int) -> _FrontNetwork:
    rng = np.random.default_rng(len(glaciers))
    losses = []
    momenta = {
        kernel: torch.zeros_like(kernel) for kernel in network.train().parameters() if kernel.shape[2:] == (3, 3)
    }
    optimiser = torch.optim.Adam([other for other in network.parameters() if other not in momenta], fused=True)
    recent = deque[Sample](maxlen=1000)
    for step in range(1, steps + 1):
        rate = optimiser.param_groups[0]["lr"] = _RATE * min(step / 30, 1 - (step - 1) / steps)
        # Drawing takes as long as learning, so half of a batch is earlier samples, mirrored.
        recent += (samples := [draw_sample(rng, glaciers) for _ in range(_BATCH // 2)])
        samples += [Sample(*(x[::-1] for x in recent[k])) for k in rng.integers(len(recent), size=_BATCH // 2)]
        inputs, front, is_glacier = (torch.from_numpy(np.stack(part)) for part in zip(*samples, strict=True))
        edge, glacier = network(inputs).unbind(-1)
        # Each row chooses one of its columns, or none, whose log-odds are 0.
        loss = -(functional.pad(edge, (0, 1)).log_softmax(-1) * front).sum(-1).mean()
        loss = loss + 2 * functional.binary_cross_entropy_with_logits(glacier, is_glacier, inputs[..., -1])
        network.zero_grad()
        torch.autograd.backward(loss)
        nn.utils.clip_grad_norm_(network.parameters(), 3.0)
        optimiser.step()
        for kernel, momentum in momenta.items():
            _step_orthogonally(kernel, momentum, rate)
        losses.append(loss.item())
        if step % 100 == 0:
            log.info("step %d of %d: loss %.3f", step, steps, np.mean(losses[-100:]))
    return network


def _step_orthogonally(kernel: Any, momentum: Tensor, rate: float) -> None:
    """Take a step of Muon (Jordan and others 2024), which PyTorch offers for matrices only.

    All singular values of the step are equal, so that rare patterns are learned as fast as common ones.
    """
    direction = kernel.grad.lerp(momentum.lerp_(kernel.grad, 0.1), 0.9).flatten(1)
    values, vectors = torch.linalg.eigh(direction @ direction.T)
    step = (vectors * (values + 1e-4 * values[-1] + 1e-30).rsqrt()) @ vectors.T @ direction
    kernel.data.mul_(1 - 0.05 * rate).sub_(step.view_as(kernel), alpha=0.2 * rate * step.shape[1] ** 0.5)


def save_weights(weights: Weights, path: Path) -> None:
    """Write weights as plain arrays of half precision."""
    arrays: dict[str, Any] = {name: values.astype(np.float16) for name, values in weights.items()}
    with replacing(path, overwrite=True) as part, part.open("wb") as file:
        np.savez_compressed(file, **arrays)


def main(arguments: Sequence[str] | None = None) -> None:
    """Run the command."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path, help="images, fronts.geojson and centrelines.geojson")
    parser.add_argument("output", type=Path)
    parser.add_argument("--steps", type=int, default=STEPS)
    parser.add_argument("--folds", action="store_true", help="also write without-GLACIER.npz beside the output")
    given = parser.parse_args(arguments)
    given.output.parent.mkdir(parents=True, exist_ok=True)
    for left_out, weights in train_fronts(given.folder, steps=given.steps, folds=given.folds):
        save_weights(weights, given.output.with_name(f"without-{left_out}.npz") if left_out else given.output)


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    main()
