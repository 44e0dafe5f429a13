"""The demo: a whole run on a synthetic glacier whose motion is known exactly.

Renders an archive of scenes, and measures the glacier with the defaults of `og.measure`; `run.yaml` names only the area
and the archive. Then, because the truth is known, it scores the map, every pair and the series against it.
"""

from collections.abc import Iterable, Mapping
from contextlib import AbstractContextManager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol

import numpy as np
import pandas as pd
import xarray as xr
import yaml
from numpy.typing import NDArray

from .. import run as runs
from .. import store, validate, view
from ..core import grid as grids
from ..core._files import expand_home, write_file
from ..core._runtime.progress import begin_step, show_steps
from ..core._storage.paths import as_path
from ..invert import mean_map
from ..testing.glacier import Glacier
from ..testing.plan import WorldSpec
from ..testing.scenes import World, make_world
from ._chain import run_area
from ._display import get_receiver, send_answer_to
from ._fastest import FASTEST_OF_OUTLINE, FASTEST_SHARE
from ._own_files import writing_own
from .config import MAP, SERIES, VELOCITY

if TYPE_CHECKING:
    from distributed import Client

SPEC = WorldSpec(n_sentinel2=26, n_landsat=10, start="2021-09-01", end="2022-12-01")
"""The demo's archive: fifteen months, during which the radiometric offset of Sentinel-2 changes."""
_SAMPLES_PER_CELL = 8
"""Points along each side of a cell at which the true speed is evaluated."""
_PIXEL_M = 10.0
"""The size of the pixels in which the errors of pairs are stated [m]."""


class Known(Protocol):
    """Synthetic scenes whose true motion is known: a `World` or a `Sample`."""

    @property
    def glacier(self) -> Glacier:
        """The synthetic glacier, whose motion is the truth."""


def demo(
    folder: str | Path, *, spec: WorldSpec = SPEC, seed: int = 0, client: "Client | None" = None, progress: bool = True
) -> runs.RunResult:
    """Render synthetic scenes, measure their glacier, and write a report that compares the result with the truth.

    Parameters
    ----------
    folder : path
        Made if missing: `world/` (scenes and catalogue), `run.yaml`, `result/` (stores, figures, report).
    spec : WorldSpec
        What the synthetic archive contains.
    seed : int
        Seed of everything random.
    client : distributed.Client, optional
    progress : bool

    Returns
    -------
    RunResult
        With the tables "Pairs against truth" and "Series against truth".
    """
    folder = Path(expand_home(folder)).resolve()
    folder.mkdir(parents=True, exist_ok=True)
    with show_steps(f"rendering {spec.n_sentinel2 + spec.n_landsat} scenes of a synthetic glacier", progress):
        world = make_world(folder / "world", spec, seed=seed, clip=True)
        path = folder / "run.yaml"
        text = run_file(world)
        is_outdated = path.is_file() and path.read_text(encoding="utf-8") != text  # the demo of another version
        write_file(path, text)
        config = runs.load(path)
        score = partial(_score_stores, world)
        with _show_truth(world, config):
            result = run_area(config, client=client, progress=progress, overwrite=is_outdated, tabulate_extra=score)
        _draw_true_series(world, Path(config.output))
        return add_truth(world, result)


def add_truth(world: Known, result: runs.RunResult) -> runs.RunResult:
    """Return the result with a row "Truth" in its summary, below the measured speed."""
    return replace(result, summary=_insert_truth(world, result.open_map(), result.summary))


def _show_truth(world: Known, config: runs.RunConfig) -> AbstractContextManager[None]:
    """Return a context in which a run prints its summary with an added row "Truth", the true speed."""
    show = get_receiver()

    def show_with_truth(rows: Mapping[str, str]) -> None:
        mean = store.open_velocity(as_path(config.output) / MAP)
        show(_insert_truth(world, mean, rows))

    return send_answer_to(show_with_truth)


def _insert_truth(world: Known, mean: xr.Dataset, answer: Mapping[str, str]) -> dict[str, str]:
    """Return a run's summary with a row "Truth": the true ice speed in the area and period of the mean map."""
    pixels = grids.geobox_of(mean).zoom_out(1 / _SAMPLES_PER_CELL)
    coordinates = grids.coordinates(pixels)
    start, end = _read_period(mean)
    vy, vx = world.glacier.window_velocity(start, end, coordinates["y"].values[:, None], coordinates["x"].values)
    speed = np.hypot(vy, vx)[world.glacier.ice(pixels)]
    fastest = np.quantile(speed, 1 - FASTEST_SHARE / 2)  # the median of the fastest share
    truth = f"{speed.mean():.1f} m/yr on average, {fastest:.1f} m/yr {FASTEST_OF_OUTLINE}"
    rows = list(answer.items())
    below_speed = list(answer).index("Speed") + 1
    rows.insert(below_speed, ("Truth", truth))
    return dict(rows)


def _score_stores(world: World, output: Path) -> dict[str, pd.DataFrame]:
    """Return the report's tables that compare the stores of a run with the truth."""
    begin_step("comparing with the true motion")
    pairs, series, mean = (store.open_velocity(output / name).compute() for name in (VELOCITY, SERIES, MAP))
    return {
        "Pairs against truth": pair_scores(world, pairs),
        "Series against truth": series_scores(world, series, pairs, mean),
    }


def _draw_true_series(world: World, output: Path) -> None:
    """Replace the run's `series.png` by one that also shows the true speed."""
    pairs = store.open_velocity(output / VELOCITY)
    series = store.open_velocity(output / SERIES)
    where = {"centre line": _centre(world)}
    truth = {"centre line": _true_speed(world, series, where["centre line"])}
    with writing_own(output, "series.png") as path:
        view.plot_series(series, where, pairs=pairs, truth=truth, path=path)


def run_file(world: World) -> str:
    """Return the run file of the demo, as a user would write it."""
    x, y = _centre(world)
    content = {
        "title": "ogive demo: a synthetic glacier with known motion",
        "output": "result",
        "search": {
            "source": str(world.catalog),
            "aoi": "RGI60-00.00001",
            "outlines": str(world.outlines),
            "max_cloud": 60,
        },
        "points": {"centre line": [round(x, 1), round(y, 1)]},
    }
    return yaml.safe_dump(content, sort_keys=False)


def pair_scores(world: Known, velocity: xr.Dataset) -> pd.DataFrame:
    """Score every pair against the exact displacement, on ice and on rock, in pixels of the grid.

    The truth of a pair is the displacement of the particle that is at the cell's centre at date 1.
    """
    ice = world.glacier.ice(grids.geobox_of(velocity))
    samples: dict[str, list[NDArray[np.floating]]] = {"ice": [], "rock": []}
    for k in range(velocity.sizes["mid_date"]):
        pair = velocity.isel(mid_date=k).compute()
        true_vy, true_vx = _true_velocity(world, pair)
        layers = [
            pair["vx"].values - true_vx,
            pair["vy"].values - true_vy,
            _read_stated_error(pair, "vx"),
            _read_stated_error(pair, "vy"),
        ]
        to_pixels = float(pair["date_dt"]) / grids.YEAR_DAYS / _PIXEL_M
        for ground, cells in (("ice", ice), ("rock", ~ice)):
            samples[ground].append(np.stack([layer[cells] * to_pixels for layer in layers]))
    rows = []
    for ground, parts in samples.items():
        residual_x, residual_y, error_x, error_y = np.concatenate(parts, axis=1)
        scores = validate.against_truth(residual_x, residual_y, 0.0, 0.0, error_vx=error_x, error_vy=error_y)
        rows.append({"ground": ground, **_select_scores(scores)})
    return _tabulate_scores(rows, "px")


def _read_stated_error(pair: xr.Dataset, component: str) -> NDArray[np.floating]:
    """Return the stated error of "vx" or "vy" in each cell; the pair's overall error where a cell has none.

    A cell has no error of its own if its sub-pixel refinement failed.
    """
    error = pair[f"{component}_error_px"].values
    return np.where(np.isfinite(error), error, float(pair[f"{component}_error"]))


def series_scores(
    world: World, series: xr.Dataset, velocity: xr.Dataset, mean: xr.Dataset | None = None
) -> pd.DataFrame:
    """Score the series and the mean map against the exact mean velocity of their periods, in meter/year.

    Without `mean`, the map is estimated from the pairs in `velocity`.
    """
    ice = world.glacier.ice(grids.geobox_of(series))
    mean = mean_map(velocity, ice=ice) if mean is None else mean
    rows = []
    for ground, cells in (("ice", ice), ("rock", ~ice)):
        of_series = _score_periods(world, series, series["time_bnds"].values, cells)
        rows.append({"ground": ground, "result": "time series", **_select_scores(of_series)})
        of_map = _score_periods(world, mean, [_read_period(mean)], cells)
        rows.append({"ground": ground, "result": "mean map", **_select_scores(of_map)})
    return _tabulate_scores(rows, "m/yr")


def _read_period(mean: xr.Dataset) -> tuple[str, str]:
    return mean.attrs["time_coverage_start"].removesuffix("Z"), mean.attrs["time_coverage_end"].removesuffix("Z")


def _score_periods(
    world: World,
    result: xr.Dataset,
    periods: Iterable[tuple[str, str] | NDArray[np.datetime64]],
    cells: NDArray[np.bool_],
) -> dict[str, float]:
    """Score these cells of a series or a map against the true mean velocity in each of its periods (start, end)."""
    y = result["y"].values[:, None]
    x = result["x"].values[None, :]
    truth = np.array([world.glacier.window_velocity(start, end, y, x) for start, end in periods])
    true_vy = truth[:, 0].reshape(result["vx"].shape)
    true_vx = truth[:, 1].reshape(result["vx"].shape)
    return validate.against_truth(
        result["vx"].values,
        result["vy"].values,
        true_vx,
        true_vy,
        where=cells,
        error_vx=result["vx_error"].values,
        error_vy=result["vy_error"].values,
    )


def _true_velocity(world: Known, pair: xr.Dataset) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    """Return vy and vx of the particles that are at the centres of the cells at date 1."""
    date1 = pair["acquisition_date_img1"].values
    date2 = pair["acquisition_date_img2"].values
    return world.glacier.mean_velocity(date1, date2, pair["y"].values[:, None], pair["x"].values[None, :])


def _tabulate_scores(rows: list[dict[str, Any]], unit: str) -> pd.DataFrame:
    table = pd.DataFrame(rows)
    table.attrs["units"] = dict.fromkeys(("bias x", "bias y", "RMSE", "NMAD"), unit)
    return table


def _select_scores(score: dict[str, float]) -> dict[str, float]:
    """Return the report's columns from the scores of `validate.against_truth`, all per component.

    `in 68 %` is the share of the true values inside the stated 68 % interval.
    """
    return {
        "valid": score["valid"],
        "bias x": score["vx_bias"],
        "bias y": score["vy_bias"],
        "RMSE": score["rmse"] / np.sqrt(2),
        "NMAD": (score["vx_nmad"] + score["vy_nmad"]) / 2,
        "in 68 %": score["coverage_68"],
        "in 95 %": score["coverage_95"],
    }


def _centre(world: World) -> tuple[float, float]:
    """Return x and y of the point on the centre line at which the series is drawn."""
    y, x = world.glacier.centre_line(0.4)
    return float(x), float(y)


def _true_speed(world: World, series: xr.Dataset, point: tuple[float, float]) -> pd.Series:
    """Return the true speed at a point (x, y), at the times of a series."""
    x, y = point
    times = series["time"].values
    speeds = []
    for time in times:
        vy, vx = world.glacier.velocity(time, y, x)
        speeds.append(np.hypot(vx, vy))
    return pd.Series(np.array(speeds, float).ravel(), index=pd.DatetimeIndex(times))
