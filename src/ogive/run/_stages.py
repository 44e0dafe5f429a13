"""The stages of a run: the function of each, its inputs, its settings and its outputs.

`_chain.py` executes this table, and `script` prints it. From it also follow the names that must be free before a run
begins, and whether a folder shows given settings.
"""

import json
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from ..core._inputs.urls import strip_secrets
from ..core._storage import storage_of
from ..core._storage._ledger import Ledger
from ..core._storage.paths import AnyPath, as_path, read_file
from ..errors import ParameterError, join_names
from ..store._run_place import PLACE, SCENE
from ._current import Checksums, is_current, read_inputs, record_stage
from ._defaults.left_out import load_left_out
from ._own_files import assert_free
from ._schema.parsing import make_paths_absolute
from ._steps.changed_settings import SCENE_LIST, ChangedSetting, describe_change, read_saved_config
from ._steps.exports import GEOTIFF, GLACIERS
from ._steps.ice import find_outlines
from ._steps.outlines import withdraw_outlines
from ._steps.records import hash_content, record_path
from ._steps.scenes import list_matched_scenes
from ._steps.sharing import has_remote_source, restore_settings_files
from .config import (
    ANALYSES,
    AREAS,
    CHOICES,
    LEFT_OUT,
    MAP,
    MATCHES,
    SERIES,
    SETTINGS,
    VELOCITY,
    RunConfig,
    apply_stored_defaults,
    read_history,
)


class Stage(NamedTuple):
    """One call of a function of `ogive.run`."""

    function: str
    inputs: tuple[str, ...]
    """The names of the results of earlier stages that it gets."""
    settings: tuple[str, ...]
    """The fields and sections of the run file that change its results."""
    result: str = ""
    """The name under which later stages get what it returns."""
    stores: tuple[str, ...] = ()
    """The stores that the report shows. An analysis lists its own in its record."""
    list_files: Callable[[RunConfig], list[str]] = lambda _: []
    """Returns the names of the other files that it may write."""
    takes_options: bool = False
    """True if the function takes the options for writing, such as `client` and `progress`."""
    spares: tuple[str, ...] = ()
    """Further settings that it gets, only so that it deletes none of the files that they name."""

    def select_settings(self, config: RunConfig) -> RunConfig:
        """Return a config that has only the settings of this stage, the output and the number of workers."""
        selected = config.model_copy()
        for name in RunConfig.model_fields.keys() - {*self.settings, *self.spares, "output", "workers"}:
            del vars(selected)[name]
        return selected


def _list_analysis_files(config: RunConfig) -> list[str]:
    return [file for name in ANALYSES for file in getattr(config, name).list_files()]


def _list_report_files(config: RunConfig) -> list[str]:
    names = ["report.html", "map.png", "pairs.csv", "methods.txt", "methods.tex", "references.bib", GEOTIFF, PLACE]
    if find_outlines(config) is not None:
        names.append(GLACIERS)
    if config.invert is not None:
        names.append("series.png")
    if config.profile:
        names.append("profile.png")
    if config.change.wanted:
        names += [f"{AREAS}/change.tif", f"{AREAS}/change.png"]
    for kind in config.areas.sources():
        tables = [kind, f"{kind}-change"] if config.change.wanted else [kind]
        names += [f"{AREAS}/{table}.{suffix}" for table in tables for suffix in config.areas.formats]
        names.append(f"{AREAS}/{kind}.png")
    return names


MATCHING = Stage(
    "write_matches",
    inputs=(),
    # The search comes last: it may differ and still give the same scenes, as after a move of the images.
    settings=("cube", "pairs", "kernel", "all_cells", "stack", "max_backscatter_change", "unreadable", "search"),
    result="matches",
    stores=(MATCHES,),
    list_files=lambda _: [SETTINGS, CHOICES, LEFT_OUT, SCENE],
)
ANALYSIS = Stage(
    "write_analyses",
    inputs=("analyses", "series"),
    settings=(*ANALYSES, "stable", "search", "invert"),
    list_files=_list_analysis_files,
    takes_options=True,
    spares=("areas", "background", "kernel"),
)
AFTER_MATCHING = (
    Stage("write_masks", ("analyses",), (*ANALYSES, "stable", "search")),
    Stage("find_and_save_ground", ("matches",), ("stable", "filters")),
    Stage("correct_and_filter", ("matches",), ("stable", "filters", "correct", "structure", "search"), "velocity"),
    Stage("write_velocity", ("velocity",), ("stable", "search"), "velocity", (VELOCITY,), takes_options=True),
    Stage("write_map", ("velocity",), ("stable", "search"), "mean", (MAP,), takes_options=True),
    Stage("write_series", ("velocity", "mean"), ("invert",), "series", (SERIES,), takes_options=True),
    ANALYSIS,
)
"""These stages are cheap beside the matching. `search` gives them the dates, and the outlines of an RGI id."""
REPORT = Stage(
    "report",
    inputs=("matches", "velocity", "mean", "series"),
    settings=("title", "areas", "change", "points", "profile", "background"),
    list_files=_list_report_files,
)
"""The report also describes all other stages, and reads their settings from the folder."""
STAGES = (MATCHING, *AFTER_MATCHING, REPORT)


def assert_names_free(config: RunConfig, stages: Iterable[Stage] = STAGES) -> None:
    """Raise a StoreError if a file of these stages would replace one that no run has written."""
    assert_free(as_path(config.output), [name for stage in stages for name in stage.list_files(config)])


def find_change(config: RunConfig, saved: RunConfig, keys: Collection[str]) -> ChangedSetting | None:
    """Return the first setting in these fields and sections that differs from the saved one; None if none does.

    Examples
    --------
    >>> find_change(RunConfig(pairs={"days": [5, 40]}), RunConfig(), MATCHING.settings)
    ChangedSetting(key='pairs.days', values='[5, 40], in the run empty')
    """
    now, then = _describe(config), _describe(saved)
    for key in keys:
        new, old = now.get(key, {}), then.get(key, {})  # unused sections are not saved
        if isinstance(new, dict) and isinstance(old, dict):
            for name in new | old:
                if new.get(name) != old.get(name):
                    return describe_change(f"{key}.{name}", new.get(name), old.get(name))
            if key == "filters" and list(new) != list(old):
                return describe_change(key, list(new), list(old))
        elif new != old:
            return describe_change(key, new, old)
    return None


def find_other_run(config: RunConfig, stages: Iterable[Stage], scenes: Iterable[str] = ()) -> ChangedSetting | None:
    """Return the first setting of these stages, or else the new `scenes`, by which the run in the output differs."""
    saved = None
    with suppress(ParameterError):  # a damaged file is rewritten
        saved = read_saved_config(as_path(config.output))
    if saved is None:
        return None
    keys = dict.fromkeys(key for stage in stages for key in stage.settings)
    config = apply_stored_defaults(config)
    if "stable" in keys and saved.stable.ice is None:
        config = withdraw_outlines(config)
    saved = saved.model_copy(update={"output": config.output})
    if change := find_change(restore_settings_files(config), restore_settings_files(saved), keys):
        return change
    if new := set(scenes) - list_matched_scenes(config.output) - load_left_out(config.output).keys():
        return ChangedSetting(SCENE_LIST, f"longer by {join_names(sorted(new))}")
    return None


def explain_outdated(config: RunConfig, stages: Iterable[Stage] = STAGES, scenes: Iterable[str] = ()) -> str:
    """Say why the results of these stages in the output are not those of these settings and scenes; "" if they are."""
    output = as_path(config.output)
    if not ((output / SETTINGS).is_file() and (output / "report.html").is_file()):
        return "the run has not finished"
    if change := find_other_run(config, stages, scenes):
        return f"{change.key} is {change.values}"
    if read_inputs(output, "report") not in ({}, _hash_report_inputs(output)):
        return "its last run or update has not finished"
    return ""


def is_report_current(output: AnyPath) -> bool:
    """Test whether the report is there, and shows the saved settings, the stores and the analyses as they are."""
    return is_current(output, "report", _hash_report_inputs(output), [output / "report.html"])


def record_report(output: AnyPath) -> None:
    """Note that the report shows the folder as it is now."""
    record_stage(output, "report", _hash_report_inputs(output), [output / "report.html"])


def _hash_report_inputs(output: AnyPath) -> Checksums:
    writes = [Ledger(storage_of(output / name)).read_write_id() for stage in STAGES for name in stage.stores]
    files = [output / SETTINGS, output / CHOICES, *(record_path(output, name) for name in ANALYSES)]
    return {
        "stores": hash_content([writes, read_history(output)]),  # an append keeps the id of the write
        "files": hash_content([(read_file(path) or b"").hex() for path in files]),
        "analyses": hash_content([read_inputs(output, name) for name in ANALYSES]),
    }


def _describe(config: RunConfig) -> dict[str, Any]:
    """Return the settings as `run.json` holds them. The path of a source that is gone may have stayed relative."""
    settings: dict[str, Any] = json.loads(strip_secrets(config.model_dump_json()))
    make_paths_absolute(settings)
    source = settings["search"].pop("source")  # it comes last, as the search does among the sections
    settings["search"]["source"] = source if has_remote_source(config) else str(Path(source).resolve())
    settings["kernel"]["name"] = config.kernel_name()
    return settings
