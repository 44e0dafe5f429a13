"""Accuracy of motion classes, of the check of outlines, and of ice maps.

    python -m benchmarks.structure.outlines [real] [range] [valley]

`real` scores motion on Columbia and Kaskawulsh, and needs `OGIVE_DATA`. `range` and `valley` are synthetic, and match
their own scenes. `labelled_ice.py` scores ice maps of real scenes.
"""

import sys
import tempfile
from pathlib import Path

import geopandas as gpd
import numpy as np
import shapely
from shapely import affinity

import ogive as og
from ogive import structure
from ogive.testing.ranges import RangeSpec, make_range
from support import DATA
from support.synthetic.bands import make_valley

KASKAWULSH = "glacier_V1_Kaskawulsh_s_inwardBuffer600m.shp"
COLUMBIA_ERROR = 5 / 3
"""The mosaic comes without errors; with this one, what exceeds 5 m/yr moves."""


def iou(found, truth):
    return (found & truth).sum() / (found | truth).sum()


def score_columbia(data):
    path = data / "velocity/columbia_itslive_v1/crop_ALA_G0120_0000_vx.tif"
    velocity = og.open_velocity(path, dates=("1985-01-01", "2018-12-31"), units="m/yr")
    outline = gpd.read_file(data / "outlines/rgi60_01_columbia/01_rgi60_Columbia.shp").explode()
    ice = og.masks.ice(outline, velocity).values
    nunataks = og.masks.outlines(outline.exterior, velocity).values & ~ice
    motion = structure.classify_motion(velocity, error=COLUMBIA_ERROR)["motion"].values
    moves = motion == 1
    return {
        "ice moves": moves[ice].mean(),
        "ice still": (motion == 0)[ice].mean(),
        "nunataks move": moves[nunataks].mean(),
    }


def score_kaskawulsh(data):
    folder = data / "velocity/kaskawulsh_glaft"
    velocity = og.open_velocity(folder / "20180304-20180405_velo-raw_vx.tif", units="m/day").compute()
    ice = og.masks.ice(folder / KASKAWULSH, velocity).values
    rock = og.masks.outlines(folder / "bedrock_V2.shp", velocity)
    motion = structure.classify_motion(velocity, stable=rock)
    moves = motion["motion"].values == 1
    patches = structure.check_outlines(motion, folder / KASKAWULSH).query("kind == 'unmapped'")
    labelled = ice | rock.values
    return {
        "IoU": iou(moves & labelled, ice),
        "IoU of all ice": iou(labelled, ice),
        "ice moves": moves[ice].mean(),
        "rock moves": moves[rock.values].mean(),
        "rock reported as unmapped": og.masks.outlines(patches, velocity).values[rock.values].mean(),
    }


def match(items):
    cube = og.open_cube(items)
    return og.filters.outliers(og.track(cube, og.make_pairs(cube, days=(10, 430)))).compute()


def match_range(folder, seed):
    """Four glaciers of 20 to 100 m/yr in two summers: the range, its outlines from slow to fast, and raw matches."""
    layout = {"tiles": (1, 1), "tile_size": 5040.0, "orbits": 1, "sensors": ("sentinel-2",)}
    world = make_range(folder, RangeSpec.small(seed=seed, glaciers=4, speeds=(20.0, 100.0), **layout))
    order = np.argsort([np.median(flow.sample_speeds(100.0)) for flow in world.flows])
    flows = [world.flows[k] for k in order]
    outlines = gpd.GeoDataFrame({"name": list("abcd")}, geometry=[f.outline for f in flows], crs=world.spec.local_crs)
    return flows, outlines, match(world.items)


def shorten(outlines, flows, k, metres):
    """The outlines, with the front of one drawn too far up."""
    flow, shapes = flows[k], list(outlines.geometry)
    behind = shapely.box(-5000, -5000, flow.half_length - metres, 5000)
    behind = affinity.translate(affinity.rotate(behind, flow.heading, (0, 0), use_radians=True), *flow.centre)
    shapes[k] = flow.outline.intersection(behind)
    return outlines.set_geometry(shapes, crs=outlines.crs)


def check(raw, outlines):
    """Correct by the outlines as they are, right or wrong, and return the patches that are reported."""
    velocity = og.correct.stable_ground(raw, og.masks.stable(raw, ice=outlines))
    return structure.check_outlines(velocity, outlines).query("kind != 'glacier'")


def score_range(folder, seeds=(4, 5, 6)):
    counts = dict.fromkeys(["glaciers", "300 m too short, found", "missing, found", "false patches"], 0)
    for seed in seeds:
        flows, outlines, raw = match_range(folder / str(seed), seed)
        counts["false patches"] += len(check(raw, outlines))
        for k, name in enumerate(outlines["name"]):
            short, missing = check(raw, shorten(outlines, flows, k, 300.0)), check(raw, outlines.drop(k))
            is_front = short["glacier"] == name
            is_glacier = missing.to_crs(outlines.crs).intersects(flows[k].outline)
            counts["glaciers"] += 1
            counts["300 m too short, found"] += is_front.any()
            counts["missing, found"] += is_glacier.any()
            counts["false patches"] += (~is_front).sum() + (~is_glacier).sum()
    return counts


def score_valley(folder, sensor, seed):
    valley = make_valley(folder, sensor=sensor, seed=seed)
    cube = og.open_cube(valley.items, ["red", "nir", "swir16"])
    sharp = valley if sensor == "sentinel-2" else make_valley(folder / "for motion", seed=seed)
    raw = match(sharp.items)
    velocity = og.correct.stable_ground(raw, og.correct.find_stable_ground(raw))
    cover = structure.map_ice(cube, velocity=velocity).compute()
    classes, truth = cover["ice"].values, valley.truth(cube)
    glacier = structure.draw_outlines(cover, inventory=valley.outlines).iloc[0]
    return {
        "IoU clean": iou(classes == 1, truth == 1),
        "IoU all ice": iou(np.isin(classes, (1, 2)), truth > 0),
        "IoU debris": iou(classes == 2, truth == 2),
        "unknown": (classes == 255).mean(),
        "area bias": glacier["area"] / glacier["inventory_area"] - 1,
        "area error": glacier["area_error"] / glacier["inventory_area"],
    }


def show(title, scores):
    print(f"{title}: " + ", ".join(f"{name} {value:.3g}" for name, value in scores.items()), flush=True)


def main(parts):
    if "real" in parts:
        data = DATA
        show("Columbia", score_columbia(data))
        show("Kaskawulsh", score_kaskawulsh(data))
    with tempfile.TemporaryDirectory() as folder:
        if "range" in parts:
            show("Synthetic range", score_range(Path(folder) / "range"))
        if "valley" in parts:
            for sensor, seed in (("sentinel-2", 1), ("sentinel-2", 2), ("landsat", 3)):
                show(f"Synthetic valley, {sensor}, seed {seed}", score_valley(Path(folder) / str(seed), sensor, seed))


if __name__ == "__main__":
    main(sys.argv[1:] or ["real", "range", "valley"])
