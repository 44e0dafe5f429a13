"""Runs that match nothing. Plans, locks, records and the store of matches are real; later stages write text."""

import json
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest import mock

import numpy as np
import xarray as xr

from ogive.core import provenance
from ogive.cube._io.loaders import READERS
from ogive.kernels import KERNELS
from ogive.kernels._contract import KernelBase
from ogive.run import RunConfig, _chain
from ogive.run._current import renew
from ogive.run._defaults.choices import load_choices
from ogive.run._defaults.survey import Survey
from ogive.run._own_files import put_own
from ogive.run._stages import record_report
from ogive.store._append import pair_names

from .runs import READER

SURGE = "20210820"
"""The scenes show fast ice from this date on."""


@dataclass(frozen=True)
class Nothing(KernelBase):
    """Finds no motion, whatever its search range."""

    chip: int = 16
    step: int = 16
    search: int = 1

    def halo(self) -> int:
        return 0

    def prepare(self, image: Any, valid: Any) -> Any:
        return image

    def match(self, first: Any, second: Any) -> Any:
        zeros = np.zeros(self.cells(first), np.float32)
        return self.answers(zeros, zeros)


def _survey(config: RunConfig, scenes: Any, candidates: Any) -> Survey:
    has_surged = any(scene.split("_")[2] >= SURGE for scene in scenes.cube["scene_id"].values)
    return Survey(pairs=1, fastest=900.0 if has_surged else 10.0)


def _write_text(config: RunConfig, name: str, content: Any) -> Any:
    """Write what a stage was given, if the rule asks for it, and return what the file then holds."""
    output = Path(config.output)
    text = json.dumps(content)
    renew(output, name, {"content": text}, [output / name], lambda: put_own(output, name, text))
    return json.loads((output / name).read_text())


def _filter(config: RunConfig, matches: xr.Dataset) -> Any:
    return [sorted(pair_names(matches)), provenance.read(matches)["kernel"], config.filters]


def _report(output: Path, matches: Any, velocity: Any, mean: Any, series: Any, extra: Any) -> None:
    choices = load_choices(output)
    assert choices is not None
    put_own(output, "report.html", json.dumps({"values": series, "differences": choices.differences}))
    record_report(output)


_FUNCTIONS = {
    "write_masks": lambda *_: None,
    "find_and_save_ground": lambda *_: None,
    "correct_and_filter": _filter,
    "write_velocity": lambda config, pairs, **_: _write_text(config, "velocity.txt", pairs),
    "write_map": lambda config, pairs, **_: _write_text(config, "map.txt", pairs),
    "write_series": lambda config, _, mean, **__: _write_text(config, "series.txt", [mean, config.invert.every]),
    "write_analyses": lambda *_, **__: None,
}


@contextmanager
def empty_stages() -> Iterator[None]:
    """Runs of the kernel "nothing" write `read_report`'s content as their report, and return nothing of use."""
    replacements = {
        "_chain.report_run": _report,
        "_chain.move_result": lambda *_: None,
        "_plan.evidence._survey_scenes": _survey,
        "_prepare.try_later_steps": lambda *_: None,
        "_run.keep_scene": lambda *_: None,
        "_update_matches.keep_scene": lambda *_: None,
    }
    with ExitStack() as stack:
        stack.enter_context(mock.patch.dict(KERNELS, nothing=Nothing))
        stack.enter_context(mock.patch.dict(READERS, odc=lambda: READER))
        stack.enter_context(mock.patch.dict(_chain.FUNCTIONS, _FUNCTIONS))
        for name, replacement in replacements.items():
            stack.enter_context(mock.patch(f"ogive.run.{name}", replacement))
        yield


def read_report(output: Path) -> Any:
    """Return the `values`, which name all that they were made from, and the `differences` from a new run."""
    return json.loads((output / "report.html").read_text())
