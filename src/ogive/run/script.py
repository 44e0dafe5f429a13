"""`script`: generate a Python program that repeats a run and the pictures that were shown in the explorer."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from math import isfinite
from textwrap import wrap
from typing import Any

from ..core._inputs.urls import strip_secrets
from ._defaults.choices import chooses_pairs, load_choices
from ._scheduler import list_cluster_options
from ._schema.sections import AreasSection, ChangeSection, Section
from ._stages import AFTER_MATCHING
from ._steps.areas import CHANGE_BANDS
from .config import RunConfig, apply_stored_defaults, read_history

_RUN_STORES = {"matches", "velocity", "mean", "series"}
"""The variables in which a generated program holds the stores of its run."""
_RESERVED_NAMES = {"og", "run", "main", "config", "client", "cube", "pairs", "matching", "analyses"}
"""The other variables of a generated program. A store with one of these names gets a prefix."""
_RESERVED_NAMES |= {"points", "line", "places", "table", "change"}


@dataclass(frozen=True)
class View:
    """The store, layer and places that were shown in the explorer.

    Parameters
    ----------
    store : str
        Name of the store.
    layer : str
        See `view.layer_map`.
    when : int or None
        Position in time; None: median.
    points : dict of str to (x, y)
        The named points whose series are plotted [m].
    line : (x, y) or None
        The point from which a flow line was traced; None if none was.
    """

    store: str = "series"
    layer: str = "speed"
    when: int | None = None
    points: Mapping[str, tuple[float, float]] = field(default_factory=dict)
    line: tuple[float, float] | None = None


@dataclass(frozen=True)
class Regions:
    """A request that the generated program write, from one store, mean velocities over places and a map of change."""

    store: str
    """The name of the store."""
    areas: AreasSection
    """The places whose means are tabulated."""
    change: ChangeSection
    """The two periods that are compared."""


def script(
    config: RunConfig | None = None,
    stores: Mapping[str, Any] | None = None,
    view: View | None = None,
    regions: Regions | None = None,
) -> str:
    """Return a Python program that repeats a session: the run, if there was one, and the pictures that were shown.

    The program holds the settings and one call for each step, and writes the same stores as `run`. Passwords and
    signatures are removed from addresses. A second start resumes the stored matches, and replaces pictures and tables.

    Parameters
    ----------
    config : RunConfig, optional
        A run; without it the stores are opened as they are.
    stores : mapping name -> path or URL, optional
        Other stores that were looked at.
    view : View, optional
        The layer and the places to draw. Default: the median speed.
    regions : Regions, optional
        The tables of places and the change to write. Default: the sections `areas` and `change` of the run.

    Returns
    -------
    str
        Ready to be saved as `session.py`.

    Examples
    --------
    >>> print(script(stores={"series": "series.zarr"}))
    '''A session of ogive.'''
    <BLANKLINE>
    import ogive as og
    <BLANKLINE>
    <BLANKLINE>
    def main() -> None:
        series = og.open_velocity("series.zarr")
        og.view.layer_map(series, "speed", path="speed.png")
    <BLANKLINE>
    <BLANKLINE>
    if __name__ == "__main__":
        main()
    <BLANKLINE>
    """
    stores = stores or {}
    default_store = _choose_store(config, stores)
    imports = "import ogive as og"
    lines = []
    if config is not None:
        imports += "\nfrom ogive import run"
        lines += _format_run(apply_stored_defaults(config))
        if regions is None:
            regions = Regions(default_store, config.areas, config.change)
    for name, path in stores.items():
        if config is None or name not in _RUN_STORES:
            lines.append(f"{_name_variable(name)} = og.open_velocity({_format_value(path)})")
    lines += _format_pictures(view or View(default_store), stores)
    if regions is not None:
        lines += _format_regions(regions)
    body = "".join(f"    {line}\n" if line else "\n" for line in lines)
    text = f"'''A session of ogive.'''\n\n{imports}\n\n\ndef main() -> None:\n{body}\n\n"
    return strip_secrets(text + 'if __name__ == "__main__":\n    main()\n')


def name_dated_store(shown: str, stores: Collection[str]) -> str:
    """Name the store from which charts through time are drawn.

    That is the store that is shown. A run's mean map has no dates, so the series or the pairs stand in for it.
    """
    if shown == "mean":
        for name in ("series", "velocity"):
            if name in stores:
                return name
    return shown


def _choose_store(config: RunConfig | None, stores: Collection[str]) -> str:
    """Name the store that is drawn by default: the last store of the run, or else the first of the others."""
    if config is not None:
        return "series" if config.invert is not None else "velocity"
    return next(iter(stores), "series")


def _format_run(config: RunConfig) -> list[str]:
    """Return the lines of a run: its settings, and a call for each step."""
    lines = ["config = run.RunConfig(", *_format_settings(config), ")", *_describe_choices(config)]
    write_options = ""
    if config.cluster:
        keywords = "".join(f", {name}={value!r}" for name, value in list_cluster_options(config).items())
        lines.append(f"client = og.cluster.connect(config.cluster, workers=config.workers{keywords})")
        write_options = ", client=client"
    # These two are the public forms of the calls with which `run_area` begins.
    lines.append("config, cube, matching, analyses = run.prepare_run(config)")
    lines.append(f"matches = run.write_matches(config, cube, matching{write_options})")
    for stage in AFTER_MATCHING:
        arguments = ", ".join(["config", *stage.inputs])
        if stage.takes_options:
            arguments += write_options
        call = f"run.{stage.function}({arguments})"
        lines.append(f"{stage.result} = {call}" if stage.result else call)
    if config.invert is not None:
        lines += ["if series is None:  # the pairs are too few, so show them instead", "    series = velocity"]
    return [*lines, ""]


def _format_settings(config: RunConfig) -> list[str]:
    """Return the arguments of `RunConfig` as lines of code.

    Settings that affect the velocities are always written, and the others only if they differ from their defaults.
    """
    always = {"output", "search", "cube", "pairs", "kernel", "unreadable", "stable", "filters", "correct", "invert"}
    settings = config.model_dump(exclude_defaults=True) | config.model_dump(include=always)
    lines = []
    for name, value in config:
        if name not in settings:
            continue
        code = _format_call("dict", [], settings[name]) if isinstance(value, Section) else _format_value(settings[name])
        lines.append(f"    {name}={code},")
    return lines


def _describe_choices(config: RunConfig) -> list[str]:
    """Return code comments that state the kernel and baselines which a started run has chosen.

    Comments suffice, because the program makes the same choices from the same scenes.
    """
    if (choices := load_choices(config.output)) is None:
        return []
    text = f"The run has matched with {choices.kernel(config, read_history(config.output))!r}."
    if chooses_pairs(config):
        text += f" Its pairs, as (shortest days, longest days, partners): {[tuple(span) for span in choices.rungs]}."
    return [f"# {line}" for line in wrap(text, 110)]


def _format_pictures(view: View, stores: Collection[str]) -> list[str]:
    """Return the lines that draw the layer, the series at the points, and the flow line of a view."""
    store = _name_variable(view.store)
    dated_store = _name_variable(name_dated_store(view.store, stores))
    options = {"when": view.when, "path": f"{view.layer}.png"}
    lines = [_format_call("og.view.layer_map", [store, _format_value(view.layer)], options)]
    if view.points:
        points = {name: _round_point(point) for name, point in view.points.items()}
        lines += [
            f"points = {points!r}",
            f'og.view.plot_series({dated_store}, points, path="points.png")',
            f'og.export.to_points({dated_store}, "points.csv", points, overwrite=True)',
        ]
    if view.line is not None:
        x, y = _round_point(view.line)
        lines += [
            f"line = og.flowline({store}, {x}, {y})",
            f'og.view.hovmoller({dated_store}, line, path="through-time.png")',
        ]
    return lines


def _round_point(point: tuple[float, float]) -> tuple[float, ...]:
    return tuple(round(float(coordinate), 2) for coordinate in point)


def _format_regions(regions: Regions) -> list[str]:
    """Return the lines of code that write the mean velocities over places, and the change between two periods."""
    store = _name_variable(regions.store)
    areas = regions.areas
    periods = dict(regions.change)
    cover = {"min_cover": areas.min_cover}
    lines = []
    for kind, source in areas.sources().items():
        options = {"names": areas.column(kind), "crs": areas.crs, **cover}
        calls = {kind: _format_call("og.areas.table", [store, "places"], {"every": areas.every, **options})}
        if regions.change.wanted:
            calls[f"{kind}-change"] = _format_call("og.areas.change_table", [store, "places"], periods | options)
        lines += ["", f"places = {_format_value(source)}"]
        for name, call in calls.items():
            lines.append(f"table = {call}")
            for suffix in areas.formats:
                lines.append(f'og.areas.write_table(table, "{name}-table.{suffix}", overwrite=True)')
    if regions.change.wanted:
        call = _format_call("og.areas.change", [store], periods | cover)
        lines += [
            "",
            f"change = {call}.compute()",
            f'og.export.to_geotiff(change, "change.tif", variable={CHANGE_BANDS}, overwrite=True)',
            'og.view.difference_map(change, path="change.png")',
        ]
    return lines


def _format_call(function: str, arguments: list[str], options: Mapping[str, Any]) -> str:
    """Return the code of a call. `arguments` are code already; options that are None, the default, are left out."""
    keywords = [f"{name}={_format_value(value)}" for name, value in options.items() if value is not None]
    return f"{function}({', '.join([*arguments, *keywords])})"


def _format_value(value: object) -> str:
    """Return a value as Python code that needs no import, with strings in double quotes."""
    if isinstance(value, str):
        escaped = value.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
        return f'"{escaped}"'
    if isinstance(value, dict):
        entries = [f"{_format_value(key)}: {_format_value(entry)}" for key, entry in value.items()]
        return "{" + ", ".join(entries) + "}"
    if isinstance(value, list):
        return f"[{', '.join(map(_format_value, value))}]"
    if isinstance(value, float) and not isfinite(value):
        return f'float("{value}")'
    return repr(value)


def _name_variable(store: str) -> str:
    """Return the name of a store as a Python identifier.

    Examples
    --------
    >>> _name_variable("ITS_LIVE v2"), _name_variable("2020")
    ('ITS_LIVE_v2', 'store_2020')
    """
    name = "".join(letter if letter.isalnum() else "_" for letter in store)
    return name if name.isidentifier() and name not in _RESERVED_NAMES else f"store_{name}"
