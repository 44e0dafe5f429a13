"""Default runs of Jakobshavn Isbræ agree with autoRIFT's shortest pairs, and with ITS_LIVE on the trunk."""

import numpy as np
import pytest
from benchmarks.maps import outlets

import ogive as og
from support.runs import answer_only


def make_case(name, worst_median):
    needs = pytest.mark.real(name, f"{name}/autorift.npz", "timeseries")
    return pytest.param(name, worst_median, marks=needs)


@pytest.mark.long
@pytest.mark.parametrize(
    ("name", "worst_median"),
    [make_case("outlets/jakobshavn_2011", 7), make_case("outlets/jakobshavn_2009", 8)],
)
def test_fast_ice_keeps_its_speed_although_most_long_pairs_stick(data, tmp_path, name, worst_median):
    with answer_only():
        og.measure(source=data / name / "images", output=tmp_path / "run", workers=1, progress=False)
    with np.load(data / name / "autorift.npz") as stored:
        reference = outlets.make_reference(stored, data / name)
    scores = outlets.score_run(tmp_path / "run", data / name, reference)
    assert scores["cells"] > 150
    assert scores["valid [%]"] > 95
    assert scores["stuck [%]"] < 6
    assert scores["median [%]"] < worst_median
    assert scores["windows [%]"] > 75
    assert scores["trunk"] == pytest.approx(scores["ITS_LIVE"], rel=0.1)
