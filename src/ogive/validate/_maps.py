"""Maps against each other, and maps of several methods against stakes: the tables of a comparison of methods."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any, Literal

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from .._advice import advise
from ..core import grid
from ..core._affine import apply_affine
from ..core._bilinear import sample_bilinear
from ..core._datasets import standard_input
from ..core._datasets.lengths import convert_to_ground, match_lengths
from ..core._velocity import not_asked
from ..core._velocity.median_map import map_at
from ..errors import GridError, ParameterError
from ..products.mosaic import mosaic
from ._scores import masks_of, mean, nmad, rms
from ._stakes import read_stakes, warn_not_asked, warn_off_map

Float = NDArray[np.float64]
Place = Literal["start", "middle", "path"]
Sampling = Literal["bilinear", "3x3", "point"]

_SPREADS = ("vx_std", "vy_std", "vx_nmad", "vy_nmad")


@standard_input(directions="unused", first="flags", second="flags")
def map_scores(first: xr.Dataset, second: xr.Dataset, where: Any = None) -> dict[str, float]:
    """Differences of speed between two maps, second minus first, over the ice say.

    Parameters
    ----------
    first, second : xr.Dataset
        Maps on one grid, or series or pairs with the same dates; in a comparison with a reference, this is the first.
        The periods of two maps are not checked. For different grids or dates use `compare`, which takes the reference
        as its second argument.
    where : mask or outlines, optional
        What is scored; default everything.

    Returns
    -------
    dict
        `count`; of the differences of speed `rmse`, `bias`, `nmad` and `q95`, which 95 % of them do not exceed in size;
        `vector_rmse` of the vectors. All [meter/year], NaN where the maps share no cell.

    Raises
    ------
    GridError
        The maps, or `where`, lie on different grids.
    ParameterError
        Series or pairs have different dates, or only one of the two is a map.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> one = mosaic(velocity_cube("100")[0])
    >>> two = one.assign(vx=one["vx"] * 1.1, vy=one["vy"] * 1.1)
    >>> score = map_scores(one, two)
    >>> bool(score["bias"] > 0), bool(abs(score["rmse"] / score["vector_rmse"] - 1) < 1e-6)
    (True, True)
    """
    box = grid.geobox_of(first)
    other = grid.geobox_of(second)
    if box != other:
        fix = advise("put it there first: {ogive.regrid(second, first)}")
        raise GridError("second", rule=f"must lie on the grid of first, {box}", value=other, fix=fix)
    if first["vx"].shape != second["vx"].shape or (first["vx"].ndim > 2 and not _have_same_dates(first, second)):
        fix = advise("use {ogive.validate.compare}, which averages both over the same periods")
        raise ParameterError("second", rule="must have the dates of first", value=dict(second["vx"].sizes), fix=fix)
    first, second = match_lengths({"first": first, "second": second}, box.crs)
    scored = np.array(True)
    if where is not None:
        (scored,) = masks_of(first, where=where)
        not_asked.warn_of_mask("map_scores", first, scored)
        not_asked.warn_of_mask("map_scores", second, scored)
    a, b = (
        np.stack([m[c].transpose(..., "y", "x").values.astype(np.float64) for c in ("vy", "vx")])
        for m in (first, second)
    )
    good = scored & np.isfinite(a + b).all(0)
    faster = (np.hypot(*b) - np.hypot(*a))[good]
    return {
        "count": float(good.sum()),
        "rmse": rms(faster),
        "bias": mean(faster),
        "nmad": nmad(faster),
        "q95": float(np.quantile(np.abs(faster), 0.95)) if faster.size else float("nan"),
        "vector_rmse": rms(np.hypot(*(b - a))[good]),
    }


def _have_same_dates(first: xr.Dataset, second: xr.Dataset) -> bool:
    names = [name for name in ("time_bnds", "time", "mid_date") if name in first.variables]
    return all(name in second.variables and np.array_equal(first[name], second[name]) for name in names)


@standard_input(all_pairs=True)
def stake_table(
    stakes: str | Path | pd.DataFrame, maps: Mapping[str, xr.Dataset], *, at: Place = "path", how: Sampling = "bilinear"
) -> pd.DataFrame:
    """Maps of several methods beside what was measured at stakes.

    Parameters
    ----------
    stakes : path or pd.DataFrame
        As in `validate.stakes`: `x`, `y` or `lon`, `lat`, two dates, and `x1`, `y1` (`lon1`, `lat1`) or a velocity.
    maps : mapping of str to xr.Dataset
        The methods by name: `ogive.mosaic` of their pairs, a velocity (of which the mean is taken), or any map with
        `vx`, `vy` (y, x). In one coordinate system, that of `x`, `y`.
    at : {"start", "middle", "path"}
        Where the map is looked at: the first position, the middle, or the mean of the straight way between both. A
        stake with one position is looked at there.
    how : {"bilinear", "3x3", "point"}
        Components between the four cells around, their mean over the valid ones of nine, or the cell itself.

    Returns
    -------
    pd.DataFrame
        One row for each stake: `name`, `x`, `y`, `t1`, `t2`, `v_gps` [meter/year]; and for each method M `v_M`,
        `diff_M` (method minus measured), `rel_M` (its share of the measured), and from mosaics `n_M` (fewest pairs),
        `std_M` and `nmad_M` (scatter of the pairs' vectors). NaN off the grid, or where the map has no velocity.
        The log warns if no stake lies on a map, or if some miss it by a slip such as swapped x and y.

    Raises
    ------
    ParameterError
        No map, an unknown `at` or `how`, or a table as in `validate.stakes`.
    GridError
        The maps are in different coordinate systems.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> one = mosaic(velocity_cube("100")[0], "median")
    >>> x, y = float(one["x"][6]), float(one["y"][6])
    >>> stake = {"id": "A", "x": x, "y": y, "date0": "2017-06-01", "date1": "2018-06-01", "v": 200}
    >>> stake_table(pd.DataFrame([stake]), {"ncc": one}, how="point")[["v_gps", "v_ncc", "n_ncc"]].round(2)
       v_gps   v_ncc  n_ncc
    0  200.0  235.05   93.0
    """
    if not maps or at not in ("start", "middle", "path") or how not in ("bilinear", "3x3", "point"):
        rule = 'needs a map, at "start", "middle" or "path" and how "bilinear", "3x3" or "point"'
        raise ParameterError("stake_table", rule=rule, value=(list(maps), at, how))
    crs = {str(grid.geobox_of(m).crs) for m in maps.values()}
    if len(crs) > 1:
        raise GridError(
            "maps", rule="must be in one coordinate system", value=sorted(crs), fix=advise("use {ogive.regrid}")
        )
    read = read_stakes(stakes, crs.pop())
    out = read[["name", "x", "y", "t1", "t2"]].assign(v_gps=read["v"])
    for name, given in maps.items():
        warn_off_map(read, grid.geobox_of(given), f"the map {name!r}")
        warn_not_asked("stake_table", given, read)
        sampled = _sample_at_stakes(convert_to_ground(given), read, at, how)
        speed = np.hypot(sampled["vx"], sampled["vy"])
        out[f"v_{name}"] = speed
        out[f"diff_{name}"] = speed - read["v"]
        out[f"rel_{name}"] = out[f"diff_{name}"] / read["v"]
        if "count" in sampled:
            out[f"n_{name}"] = sampled["count"]
        for spread in ("std", "nmad"):
            if f"vx_{spread}" in sampled:
                out[f"{spread}_{name}"] = np.hypot(sampled[f"vx_{spread}"], sampled[f"vy_{spread}"])
    return out


def stake_scores(table: pd.DataFrame) -> pd.DataFrame:
    """Errors of each method of a table with `v_gps` and a column `v_M` for every method M.

    Returns
    -------
    pd.DataFrame
        One row for each method: `count`, `mae`, `rmse`, `bias` [meter/year], `rel_bias` (mean of the relative
        differences). Differences are the method minus the stake.

    Raises
    ------
    ParameterError
        The table lacks `v_gps`, or any method.

    Examples
    --------
    >>> stake_scores(pd.DataFrame({"v_gps": [10.0, 20.0], "v_ncc": [9.0, 18.0]}))
         count  mae      rmse  bias  rel_bias
    ncc    2.0  1.5  1.581139  -1.5      -0.1
    """
    methods = [str(c)[2:] for c in table.columns if str(c).startswith("v_") and c != "v_gps"]
    if "v_gps" not in table or not methods:
        fix = "pass what validate.stake_table returns"
        raise ParameterError("table", rule="needs v_gps and a column v_<method>", value=list(table.columns), fix=fix)
    measured = table["v_gps"].to_numpy(np.float64)
    rows = {}
    for method in methods:
        d = table[f"v_{method}"].to_numpy(np.float64) - measured
        good = np.isfinite(d)
        relative = mean(d[good] / measured[good])
        score = {"mae": mean(np.abs(d[good])), "rmse": rms(d[good]), "bias": mean(d[good]), "rel_bias": relative}
        rows[method] = {"count": float(good.sum()), **score}
    return pd.DataFrame.from_dict(rows, orient="index")


def _sample_at_stakes(given: xr.Dataset, read: pd.DataFrame, at: Place, how: Sampling) -> dict[str, Float]:
    """Sample a map at each stake; along a path, take the mean value and the smallest count of pairs."""
    single = mosaic(given) if "mid_date" in given.dims else given
    names = ["vx", "vy", *(n for n in ("count", *_SPREADS) if n in single and set(single[n].dims) == {"y", "x"})]
    maps = map_at(single, names)
    box = grid.geobox_of(maps)
    layers = np.stack([maps[n].values.astype(np.float64) for n in names])
    means = np.full((len(names), len(read)), np.nan)
    for k, stake in enumerate(read.to_dict("records")):
        columns, rows = apply_affine(~box.affine, *_way(stake, at, abs(box.resolution.x)))
        places = list(zip(rows - 0.5, columns - 0.5, strict=True))
        samples = np.stack([_sample(layers, *place, how) for place in places])
        seen = np.isfinite(samples[:, :2]).all(1)
        if seen.any():
            means[:, k] = samples[seen].mean(0)
            if "count" in names:
                # Between cells there are no pairs: the cells themselves are asked.
                counted = [_sample(layers, *place, "point")[names.index("count")] for place in places]
                means[names.index("count"), k] = min(counted)
    return dict(zip(names, means, strict=True))


def _way(stake: Mapping[Any, Any], at: Place, cell: float) -> tuple[Float, Float]:
    """x and y of the places at which a stake is compared, half a cell apart on a path."""
    if at == "middle" or "x0" not in stake:
        return np.array([stake["x"]]), np.array([stake["y"]])
    if at == "start":
        return np.array([stake["x0"]]), np.array([stake["y0"]])
    length = np.hypot(stake["x1"] - stake["x0"], stake["y1"] - stake["y0"])
    part = np.linspace(0, 1, 2 + int(2 * length / cell) if np.isfinite(length) else 2)
    x, y = (stake[f"{c}0"] + part * (stake[f"{c}1"] - stake[f"{c}0"]) for c in ("x", "y"))
    return x, y


def _sample(layers: Float, row: float, column: float, how: Sampling) -> Float:
    """Layers (n, y, x) at one place in cells from the centre of the first; NaN off the grid.

    Examples
    --------
    >>> layers = np.arange(16.0).reshape(1, 4, 4)
    >>> [float(_sample(layers, 1.25, 1.5, how)[0]) for how in ("bilinear", "3x3", "point")]
    [6.5, 6.0, 6.0]
    """
    nothing = np.full(len(layers), np.nan)
    (_, height, width) = layers.shape
    if not (-0.5 <= row < height - 0.5 and -0.5 <= column < width - 0.5):
        return nothing
    if how == "bilinear":
        # Beyond the outermost centres the map goes on as it ends.
        return sample_bilinear(layers, np.clip(row, 0, height - 1), np.clip(column, 0, width - 1))
    r = int(row + 0.5)
    c = int(column + 0.5)
    if how == "point":
        return layers[:, r, c]
    near = layers[:, max(r - 1, 0) : r + 2, max(c - 1, 0) : c + 2]
    seen = near[:, np.isfinite(near[:2]).all(0)]
    return seen.mean(1) if seen.size else nothing
