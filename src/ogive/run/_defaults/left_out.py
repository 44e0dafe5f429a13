"""The scenes that a run found but did not match, each with the reason. No store lists them, so they get a file."""

from collections.abc import Iterable, Mapping
from pathlib import Path

import pystac
import xarray as xr
from pydantic import TypeAdapter

from ...core._inputs.untrusted import wrap_parse_errors
from ...core._storage.paths import AnyPath, as_path, read_file
from ...errors import ParameterError
from ...track.pairs import explain_unpaired
from .._own_files import delete_own, put_own
from ..config import LEFT_OUT, RunConfig, pair_rules

IN_OTHER_ZONE = "a tile in the UTM zone of the run shows the same"
_EMPTY = "no usable pixel of the band in the area"
_REASONS = TypeAdapter(dict[str, str])


def list_left_out(
    config: RunConfig,
    items: Iterable[pystac.Item],
    cube: xr.Dataset,
    paired: Iterable[str],
    copies: Iterable[str],
    screened: Mapping[str, str],
) -> dict[str, str]:
    """Return the reason why each scene that is not among the `paired` ids was left out, by its id.

    `copies` are the ids of duplicate scenes from other UTM zones, from `list_copies`, and `screened` is that of
    the run's `Choices`.
    """
    used = set(paired)
    usable = used | set(cube["scene_id"].values)
    reasons = {scene: "named in search.leave_out" for scene in config.search.leave_out if scene not in usable}
    dropped = [item.id for item in items if item.id not in usable]
    reasons |= {scene: screened.get(scene, _EMPTY) for scene in dropped}
    reasons |= dict.fromkeys(copies, IN_OTHER_ZONE)
    return reasons if usable == used else reasons | explain_unpaired(cube, used, pair_rules(config.pairs))


def save_left_out(reasons: dict[str, str], output: AnyPath) -> None:
    """Write the reasons if they have changed; a run that uses all scenes has no such file."""
    if reasons:
        put_own(output, LEFT_OUT, _REASONS.dump_json(dict(sorted(reasons.items())), indent=2))
    else:
        delete_own(output, [LEFT_OUT])


def load_left_out(output: str | Path) -> dict[str, str]:
    """Read why scenes were left out of a run, by scene id; empty if the run has saved no reasons."""
    path = as_path(output) / LEFT_OUT
    with wrap_parse_errors(f"file {path}", ParameterError):
        return {} if (content := read_file(path)) is None else _REASONS.validate_json(content)
