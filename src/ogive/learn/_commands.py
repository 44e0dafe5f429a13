"""The commands that train a learned matcher. `ogive --help` loads this file, so heavy imports wait."""

import json
from pathlib import Path
from typing import Annotated, Any

import typer

from ..cli._app import app
from ..cli._shell import Json, RunFile, aside, console, show_table

Minutes = Annotated[float | None, typer.Option(help="Stop after so long; the same line goes on [minutes].")]
Device = Annotated[str, typer.Option(help="Where PyTorch computes: cpu or cuda.")]


@app.command()
def train(
    folder: Annotated[Path, typer.Argument(help="Where to put the checkpoint and the trained network.")],
    net: Annotated[str, typer.Option(help="Which network: flow_net or raft.")] = "flow_net",
    seed: Annotated[int, typer.Option(help="Seed of weights, samples and their order.")] = 0,
    steps: Annotated[int | None, typer.Option(help="Steps of the optimiser; else the shipped network's.")] = None,
    minutes: Minutes = None,
    device: Device = "cpu",
    name: Annotated[str, typer.Option(help="Name of the trained network.")] = "flow-net",
    as_json: Json = False,
) -> None:
    """Train a learned matcher on synthetic glaciers; run it again after an interruption and it goes on where it was."""
    how = _training("ogive train", minutes, device)
    import pandas as pd

    from .card import publish
    from .train import recipe_of
    from .train import train as learn

    recipe = recipe_of(net, seed=seed, **({} if steps is None else {"steps": steps}))
    trained = learn(recipe, folder, **how)
    if trained is None:
        aside(f"not done yet: the same line goes on from {folder}")
        return
    path = publish(trained, recipe, folder / name)
    scores = json.loads(path.read_text(encoding="utf-8"))["scores"]
    table = pd.DataFrame([{"level": level, **figures} for level, figures in scores.items()])
    show_table(console, f"Trained: kernel {net}, weights {path}", table, as_json)


@app.command()
def finetune(
    path: RunFile,
    output: Annotated[Path, typer.Option("--output", "-o", help="Name of the new network: NAME.json and its files.")],
    weights: Annotated[
        str | None, typer.Option(help="What to start from: a shipped network, or a card; default: the run file's.")
    ] = None,
    steps: Annotated[int, typer.Option(help="At most so many steps.")] = 200,
    seed: Annotated[int, typer.Option(help="Seed of tiles, samples and their order.")] = 0,
    minutes: Minutes = None,
    device: Device = "cpu",
    as_json: Json = False,
) -> None:
    """Fit the learned matcher to the scenes of a run, whose motion need not be known; what is worse is not kept."""
    import pandas as pd

    from .. import run as runs
    from ..kernels import FlowNet
    from ..run.config import pair_rules
    from ..track.pairs import make_pairs

    how = _training("ogive finetune", minutes, device)
    from .finetune import Tuning
    from .finetune import finetune as learn

    config = runs.load(path)
    kernel = named if isinstance(named := config.make_kernel(), FlowNet) else FlowNet()
    config = config.model_copy(update={"pairs": {"days": pair_rules({}).days} | config.pairs})
    cube, _ = runs.prepare(config, kernel=kernel)
    tuned = learn(
        cube,
        make_pairs(cube, pair_rules(config.pairs)),
        output,
        weights=weights or kernel.weights,
        tuning=Tuning(steps=steps, seed=seed, search=kernel.search),
        **how,
    )
    if tuned is None:
        aside(f"not done yet: the same line goes on from {output}.checkpoint")
        return
    rows = [
        {"weights": name, "step": s["step"], "closure median": s["median"], "closure rms": s["rms"]}
        | {f"bias {level}": bias for level, bias in s["bias"].items()}
        for name, s in (("before", tuned.before), ("after", tuned.after))
    ]
    show_table(console, f"Kernel flow_net, weights {tuned.weights}", pd.DataFrame(rows), as_json)


def _training(command: str, minutes: float | None, device: str) -> dict[str, Any]:
    """Return the arguments that both kinds of training take; refuse if their packages are missing."""
    from ..core._runtime.extras import assert_installed

    assert_installed(command, "torch", "safetensors", "onnx", "onnxruntime", extra="train")
    return {"minutes": float("inf") if minutes is None else minutes, "device": device, "report": aside}
