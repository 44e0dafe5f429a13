"""Every kernel that ships measures two real glaciers, given nothing but its name."""

import pytest
from benchmarks.maps import kernels

from ogive.kernels import KERNELS

LEAST_INSIDE = {"raft": 60, "flow_net": 70}
"""The kernels that are known to miss too many stakes, and the share below which they have become worse [%]."""


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("kernels")


@pytest.mark.long
@pytest.mark.real(kernels.YAHTSE)
@pytest.mark.parametrize("name", [name for name in KERNELS if name != kernels.DEFAULT])
def test_the_icefall_of_yahtse_is_measured_and_not_stopped(name, folder):
    scores = kernels.score_yahtse(name, folder)
    # The chips of `phase` are as wide as the icefall.
    assert scores["icefall [%]"] > (60 if name == "phase" else 70)
    assert scores["stopped [%]"] < 2
    assert scores["inside [%]"] > 88
    assert scores["median 1σ"] < 250


@pytest.mark.long(minutes=1.5)
@pytest.mark.real("truth/glamos_stakes", "imagery/swiss_s2_rhone")
@pytest.mark.parametrize("name", ["ncc", "raft", "flow_net"])
def test_the_map_of_rhone_holds_most_stakes(name, folder):
    """Seven of the 15 sites share their errors, and every kernel misses one, so 95 % cannot be asked of this sample."""
    scores = kernels.score_rhone(name, folder)
    assert scores["with a value"] >= 14
    assert scores["median"] < 13
    assert scores["median 1σ"] < 10
    if name in LEAST_INSIDE and LEAST_INSIDE[name] < scores["inside [%]"] < 80:
        pytest.xfail("the errors of both networks are too small on slow ice: see docs/flow.md")
    assert scores["inside [%]"] >= 80
