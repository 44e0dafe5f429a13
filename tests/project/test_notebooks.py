"""The notebooks and the page "Your glacier" run without a network, and show what they promise.

With OGIVE_LONG=1 and OGIVE_SAVE_NOTEBOOKS=1 these tests also save the outputs that the notebooks are kept with.
"""

import base64
import copy
import functools
import io
import json
import math
import os
import re
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import geopandas as gpd
import nbformat
import numpy as np
import pytest
from jupyter_client.manager import AsyncKernelManager
from jupyter_core.utils import run_sync
from matplotlib import image
from nbclient import NotebookClient
from PIL import Image

import ogive as og
from support import ROOT
from support.mirror import ALPS_6, EVEREST, make_inventory, mirror, read_everest
from support.notebooks import check_scaling_out, check_whole_range, drop_progress
from support.rhone import NEEDS_DATA, run_study
from support.sample import shared_sample

FOLDER = ROOT / "notebooks"
NOTEBOOKS = sorted(FOLDER.glob("*.ipynb"), key=lambda path: int(path.name.partition("_")[0]))
PATHS = {path.stem.partition("_")[2]: path for path in NOTEBOOKS}
"""By name, without the number that says when to read it."""
REAL = "your_glacier"
"""Needs a network: it is kept without outputs, and here the sample stands in for archive and inventory."""
ON_CLUSTERS = ("scaling_out", "whole_range")
"""Dask may log on standard error there; each has a test of its own."""
ON_REAL_DATA = ("spring_speed", "crevasses")
"""They fetch the files of the tutorial, here from a mirror of the folder OGIVE_DATA."""
ON_THE_SAMPLE = ("quickstart", REAL)
STUDY = "rhone"
"""It warns, as its text says, and has a test of its own. It finds the download and the matches of its page."""
ANNOUNCED = {
    "quickstart": ["Some time windows of the series reach beyond the images"],
    "crevasses": ["If the glacier calves"],
}
"""The beginnings of the warnings that the text of a notebook explains."""
PAGE = ROOT / "docs" / "tutorial.md"


def code(notebook: Any) -> list[Any]:
    return [cell for cell in notebook.cells if cell.cell_type == "code"]


@pytest.mark.parametrize("name", PATHS)
def test_kept_with_pictures_and_nothing_of_the_machine(name: str) -> None:
    notebook = nbformat.read(PATHS[name], as_version=4)
    nbformat.validate(notebook)
    kept = [output for cell in code(notebook) for output in cell.outputs]
    pictures = [output.data.pop("image/png") for output in kept if "image/png" in output.get("data", {})]
    for shown in (output["data"] for output in kept if "text/html" in output.get("data", {})):
        shown["text/html"], count = re.subn(r"data:image/png;base64,[^\"]+", "", shown["text/html"])
        pictures += [shown] * count
    assert kept == [] if name == REAL else pictures
    assert not re.search(r"/(tmp|home|dev|Users)/|Traceback|Still at work|jupyter.widget|u001b", json.dumps(kept))
    assert PATHS[name].stat().st_size < 500_000


@pytest.mark.parametrize("path", NOTEBOOKS[1:], ids=lambda p: p.name)
def test_each_later_one_starts_from_one_call(path: Path) -> None:
    source = "\n".join(cell.source for cell in code(nbformat.read(path, as_version=4)))
    assert re.search(r"og\.(measure|track|invert)", source)[1] == "measure"


def test_they_are_numbered_as_the_pages_list_them() -> None:
    assert [path.name.partition("_")[0] for path in NOTEBOOKS] == [str(k) for k in range(1, len(NOTEBOOKS) + 1)]
    onward = nbformat.read(NOTEBOOKS[0], as_version=4).cells[-1]
    gallery = PAGE.with_name("gallery.md").read_text()
    assert re.findall(r"\]\(\.\./notebooks/(\w+\.ipynb)\)", gallery) == [p.name for p in NOTEBOOKS]
    assert re.findall(r"\]\((\w+\.ipynb)\)", onward.source) == [p.name for p in NOTEBOOKS[1:]]


@pytest.mark.parametrize("path", NOTEBOOKS, ids=lambda p: p.name)
def test_none_hides_its_progress(path: Path) -> None:
    assert not any("progress=False" in cell.source for cell in code(nbformat.read(path, as_version=4)))


def run_cells(*cells: str) -> tuple[Any, list[str]]:
    """Return the notebook that has run, and each text that it has shown meanwhile."""
    notebook = nbformat.v4.new_notebook(cells=[nbformat.v4.new_code_cell(cell) for cell in cells])
    seen = []
    client = NotebookClient(notebook, timeout=300, startup_timeout=300, kernel_name="python3", allow_errors=True)
    process = client.process_message
    client.process_message = lambda message, *more: (seen.append(message), process(message, *more))[1]
    client.execute()
    return notebook, [m["content"]["data"].get("text/plain", "") for m in seen if "data" in m["content"]]


WATCH_PROGRESS = """
import re, time
from pathlib import Path
from IPython.display import DisplayHandle

log, update = Path({log!r}), DisplayHandle.update
log.touch()

def update_and_log(line, data, **options):
    update(line, data, **options)
    log.write_text(log.read_text() + data["text/plain"])

def wait_until_shown(pattern):
    end = time.monotonic() + 240
    while not re.search(pattern, log.read_text()) and time.monotonic() < end:
        time.sleep(0.05)

DisplayHandle.update = update_and_log
"""
"""Lets a cell stay at work until its line of progress has appeared."""
WAITING_WRITE = """
import dask.array as da, numpy as np, xarray as xr, ogive as og

def hold_the_last(block, block_id):
    if block_id == (1, 1):
        wait_until_shown("of 4 blocks")
    return block

slow = da.ones((4, 4), chunks=2).map_blocks(hold_the_last, meta=np.ones((0, 0)))
lazy = xr.Dataset({{"a": (("y", "x"), slow)}})
_ = og.write(lazy, {path!r}, workers=1)
"""


@pytest.mark.long
def test_progress_is_one_line_and_a_refusal_is_its_message(tmp_path: Path) -> None:
    write = WATCH_PROGRESS.format(log=str(tmp_path / "log")) + WAITING_WRITE.format(path=str(tmp_path / "a.zarr"))
    notebook, seen = run_cells(write, "og.NCC(chip=-1)", "%tb")
    (line,), (refusal,), (traceback,) = (cell.outputs for cell in notebook.cells)
    assert any(re.fullmatch(r"\d+ s  writing a.zarr, [0-3] of 4 blocks", text) for text in seen)
    assert line["data"]["text/plain"].startswith("finished in ")
    assert refusal["traceback"][0].startswith("ParameterError: chip: ")
    assert len(refusal["traceback"]) <= 3
    assert "ncc.py" in "".join(traceback["traceback"])


PLANNED = """
import ogive as og
sample = og.sample({folder!r})
cube = og.open_cube(og.search(sample.outlines, "2022", source=sample.catalog), aoi=sample.outlines)
og.track(cube, og.make_pairs(cube, days=(10, 60)))
"""
COMPILING = """
from ogive.core._runtime.progress import show_compiling
show_compiling()
wait_until_shown("[1-9][0-9]* s  compiling")
"""


@pytest.mark.long
def test_a_plan_says_what_it_is_and_compiling_shows_a_clock(tmp_path: Path) -> None:
    planned = PLANNED.format(folder=str(shared_sample().folder))
    compiling = WATCH_PROGRESS.format(log=str(tmp_path / "log")) + COMPILING
    notebook, seen = run_cells(planned, "_.isel(x=0, y=0)", "import xarray\nxarray.Dataset()", compiling)
    plan, point, foreign = (cell.outputs[-1]["data"]["text/html"] for cell in notebook.cells[:3])
    assert re.search(r"Place: 46\.\d+° N.*Period: 2022.* pairs<br>Unit: meter/year, of v, .*Nothing is computed", plan)
    assert "Period: " in point
    assert "Period: " not in foreign
    assert any(re.match(r"[1-9]\d* s  compiling", text) for text in seen)
    assert notebook.cells[3].outputs[0]["data"]["text/plain"].startswith("finished in ")


CLEAN = """
import os, tempfile
os.chdir({folder!r})
tempfile.tempdir = {folder!r}  # the notebook's own temporary folder goes with the test's
get_ipython().execution_count = 1
for _name in globals().keys() - get_ipython().user_ns_hidden.keys():
    if not _name.startswith("_"):  # the names of the module itself: processes are started with them
        del globals()[_name]
"""
ACCEPT_STAND_IN = """
from support.rhone import accepting_stand_in as _accepting
_accepted = _accepting()
_accepted.__enter__()
"""


AGAINST_SAMPLE = """
ice = og.sample().errors(velocity).iloc[0]
print(f"RMSE {ice['RMSE']} px, bias {max(abs(ice['bias x']), abs(ice['bias y']))} px, valid {ice['valid']}")
"""
CHECKS = {
    **dict.fromkeys(ON_THE_SAMPLE, AGAINST_SAMPLE),
    "annual_velocities": """
vy, vx = world.glacier.mean_velocity("2021-08-20", "2022-08-20", mean["y"].values[:, None], mean["x"].values)
for name, result in (("mean of pairs", mean), ("inversion", year.isel(time=0))):
    error = np.stack([result["vx"].values - vx, result["vy"].values - vy])[:, on_ice.values]
    error = error[:, np.isfinite(error).all(0)]
    print(f"{name}: RMSE {np.sqrt((error**2).mean()):.2f} m/yr, {error.shape[1]} cells")
""",
    "ice_discharge": """
exact = np.array([truth.discharge(gates.geometry[0], *bounds) for bounds in flux["time_bnds"].values])
print(f"quarters: worst {float(abs((flux['discharge'] - exact) / flux['discharge_error']).max()):.2f} sigma")
exact, ice = truth.dhdt(rates["y"].values[:, None], rates["x"].values), rates["ice"].values == 1
inside = (abs(rates["dhdt"] - exact) < 1.96 * rates["dhdt_error"]).values[ice].mean()
print(f"true thinning {exact[ice].mean():.3f}, {inside:.3f} inside")
""",
    "spring_speed": """
ice = world.glacier.ice(og.grid.geobox_of(april)) & np.isfinite(april["v"]).all("time").values
y, x = april["y"].values[:, None], april["x"].values
for source, chosen in (("ITS_LIVE", years < 2022), ("ogive", years == 2022)):
    known = [np.multiply(world.glacier.window_velocity(f"{year}-04-01", f"{year}-05-01", y, x), factors[year])
             for year in years[chosen]]
    truth = np.moveaxis(np.array(known), 0, 1)[..., ice]
    error = np.stack([april[v].values[chosen][:, ice] for v in ("vy", "vx")]) - truth
    sigma = np.stack([april[v].values[chosen][:, ice] for v in ("vy_error", "vx_error")])
    print(f"{source}: RMSE {np.sqrt((error**2).mean()):.1f} m/yr, bias {(error * truth).sum() / (truth**2).sum():+.1%},"
          f" {(np.abs(error) <= 1.96 * sigma).mean():.0%} inside")
y, x = fast_april["y"].values[:, None], fast_april["x"].values
on_trunk = (x < outlet.outline.total_bounds[2]) & (outlet.window_speed(dates[0], dates[-1], y, x) > 3000)
print(f"long pairs at zero: {(matches['v'].values[matches['date_dt'].values > 25][:, on_trunk] < 500).mean():.0%}")
answers = {"map": (fast.open_map().squeeze(), dates[0], dates[-1]), "April": (fast_april, "2022-04-01", "2022-05-01")}
for name, (answer, start, end) in answers.items():
    truth = outlet.window_speed(start, end, y, x)[on_trunk]
    lack = truth - answer["v"].values[on_trunk]
    is_stuck = (lack > truth / 2) & (lack > 3 * answer["v_error"].values[on_trunk])
    print(f"outlet's {name}: {(abs(lack) < truth / 4).mean():.0%} right, {is_stuck.mean():.0%} stuck")
""",
}
"""A cell that runs after a notebook's own and compares its results with the truth."""


def save(name: str, executed: Any) -> None:
    """Keep the outputs, but for widgets, which a web view cannot show, and the log of this machine."""
    notebook = nbformat.read(PATHS[name], as_version=4)
    for cell, run in zip(code(notebook), code(copy.deepcopy(executed))):
        cell.execution_count = run.execution_count
        kept = drop_progress(run.outputs)
        shown = (output for output in kept if output.get("name") == "stdout" or any(output.get("data", {}).values()))
        cell.outputs = [output for output in shown if not any("widget" in kind for kind in output.get("data", {}))]
        drop_bars(cell)
        for data in (output["data"] for output in cell.outputs if "image/png" in output.get("data", {})):
            data["image/png"] = reduce_colours(data["image/png"])
    nbformat.write(notebook, PATHS[name])


def drop_bars(cell: Any) -> None:
    """Remove the bars of downloads, which a web view shows as control codes."""
    for output in cell.outputs:
        if "text" in output:
            output["text"] = "".join(line for line in output["text"].splitlines(True) if "\x1b[" not in line)
    cell.outputs = [output for output in cell.outputs if output.get("text", "no stream").strip()]


def reduce_colours(png: str) -> str:
    """Give a picture in base64 a palette of 256 colours, which more than halves its size."""
    picture = Image.open(io.BytesIO(base64.b64decode(png))).convert("RGB")
    file = io.BytesIO()
    picture.quantize(method=Image.Quantize.MAXCOVERAGE, kmeans=1).save(file, "png", optimize=True)
    return base64.b64encode(file.getvalue()).decode()


@pytest.fixture(scope="module")
def downloads(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, str]]:
    """The environment in which downloads come from a local mirror; its Aletsch Glacier has the sample's outline."""
    alps = make_inventory({"RGI60-11.01450": None}, gpd.read_file(shared_sample().outlines).to_crs(4326).geometry)
    with mirror(tmp_path_factory.mktemp("mirror"), {ALPS_6: alps} | read_everest()):
        yield dict(os.environ)


@pytest.fixture(scope="module")
def executed(tmp_path_factory: pytest.TempPathFactory, downloads: dict[str, str]) -> Iterator[Callable[[str], Any]]:
    """Name -> the notebook with its outputs; each is run once.

    One kernel runs them all, because the packages take longer to load than most cells to run. Before each notebook it
    forgets every name and number of the one before.
    """
    manager = AsyncKernelManager(kernel_name="python3")
    hub = ("DASK_GATEWAY__ADDRESS", "SCRATCH_BUCKET")  # with these a notebook takes this machine for one
    alone = {name: value for name, value in downloads.items() if name not in hub}
    run_sync(manager.start_kernel)(extra_arguments=["--HistoryManager.hist_file=:memory:"], env=alone)
    kernel = manager.blocking_client()
    kernel.start_channels()
    kernel.wait_for_ready(timeout=300)

    @functools.cache
    def run(name: str, twice: bool = False) -> Any:
        notebook = nbformat.read(PATHS[name], as_version=4)
        if twice:
            notebook.cells = [nbformat.v4.new_code_cell(cell.source) for cell in code(notebook) for _ in range(2)]
        folder = tmp_path_factory.mktemp("notebook")
        shutil.copytree(shared_sample().folder, folder / "ogive-sample")
        for cell in code(notebook):
            cell.source = cell.source.replace('"earth-search"', "og.sample().catalog")
            cell.source = cell.source.replace('folder / "sample"', '"ogive-sample"')  # not rendered once more
            cell.source = cell.source.replace('"../docs/', f'"{PAGE.parent.as_posix()}/')
        if name in CHECKS:
            notebook.cells.append(nbformat.v4.new_code_cell(CHECKS[name]))
        clean = CLEAN.format(folder=str(folder))
        if name == STUDY:
            (folder / "rhone").symlink_to(run_study().folder / "rhone")
            shutil.copytree(run_study().folder / "rhone-run", folder / "rhone-run")
            clean += ACCEPT_STAND_IN
        reply = kernel.execute_interactive(clean, store_history=False, timeout=300)
        assert reply["content"]["status"] == "ok", reply
        client = NotebookClient(notebook, timeout=300, km=manager)
        try:
            client.execute()
        finally:
            client.kc.stop_channels()
        if os.environ.get("OGIVE_SAVE_NOTEBOOKS") and name != REAL and not twice:
            save(name, notebook)
        return notebook

    yield run
    kernel.stop_channels()
    run_sync(manager.shutdown_kernel)(now=True)


def outputs(notebook: Any, start: str) -> list[Any]:
    """The outputs of the cell that contains a text."""
    (cell,) = [cell for cell in code(notebook) if start in cell.source]
    return drop_progress(cell.outputs)


def text(notebook: Any, start: str) -> str:
    return "".join(o.get("text") or o.get("data", {}).get("text/plain", "") for o in outputs(notebook, start))


def list_warnings(notebook: Any) -> list[str]:
    shown = (output for cell in code(notebook) for output in cell.outputs)
    return "".join(output["text"] for output in shown if output.get("name") == "stderr").splitlines()


def numbers(notebook: Any, start: str, pattern: str) -> list[float]:
    """The groups of the one line of a cell's text that matches."""
    (found,) = re.findall(pattern, text(notebook, start))
    return [float(part) for part in (found if isinstance(found, tuple) else (found,))]


@pytest.mark.long
@pytest.mark.parametrize(
    "name",
    [
        pytest.param(name, marks=[pytest.mark.real] * (name in ON_REAL_DATA))
        for name in PATHS
        if name not in (*ON_CLUSTERS, STUDY)
    ],
)
def test_runs_without_error_or_warning(executed: Callable[[str], Any], name: str) -> None:
    notebook = executed(name)
    assert [cell.execution_count for cell in code(notebook)] == list(range(1, len(code(notebook)) + 1))
    assert "error" not in [output.output_type for cell in code(notebook) for output in cell.outputs]
    assert [re.split("[,.]", line)[0] for line in list_warnings(notebook)] == ANNOUNCED.get(name, [])


@pytest.mark.long
@pytest.mark.parametrize("name", ["quickstart", pytest.param(STUDY, marks=NEEDS_DATA)])
def test_every_cell_can_be_run_again(executed: Callable[..., Any], name: str) -> None:
    """These two meet their own download, store, run and exports."""
    cells = code(executed(name, twice=True))
    assert [cell.execution_count for cell in cells] == list(range(1, len(cells) + 1))
    assert "error" not in [output.output_type for cell in cells for output in cell.outputs]


@pytest.mark.long
@pytest.mark.parametrize(
    ("name", "start"),
    [
        ("quickstart", "og.view.tile_map"),
        ("quickstart", "og.view.plot_series"),
        (REAL, "og.view.plot_series"),
        ("spring_speed", "Mean speed in April"),
        ("spring_speed", "Speed on the trunk"),
        ("annual_velocities", "og.view.speed_map"),
        ("annual_velocities", "og.view.stakes_scatter"),
        ("ice_discharge", "og.view.dhdt_map"),
        ("ice_discharge", "og.view.ice_profile"),
        ("ice_discharge", "og.view.plot_discharge"),
        ("ice_discharge", "og.view.balance_map"),
    ],
)
def test_draws(executed: Callable[[str], Any], name: str, start: str) -> None:
    found = outputs(executed(name), start)
    (picture,) = [o["data"]["image/png"] for o in found if "image/png" in o.get("data", {})]
    pixels = (255 * image.imread(io.BytesIO(base64.b64decode(picture)))[..., :3]).astype(np.uint32)
    assert float((pixels.min(-1) < 0.95 * 255).mean()) > 0.02
    assert np.unique(pixels @ np.array([1, 1 << 8, 1 << 16], np.uint32)).size > 50


@pytest.mark.long
@pytest.mark.real
def test_scaling_out_needs_no_gateway(executed: Callable[[str], Any]) -> None:
    """On a hub it runs in `test_hub.py`."""
    check_scaling_out(executed("scaling_out"), "local", "./yahtse-2016")


@pytest.mark.long
@pytest.mark.real(EVEREST)
def test_the_whole_range_needs_no_gateway(executed: Callable[[str], Any]) -> None:
    check_whole_range(executed("whole_range"))


@pytest.mark.long
def test_quickstart_tells_what_it_found(executed: Callable[[str], Any]) -> None:
    notebook = executed("quickstart")
    assert text(notebook, "og.measure").startswith("Place:      Ogive Glacier")
    assert "data:image/png" in outputs(notebook, "og.measure")[-1]["data"]["text/html"]
    assert "complete · meter/year" in text(notebook, "xr.open_zarr")
    assert text(notebook, "np.array_equal") == "The same map as above: True\n"
    assert "pairs of" in text(notebook, "og.explain")
    assert "pairs" in text(notebook, "og.why")


@pytest.mark.long
@pytest.mark.parametrize("name", ON_THE_SAMPLE)
def test_the_sample_comes_out_right_and_fills_the_map(executed: Callable[[str], Any], name: str) -> None:
    rmse, bias, valid = numbers(executed(name), "RMSE", r"RMSE (\S+) px, bias (\S+) px, valid (\S+)")
    assert 0 < rmse < 0.08
    assert bias < 0.02
    assert valid > 0.95


@pytest.mark.long
@NEEDS_DATA
def test_the_study_prints_what_its_page_prints(executed: Callable[[str], Any]) -> None:
    """`test_rhone.py` judges these values."""
    notebook = executed(STUDY)
    shown = [output for cell in code(notebook) for output in cell.outputs]
    printed = "".join(text(notebook, cell.source) for cell in code(notebook))
    blocks = re.findall(r"^```text\n(.*?)^```", run_study().page, re.M | re.S)
    assert len(blocks) == 4
    assert [block for block in blocks if block not in printed] == []
    assert sum("image/png" in output.get("data", {}) for output in shown) == 6
    announced = "stable ground|name no orbit|may be stuck"
    assert [line for line in list_warnings(notebook) if not re.search(announced, line)] == []


def test_the_table_of_speeds_follows_its_rule() -> None:
    rows = re.findall(r"^\| (\d+) \|.*, (\d+)\) \| (\d+) \|$", (PAGE.parent / "tracking.md").read_text(), re.M)
    assert len(rows) == 6
    assert all(int(search) == math.ceil(int(speed) * int(days) / 3650) + 3 for speed, days, search in rows)


@pytest.mark.long
@pytest.mark.real
def test_spring_speed_is_right(executed: Callable[[str], Any]) -> None:
    """Every April against the exact mean of that April, in published years and in the own one."""
    line = r"{}: RMSE ([\d.]+) m/yr, bias ([+-][\d.]+)%.* (\d+)% inside"
    for source, worst, fewest in (("ITS_LIVE", 6, 75), ("ogive", 3, 90)):
        rmse, bias, inside = numbers(executed("spring_speed"), "RMSE", line.format(source))
        assert rmse < 8
        assert abs(bias) < worst
        assert inside >= fewest
    table = text(executed("spring_speed"), 'table["inside_95"] =')
    assert len(re.findall(r"20(?:16|17|18|19|20|21|22) ", table)) == 14


@pytest.mark.long
@pytest.mark.real
@pytest.mark.xfail(strict=True, reason="the error of the relative speed makes the months of dense records too wide")
def test_spring_speed_has_no_needlessly_wide_errors(executed: Callable[[str], Any]) -> None:
    for source in ("ITS_LIVE", "ogive"):
        assert numbers(executed("spring_speed"), "RMSE", rf"{source}: RMSE .* (\d+)% inside")[0] <= 99


@pytest.mark.long
@pytest.mark.real
def test_spring_speed_of_an_outlet_holds_against_relief_and_melange(executed: Callable[[str], Any]) -> None:
    notebook = executed("spring_speed")
    assert numbers(notebook, "on_trunk", r"long pairs at zero: (\d+)%")[0] > 70
    line = r"{} in April: (\d+) ± (\d+) m/yr, truth (\d+)"
    speed, error, truth = numbers(notebook, "Speed on the trunk", line.format("trunk"))
    assert abs(speed - truth) < 1.96 * error < 0.2 * truth
    assert speed == pytest.approx(truth, rel=0.05)
    assert numbers(notebook, "Speed on the trunk", line.format("melange"))[0] > 1.3 * truth
    (fastest,) = numbers(notebook, "fast.summary", r"(\d+) ± \d+ m/yr on the fastest")
    assert fastest == pytest.approx(6050, rel=0.1)  # the melange moves at 8,470 m/yr
    for name in ("map", "April"):
        right, stuck = numbers(notebook, "on_trunk", rf"outlet's {name}: (\d+)% right, (\d+)% stuck")
        assert right > 75
        assert stuck < 6


@pytest.mark.long
@pytest.mark.real
def test_a_mean_of_pairs_is_worse_than_the_inversion(executed: Callable[[str], Any]) -> None:
    rows = re.findall(r"^\d+ +(20\d\d) +([\d.]+) +([\d.]+) +([\d.]+)$", text(executed("spring_speed"), "naive"), re.M)
    naive, inverted, truth = np.array(rows, float).T[1:]
    assert len(truth) == 7
    assert np.abs(inverted - truth).max() < np.abs(naive - truth).mean()


@pytest.mark.long
def test_spring_speed_finds_the_slowdown_of_jakobshavn(data: Path) -> None:
    """Published by others, too: the glacier slowed by about a third between 2016 and 2018."""
    (table,) = data.glob("timeseries/itslive_v2_point_[jJ]ak*.csv")
    april = og.invert(og.open_velocity(table), every=og.season(2014, 2021, "04-01", "05-01"))["v"].squeeze().compute()
    assert 0.6 < april.sel(time="2018").item() / april.sel(time="2016").item() < 0.8


@pytest.mark.long
def test_annual_velocities_are_right(executed: Callable[[str], Any]) -> None:
    """Bias, mean and root of squares at the stakes; every scene of one summer with every one of the next."""
    notebook = executed("annual_velocities")
    first, second, pairs, low, high = numbers(
        notebook, "og.make_pairs", r"(\d+) x (\d+) scenes, (\d+) pairs .*?(\d+) to (\d+) days"
    )
    assert pairs == first * second >= 30
    assert 200 < low < 260
    assert 440 < high < 500
    score = r"bias (-?[\d.]+), MAE ([\d.]+), RMSE ([\d.]+) m/yr"
    assert numbers(notebook, 'table["mapped"]', score)[2] < 2.5
    bias, mae, rmse, inside = numbers(notebook, "og.validate.stakes(", score + r", (\d+)% inside")
    assert abs(bias) < 0.5
    assert mae < rmse < 1.0
    assert inside >= 80
    for name, worst in (("mean of pairs", 2.5), ("inversion", 2.0)):
        rmse, cells = numbers(notebook, "mean of pairs", name + r": RMSE ([\d.]+) m/yr.* (\d+) cells")
        assert 0 < rmse < worst
        assert cells > 300


@pytest.mark.long
def test_ice_discharge_is_within_its_error_of_under_five_percent(executed: Callable[[str], Any]) -> None:
    notebook = executed("ice_discharge")
    value, error, truth = numbers(notebook, "annual = ", r"discharge (\S+) ± (\S+) Gt/yr .*\ntruth +(\S+) Gt/yr")
    assert abs(value - truth) < error < 0.05 * truth
    assert numbers(notebook, "quarters: ", r"worst (\S+) sigma")[0] < 1.96
    guessed, modelled = numbers(notebook, "modelled = ", r"no borehole: ± (\d+)%\nno borehole, no radar: ± (\d+)%")
    assert 5 < guessed < 30 <= modelled


@pytest.mark.long
def test_ice_discharge_finds_the_thinning_and_the_balance(executed: Callable[[str], Any]) -> None:
    notebook = executed("ice_discharge")
    mean, error = numbers(notebook, "mean dh/dt", r"dh/dt (\S+) ± (\S+) m/yr")
    truth, inside = numbers(notebook, "true thinning", r"true thinning (\S+), (\S+) inside")
    assert abs(mean - truth) < 1.96 * error < 0.5 * abs(truth)
    assert inside > 0.9
    rows = re.findall(r"^ +\d{4}\S* +\d{4}\S* +\S+ +(\S+) +(\S+) +(\S+)$", text(notebook, "mean_balance"), re.M)
    balance, error, truth = np.array(rows, float).T
    assert len(rows) == 5
    assert (np.abs(balance - truth) < 1.96 * error).all()
    assert error.max() < 2


@pytest.mark.long
@pytest.mark.real
def test_crevasses_lie_across_fast_stretching_and_not_across_slow(executed: Callable[[str], Any]) -> None:
    notebook = executed("crevasses")
    rate, error = numbers(notebook, "structure.strain_rates", r"median (\S+), median error (\S+)")
    assert 0.1 < rate < 0.3
    assert 0 < error < rate / 3
    assert 2 < numbers(notebook, "structure.fractures", r"(\S+)% of the ice")[0] < 15
    line = r"{} 0.3/yr: (\d+) pixels, median (\d+) degrees \(shuffled (\d+)\), (\d+)% above 60 \(shuffled (\d+)%"
    count, angle, chance, share, share_by_chance = numbers(notebook, "between(", line.format("above"))
    assert count > 2000
    assert angle > max(65, chance + 8)
    assert share > share_by_chance + 15
    assert 40 < numbers(notebook, "between(", line.format("below"))[1] < 60
    for start in ("og.view.fracture_map", "og.view.strain_map"):
        (picture,) = [o["data"]["image/jpeg"] for o in outputs(notebook, start) if "image/jpeg" in o.get("data", {})]
        red, green, _ = np.moveaxis(image.imread(io.BytesIO(base64.b64decode(picture)), "jpeg").astype(int), -1, 0)
        assert (red > green + 60).mean() > 0.002
