"""What a folder holds of an earlier plan, and which settings would contradict it."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from ..._advice import advise
from ...core import provenance
from ...core._storage.paths import as_path
from ...errors import ParameterError
from ...store._identity.metadata import kernel_changes
from ...track import describe_kernel, matcher
from ...track._coarse import add_small_chip
from .._defaults.choices import Choices, UserKernel, load_choices
from .._steps.changed_settings import read_saved_config
from .._steps.extension import StoredMatches
from ..config import RunConfig, read_history


@dataclass(frozen=True)
class Earlier:
    """The run that was begun in an output. The readers of its files migrate those of earlier releases."""

    history: dict[str, Any]
    """The provenance of its matches; empty if none were begun."""
    choices: Choices | None
    """None if they were lost, or none were made."""
    config: RunConfig | None
    """None if the run has not saved its settings yet, or their file is damaged."""
    stored: StoredMatches | None = None
    """The matches, if an update is to add to them."""

    @property
    def scenes(self) -> set[str]:
        """The ids of the scenes in its pairs."""
        return set(self.history.get("items", ()))


def read_earlier(config: RunConfig, stored: StoredMatches | None = None) -> Earlier:
    """Read what the output of a run holds."""
    saved = None
    with suppress(ParameterError):  # a damaged run.json is rewritten; the matches are compared all the same
        saved = read_saved_config(as_path(config.output))
    return Earlier(read_history(config.output), load_choices(config.output), saved, stored)


def assert_same_kernel(kernel: UserKernel, history: Mapping[str, Any]) -> None:
    """Raise a ParameterError unless the matches with this provenance have this kernel."""
    used = matcher(kernel)
    if provenance.RELIEF in history:
        used = add_small_chip(used)
    if changes := kernel_changes(describe_kernel(used), history["kernel"]):
        name, (new_value, stored_value) = min(changes.items())
        raise ParameterError(
            "kernel",
            rule="must be that of the run",
            fix=advise(
                "name its parameters in the run file", "make a new run", "pass {overwrite=True} to replace this one"
            ),
            value=f"{name.removeprefix('kernel ')}: {new_value}, in the run {stored_value}",
        )
