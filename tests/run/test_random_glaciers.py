"""Glaciers and records drawn at random, and the confident wrong answers that ogive gives for them.

To list the faults of other seeds: `PYTHONPATH=tests python tests/run/test_random_glaciers.py FIRST COUNT`.
"""

import calendar
import logging
import re
import sys
from typing import NamedTuple

import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import shapely
from scipy import stats

import ogive as og
from ogive.areas._period_map import map_period
from ogive.core._velocity.map_variables import Remark
from ogive.run._answer import list_histories
from ogive.run._change import describe_change
from support.changing import BOX, START, WEST, Changing, keep_year, make_changing, season

OUTLINE = gpd.GeoDataFrame({"name": [""], "id": ["1"]}, geometry=[shapely.box(*BOX)], crs=32632)
HISTORIES = ("steady", "season", "trend", "step", "surge", "still")
PARTS = ("alike", "steady west", "opposed", "still west")
RECORDS = ("all year", "summers", "gap")
ANSWERS = {
    "map": 0.9,
    "months": 0.75,
    "year maps": 0.85,
    "years": 0.65,
    "changes": 0.7,
    "row": 0.65,
    "one year": 0.8,
    "its months": 0.6,
}
"""The least useful share of each answer, so that gaps and wide errors do not pass. The row is a run's "Change".
The last two are the map and the series of a run of 2020, which borrows scenes."""


class World(NamedTuple):
    glacier: Changing
    days: np.ndarray
    about: dict


def draw_log(rng, low, high):
    return float(np.exp(rng.uniform(np.log(low), np.log(high))))


def draw_days(rng, record):
    """Return the days of the images: 4 to 20 in each of 2 to 4 years."""
    passes = np.arange(0, 365, rng.choice([5, 8, 16]))
    if record == "summers":
        passes = passes[(passes > 150) & (passes < 285)]
    count = min(round(draw_log(rng, 4 if record == "summers" else 9, 20)), len(passes))
    years = range(rng.integers(2, 5))
    days = np.concatenate([365 * year + np.sort(rng.choice(passes, count, replace=False)) for year in years])
    if record == "gap":
        start = rng.uniform(days[3], days[-1] - 330)
        days = days[(days < start) | (days > start + rng.uniform(120, 270))]
    return days


def draw_history(rng, history, days):
    """Return the relative speed as a function of the day. Some image sees every surge."""
    when = rng.choice(days[1:-1]) + rng.uniform(-60, 60)
    size = rng.uniform(0.15, 0.45) * rng.choice([-1, 1])
    reach = rng.uniform(100, 260)
    peak = rng.uniform(3, 12)
    return {
        "steady": lambda day: 1 + 0 * day,
        "still": lambda day: 0 * day,
        "season": lambda day: 1 + abs(size) * season(day, reach),
        "trend": lambda day: np.exp(size / 2 * (day - days.mean()) / 365),
        "step": lambda day: 1 + size * np.tanh((day - when) / 20),
        "surge": lambda day: 1 + (peak - 1) * (1 - np.tanh((abs(day - when) - reach) / 30)) / 2,
    }[history]


def draw_world(seed):
    """Draw a glacier and its pairs. Any 72 seeds in a row have every history with all parts and records."""
    rng = np.random.default_rng([1, seed])
    history = HISTORIES[seed % 6]
    parts = PARTS[seed // 6 % 4]
    record = RECORDS[(seed + seed // 6 % 4 + seed // 24) % 3]
    days = draw_days(rng, record)
    speed = draw_log(rng, 8, 2000)
    factor = draw_history(rng, history, days)
    west = {
        "alike": factor,
        "steady west": lambda day: float(history != "still"),
        "opposed": lambda day: 0 if history == "still" else 1 / factor(day),
        "still west": lambda day: 0,
    }[parts]
    has_rock = rng.random() < 0.6
    stuck_share = rng.choice([0, 0, 0.5])
    wild_share = rng.choice([0, 0.05])
    max_days = rng.choice([np.inf, np.inf, 120])

    def draw_vectors(share, start):
        return rng.random((len(start), *WEST.shape)) < share

    glacier = make_changing(
        days,
        lambda day: speed * np.where(WEST, 0.6 * west(day), factor(day)),
        offset=0.0 if has_rock else 2.5,
        stuck=lambda start, end: (end - start > 200) & draw_vectors(stuck_share, start),
        hidden=lambda start, end: (end - start > max_days) | draw_vectors(0.1, start),
        seed=seed,
    )
    years = glacier.pairs["date_dt"].values[:, None, None] / 365
    is_wild = draw_vectors(wild_share, years) & glacier.pairs["vx"].notnull().values
    for name in ("vx", "vy"):
        chance = rng.uniform(-1, 1, is_wild.shape) * (40 / years + 2 * speed)
        glacier.pairs[name].values[is_wild] = chance[is_wild]
    about = {"history": history, "parts": parts, "record": record, "speed": round(speed), "images": len(days)}
    about |= {"rock": has_rock, "stuck": stuck_share, "wild": wild_share, "max days": max_days}
    return World(glacier, days, about)


def judge(name, value, error, truth, scale):
    """Return the shares that are wrong (by 3 errors, 10 % and 2 m/yr) and useful (within 20 % or 5 m/yr)."""
    miss = np.abs(np.asarray(value) - truth)
    error = np.asarray(error)
    is_wrong = (miss > 3 * error) & (miss > np.maximum(0.1 * scale, 2))
    is_useful = np.maximum(miss, error) < np.maximum(0.2 * scale, 5)
    return {name: is_wrong.mean(), f"useful {name}": is_useful.mean()}


def is_row_wrong(row, glacier, start, end):
    """Test whether any claim of the row "Change" has the wrong sign, or names a change where there is none."""

    def measure(first, last):
        return glacier.measure_speed([[max(first, start), min(last, end)]]).mean()

    for claim in filter(None, row.split("; ")):
        months = [pd.Timestamp(text) for text in re.findall(rf"(?:{'|'.join(calendar.month_name[1:])}) \d+", claim)]
        month = pd.DateOffset(months=1)
        if "twelve months" in claim:
            named, other = measure(end - 12 * month, end), measure(start, start + 12 * month)
        elif not months:
            last, first = map(int, re.findall(r"(?:in|of) (\d{4})", claim))
            lag = pd.DateOffset(years=last - first)
            span = max(pd.Timestamp(first, 1, 1), start), min(pd.Timestamp(first + 1, 1, 1), end - lag)
            named, other = measure(span[0] + lag, span[1] + lag), measure(*span)
        elif len(months) == 2:
            named, other = (measure(first - month, first + 2 * month) for first in months)
        else:
            named = measure(months[0], months[0] + month)
            other = measure(start, months[0]) if "before" in claim else measure(months[0] + month, end)
        if " after " in claim:
            named, other = other, named
        if "surge" in claim:
            is_right = months[1] > months[0] and other > 2 * named
        else:
            is_right = named > 1.001 * other if "faster" in claim else named < 0.999 * other
        if not is_right:
            return True
    return False


def judge_months(name, series, glacier, days):
    """Judge the months in which an image was taken."""
    bounds = series["time_bnds"].values
    has_image = np.diff(np.searchsorted(START + days.astype("m8[D]"), bounds))[:, 0] > 0
    if not has_image.any():  # all images lie in a last month that the series leaves out
        return {name: 0.0, f"useful {name}": 0.0}
    truth = glacier.measure_speed(bounds[has_image])
    return judge(name, series["v"][has_image], series["v_error"][has_image], truth, truth)


def score_year(glacier, days):
    """Judge a run of 2020. A cell that is marked as seasonal claims only the time of that year's images."""
    pairs = keep_year(glacier, 2020).pairs
    mean = og.mean_map(pairs)
    own_days = days[(days >= 365) & (days < 731)]
    (of_season,) = glacier.measure_speed([START + own_days[[0, -1]].astype("m8[D]")])
    truth = np.where(mean["quality"] & Remark.SEASONAL, of_season, glacier.measure_mean(mean))
    series = og.invert(pairs, mean=mean, every="MS")
    return judge("one year", mean["v"], mean["v_error"], truth, truth) | judge_months(
        "its months", series, glacier, days
    )


def score_world(seed):
    """Return what a world is like, and the wrong and the useful share of each of the `ANSWERS`."""
    glacier, days, scores = draw_world(seed)
    mean = og.mean_map(glacier.pairs)
    truth = glacier.measure_mean(mean)
    scores |= judge("map", mean["v"], mean["v_error"], truth, truth)

    series = og.invert(glacier.pairs, mean=mean, every="MS")
    scores |= judge_months("months", series, glacier, days)

    periods = [np.array(og.areas.period(int(year))) for year in np.unique(series["time"].dt.year)]
    maps = [one for period in periods if (one := map_period(series, period, ())) is not None]
    truth = np.array([glacier.measure_speed(one["time_bnds"].values) for one in maps])
    scores |= judge("year maps", [one["v"] for one in maps], [one["v_error"] for one in maps], truth, truth)

    years = og.areas.table(series, BOX, every="year")
    truth = glacier.measure_speed(years[["start", "end"]]).mean((1, 2))
    scores |= judge("years", years["v"], years["v_error"], truth, truth)

    summers = [[f"{year}-07-01", f"{year}-10-01"] for year in (2019, 2020)]
    change = og.areas.change_table(series, BOX, before=summers[0], after=summers[1])
    before, after = glacier.measure_speed(summers).mean((1, 2))
    scores |= judge("changes", change["dv"], change["dv_error"], after - before, max(before, after))

    histories = list_histories(mean, series, shapely.box(*BOX), OUTLINE)
    row = describe_change(histories)
    is_wrong = bool(row) and is_row_wrong(row, glacier, histories[0].start, histories[0].end)
    changes = scores["history"] not in ("steady", "still")
    scores |= {"row": float(is_wrong), "useful row": float(bool(row) == changes and not is_wrong), "text": row}
    return scores | score_year(glacier, days)


def score_worlds(seeds):
    return pd.DataFrame.from_dict({seed: score_world(seed) for seed in seeds}, orient="index")


def find_faults(worlds):
    """Return which answers of each world are wrong: over 5 % of a map or of the months, or any of the others."""
    return worlds[list(ANSWERS)] > 0.05


def describe_faults(worlds):
    faults = find_faults(worlds)
    useful = worlds.filter(like="useful")
    totals = pd.DataFrame({"wrong worlds": faults.sum(), "useful values": useful.mean().to_numpy()}).T
    failed = worlds[faults.any(axis=1)].drop(columns=useful.columns)
    return f"{failed.round(2).to_string()}\n{totals.round(2).to_string()}\n"


@pytest.mark.long(minutes=2)
def test_random_glaciers_seldom_get_a_confident_wrong_answer():
    """Each answer may be wrong in 1 % of all worlds. A sample of this size then breaks its bound once in 100 draws."""
    count = 144
    worlds = score_worlds(range(count))
    report = describe_faults(worlds)
    faults = find_faults(worlds).sum()
    assert faults.max() <= stats.binom.ppf(0.99, count, 0.01), report
    assert faults["row"] <= count // 200, report
    for answer, least in ANSWERS.items():
        assert worlds[f"useful {answer}"].mean() > least, report


if __name__ == "__main__":
    logging.getLogger("ogive").setLevel(logging.ERROR)
    first, count = map(int, sys.argv[1:])
    sys.stdout.write(describe_faults(score_worlds(range(first, first + count))))
