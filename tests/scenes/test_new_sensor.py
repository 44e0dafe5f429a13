"""A sensor is one file: that of CONTRIBUTING.md, added to a copy of the catalogs, takes effect everywhere."""

import re
import shutil
from datetime import UTC, datetime

import numpy as np
import pytest
import xarray as xr

import ogive as og
from ogive.clean._sunlight import is_sunlit
from ogive.core import _sensor_files, provenance
from ogive.core._velocity.vector_errors import is_radar, sensor_error
from ogive.cube._bands import PREFIX
from ogive.invert._pairs import read_pair_fields
from ogive.invert.screening import check_groups
from ogive.run._paper.document import Methods, load_references
from ogive.run._paper.paragraph import describe_images
from ogive.run._steps.sunlight import describe_sunlight
from ogive.scenes import _time_of_day, sensors
from ogive.track import radar
from support import ROOT
from support.scene_files import image

CONTRIBUTING = (ROOT / "CONTRIBUTING.md").read_text(encoding="utf-8")
(RECIPE,) = re.findall(r'mysat\.yaml"\n(.*?)^```', CONTRIBUTING, re.MULTILINE | re.DOTALL)


@pytest.fixture
def add_sensor(tmp_path, monkeypatch):
    def forget():
        for cached in (_sensor_files.read_sensor_files, sensors.sensors, sensors.radars, load_references):
            cached.cache_clear()

    def add(text=RECIPE):
        (tmp_path / "catalogs/sensors/mysat.yaml").write_text(text, encoding="utf-8")
        forget()

    shutil.copytree(sensors.catalog_folder() / "sensors", tmp_path / "catalogs/sensors")
    monkeypatch.setattr(_sensor_files, "catalog_folder", lambda *_, **__: tmp_path / "catalogs")
    yield add
    forget()


def make_pair(mission="M", satellite="1", start="2021-01-01"):
    """A pair of one year, whose error in m/yr is that in metres."""
    first = np.array([start], "M8[ns]")
    pair = {"acquisition_date_img1": first, "acquisition_date_img2": first + np.timedelta64(365, "D")}
    pair |= {f"{name}_img{k}": [code] for name, code in (("mission", mission), ("satellite", satellite)) for k in "12"}
    return xr.Dataset({name: ("mid_date", values) for name, values in pair.items()})


def read_files(folder):
    for name in ("20210701_L1_B3", "20210701_L1_B4", "20210711_L1_B4"):
        image(folder / "images" / f"MYSAT1_{name}.tif")
    return list(og.local_items(folder / "images"))


def test_its_file_names_are_read(add_sensor, tmp_path):
    add_sensor()
    first, second = read_files(tmp_path)
    assert (first.id, first.datetime) == ("MYSAT1_20210701_L1", datetime(2021, 7, 1, tzinfo=UTC))
    assert (set(first.assets), set(second.assets)) == ({"red", "nir"}, {"nir"})
    assert sensors.codes(first) == ("M", "1", "PSI")


def test_a_file_of_an_unlisted_satellite_is_refused(add_sensor, tmp_path):
    add_sensor()
    image(tmp_path / "images/MYSAT2_20210701_L1_B4.tif")
    with pytest.raises(og.OgiveError, match="mysat-2"):
        og.local_items(tmp_path / "images")


def test_its_overpass_time_completes_a_date(add_sensor, tmp_path):
    add_sensor()
    dated, timed = read_files(tmp_path)
    timed.datetime = timed.datetime.replace(hour=4)
    filled, _ = _time_of_day.fill_times([_time_of_day.DatedItem(item, item.datetime, "") for item in (dated, timed)])
    # 9:30 at the equator is 9:48 at 27.9° N, and 86.8° E is 5:47 ahead of UTC.
    assert f"{filled.datetime:%d %H:%M}" == "01 04:00"
    assert filled.properties[_time_of_day.TIME_ERROR] == 0.5


@pytest.mark.slow
def test_its_nominal_error_is_used(add_sensor):
    assert sensor_error(make_pair()).item() == pytest.approx(5.0)  # half of an assumed pixel
    add_sensor()
    assert sensor_error(make_pair()).item() == pytest.approx(1.5)


def test_its_satellites_are_screened_as_one_group(add_sensor):
    pair = make_pair().assign(dict.fromkeys(("vx", "vy", "vx_error", "vy_error"), (("mid_date", "y", "x"), [[[1.0]]])))
    add_sensor()
    assert read_pair_fields(pair)[0]["groups"] == ("M1",)
    add_sensor(RECIPE + "group: MySats\n")
    assert read_pair_fields(pair)[0]["groups"] == ("MySats",)
    check_groups(og.Screening(exclude=("MySats", "L4_L5", "L7", "L8_L9", "S1A_S1B", "S2A_S2B")), ())


@pytest.mark.slow
def test_the_report_names_it_in_the_correction_for_sunlight(add_sensor):
    pair = make_pair().assign(vx_sun_shift=0.0, vy_sun_shift=0.0)
    pair = provenance.record(pair, "correct.sunlight", sensors={"M1": {"reason": "too few pairs"}})
    assert describe_sunlight(pair) == "Not corrected for the images: too few pairs."
    add_sensor()
    assert describe_sunlight(pair) == "Not corrected for MySat: too few pairs."


def test_it_is_cited(add_sensor):
    add_sensor()
    methods = Methods(describe_images([{"cube": {f"{PREFIX}mysat": "nir"}}]), "1")
    assert methods.text == "the near-infrared band of MySat images (Doe, 2030)"
    assert "The {MySat} mission" in methods.bibtex


@pytest.mark.parametrize("flag", [False, True])
def test_it_is_a_radar_if_its_file_says_so(add_sensor, flag):
    add_sensor(RECIPE.replace("radar: false", f"radar: {flag}").replace("registration_error_m", "#"))
    pair = make_pair()
    assert radar.is_radar(["mysat"]) == is_radar(pair, 1).item() == (not is_sunlit(pair).item()) == flag
    assert sensor_error(pair).item() == pytest.approx(2.0 if flag else 5.0)


@pytest.mark.parametrize(
    ("mission", "satellite", "start", "error_m"),
    [
        ("S", "2A", "2018-01-01", 4.9),
        ("S", "2", "2021-08-23", 2.0),
        *(("L", number, "2010-01-01", 5.6) for number in "457"),
        *(("L", number, "2022-01-01", 3.0) for number in ("8.", "9")),
        ("S", "1B", "2018-01-01", 2.0),
        ("N", "1", "2026-01-01", 2.0),
        ("SP", "1", "1990-01-01", 5.0),
    ],
)
def test_nominal_errors_of_the_shipped_sensors(mission, satellite, start, error_m):
    assert sensor_error(make_pair(mission, satellite, start)).item() == pytest.approx(error_m)
