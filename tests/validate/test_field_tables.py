"""Stations and stakes of field tables: each keeps its name and its place, and a lost one does not stop the rest."""

import logging
from pathlib import Path

import pandas as pd
import pyproj
import pytest

from ogive import export
from ogive.errors import ParameterError
from ogive.invert import invert
from ogive.testing.velocity_cubes import velocity_cube
from ogive.validate import gps, read_stakes, stakes

CRS = "EPSG:32632"
STAKE = {"lon": 8.03, "lat": 46.45, "date1": "2021-06-03", "date2": "2021-09-14", "v": 112.0}


def positions(*stations: object) -> pd.DataFrame:
    """Each station was measured as often as it is named, ten days after the one before."""
    days = pd.date_range("2021-06-03", periods=len(stations), freq="10D")
    lon = [8 + k * 1e-4 for k in range(len(days))]
    return pd.DataFrame({"station": stations, "date": days, "lat": 46.45, "lon": lon})


def test_stations_keep_their_names(tmp_path: Path) -> None:
    names = ["NA", "NA", "None", "None", "01", "01", "1", "1 "]
    positions(*names).to_csv(tmp_path / "gps.csv", index=False)
    assert gps(tmp_path / "gps.csv")["name"].tolist() == ["NA", "None", "01", "1"]
    assert gps(tmp_path / "gps.csv", station="01")["name"].tolist() == ["01"]
    rows = pd.DataFrame([{"stake": name, **STAKE} for name in ("01", "1", "NA", None, "nan")])
    rows.to_csv(tmp_path / "stakes.csv", index=False)
    for given in (rows, tmp_path / "stakes.csv"):
        assert read_stakes(given, CRS)["name"].tolist() == ["01", "1", "NA", "", "nan"]


def test_positions_without_a_name_are_no_station(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    assert gps(positions("A", "A", None, None))["name"].tolist() == ["A"]
    assert "2 positions without a name" in caplog.text
    with pytest.raises(ParameterError, match=r"column 'station': has no names"):
        gps(positions(None, None))
    assert gps(positions(None, None), station="S")["name"].tolist() == ["S"]


def test_a_station_with_one_position_is_left_out_by_name(caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.WARNING, "ogive"):
        assert gps(positions("A", "A", "B"))["name"].tolist() == ["A"]
    assert "'B'" in caplog.text
    assert gps(positions("A", "B", "B", "A"), interval="20D")["name"].tolist() == ["A"]
    with pytest.raises(ParameterError, match="two of station 'B'"):
        gps(positions("A", "A", "B"), station="B")


def test_positions_on_another_map_do_not_hide_longitudes() -> None:
    swiss = read_stakes(pd.DataFrame([{"x": 2642000, "y": 1145000, **STAKE}]), CRS)
    pd.testing.assert_frame_equal(swiss, read_stakes(pd.DataFrame([STAKE]), CRS))


def test_errors_in_percent_and_speeds_by_the_day() -> None:
    row = {key: value for key, value in STAKE.items() if key != "v"} | {"v [m/day]": 0.5, "error (%)": 10}
    assert read_stakes(pd.DataFrame([row]), CRS)[["v", "v_error"]].values.tolist() == [[182.5, 18.25]]


@pytest.mark.slow
def test_names_that_are_formulas_come_back(tmp_path: Path) -> None:
    """A spreadsheet shows them as they are, and ogive reads them as they were."""
    velocity = velocity_cube("100")[0].isel(y=[5], x=[5])
    at = (float(velocity["x"][0]), float(velocity["y"][0]))
    names = ["=1+1", "@SUM(1)", "-A1", "+3", "'=1", "A-1"]
    path = export.to_points(velocity, tmp_path / "points.csv", dict.fromkeys(names, at))
    written = pd.read_csv(path)
    assert not written["name"].str.match("[=+@-]").any()
    back = written.rename(columns={"acquisition_date_img1": "t1", "acquisition_date_img2": "t2"})
    back.to_csv(path, index=False)
    assert list(dict.fromkeys(read_stakes(path, "EPSG:32645")["name"])) == names


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [
        "name,x,y,date1,date2,vx,vy,v_error\nA,{x},{y},2017-06-01,2017-09-01,30,25,2\n",
        "\ufeffStake ID;Longitude [°];Latitude [°];Start date;End date;V_x [m/yr];V_y [m/yr];Error\n"
        "A;{lon};{lat};2017-06-01T00:00Z;20170901;30.0;25.0;2\n",
        "station\teasting\tnorthing\tdate0\tdate1\tvx (m a-1)\tvy (m a-1)\tsigma\nA\t{x}\t{y}\t2017-06-01 00:00\t"
        "2017-09-01\t30\t25\t2\n",
    ],
)
def test_dialects_of_csv_files_say_the_same(text, tmp_path):
    cube, _ = velocity_cube("100")
    cube = cube.isel(y=slice(2, 5), x=slice(2, 5))
    series = invert(cube)
    x, y = float(cube.x[1]), float(cube.y[2])
    lon, lat = pyproj.Transformer.from_crs("EPSG:32645", "EPSG:4326", always_xy=True).transform(x, y)
    path = tmp_path / "stakes.csv"
    path.write_text(text.format(x=x, y=y, lon=lon, lat=lat), encoding="utf-8")
    row = {"name": "A", "x": x, "y": y, "t1": pd.Timestamp("2017-06-01"), "t2": pd.Timestamp("2017-09-01")}
    expected = stakes(series, pd.DataFrame([{**row, "vx": 30.0, "vy": 25.0, "v_error": 2.0}]))
    found = stakes(series, path)
    assert expected["vx_sigma"][0] > 2
    pd.testing.assert_frame_equal(found, expected, rtol=1e-9)


@pytest.mark.slow
def test_what_could_be_misread_is_refused(tmp_path):
    cube, _ = velocity_cube("100")
    series = invert(cube.isel(y=[5], x=[5]))
    good = {"x": 1.0, "y": 2.0, "t1": "2017-06-01", "t2": "2017-09-01", "v": 40.0}
    for change, message in (
        ({"t1": "01/06/2017"}, "2017-06-01 or 2017-01-06"),
        ({"v": "1,204"}, "1204 or 1.204"),
        ({"v": "fast"}, "numbers"),
    ):
        with pytest.raises(ParameterError, match=message):
            stakes(series, pd.DataFrame([good | change]))
    with pytest.raises(ParameterError, match="does not exist"):
        stakes(series, tmp_path / "none.csv")
    with pytest.raises(ParameterError, match="how it was made"):
        stakes(series.drop_attrs(), pd.DataFrame([good]), velocity=cube)
