"""The README's offline examples, as they are written: their numbers are the sample's true ones, by every route."""

import numpy as np
import pytest
import rasterio
import xarray as xr

import ogive as og
from ogive.run.demo import add_truth, series_scores
from support.sample import list_readme_examples, run_readme, shared_sample


@pytest.fixture(scope="module")
def result():
    return run_readme()


@pytest.fixture(scope="module")
def pairs(result):
    return result.open_velocity().compute()


def test_the_headline_holds_the_true_speed_within_a_narrow_error(result):
    truth = float(add_truth(shared_sample(), result).summary["Truth"].split()[0])
    speed, error = result.tables["Speed"].iloc[0][["v", "v_error"]]
    assert abs(speed - truth) < 1.96 * error < 0.06 * truth
    assert f"{speed:.1f} ± {error:.1f} m/yr" in result.summary["Speed"]
    assert result.summary["Speed"] in result.report.read_text(encoding="utf-8")


def test_the_pairs_are_right_to_a_tenth_of_a_pixel(pairs):
    scores = shared_sample().errors(pairs)
    assert (scores["RMSE"] < 0.1).all(), scores
    assert (scores["in 95 %"] > 0.9).all(), scores


def test_map_and_series_are_right_on_the_ice(result, pairs):
    scores = series_scores(shared_sample(), result.open_series().compute(), pairs, result.open_map().compute())
    on_ice = scores[scores["ground"] == "ice"]
    assert (on_ice["valid"] > 0.8).all(), scores
    assert (on_ice["RMSE"] < 10).all(), scores  # m/yr
    assert (on_ice["in 95 %"] > 0.9).all(), scores


def test_every_route_gives_one_map_and_one_series(result, pairs):
    folder = result.report.parent
    mean = result.open_map()["v"].values
    assert np.isfinite(mean).sum() > 100
    with rasterio.open(folder / "speed.tif") as file:
        np.testing.assert_allclose(file.read(file.descriptions.index("v") + 1), mean, rtol=1e-6)
    np.testing.assert_array_equal(xr.open_zarr(folder / "map.zarr")["v"], mean)
    np.testing.assert_array_equal(og.mosaic(og.open_velocity(result.velocity))["v"], mean)
    with pytest.raises(og.errors.ParameterError, match="without the groups of its store"):
        og.mosaic(xr.open_zarr(result.velocity))
    np.testing.assert_array_equal(og.invert(pairs, every="MS")["vx"], xr.open_zarr(result.series)["vx"])


@pytest.mark.long
def test_the_pipeline_draws_the_map_of_the_one_call(result, tmp_path, monkeypatch):
    from matplotlib import pyplot as plt

    monkeypatch.chdir(tmp_path)
    _, pipeline = list_readme_examples()
    sample = shared_sample()
    exec(pipeline, {"og": og, "glacier": sample.outlines, "archive": sample.catalog})
    figure = plt.gcf()
    plt.close(figure)
    drawn = figure.axes[0].collections[0].get_array()
    assert drawn.count() > 100
    np.testing.assert_array_equal(drawn.filled(np.nan), result.open_map()["v"])
