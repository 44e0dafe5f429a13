"""Thickness, discharge and mass balance against real measurements and against the synthetic glacier.

    python -m benchmarks.thickness.ice_flux

The real data are in the folder OGIVE_DATA. Nothing is tuned: apart from the rows that say otherwise, all are defaults.
"""

import logging
import tempfile
from pathlib import Path

import h5py
import numpy as np
import pandas as pd
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

from ogive import elevation
from ogive.core import grid
from ogive.testing.mass import GlacierMass
from support import DATA

TRUTH = DATA / "truth"
SPEED_ERROR, RATE_ERROR = 10.0, 0.2
"""Assumed for the Helheim set, which states none [m/yr]."""


def make_maps(geobox, units, **arrays):
    variables = {
        name: (("y", "x"), np.broadcast_to(a, geobox.shape.yx), {"units": units}) for name, a in arrays.items()
    }
    return xr.Dataset(variables, grid.georeference(geobox))


def score(estimate, truth, error):
    """Bias, RMSE, robust scatter, coverage and half width of the 95 % interval, and the valid share."""
    estimate, truth, error = (np.ravel(a) for a in np.broadcast_arrays(estimate, truth, error))
    valid = np.isfinite(estimate - truth)
    difference, error = (estimate - truth)[valid], error[valid]
    return {
        "bias": difference.mean(),
        "median": np.median(difference),
        "rmse": np.sqrt((difference**2).mean()),
        "scatter": 1.4826 * np.median(abs(difference - np.median(difference))),
        "coverage": (abs(difference) <= 1.96 * error).mean(),
        "width": 1.96 * np.median(error),
        "valid": valid.sum() / np.isfinite(truth).sum(),
    }


def read_helheim():
    """Velocity, thickness, rates, and the balance of a climate model on the grounded ice."""
    with h5py.File(TRUTH / "helheim_mass_conservation/subdomain_data.h5") as file:
        data = {name: np.asarray(file[name], np.float64).T for name in file}
    corner = Affine(150, 0, data["surf_x"].min() - 75, 0, -150, data["surf_y"].max() + 75)
    geobox, ice = GeoBox(data["surf_x"].shape, corner, "EPSG:3413"), data["surf_mask"] == 2
    velocity = make_maps(geobox, "m/yr", vx=data["surf_vx"], vy=data["surf_vy"], v_error=SPEED_ERROR)
    depth = np.where(ice, data["surf_elv"] - data["bed_BedMachine"], 0)
    maps = make_maps(geobox, "m", thickness=depth, errbed=data["bed_BedMachineerror"], surface=data["surf_elv"])
    rates = make_maps(geobox, "m/yr", dhdt=data["surf_dhdt"], dhdt_error=RATE_ERROR)
    truth = np.where(ice & np.isfinite(data["surf_dhdt"]), data["surf_SMB"], np.nan)
    return velocity, elevation.read_thickness(maps), rates, truth


def measure_helheim_gates(**options):
    velocity, thickness, *_ = read_helheim()
    _, south, _, north = grid.geobox_of(velocity).boundingbox
    gates = {str(x): [(x, south), (x, north)] for x in (299425, 298075, 296575, 294475)}
    return elevation.discharge(velocity, thickness, gates, **options)


def score_helheim_balance(thinning=True, sliding=False, **options):
    """Without `thinning`, dh/dt is taken as 0; with `sliding`, the factor rises with the speed as in `discharge`."""
    velocity, thickness, rates, truth = read_helheim()
    if not thinning:
        rates["dhdt"].values = 0 * rates["dhdt"].values
    if sliding:
        factor = 1 - 0.1 * 300 / np.maximum(np.hypot(velocity["vx"].values, velocity["vy"].values), 300)
        velocity["vx"].values, velocity["vy"].values = factor * velocity["vx"].values, factor * velocity["vy"].values
    result = elevation.mass_balance(velocity, thickness, rates, **options).compute()
    return score(result["balance"].values, truth, result["balance_error"].values)


def score_aletsch():
    with xr.open_dataset(TRUTH / "aletsch_velocity_thickness/input.nc") as file:
        data = file.load().isel(y=slice(None, None, -1))
    corner = Affine(100, 0, float(data["x"][0]) - 50, 0, -100, float(data["y"][0]) + 50)
    geobox = GeoBox(data["thkobs"].shape, corner, "EPSG:32632")
    velocity = make_maps(geobox, "m/yr", vx=data["uvelsurfobs"].values, vy=data["vvelsurfobs"].values)
    surface = make_maps(geobox, "m", elevation=data["usurfobs"].values)
    result = elevation.thickness_from_velocity(velocity, surface, ice=data["icemaskobs"].values > 0).compute()
    return score(result["thickness"].values, data["thkobs"].values, result["thickness_error"].values)


def measure_synthetic(mass, folder, seed):
    """Velocity, thickness and rates of the synthetic glacier, each with noise of its stated error."""
    bed = mass.write_bed(Path(folder) / f"bed_{seed}.tif", seed=seed)
    geobox = mass.glacier.geobox(60.0)
    y, x = np.meshgrid(*(axis.values for axis in grid.coordinates(geobox).values()), indexing="ij")
    surface = make_maps(geobox, "m", elevation=mass.surface(mass.reference_time, y, x))
    thickness = elevation.thickness_from_bed(
        bed.path, surface, error=bed.error, ice=mass.glacier.outline(), date=mass.reference_time
    )
    noise = np.random.default_rng(seed).normal(0, 0.1 / np.sqrt(2), 1 + y.size)
    rates = make_maps(geobox, "m/yr", dhdt=mass.dhdt(y, x) + noise[0] + noise[1:].reshape(y.shape), dhdt_error=0.1)
    rates = rates.assign(surface).assign_attrs(time_coverage_start="2021-01-01", time_coverage_end="2023-01-01")
    return mass.velocity(seed=seed), thickness.compute(), rates


def score_synthetic(seeds=range(8)):
    """Scores of the discharge [% of the truth], and of the balance by cell and by band [m/yr]; the factor is known."""
    mass, rows = GlacierMass(), {"discharge": [], "changes": [], "balance": [], "bands": []}
    gates, known = {str(f): mass.gate(f) for f in (0.2, 0.5, 0.8)}, {"depth_factor": 0.9, "depth_factor_error": 0.0}
    for seed in seeds:
        with tempfile.TemporaryDirectory() as folder:
            velocity, thickness, rates = measure_synthetic(mass, folder, seed)
        flux = elevation.discharge(velocity, thickness, gates, rates=rates, **known)
        truth = np.array([[mass.discharge(g, *span) for span in flux["time_bnds"].values] for g in gates.values()])
        ratio = 100 * flux["discharge"].values / truth
        rows["discharge"].append((ratio - 100, 100 * flux["discharge_error"].values / truth))
        rows["changes"].append(
            (ratio - ratio.mean(1, keepdims=True), 100 * flux["discharge_date_error"].values / truth)
        )
        result = elevation.mass_balance(velocity, thickness, rates, **known).compute()
        y, x = result["y"].values[:, None], result["x"].values
        ice, exact = mass.thickness(mass.reference_time, y, x) > 0, mass.balance(y, x)
        rows["balance"].append(((result["balance"].values - exact)[ice], result["balance_error"].values[ice]))
        outline = mass.glacier.outline().clip(tuple(grid.geobox_of(result).boundingbox))
        bands = elevation.mean_balance(result, outline, band=100)
        numbers = np.floor(result["elevation"].values / 100) * 100
        exact_bands = [exact[ice & (numbers == low)].mean() for low in bands["band_low"]]
        rows["bands"].append((bands["balance"].to_numpy() - exact_bands, bands["balance_error"].to_numpy()))
    joined = {name: [np.concatenate(part, axis=None) for part in zip(*row, strict=True)] for name, row in rows.items()}
    return {name: score(difference, 0.0, error) for name, (difference, error) in joined.items()}


def main():
    logging.getLogger("ogive").setLevel(logging.ERROR)
    columns = ["name", "discharge", "discharge_error", "discharge_thickness_error", "depth_factor", "note"]
    for title, options in (("depth_factor=1", {"depth_factor": 1.0}), ("defaults", {})):
        table = elevation.discharge_table(measure_helheim_gates(**options))
        print(f"Helheim, discharge [Gt/yr], {title}\n{table[columns].round(3).to_string(index=False)}\n")
    scores = {"Aletsch, thickness [m]": score_aletsch(), "Helheim, balance [m/yr]": score_helheim_balance()}
    scores["  depth_factor=1"] = score_helheim_balance(depth_factor=1.0)
    scores["  factor rises with speed"] = score_helheim_balance(sliding=True, depth_factor=1.0)
    scores["  dh/dt left out"] = score_helheim_balance(thinning=False)
    scores |= {f"  smoothing={length}": score_helheim_balance(smoothing=length) for length in (0, 2, 6)}
    scores |= {f"Synthetic, {name}": row for name, row in score_synthetic().items()}
    print(pd.DataFrame(scores).T.round(2).to_string())


if __name__ == "__main__":
    main()
