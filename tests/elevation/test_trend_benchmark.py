"""The accuracy of dh/dt on real data, by the code of the benchmark; and that the benchmark runs. No speed is tested."""

import pytest
from benchmarks.thickness import elevation_accuracy

from support import programs

pytestmark = pytest.mark.slow


@pytest.mark.real
def test_the_weighted_line_gives_the_published_map_of_hooker_island():
    table = elevation_accuracy.score_hooker()
    assert (table["n"] == 13_099).all()
    assert (table["within 0.002"] >= 0.95).all()


@pytest.mark.long
@pytest.mark.real
def test_the_defaults_give_the_published_mass_balance_of_nevados_de_chillan():
    table = elevation_accuracy.compare_chillan()
    assert (abs(table["ogive"] - table["published"]) < table[["error", "published error"]].min(axis=1)).all()
    assert (table["ogive"] < 0).all()


@pytest.mark.long
@pytest.mark.real
@pytest.mark.parametrize("dates", [2, 5])
def test_the_intervals_hold_the_known_thinning_of_real_terrain(dates):
    pixels, glaciers = (table.iloc[0] for table in elevation_accuracy.score_terrain([("Exploradores", dates)], [0]))
    assert 0.90 <= pixels["coverage"] <= 0.99
    assert abs(pixels["bias"]) < 0.1
    # Two DEMs both cover 88 % of the ice, and each has 4 % of clouds: at most about 82 % can have a rate.
    assert pixels["valid"] > (0.78 if dates == 2 else 0.8)
    assert pixels["wrong"] < 0.005
    assert glaciers["n"] >= 20
    assert glaciers["coverage"] >= 0.9


@pytest.mark.long
@pytest.mark.parametrize(("part", "words"), [("large", "3 x 300 px"), ("peers", "loop of numpy.polyfit")])
def test_the_short_benchmark_runs_and_leaves_no_files(tmp_path, part, words):
    printed = programs.run(programs.benchmark("thickness.elevation"), part, "--short", "--folder", tmp_path)
    assert words in printed
    assert "NaN" not in printed
    assert not list(tmp_path.iterdir())
