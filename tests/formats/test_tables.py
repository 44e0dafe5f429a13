"""Tables as spreadsheets, editors and people save them: the same as the plain one, or refused with the reason."""

import datetime as dt
from dataclasses import replace
from pathlib import Path

import numpy as np
import openpyxl
import pandas as pd
import pytest

from ogive import limits
from ogive.core._tables.table import Table
from ogive.errors import OgiveError, ParameterError

KNOWN = ("stake", "lon", "lat", "date", "time", "v", "x", "y", "v_error")
PLAIN = "stake,lon,lat,date,v\nHöhe,8.0312,46.4521,2021-06-03,112.5\n01,8.0412,46.4621,2021-06-13,1098.25\n"
SEMICOLONS = PLAIN.replace(",", ";")


def read(given: Path | pd.DataFrame) -> Table:
    return Table(given, KNOWN, ("stake", "date", "time"))


def saved(folder: Path, content: str | bytes) -> Table:
    path = folder / "table.csv"
    path.write_bytes(content if isinstance(content, bytes) else content.encode())
    return read(path)


def assert_plain(table: Table) -> None:
    table.drop_remarks(["lon", "lat"], ["date"])
    assert table.labels("stake").tolist() == ["Höhe", "01"]
    assert table.numbers("lon", "degree").tolist() == [8.0312, 8.0412]
    assert table.numbers("lat", "degree").tolist() == [46.4521, 46.4621]
    assert table.numbers("v", "m/yr").tolist() == [112.5, 1098.25]
    assert table.dates("date")[0].astype("M8[D]").astype(str).tolist() == ["2021-06-03", "2021-06-13"]


@pytest.mark.parametrize(
    "content",
    [
        PLAIN,
        PLAIN.encode("utf-8-sig"),
        PLAIN.encode("utf-16"),
        PLAIN.encode("utf-16-le"),
        PLAIN.encode("cp1252"),
        PLAIN.replace("\n", "\r"),
        PLAIN.replace("\nH", "\n1,H").replace("\n01", "\n2,01"),
        SEMICOLONS,
        "sep=;\n" + SEMICOLONS,
        SEMICOLONS.replace(".", ","),
        SEMICOLONS.replace(".", ",").replace("1098", "1.098"),
        SEMICOLONS.replace(".", ",").replace("1098", "1\u202f098"),
        PLAIN.replace("1098.25", '"1,098.25"'),
        PLAIN.replace(",", "\t").encode("utf-16"),
        PLAIN.replace(",", "   "),
        PLAIN.replace(",", " \t"),
        PLAIN.replace(",", " ").replace("Höhe", '"1" "Höhe"').replace("\n01", '\n"2" "01"'),
        SEMICOLONS.replace(".", ",").replace("lon;lat", "lon, °E;lat, °N"),
        PLAIN.replace("Höhe,", '"Höhe" ,').replace(",v\n", ',"v\n[m/yr]"\n'),
        "Stake lon lat date and v of 2021\n" + PLAIN,
        "Velocities of 2021\n\nObserver,Ann\nExported,2021-10-01\n\n" + PLAIN,
        PLAIN.replace("v\n", "v\n,°E,°N,yyyy-mm-dd,m/yr\n", 1),
        PLAIN + ",,,,\n\nTotal,16.0724,92.9142,,1210.75\n",
        PLAIN + ",,,,1210.75\n",
        PLAIN.replace("2021-06-03", "2021-06-03 02:00 UTC").replace("2021-06-13", "2021/6/13"),
        PLAIN.replace("2021-06-03", "3 Jun 2021").replace("2021-06-13", "13. Juni 2021"),
        PLAIN.replace("2021-06-03", "03/06/2021").replace("2021-06-13", "13/06/2021"),
        PLAIN.replace("2021-06-03", "06/03/21").replace("2021-06-13", "06/13/21"),
        PLAIN.replace("2021-06-03", "44350").replace("2021-06-13", "44360"),
        PLAIN.replace("date", "Date (dd/mm/yyyy)").replace("2021-06-03", "3/6/2021").replace("2021-06-13", "13/6/2021"),
        PLAIN.replace("date", "date [MJD]").replace("2021-06-03", "59368").replace("2021-06-13", "59378.0"),
        PLAIN.replace("Höhe", "Ho\u0308he  ").replace("8.0312", "8.0312,").replace("8.0312,,", " 8.0312,"),
    ],
)
def test_what_people_save_is_the_same_table(content: str | bytes, tmp_path: Path) -> None:
    assert_plain(saved(tmp_path, content))


def test_workbooks(tmp_path: Path) -> None:
    book = openpyxl.Workbook()
    book.active.append(["Notes on the survey"])
    sheet = book.create_sheet("2021")
    rows = [
        ["Stakes of 2021"],
        [],
        ["Stake", "Lon (°)", "Lat (°)", "Date", "v [m/d]"],
        ["Höhe", 8.0312, 46.4521, dt.datetime(2021, 6, 3), 112.5 / 365],
        ["01", 8.0412, 46.4621, 44360, 1098.25 / 365],
        [],
        ["Total", None, None, None, 3.3],
    ]
    for row in rows:
        sheet.append(row)
    book.save(tmp_path / "a.xlsx")
    table = read(tmp_path / "a.xlsx")
    np.testing.assert_allclose(table.numbers("v", "m/yr")[:2], [112.5, 1098.25])
    table._headings[4] = table._headings[4]._replace(notes=())
    table.drop_remarks(["lon", "lat"], ["date"])
    assert table.labels("stake").tolist() == ["Höhe", "01"]
    assert table.dates("date")[0].astype("M8[D]").astype(str).tolist() == ["2021-06-03", "2021-06-13"]
    book.copy_worksheet(sheet).title = "2022"
    book.save(tmp_path / "b.xlsx")
    with pytest.raises(ParameterError, match=r"one sheet .*2021, 2022"):
        read(tmp_path / "b.xlsx")


def test_an_error_in_a_workbook_is_no_empty_cell(tmp_path: Path) -> None:
    pd.DataFrame({"stake": ["A"], "v": ["#DIV/0!"]}).to_excel(tmp_path / "a.xlsx", index=False)
    with pytest.raises(ParameterError, match=r"must hold numbers.*#DIV/0!"):
        read(tmp_path / "a.xlsx").numbers("v")


@pytest.mark.parametrize(
    ("heading", "value", "column", "unit", "expected"),
    [
        ("v [m/day]", "0.31", "v", "m/yr", 113.15),
        ("v (cm/d)", "31", "v", "m/yr", 113.15),
        ("V_mm_d", "310", "v", "m/yr", 113.15),
        ("v m a-1", "7", "v", "m/yr", 7),
        ("v [m/yr] (GPS)", "7", "v", "m/yr", 7),
        ("v (GPS)", "7", "v", "m/yr", 7),
        ("v (m/d, 2021)", "1", "v", "m/yr", 365),
        ("v_error (1 sigma)", "7", "v_error", "m/yr", 7),
        ("Lat (dd.dddd)", "46.5", "lat", "degree", 46.5),
        ("v_error [%]", "10", "v_error", "m/yr", 5),
        ("x [km]", "643.2", "x", "m", 643200),
        ("x (ft)", "10", "x", "m", 3.048),
        ("x (UTM 32N)", "10", "x", "m", 10),
        ("lon, °W", "49.3", "lon", "degree", -49.3),
        ("lon, °W", "-49.3", "lon", "degree", -49.3),
        ("Lat (WGS 84)", "46.5", "lat", "degree", 46.5),
    ],
)
def test_units_of_headings_are_applied(heading: str, value: str, column: str, unit: str, expected: float) -> None:
    for cells in ({heading: [value]}, {heading: [float(value)]}):
        of = np.array([50.0]) if column == "v_error" else None
        assert read(pd.DataFrame(cells)).numbers(column, unit, of=of)[0] == pytest.approx(expected)


@pytest.mark.parametrize(
    ("heading", "column", "unit"),
    [
        ("v [m]", "v", "m/yr"),
        ("v_error (2 sigma)", "v_error", "m/yr"),
        ("v (knots)", "v", "m/yr"),
        ("x [°]", "x", "m"),
        ("lat [rad]", "lat", "degree"),
        ("v [%]", "v", "m/yr"),
        ("v [m/yr] [m/d]", "v", "m/yr"),
    ],
)
def test_other_units_are_refused(heading: str, column: str, unit: str) -> None:
    with pytest.raises(ParameterError, match=r"unit.* Fix: give it in"):
        read(pd.DataFrame({heading: [1.0]})).numbers(column, unit)


def test_the_table_says_what_a_comma_is() -> None:
    """One column may not show it; others do, unless they differ."""
    for others, expected in (({"x": ["8,5"]}, 1204.0), ({"x": ["8.5"]}, 1.204)):
        assert read(pd.DataFrame({"v": ["1.204"], **others})).numbers("v").tolist() == [expected]
    with pytest.raises(ParameterError, match=r"1204 or 1\.204"):
        read(pd.DataFrame({"v": ["1.204"], "x": ["8,5"], "y": ["7.5"]})).numbers("v")
    assert read(pd.DataFrame({"v": ["1,204"], "x": ["8.5"]})).numbers("v").tolist() == [1204]


@pytest.mark.parametrize(
    ("dates", "expected"),
    [
        ([2018.0, 2018.5], ["2018-01-01", "2018-07-02"]),
        (["2018.12", "2018.455"], ["2018-02-13", "2018-06-16"]),
        (["2018.12", "2018.95"], ["2018-02-13", "2018-12-13"]),
        (["2018", "2019"], ["2018-07-02", "2019-07-02"]),
        ([20210603.0, None], ["2021-06-03", "NaT"]),
        (["03.06.2021", "-"], ["2021-06-03", "NaT"]),
    ],
)
def test_the_whole_column_says_what_a_date_is(dates: list[object], expected: list[str]) -> None:
    found = read(pd.DataFrame({"date": dates})).dates("date")[0]
    assert found.astype("M8[D]").astype(str).tolist() == expected


@pytest.mark.parametrize(
    ("date", "readings"),
    [
        ("2018.12", "2018-02-13, or month 12"),
        ("03/06/2021", "2021-06-03 or 2021-03-06"),
        ("03/06/21", "the year"),
        ("59368", "2062-07-16, or a Modified Julian Day, 2021-06-03"),
        ("some day", "must hold dates"),
        ("2021-06-31", "must hold dates"),
    ],
)
def test_dates_that_may_be_two_are_asked_for(date: str, readings: str) -> None:
    with pytest.raises(ParameterError, match=readings):
        read(pd.DataFrame({"date": [date]})).dates("date")


def test_dates_and_times_in_two_columns(tmp_path: Path) -> None:
    for times in ("12:30,6:00 pm", "0.5208333333,0.75"):
        first, second = times.split(",")
        table = saved(tmp_path, f"date,time,v\n2021-06-03,{first},1\n2021-06-04,{second},2\n")
        minutes = table.dates("date")[0].astype("M8[m]").astype(str).tolist()
        assert minutes == ["2021-06-03T12:30", "2021-06-04T18:00"]
    given = pd.DataFrame({"date": [pd.Timestamp("2021-06-03")], "time": ["12:30"]})
    assert read(given).dates("date")[0][0] == np.datetime64("2021-06-03T12:30")
    assert given["date"][0] == pd.Timestamp("2021-06-03")
    with pytest.raises(ParameterError, match=r"times of the day.*43200"):  # seconds, and no day of Excel
        saved(tmp_path, "date,time,v\n2021-06-03,43200,1\n2021-06-04,43230,2\n").times_of_day("time")


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (PLAIN.replace("Höhe", "Ледник").encode("cp1251"), "UTF-8.*line 2"),
        (PLAIN.replace("Höhe", "Łódź").encode("cp1250"), "UTF-8.*line 2"),
        (PLAIN.replace("Höhe", '"Höhe'), "a quote without its end"),
        ("stake,v\n1,112,5\n2,98\n", "more cells than there are headings"),
        (PLAIN.replace("112.5", "112,5"), "more cells than there are headings.*decimal commas"),
        (b"\xd0\xcf\x11\xe0" + bytes(100), "Excel 2003"),
        (b"PK\x03\x04" + bytes(100), "cannot be read"),
        ("", "no table"),
    ],
)
def test_what_is_no_table_says_so(content: str | bytes, message: str, tmp_path: Path) -> None:
    with pytest.raises(ParameterError, match=message):
        saved(tmp_path, content)
    with pytest.raises(ParameterError, match="must be there once"):
        saved(tmp_path, "v [m/yr],v [m/d]\n1,2\n").numbers("v", "m/yr")


def test_too_much_is_refused_with_a_short_message(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    contents = {
        "1,000 columns": ",".join(["v"] * 20_000),
        "100,000 characters": PLAIN + "a" * 2_000_000 + ",1,2,2021,3\n",
    }
    for message, content in contents.items():
        with pytest.raises(OgiveError, match=message) as error:
            saved(tmp_path, content)
        assert len(str(error.value)) < 400
    with pytest.raises(ParameterError, match="must hold numbers") as error:
        saved(tmp_path, PLAIN.replace("112.5", "a" * 90_000)).numbers("v", "m/yr")
    assert len(str(error.value)) < 400
    monkeypatch.setattr(limits, "TABLE_BYTES", replace(limits.TABLE_BYTES, most=50))
    with pytest.raises(ParameterError, match="at most 50 bytes"):
        saved(tmp_path, PLAIN)
