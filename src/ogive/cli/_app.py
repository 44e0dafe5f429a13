"""The commands, and the entry point that turns errors into exit codes."""

import atexit
import gc
import io
import json
import os
import sys
from contextlib import ExitStack, suppress
from dataclasses import asdict
from pathlib import Path
from typing import Annotated, Any

import typer
from typer.core import TyperGroup

from .._advice import advise_in, translate
from ..core._files import expand_home, write_file
from ..core._runtime.garbage import collect_less
from ..core._runtime.progress import show_steps
from ..core._runtime.words import format_count
from ..errors import MEMORY, ClusterError, OgiveError, StoreError, command, quote_value
from ._advice import make_vocabulary
from ._areas import areas, change
from ._export import export
from ._fetch import fetch
from ._log import Verbose, show_log
from ._region import explain_region
from ._result import show_answer_early, show_coverage, show_result
from ._shell import Json, RunFile, StorePath, aside, console, show_table
from ._stores import status, verify

_CONTEXTS = "ogive.contexts"
"""The key in click's `ctx.meta` of an `ExitStack` that is closed when the command ends."""


def _expand_argument(argument: str) -> str:
    """Expand a `~` that the shell has left: one in quotes, or after the `=` of an option."""
    if not argument.startswith("--"):
        return expand_home(argument)
    option, equals, value = argument.partition("=")
    return option + equals + expand_home(value)


class _Commands(TyperGroup):
    """The group of all commands. It turns the error of a command into one line and an exit code."""

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        """Find the command, make the fixes of errors name its options, and expand `~` in its arguments."""
        name, subcommand, arguments = super().resolve_command(ctx, args)
        if subcommand is not None and _CONTEXTS in ctx.meta:
            vocabulary = make_vocabulary(str(name), dict(self.commands))
            ctx.meta[_CONTEXTS].enter_context(advise_in(vocabulary))
        return name, subcommand, [_expand_argument(argument) for argument in arguments]

    def invoke(self, ctx: Any) -> Any:
        """Run a command."""
        try:
            with ExitStack() as contexts:
                ctx.meta[_CONTEXTS] = contexts
                return super().invoke(ctx)
        except MemoryError as error:
            message = str(error)
            if not isinstance(error, OgiveError):
                message = str(
                    OgiveError("memory", rule="must hold what is computed", value=message or None, fix=MEMORY)
                )
            code = 1
        except (OgiveError, OSError) as error:  # OSError: a full disk; the system's own words name the file
            # Failing while reading (OSError), writing or computing is a failed run; all else kept it from starting.
            message = str(error) if isinstance(error, OgiveError) else quote_value(error)
            code = 1 if isinstance(error, OSError | StoreError | ClusterError) else 2
        # One line, even where a library put its own lines into the message; paths in commands keep their spaces.
        aside(f"ogive: {' '.join(line.strip() for line in message.splitlines())}")
        raise typer.Exit(code)


app = typer.Typer(
    cls=_Commands,
    no_args_is_help=True,
    add_completion=False,
    pretty_exceptions_enable=False,
    rich_markup_mode="markdown",  # a unit in brackets is no markup there
    help="Glacier velocity cubes and time series from satellite scene archives.",
)


def _say_version(asked: bool) -> None:
    if asked:
        from .. import __version__

        typer.echo(f"ogive {__version__}")
        raise typer.Exit


@app.callback()
def ogive(
    version: Annotated[
        bool, typer.Option("--version", callback=_say_version, is_eager=True, help="Print the version.")
    ] = False,
    verbose: Verbose = False,
) -> None:
    """Glacier velocity cubes and time series from satellite scene archives."""


@app.command()
def sample(
    folder: Annotated[Path, typer.Argument(help="Where to put scenes, stores and report.")] = Path("ogive-sample"),
    as_json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Start here: map, series and report of a synthetic glacier, offline. The first run compiles for minutes."""
    with show_steps("loading ogive", not as_json), show_answer_early(as_json) as shown:
        from ..run.sample import sample as make_sample

        result = make_sample(folder, progress=not as_json).run(progress=not as_json)
    advice = "Open the report in a browser. For your own glacier: ogive init"
    show_result(result, as_json, verbose, advice=advice, shown=shown)


@app.command()
def demo(
    folder: Annotated[Path, typer.Argument(help="Where to put scenes, stores and report.")] = Path("ogive-demo"),
    seed: Annotated[int, typer.Option(help="Seed of the synthetic glacier.")] = 0,
    as_json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Run everything on a synthetic glacier with known motion; needs no network."""
    with show_steps("loading ogive", not as_json), show_answer_early(as_json) as shown:
        from ..run.demo import demo as run_demo

        result = run_demo(folder, seed=seed, progress=not as_json)
    show_result(result, as_json, verbose, shown=shown)


@app.command()
def search(
    aoi: Annotated[str, typer.Argument(help="Glacier name or id, west,south,east,north, lon,lat, or a file.")],
    datetime: Annotated[str | None, typer.Option(help="2021-06/2022-10")] = None,
    sensor: Annotated[str | None, typer.Option(help="sentinel-2 or landsat")] = None,
    max_cloud: Annotated[float | None, typer.Option(help="Most cloud of a scene [percent].")] = None,
    source: Annotated[str, typer.Option(help="Catalog name, STAC API URL, or file.")] = "earth-search",
    outlines: Annotated[Path | None, typer.Option(help="File of RGI outlines.")] = None,
    files: Annotated[Path | None, typer.Option(help="Folder of the images that a file of items names.")] = None,
    output: Annotated[Path | None, typer.Option("--output", "-o", help="Save the items as an ItemCollection.")] = None,
    as_json: Json = False,
) -> None:
    """Find scenes and list them."""
    from ..scenes.aoi import read_aoi, resolve_aoi
    from ..scenes.local import write_items
    from ..scenes.search import scene_table
    from ..scenes.search import search as find

    area = resolve_aoi(read_aoi(aoi), outlines)
    items = find(area, datetime, sensor=sensor, max_cloud=max_cloud, source=source, files=files)
    if output is not None:
        write_items(items, output)
    show_table(console, "Scenes", scene_table(items, area), as_json)


@app.command()
def catalog(
    names: Annotated[list[str] | None, typer.Argument(help="Names of the catalogs' entries; default: all.")] = None,
    check: Annotated[
        bool, typer.Option("--check", help="Ask each archive, and read pixels of a scene; exit code 1 if one fails.")
    ] = False,
    aoi: Annotated[str | None, typer.Option(help="Where to look for scenes, as in search; default: a glacier.")] = None,
    datetime: Annotated[str | None, typer.Option(help="2021-06/2022-10; default: the last weeks.")] = None,
    as_json: Json = False,
) -> None:
    """List archives, outlines and velocities known by name, or try the archives, each for at most a minute."""
    from .. import catalog as catalogs
    from ..scenes.aoi import read_aoi

    if not check:
        table = catalogs.table(names)
        show_table(console, "Catalogs", table if as_json else table.drop(columns="from"), as_json)
        return
    trials = []
    area = None if aoi is None else read_aoi(aoi)
    for trial in catalogs.check(names, area, datetime):
        trials.append(trial)
        if not as_json:
            console.print(str(trial), markup=False, highlight=False, soft_wrap=True)
    if as_json:
        typer.echo(json.dumps([asdict(trial) for trial in trials]))
    if not all(trial.works for trial in trials):
        raise typer.Exit(1)


@app.command()
def items(
    folder: Annotated[str, typer.Argument(help="Folder or bucket of images: satellite scenes, orthophotos, pictures.")],
    output: Annotated[str, typer.Option("--output", "-o", help="ItemCollection to write.")] = "items.json",
    band: Annotated[
        str | None, typer.Option(help="Band of files that do not tell it; of several bands: blue,green,red,nir")
    ] = None,
    dates: Annotated[
        str | None, typer.Option(help="Table of names and dates, how names have them (%d%m%Y), or one date for all.")
    ] = None,
    pixel_size: Annotated[float | None, typer.Option(help="Of pictures without a place [m].")] = None,
    crs: Annotated[str | None, typer.Option(help="Coordinate system of files that name none: EPSG:31254")] = None,
    relative_orbit: Annotated[int | None, typer.Option(help="Of files that do not tell it.")] = None,
    ice: Annotated[
        Path | None, typer.Option(help="Outlines of the ice: shifts between the images are taken out by the rest.")
    ] = None,
    rock: Annotated[Path | None, typer.Option(help="Outlines of stable ground, for the same.")] = None,
    as_json: Json = False,
) -> None:
    """Turn a folder of images into STAC items, the source of a run; says which files are left out, and why."""
    from ..scenes.local import LEFT_OUT, beyond, read_folder, write_items
    from ..scenes.search import scene_table

    scenes = read_folder(folder, band=band, dates=dates, pixel_size=pixel_size, crs=crs, relative_orbit=relative_orbit)
    left_out = scenes.extra_fields.get(LEFT_OUT, {})
    if ice is not None or rock is not None:
        from ..clean.align import align

        scenes = align(scenes, ice=ice, rock=rock, crs=crs)
    write_items(scenes, output)
    show_table(console, f"{format_count(len(scenes), 'scene')}, saved as {output}", scene_table(scenes), as_json)
    aside(f"{format_count(len(left_out), 'file is', 'files are')} left out:" if left_out else "no file is left out")
    for reason in left_out.values():
        aside(f"  {translate(reason)}")
    if place := beyond(scenes, output):
        aside(f"The images do not lie in the folder of {output}: a run file needs 'files: {place}' below 'search'.")


@app.command()
def explore(
    source: Annotated[
        str | None, typer.Argument(help="A run's folder or a store to look at, or a folder of images.")
    ] = None,
    archive: Annotated[str | None, typer.Option(help="Catalog name, STAC API URL, or file of items.")] = None,
    outlines: Annotated[str | None, typer.Option(help="File of glacier outlines.")] = None,
    stakes: Annotated[str | None, typer.Option(help="Table of velocities measured on the ground.")] = None,
    config: Annotated[str | None, typer.Option("--run", help="A run file to start from.")] = None,
    port: Annotated[int | None, typer.Option(help="Default: 8866, or the next one that is free.")] = None,
    no_browser: Annotated[bool, typer.Option("--no-browser", help="Print the address, open nothing.")] = False,
) -> None:
    """Open the explorer in the browser; Ctrl-C ends it. Needs the extra ogive[notebook], and says how to get it."""
    from ..explore.application import application

    options = {"source": source, "outlines": outlines, "stakes": stakes, "config": config, "archive": archive}
    with application(options, port=port, browser=not no_browser) as server, suppress(KeyboardInterrupt):
        if server.wait():
            raise OgiveError("ogive explore", rule="could not start", fix="see the lines above")


@app.command()
def init(
    path: Annotated[Path, typer.Argument(help="Run file to make.")] = Path("run.yaml"),
    force: Annotated[bool, typer.Option("--force", help="Replace an existing file.")] = False,
    full: Annotated[bool, typer.Option("--full", help="List every setting with its default.")] = False,
) -> None:
    """Write a short run file to fill in."""
    from ..run.runfile import template

    if path.exists() and not force:
        raise OgiveError(str(path), rule="exists", fix="choose another name, or --force")
    write_file(path, template(full=full))
    steps = " and ".join(command("ogive", verb, path) for verb in ("explain", "run"))
    console.print(f"{path}: edit it, then {steps}", markup=False, highlight=False, soft_wrap=True)


@app.command()
def explain(
    path: RunFile,
    calibrate: Annotated[
        bool, typer.Option("--calibrate", help="Compute one block here, to tell minutes; reads its scenes.")
    ] = False,
    as_json: Json = False,
) -> None:
    """Say what a run costs: scenes, pairs, blocks, gigabytes, memory, precision; reads no pixels unless calibrated."""
    from ..run import load
    from ..run._prepare import prepare_matching
    from ..run._steps.memory import explain_run

    config = load(path)
    if config.region.wanted:
        explain_region(config, calibrate, as_json)
        return
    prepared = prepare_matching(config, check=False)
    matches = prepared.matches
    cost = explain_run(config, matches, calibrate=calibrate)
    analyses = {name: analysis.explain() for name, analysis in prepared.analyses.items()}
    if as_json:
        typer.echo(json.dumps({**asdict(cost), "worker_gigabytes": cost.worker_gigabytes, **analyses}))
    else:
        console.print(str(cost))
        has_chosen_baselines = "rungs" in json.loads(matches.attrs["provenance"])["pairs"]
        is_surveyed = prepared.plan.choices.survey.pairs > 0
        if has_chosen_baselines and matches.sizes["mid_date"] > 1 and not is_surveyed:
            console.print("These are the pairs for ice of unknown speed. A new run measures it first, and adapts them.")
        for name, text in analyses.items():
            console.print(f"{name.capitalize()}: {text}", markup=False, highlight=False)


@app.command()
def run(
    path: RunFile,
    as_json: Json = False,
    overwrite: Annotated[
        bool, typer.Option("--overwrite", help="Replace an earlier run in the output; matches that still fit are kept.")
    ] = False,
    verbose: Verbose = False,
) -> None:
    """Do a run; run it again after an interruption and it goes on where it was."""
    with show_steps("loading ogive", not as_json), show_answer_early(as_json) as shown:
        from .. import run as runs

        result = runs.run(runs.load(path), progress=not as_json, overwrite=overwrite)
    show_result(result, as_json, verbose, shown=shown)


@app.command()
def update(
    path: Annotated[str, typer.Argument(help="The run file, or the output of its run.")],
    as_json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Extend a finished run by the scenes that have come since; only new pairs are matched."""
    from ..run.update import update as extend

    result = extend(path, progress=not as_json)
    show_result(result, as_json, verbose)


@app.command()
def report(
    folder: Annotated[str, typer.Argument(help="Output of a run: a folder, or one in a bucket.")],
    as_json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Write the report of a finished run anew."""
    from .. import run as runs

    with show_answer_early(as_json):
        result = runs.report(folder)
    show_result(result, as_json, verbose)


app.command()(status)
app.command()(verify)


@app.command()
def invert(
    path: StorePath,
    output: Annotated[str, typer.Option("--output", "-o", help="Series store to write: path or URL.")],
    every: Annotated[
        str | None, typer.Option(help="Time step of the series, a pandas offset; default: that of the method.")
    ] = None,
    method: Annotated[str, typer.Option(help="adaptive, annual or ticoi.")] = "adaptive",
    overwrite: Annotated[bool, typer.Option("--overwrite", help="Replace an existing series store.")] = False,
) -> None:
    """Invert the pairs of a store to a regular time series. It adds no corrections: a run's pairs have theirs."""
    from .. import store
    from ..invert import invert as solve

    series = solve(store.open_velocity(path), method=method, every=every)
    store.write(series, output, overwrite=overwrite, resume=True)
    console.print(f"{output}: written", markup=False, soft_wrap=True)
    show_coverage(output)


for _command in (export, areas, change):
    app.command()(_command)
app.add_typer(fetch, name="fetch")


def _print_any_letter() -> None:
    """Write UTF-8 to pipes and files, where Windows would use its code page; escape what a terminal cannot show."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            keeps_encoding = stream.isatty() or bool(os.environ.get("PYTHONIOENCODING"))
            encoding = stream.encoding if keeps_encoding else "utf-8"
            # File names that are no valid text go out as the bytes that they are.
            as_bytes = stream.errors == "surrogateescape" and encoding == "utf-8"
            stream.reconfigure(encoding=encoding, errors="surrogateescape" if as_bytes else "backslashreplace")


def main() -> None:
    """Run the command line; errors become one line and an exit code."""
    atexit.register(gc.freeze)  # the process ends sooner without a last collection
    _print_any_letter()
    show_log()
    with collect_less():
        app()
