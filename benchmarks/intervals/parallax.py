"""Errors of pairs across orbits after `correct.parallax`, on simulated vectors that took no part in its fit.

    python -m benchmarks.intervals.parallax

Two orbits see ice of 5 to 1500 m/yr for three summers. Its speed changes by 25 % with the season, it thins by 4 m a
year, and the elevation model changes by 20 m in the second summer. Most of the noise belongs to the images, and 5 % of
the matches are false, as are all in which the ice travels over 150 m. Withheld pairs have images of their own, and
enter without errors, which keeps them out of the fit.
"""

import time

import numpy as np
import pandas as pd

from ogive.clean._parallax.offsets import remove_parallax
from ogive.track.ladder import cross_orbit_pairs, ladder_pairs

IMAGE_M, PAIR_M = 0.4, 0.3
ERROR_M = np.sqrt(2 * IMAGE_M**2 + PAIR_M**2)
LOOKS = {"R065": np.tan(np.radians(8)), "R108": np.tan(np.radians(-8))}


def list_scenes(overpasses, start="07-01", years=(2020, 2021, 2022)):
    """Return the scenes of two orbits that pass three days apart."""
    step = 5 * max(1, min(4, 30 // overpasses))
    rows = [
        (f"{orbit}-{year}-{n}", pd.Timestamp(f"{year}-{start}") + pd.Timedelta(days=n * step + lag), orbit)
        for year in years
        for n in range(overpasses)
        for orbit, lag in zip(LOOKS, (0, 3), strict=True)
    ]
    scenes = pd.DataFrame(rows, columns=["id", "datetime", "relative_orbit"])
    # With few scenes the model changes between two summers, else within one.
    change = len(scenes) // 2 if overpasses >= 10 else 2 * overpasses
    return scenes.assign(processing_baseline=np.where(scenes.index < change, "02.14", "04.00"))


def simulate(scenes, pairs, cells, seed, false_share=0.05):
    """Return the table of the pairs, their velocities (2, pairs, cells), the errors and the true velocities."""
    rng = np.random.default_rng(seed)
    years = ((scenes["datetime"] - pd.Timestamp("2020-01-01")).dt.days.to_numpy() / 365.25)[:, None]
    speed, phase = np.geomspace(5, 1500, cells), np.arange(cells)
    travel = (
        np.array([0.6, 0.8])[:, None, None] * speed * (years + 0.25 / (2 * np.pi) * np.sin(2 * np.pi * years + phase))
    )
    height = 30 + 4 * years - 20 * (scenes["processing_baseline"] == "04.00").to_numpy()[:, None]
    parallax = np.array([0.97, -0.24])[:, None, None] * height * scenes["relative_orbit"].map(LOOKS).to_numpy()[:, None]
    seen = travel + parallax + rng.normal(0, IMAGE_M, travel.shape)
    i, j = pairs["i1"].to_numpy(), pairs["i2"].to_numpy()
    true, span = travel[:, j] - travel[:, i], years[j] - years[i]
    measured = seen[:, j] - seen[:, i] + rng.normal(0, PAIR_M, true.shape)
    if false_share:
        false = (rng.random(true.shape[1:]) < false_share) | (np.hypot(*true) > 150)
        measured = np.where(false, rng.uniform(-80, 80, true.shape), measured)
    table = pairs[["t1", "t2"]].copy()
    for k, at in (("1", i), ("2", j)):
        table[f"orbit{k}"] = scenes["relative_orbit"].to_numpy()[at]
        table[f"epoch{k}"] = scenes["processing_baseline"].to_numpy()[at]
    return table, np.float32(measured / span), np.float32(np.broadcast_to(ERROR_M / span, true.shape)), true / span


def score(overpasses, cells=600, start="07-01"):
    """Return the scores of the withheld pairs for this number of overpasses of an orbit in a summer."""
    scenes = list_scenes(overpasses, start)
    pairs = pd.concat([ladder_pairs(scenes), cross_orbit_pairs(scenes)], ignore_index=True)
    short = pairs[(pairs["date_dt"] <= 50)]
    table, velocity, error, _ = simulate(scenes, pairs, cells, seed=1)
    held, held_velocity, held_error, true = simulate(scenes, short, cells, seed=2, false_share=0)
    both = pd.concat([table, held], ignore_index=True)
    velocity = np.concatenate([velocity, held_velocity], axis=1)
    out = remove_parallax(*velocity, *np.concatenate([error, held_error * np.nan], axis=1), both)
    span = short["date_dt"].to_numpy()[:, None] / 365.25
    misses = (np.stack(out[:2])[:, len(table) :] - true) * span
    across = (held["orbit1"] != held["orbit2"]).to_numpy()
    within = ~across & (held["epoch1"] == held["epoch2"]).to_numpy()
    # A withheld pair has the stated error of the fitted pair of the same dates.
    stated = np.stack(out[2:4])[:, short.index] * span
    kept = ~out.dropped[len(table) :][across]
    order = np.where(held["orbit1"] < held["orbit2"], 1, -1)[:, None]
    noise = np.sqrt(np.mean(misses[:, within] ** 2))
    return {
        "before": np.sqrt(np.mean(((held_velocity - true) * span)[:, across] ** 2)) / noise,
        "after": np.sqrt(np.nanmean(misses[:, across] ** 2)) / noise,
        "bias [m]": np.nanmean((misses * order)[0, across]),
        "within 2 sigma": np.mean((np.abs(misses) < 2 * stated)[:, across][:, kept]),
        "kept": kept.mean(),
        "kept above 500 m/yr": kept[:, np.geomspace(5, 1500, cells) > 500].mean(),
    }


def main():
    """Print the scores, and the time for a block of a mosaic."""
    print("RMS error across orbits over that within an orbit, before and after; by overpasses of an orbit in a summer")
    print(pd.DataFrame({n: score(n) for n in (3, 5, 10, 30)}).T.round(2).to_string())
    scenes = list_scenes(30, years=range(2016, 2023))
    pairs = pd.concat([ladder_pairs(scenes), cross_orbit_pairs(scenes)], ignore_index=True)
    table, velocity, error, _ = simulate(scenes, pairs, 2000, seed=1)
    start = time.process_time()
    remove_parallax(*velocity, *error, table)
    print(f"{len(table)} pairs of 2000 cells: {time.process_time() - start:.1f} s")


if __name__ == "__main__":
    main()
