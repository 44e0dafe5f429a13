"""A fine-tuning that can be interrupted: its state, in memory and in one file."""

import json
from pathlib import Path
from typing import Any

import torch
from safetensors import safe_open

from .._advice import advise
from ..errors import OgiveError
from ..kernels._networks.layers import FlowNetwork
from ._optimiser import Steps
from .judge import Score

WARMED = 10
"""Steps in which the learning rate rises."""


class Progress(Steps):
    """Network, optimiser, steps done, scores so far, and the best state.

    Parameters
    ----------
    net : FlowNetwork
    rate : float
        Learning rate.
    told : dict
        All that the outcome depends on; a checkpoint of another one is refused.
    path : Path
        The checkpoint.
    """

    net: FlowNetwork

    def __init__(self, net: FlowNetwork, rate: float, told: dict[str, Any], path: Path) -> None:
        super().__init__(net, lambda done: rate * min(1.0, (done + 1) / WARMED))
        self.path = path
        self.told = json.dumps(told)
        self.scores = list[Score]()
        self.keep()

    def keep(self) -> None:
        """Remember the present state as the best."""
        self.kept = self.parameters()

    def restore(self) -> None:
        """Go back to the best state."""
        with torch.no_grad():
            for name, p in self.net.named_parameters():
                p.copy_(self.kept[name])

    def save(self) -> None:
        """Save the whole state; after a failure the old checkpoint stays."""
        kept = {f"{name}:kept": value for name, value in self.kept.items()}
        self.write(self.path, {"told": self.told, "scores": json.dumps(self.scores)}, kept)

    def resume(self) -> None:
        """Restore the state of the checkpoint, if there is one.

        Raises
        ------
        OgiveError
            It was begun with something else.
        """
        if not self.path.exists():
            return
        with safe_open(self.path, "pt") as file:
            about = file.metadata()
            if about["told"] != self.told:
                was = json.loads(about["told"])
                now = json.loads(self.told)
                other = ", ".join(key for key in now if was.get(key) != now[key])
                raise OgiveError(
                    str(self.path), rule="was begun with others", value=other, fix=advise("choose {another output}")
                )
            self.read(file)
            self.scores = json.loads(about["scores"])
            self.kept = {name: file.get_tensor(f"{name}:kept").to(p.device) for name, p in self.kept.items()}
