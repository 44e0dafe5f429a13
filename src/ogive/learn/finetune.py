"""Fine-tuning on scenes of one's own, whose motion nobody knows: what their pairs say about each other, and beside it,
in every step, synthetic glaciers whose motion is known.

Without the second part closure improves while the bias comes back: what stands still agrees best with itself. The
best state by closure on scenes that were held out, among those whose synthetic bias holds, is what is kept
(docs/flow.md).
"""

import json
import tempfile
import time
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass, replace
from functools import lru_cache, partial
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import torch
import xarray as xr
from safetensors.torch import load_file
from torch import Tensor

from ..core._datasets import Images, standard_input
from ..core._files import write_file
from ..core._inputs.arguments import read_fields
from ..errors import OgiveError, PairError, ParameterError
from ..kernels._networks.layers import FlowNetwork
from ..kernels._networks.weights import SUFFIXES, Card, card, network
from ..kernels.flow import HornSchunck
from ..track._scenes import locate_pairs
from . import losses
from .card import publish
from .judge import Judge, Score, best, fields, within
from .progress import Progress
from .samples import Sample
from .scenes import CHAPTER, LEGS, REPEATS, Scenes, Split, Tile
from .train import Recipe, batch, compute_loss, shuffle_samples

FADE = 0.8
"""The weight of a pass relative to that of the next one."""
FRESH = 1 << 20
"""Seeds of synthetic samples: beyond those that the network was trained on."""
SAMPLES, USED = 16, 4
"""The number of synthetic samples that are made at a time, and the uses of each before new ones are made."""
JUDGED = 6
"""Tiles of held-out triplets."""
LEARNED, HELD = 0, 1
"""Streams of random numbers."""


@dataclass(frozen=True)
class Tuning:
    """The settings of fine-tuning.

    Parameters
    ----------
    steps : int
        At most so many steps of the optimiser.
    seed : int
        Seed of tiles, samples and their order.
    rate : float
        Learning rate.
    synthetic : int
        Synthetic samples beside the tile of each step, a divisor of 64; 0 to see the bias come back.
    census, consistency, closure : float
        Weights of what the scenes say, beside the error on synthetic samples [px]: likeness of the images, motion there
        and back, motion over three dates.
    size : int
        Width of a tile [px].
    search : int
        Largest displacement [px].
    every : int
        Steps between two looks at what was held out.
    patience : int
        Stop after so many looks that bring nothing better.
    """

    steps: int = 200
    seed: int = 0
    rate: float = 2e-4
    synthetic: int = 4
    census: float = 0.25
    consistency: float = 0.2
    closure: float = 0.5
    size: int = 192
    search: int = 8
    every: int = 20
    patience: int = 4

    def __post_init__(self) -> None:
        read_fields(self)
        for name, least in (("steps", 1), ("synthetic", 0), ("every", 1), ("patience", 1)):
            if getattr(self, name) < least:
                raise ParameterError(name, rule=f"must be at least {least}", value=getattr(self, name))
        if self.synthetic and SAMPLES * USED % self.synthetic:
            raise ParameterError(
                "synthetic", rule=f"must divide {SAMPLES * USED}, or be 0", value=self.synthetic, fix="4"
            )


@dataclass(frozen=True)
class Finetuned:
    """The result of fine-tuning.

    Parameters
    ----------
    weights : str
        For the kernel `flow_net`: the new card, or what was given, where nothing was better.
    before, after : dict
        `median` and `rms` of closure on held-out scenes [px], `bias` along the flow at each synthetic level, `step`.
    """

    weights: str
    before: Score
    after: Score

    @property
    def improved(self) -> bool:
        """Whether there are new weights."""
        return bool(self.after["step"])


@standard_input(all_pairs=True)
def finetune(
    cube: Images,
    pairs: pd.DataFrame,
    output: str | Path,
    *,
    weights: str = "flow-net-1",
    tuning: Tuning | None = None,
    held_out: Sequence[str] | None = None,
    minutes: float = np.inf,
    device: str = "cpu",
    report: Callable[[str], Any] = print,
) -> Finetuned | None:
    """Fit the learned matcher to the scenes of a cube; no displacement need be known.

    Parameters
    ----------
    cube : xr.Dataset or xr.DataArray
        From `open_cube`, of one band or several.
    pairs : pd.DataFrame
        From `make_pairs(cube)`; among them must be triplets, A with B, B with C and A with C.
    output : path
        Name of the new network: OUTPUT.json, .safetensors and .onnx, which appear when all is done, and meanwhile
        OUTPUT.checkpoint, from which the same call goes on after an interruption, to the same bits.
    weights : str
        What to start from, as in `FlowNet`.
    tuning : Tuning, optional
    held_out : sequence of str, optional
        Ids of the scenes that are judged by and never learned from; default: a run of dates, a fourth of them.
    minutes : float
        Stop after so long; call again to go on.
    device : str
        Where PyTorch computes.
    report : callable
        Is given a line at each look at what was held out.

    Returns
    -------
    Finetuned or None
        None where the time was not enough.

    Raises
    ------
    PairError
        No triplet can be held out with a pair left to learn from, or none of its pixels is usable.
    ParameterError
        Weights or scenes that do not exist.
    GridError
        The cube is too small.
    OgiveError
        The output exists, or was begun with other scenes, weights or parameters.

    Notes
    -----
    The census loss follows Zabih and Woodfill (1994, doi:10.1007/BFb0028345) and Meister et al. (2018,
    arXiv:1711.07837). The weights with the best median closure are kept, unless the RMS closure grows, or the bias on
    synthetic pairs grows by over 1 % or newly exceeds 3 %. An existing network is never overwritten.
    """
    assert isinstance(cube, xr.Dataset)
    torch.set_num_threads(1)
    tuning = tuning or Tuning()
    stem = Path(output)
    about = card(weights, "flow_net")
    if not stem.parent.is_dir():
        raise ParameterError("output", rule="its folder must exist", value=str(stem.parent), fix="make it")
    # 1. What is learned from, and by what it is judged.
    ids = [str(name) for name in cube["scene_id"].values]
    scenes = Scenes(cube, tuning.size, tuning.search)
    split = Split.of(locate_pairs(cube, pairs), _positions(held_out, ids))
    net, recipe = load_trainable(about)
    conditions = {
        "parent": {"name": about.path.stem, "sha256": dict(about.sha256)},
        "tuning": asdict(tuning),
        "scenes": ids,
        "held out": [ids[k] for k in split.held_out],
        "learned from": [[ids[k] for k in dates] for dates in split.learned],
        "grid": [*scenes.shape, float(cube["y"][0]), float(cube["x"][0])],
        "bands": [str(name) for name in cube["band"].values] if "band" in cube.dims else [],
    }
    run = Progress(net.to(device), tuning.rate, conditions, stem.with_name(stem.name + ".checkpoint"))
    new_card = stem.with_name(stem.name + ".json")
    if new_card.exists() and not run.path.exists():
        raise OgiveError(str(new_card), rule="exists", fix="choose another name")
    # 2. Steps, and now and then a look at the scenes held out.
    run.resume()
    if not _over(run, tuning):
        judge = make_validator(scenes, split, tuning, about.passes)
        samples = _samples(recipe, tuning)
        until = time.monotonic() + 60 * minutes
        tiles = _tiles(scenes, split, tuning)
        _look(run, judge, tuning, report)
        while not _over(run, tuning):
            if time.monotonic() > until:
                run.save()
                return None
            run.step(partial(_loss, net, tiles(run.done), samples(run.done), scenes, tuning, about.passes, device))
            _look(run, judge, tuning, report)
    # 3. The best state, if it is better than the first.
    before = run.scores[0]
    after = best(run.scores)
    if not after["step"]:
        report(f"nothing was better on the scenes held out: {weights} stays as it is")
        return Finetuned(weights, before, before)
    if not new_card.exists():
        run.restore()
        _publish(net, recipe, stem, about, conditions | {"steps": run.done, "before": before, "after": after})
    return Finetuned(str(new_card), before, after)


def _loss(
    net: FlowNetwork, part: Tile, samples: list[Sample], scenes: Scenes, tuning: Tuning, passes: int, device: str
) -> Tensor:
    loss = compute_unsupervised_loss(net, part, scenes.kernel, tuning, passes, device)
    return loss + compute_loss(net, samples, passes, device)[0] if samples else loss


def compute_unsupervised_loss(
    net: FlowNetwork, part: Tile, kernel: HornSchunck, tuning: Tuning, passes: int, device: str
) -> Tensor:
    """Compute the loss of the network's motion from the images of a tile alone; the last pass counts most."""
    first, second = (list(k) for k in zip(*LEGS[len(part.images)]))
    images = torch.from_numpy(part.images).to(device)
    valid = torch.from_numpy(part.valid).to(device)
    inner = within(part.valid.shape[1:]).to(device)
    forward = len(first) // 2
    total = torch.zeros((), device=device)
    for k, flow in enumerate(fields(net, part, kernel, passes, device, half=True)):
        back = flow.roll(forward, 0)
        usable = valid[first] & inner & losses.can_sample(valid[second], flow)
        apart, seen = losses.consistency(flow, back, usable)
        loss = tuning.consistency * apart
        loss = loss + tuning.census * losses.census(images[first], images[second], seen, valid[second], flow)
        if forward == 3:
            ab, bc, ac = flow[:3, None]
            around = seen[:1] & seen[2:3] & losses.can_sample(seen[1:2], ab)
            loss = loss + tuning.closure * losses.mean(losses.length(losses.closure(ab, bc, ac)), around)
        total = total + FADE ** (passes - 1 - k) * loss
    return total


def _over(run: Progress, tuning: Tuning) -> bool:
    """Test whether all steps are done, or too many brought nothing."""
    if not run.scores or run.scores[-1]["step"] != run.done:
        return False
    return run.done >= tuning.steps or run.done - best(run.scores)["step"] >= tuning.patience * tuning.every


def _look(run: Progress, judge: Judge, tuning: Tuning, report: Callable[[str], Any]) -> None:
    """Judge the present state where its turn has come, and keep it if it is the best."""
    if (run.done % tuning.every and run.done < tuning.steps) or (run.scores and run.scores[-1]["step"] == run.done):
        return
    score = judge(run.net, run.done)
    run.scores.append(score)
    is_best = best(run.scores) is score
    if is_best:
        run.keep()
    run.save()
    bias = ", ".join(f"{level} {100 * value:+.1f} %" for level, value in score["bias"].items())
    report(
        f"step {run.done} of {tuning.steps}: closure median {score['median']:.3f} px, rms {score['rms']:.3f} px; "
        f"bias {bias}{' (best)' if is_best else ''}"
    )


def _positions(names: Sequence[str] | None, ids: list[str]) -> list[int] | None:
    """Return the positions of the named scenes in the cube."""
    unknown = sorted(set(names or ()) - set(ids))
    if unknown:
        raise ParameterError("held_out", rule="must be ids of the cube's scenes", value=unknown[0], fix=ids[0])
    return None if names is None else [ids.index(name) for name in names]


def load_trainable(about: Card) -> tuple[FlowNetwork, Recipe]:
    """Return a network as it can be trained, and the recipe that it was made by."""
    network(about, "torch")  # whose checksum this is
    written = json.loads(about.path.read_text(encoding="utf-8"))["recipe"]
    settings: dict[str, Any] = {name: tuple(v) if isinstance(v, list) else v for name, v in written.items()}
    recipe = Recipe(**settings)
    net = FlowNetwork(recipe.width, recipe.apart)
    arrays = load_file(about.path.with_suffix(SUFFIXES["torch"]))
    with torch.no_grad():
        for name, p in net.named_parameters():
            layer, kind = name.removeprefix("parts.").split(".")
            p.copy_(arrays[f"{layer}.{kind[0]}"].reshape(p.shape))
    return net, recipe


def make_validator(scenes: Scenes, split: Split, tuning: Tuning, passes: int) -> Judge:
    """Return the judge that scores the network after each epoch, on scenes that it never learns from."""
    chosen = np.random.default_rng((tuning.seed, HELD)).permutation(len(split.judged))
    tiles = [
        scenes.tile(
            split.judged[chosen[k % len(chosen)]], np.random.default_rng((tuning.seed, HELD, k + 1)), back=False
        )
        for k in range(JUDGED)
    ]
    judge = Judge(tiles, scenes.kernel, passes)
    if not judge.pixels:
        raise PairError("held_out", rule="must share usable pixels", value=0, fix="hold out clearer scenes")
    return judge


def _samples(recipe: Recipe, tuning: Tuning) -> Callable[[int], list[Sample]]:
    """Return the synthetic samples of a step."""
    if not tuning.synthetic:
        return lambda step: []
    return partial(
        batch, replace(recipe, seed=FRESH + tuning.seed, chapter=SAMPLES, repeats=USED, batch=tuning.synthetic)
    )


def _tiles(scenes: Scenes, split: Split, tuning: Tuning) -> Callable[[int], Tile]:
    """Return the tile of a step: those of its chapter in an order of their own for each repeat."""

    @lru_cache(maxsize=1)
    def chapter(number: int) -> list[Tile]:
        made = []
        for k in range(CHAPTER):
            rng = np.random.default_rng((tuning.seed, LEARNED, number, k + 1))
            made.append(scenes.tile(split.learned[rng.integers(len(split.learned))], rng, back=True))
        return made

    def tile(step: int) -> Tile:
        number, k = divmod(step, CHAPTER * REPEATS)
        made: Tile = chapter(number)[shuffle_samples((tuning.seed, LEARNED, number), CHAPTER, REPEATS)[k]]
        return made

    return tile


def _publish(net: FlowNetwork, recipe: Recipe, stem: Path, about: Card, conditions: dict[str, Any]) -> None:
    """Publish the files and then the card, which comes last: without it there is no network."""
    with tempfile.TemporaryDirectory(dir=stem.parent) as folder:
        draft = publish(net, recipe, Path(folder) / stem.name)
        content = json.loads(draft.read_text(encoding="utf-8")) | {
            "command": f"ogive finetune RUN.yaml --weights {about.path.stem} --steps {conditions['tuning']['steps']} "
            f"--seed {conditions['tuning']['seed']} --output {stem.name}",
            "data": f"Fine-tuned from {about.path.stem} on the scenes listed here, whose motion is not known, and on "
            f"synthetic glaciers.",
            "fine-tuning": conditions,
        }
        write_file(draft, json.dumps(content, indent=2) + "\n")
        for suffix in (*SUFFIXES.values(), ".json"):
            draft.with_suffix(suffix).replace(stem.with_name(stem.name + suffix))
