"""The default chain of a run file on real pairs, scored as `make bench-pairs` does it, without the peer."""

from collections.abc import Callable
from functools import cache, partial
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
from benchmarks.matching import real_pairs, real_pairs_scenes

pytestmark = [pytest.mark.real, pytest.mark.long]


@pytest.fixture(scope="module")
def bench(data: Path, tmp_path_factory: pytest.TempPathFactory) -> SimpleNamespace:
    """The benchmark's modules, its scorer, and the default chain, which tracks each pair once."""
    folder = tmp_path_factory.mktemp("pairs")
    scorer = real_pairs.Scorer(folder, real_pairs_scenes.write_sites(data, folder))
    track = cache(partial(real_pairs.default_chain, folder=folder))
    return SimpleNamespace(main=real_pairs, scenes=real_pairs_scenes, folder=folder, scorer=scorer, track=track)


def test_fast_ice_beside_a_shear_margin(bench: SimpleNamespace) -> None:
    assert bench.scorer.ice_stream(bench.track)["Ice Stream D: right [%]"] >= 75


def test_the_fastest_ice_of_yahtse_has_vectors(bench: SimpleNamespace) -> None:
    assert bench.scorer.yahtse(bench.track)["Yahtse, tongue: valid [%]"] >= 84


def test_water_has_no_vectors_and_rock_stands_still(bench: SimpleNamespace) -> None:
    figures = bench.scorer.yahtse(bench.track)
    assert figures["Yahtse, fjord: valid [%]"] <= 1
    assert figures["Yahtse, rock: scatter [px]"] <= 0.085


@pytest.mark.parametrize(("name", "right", "wrong"), [("long", 96, 0.8), ("cloudy", 62, 0.5)])
def test_long_and_cloudy_pairs_of_perito_moreno(bench: SimpleNamespace, name: str, right: float, wrong: float) -> None:
    figures = bench.scorer.perito_moreno(bench.track, name, getattr(bench.scenes, name.upper()))
    assert figures[f"Perito Moreno, {name}: right [%]"] >= right
    assert figures[f"Perito Moreno, {name}: wrong [%]"] <= wrong


def test_a_triangle_of_clear_pairs_closes(bench: SimpleNamespace) -> None:
    assert bench.scorer.closure(bench.track)["Perito Moreno, clear: closure [px]"] <= 0.06


def test_the_table_of_speed_has_both_tools_at_every_setting(bench: SimpleNamespace, tmp_path: Path) -> None:
    asked = []

    class Peer(bench.main.AutoRift):
        def __call__(self, pair: object, folder: Path, again: bool = False) -> object:
            asked.append((self.chips, self.spacing, again))
            return bench.main.Map(np.zeros((1, 1)), 1, 1000.0)

        def version(self) -> str:
            return "1.2.3"

    peer = Peer("python", tmp_path)
    table = bench.main.tabulate_speed(bench.main.measure_speed(bench.folder, peer, turns=1), peer)
    header, _, *rows = (line.strip("| ").split(" | ") for line in table.splitlines())
    assert header[1:] == ["Cells [px]", "ogive [s]", "autoRIFT 1.2.3 [s]", "autoRIFT / ogive"]
    assert [row[:2] for row in rows] == [[route, step] for step in ("8", "32") for route in bench.main.ROUTES]
    assert asked == [((32, 64), spacing, True) for spacing in (8, 32)]
    for _, _, ours, theirs, ratio in rows:
        assert float(theirs) / float(ratio) == pytest.approx(float(ours), abs=0.01)


def test_the_scores_distinguish_right_from_wrong(bench: SimpleNamespace) -> None:
    def shifted(pixels: float) -> Callable[..., object]:
        return lambda pair: bench.main.Map(bench.scorer.reference(pair)[::4, ::4] + pixels, 4, 0.0)

    columns = {
        name: bench.scorer.ice_stream(shifted(pixels))
        for name, pixels in ((bench.main.DEFAULT, 1.0), ("off", 10.0), ("empty", np.nan))
    }
    (covered, none), (right, wrong), nothing = (list(figures.values()) for figures in columns.values())
    assert covered > 75
    assert (none, right, wrong, nothing) == (0, 0, covered, [0, 0])
    assert bench.main.to_markdown(columns).splitlines()[-1] == f"| Ice Stream D: wrong [%] | 0.0 | {wrong:.1f} | 0.0 |"
