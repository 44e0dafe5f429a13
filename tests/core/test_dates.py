"""One text is one date wherever it is given, and a text that is not read whole is refused everywhere."""

import datetime as dt
from itertools import product

import numpy as np
import pandas as pd
import pytest
import xarray as xr
from hypothesis import given, settings
from hypothesis import strategies as st

import ogive as og
from ogive.areas._periods import period, periods_of
from ogive.core import _dates
from ogive.core._tables.table import Table
from ogive.errors import OgiveError, ParameterError
from ogive.formats._readings import periods
from ogive.invert._windows import windows
from ogive.invert.annual import AnnualOptions
from ogive.run.config import load
from ogive.scenes._files.dates import Dates, parse_date_tag
from ogive.scenes._query import parse_interval
from ogive.validate._why import _date

T1, T2 = np.array(["2017-01-10T10:20"], "M8[ns]"), np.array(["2020-12-20T10:20"], "M8[ns]")


def cells(**columns):
    return Table(pd.DataFrame(columns), {"date", "time"}, {"date", "time"})


def image_table(text, folder):
    (folder / "dates.csv").write_text(text, encoding="utf-8")
    return Dates(None, folder)


PLACES = {
    "search": lambda value, _: parse_interval((value, None))[0],
    "every": lambda value, _: windows(T1, T2, every=[value, "2100"])[0, 0],
    "start": lambda value, _: windows(T1, T2, every="3000D", start=value, end="2100")[0, 0],
    "period": lambda value, _: period([value, "2100"])[0],
    "why": lambda value, _: _date(value),
    "map": lambda value, _: periods((value, "2100"), 1)[0, 0],
    "stakes": lambda value, _: cells(date=[value]).dates("date")[0][0],
    "all images": lambda value, folder: Dates(value, folder).lookup(folder / "a.tif"),
    "dict": lambda value, folder: Dates({"a": value}, folder).lookup(folder / "a.tif"),
    "image table": lambda value, folder: image_table(f"name;date\na;{value}\n", folder).lookup(folder / "a.tif"),
    "tag": lambda value, _: parse_date_tag(str(value), "tag"),
}


def utc(when):
    when = pd.Timestamp(when)
    return when.tz_convert(None) if when.tzinfo else when


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ("01.06.2017", "2017-06-01"),
        ("03.06.60", "1960-06-03"),
        ("3 Okt 2021", "2021-10-03"),
        ("Tue, 1st of June 2021", "2021-06-01"),
        ("3 de junio de 2021", "2021-06-03"),
        ("6/25/2021", "2021-06-25"),
        ("2021-6-1", "2021-06-01"),
        ("2021182", "2021-07-01"),
        ("2021111", "2021-04-21"),
        ("20210714 1030", "2021-07-14 10:30"),
        (20170601, "2017-06-01"),
        (dt.date(2017, 6, 1), "2017-06-01"),
        ("14.07.2021 08:30", "2021-07-14 08:30"),
        ("14.07.2021, 8.30 PM", "2021-07-14 20:30"),
        ("14. Juli 2021 um 8.30 Uhr", "2021-07-14 08:30"),
        ("14/07/2021 8h30", "2021-07-14 08:30"),
        ("July 14, 2021 at 12:05\u202fAM", "2021-07-14 00:05"),
        ("Wed Jul 14 08:30:05 2021", "2021-07-14 08:30:05"),
        ("2021-07-14 8:30", "2021-07-14 08:30"),
        ("2021-07-14 4 pm", "2021-07-14 16:00"),
        ("2021-07-14 24:00", "2021-07-15"),
        ("2021:07:14 08:30:15,25", "2021-07-14 08:30:15.25"),
        ("20210714_083015", "2021-07-14 08:30:15"),
        ("20210714083015", "2021-07-14 08:30:15"),
        ("2021-07-01T12:00:00+02:00", "2021-07-01 10:00"),
        ("2021-07-01 20:00 -0800", "2021-07-02 04:00"),
        ("1.7.2021 3:00 UTC+5:45", "2021-06-30 21:15"),
        (pd.Timestamp("2021-07-01 03:00", tz="Asia/Tokyo"), "2021-06-30 18:00"),
        (np.datetime64("2021-07-01T03:00", "ns"), "2021-07-01 03:00"),
    ],
    ids=str,
)
def test_a_date_is_the_same_wherever_it_is_given(value, expected, tmp_path):
    found = {name: utc(read(value, tmp_path)) for name, read in PLACES.items()}
    assert found == dict.fromkeys(PLACES, pd.Timestamp(expected))


UNCLEAR = [
    "01/06/2017",
    "2021-07-14 morning",
    "before 3 Jun 2021",
    "2021-07-14 08:30 CEST",
    "2021-07-14 08:30-09:00",
    "2021-07-14 25:10",
    "14.07.2021 8:75",
    "14.07.2021 14:00 am",
    "14.07.2021 8.5",
    "2021-07-14T08.50",
    "14.07.2021 15.07.2021",
]


@pytest.mark.parametrize(
    ("value", "place"), [*product(UNCLEAR[:2], PLACES), *zip(UNCLEAR[2:], PLACES), *product(UNCLEAR[3:], ["search"])]
)
def test_leftovers_and_two_readings_are_refused_everywhere(value, place, tmp_path):
    with pytest.raises(OgiveError, match="Fix: ") as error:
        PLACES[place](value, tmp_path)
    assert value in str(error.value)


@pytest.mark.parametrize("value", [2017, np.int32(2017), 2017.0, "2017", np.datetime64("2017"), pd.Period("2017")])
def test_a_year_is_a_year(value):
    for place in ("search", "every", "start", "period", "why", "map"):
        assert utc(PLACES[place](value, None)) == pd.Timestamp("2017-01-01"), place
    assert parse_interval(value)[1].isoformat() == "2017-12-31T23:59:59+00:00"
    assert period(value)[1] == np.datetime64("2018-01-01")
    assert AnnualOptions(intercept=value).intercept in ("2017", "2017-01-01")


@pytest.mark.parametrize("value", [0, 30, 44350, 201706, 1496275200, 2017.6, True, np.nan, pd.NaT, "3 marras 2021"])
def test_other_numbers_and_words_are_no_dates(value):
    with pytest.raises(ParameterError, match=r"^start: .*Fix: write dates as"):
        windows(T1, T2, every="30D", start=value)


def test_arrays_of_dates_keep_their_values():
    dates = np.array(["2018-01-01T10:20:30.000000001", "2019-01-01"], "M8[ns]")
    labelled = xr.DataArray(dates)
    for every in (dates, [dates], labelled, list(labelled), pd.Series(dates), pd.DatetimeIndex(dates, tz="UTC")):
        np.testing.assert_array_equal(windows(T1, T2, every=every), [dates])
    assert parse_interval(labelled[1])[0].year == 2019
    assert parse_interval("2020/9999")[1].year == 9999
    with pytest.raises(ParameterError, match="1678 to 2261"):
        windows(T1, T2, every=np.array(["2018", "3018"], "M8[D]"))


def test_dates_of_one_argument_are_read_together():
    expected = np.array(["2017-06-01", "2017-09-30"], "M8[ns]")
    for every in (["01/06/2017", "30/09/2017"], ["06/01/2017", "09/30/2017"], ["01.06.2017", "09/30/2017"]):
        np.testing.assert_array_equal(windows(T1, T2, every=every), [expected])
    np.testing.assert_array_equal(period("01/06/2017/30/09/2017"), expected)


@pytest.mark.parametrize(
    ("written", "first", "last"),
    [
        ("2017", "2017-01-01", "2017-12-31"),
        ("20170601", "2017-06-01", "2017-06-01"),
        ("[2017, 2018]", "2017-01-01", "2018-12-31"),
        ("[2017-06-01, 30.09.2017]", "2017-06-01", "2017-09-30"),
        ("[2017/06/01, 2017/09/30]", "2017-06-01", "2017-09-30"),
        ("June 2017/Okt 2017", "2017-06-01", "2017-10-31"),
    ],
)
def test_dates_of_a_run_file(written, first, last, tmp_path):
    (tmp_path / "run.yaml").write_text(f"search:\n  source: items.json\n  datetime: {written}\n", encoding="utf-8")
    assert [f"{end:%Y-%m-%d}" for end in parse_interval(load(tmp_path / "run.yaml").search.datetime)] == [first, last]


@pytest.mark.slow
@settings(max_examples=200, deadline=None)
@given(st.text("0123456789-/.: TZ+hpmJun", max_size=24))
def test_any_text_is_read_or_refused(text):
    _dates.readings(text)
    try:
        span = _dates.parse_span(text, "date")
    except ParameterError:
        return
    assert span.start <= span.end


# --- windows ---------------------------------------------------------------------------------------------------------


def days(bounds):
    return bounds.astype("M8[D]").astype(str).tolist()


@pytest.mark.parametrize(
    ("start", "end", "expected"),
    [
        ("6-1", "10-1", ["2016-06-01", "2016-10-01"]),
        ("10-1", "4-1", ["2016-10-01", "2017-04-01"]),
        ("6-2", "6-10", ["2016-06-02", "2016-06-10"]),
        ("6-1", "06-01", ["2016-06-01", "2017-06-01"]),
        ("01.06", "30.09", ["2016-06-01", "2016-09-30"]),
        ("1.6.", "1.10.", ["2016-06-01", "2016-10-01"]),
        ("Jun 1", "1 Okt", ["2016-06-01", "2016-10-01"]),
        ("December", "March", ["2016-12-01", "2017-03-01"]),
        ("02-29", "04-01", ["2016-02-29", "2016-04-01"]),
    ],
)
def test_seasons(start, end, expected):
    assert days(og.season(2016, 2016, start, end)) == [expected]


@pytest.mark.parametrize(
    "ends", [("01.06", "01.10"), ("6/1", "10/1"), ("6-31", "10-1"), (1.6, 30.10), ("2016-06-01", "10-01")]
)
def test_seasons_that_are_not_clear(ends):
    with pytest.raises(ParameterError, match="MM-DD"):
        og.season(2016, 2017, *ends)


@pytest.mark.parametrize(
    ("names", "expected"),
    [
        (("M", "ME", "1M", "MS", "month", "1 month"), ["2017-02-01", "2017-03-01"]),
        (("3M", "3ME", "3 months"), ["2017-02-01", "2017-05-01"]),
        (("Q", "QE", "QS", "Q-DEC", "quarter"), ["2017-04-01", "2017-07-01"]),
        (("QE-NOV", "QS-DEC"), ["2017-03-01", "2017-06-01"]),
        (("Y", "YE", "A", "1y", "AS", "YS", "year"), ["2018-01-01", "2019-01-01"]),
        (("YE-SEP", "A-SEP", "YS-OCT"), ["2017-10-01", "2018-10-01"]),
        (("W", "1W", "W-MON", "week"), ["2017-01-16", "2017-01-23"]),
        (("30D", "30d", "30 days"), ["2017-01-10", "2017-02-09"]),
    ],
)
def test_calendar_periods_start_on_their_first_day(names, expected):
    for every in names:
        assert days(windows(T1, T2, every=every))[0] == expected, every
        assert expected in days(periods_of(every, np.stack([T1, T2], 1))) or every[0] == "3", every


@pytest.mark.parametrize(
    ("every", "advice"), [("1m", "'1MS' for months"), ("ms", "'MS' for months"), ("BME", "'month'")]
)
def test_steps_that_are_not_clear(every, advice):
    with pytest.raises(ParameterError, match=advice):
        windows(T1, T2, every=every)


@pytest.mark.parametrize(("length", "end"), [("M", "2017-02-10"), ("MS", "2017-02-10"), ("2W", "2017-01-24")])
def test_a_length_is_whole_from_any_day(length, end):
    assert days(windows(T1, T2, every="5D", length=length))[0] == ["2017-01-10", end]


@pytest.mark.parametrize("value", [90, "90", "3m", "3M", "soon"])
def test_a_length_of_time_needs_its_unit(value):
    positions = pd.DataFrame({"lon": [0.0, 0.001], "lat": 0.0, "date": ["2020-01-01", "2020-12-31"]})
    with pytest.raises(ParameterError, match=r"interval.*'90D'"):
        og.validate.gps(positions, station="A", interval=value)


# --- tables and names ------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "table",
    [
        "name;date\na;14.07.2021 08:30\nb;01.08.2021 16:30\n",
        "name,date\na,7/14/2021 8:30 AM\nb,8/1/2021 4:30 PM\n",
        "name,date (mm/dd/yyyy),Time\na,07/14/2021,8:30\nb,08/01/2021,16:30\n",
        "Uhrzeit;Datum;Bild\n8.30;14.07.2021;a\n16.30;01.08.2021;b\n",
        "name,date,takeoff,duration\na,2021-07-14 00:00:00,08:30,0:25\nb,2021-08-01 00:00:00,16:30,0:20\n",
        "name,date,time,time zone\na,2021-07-14,10:30,+02:00\nb,2021-08-01,16:30,UTC\n",
        "name,date,time (UTC+2)\na,2021-07-14,10:30\nb,2021-08-01,18:30\n",
        "name,date,time\na,2021-07-14,0.354166667\nb,2021-08-01,0.6875\n",
        "name,date,time\na,44391,8:30\nb,44409,16:30\n",
        "name,date\na,44391.354166667\nb,44409.6875\n",
        "a.tif 2021-07-14 8:30 am\nb.tif 2021-08-01 4:30 pm\n",
        "a,2021-07-14,0830\nb,2021-08-01,1630\n",
        "Flights since 2021-07-01,\ndate,file\n2021-07-14T08:30Z,a\n2021-08-01T18:30+02:00,b\n",
    ],
)
def test_a_table_of_images_keeps_its_times(table, tmp_path):
    dates = image_table(table, tmp_path)
    found = [dates.lookup(tmp_path / f"{name}.tif") for name in "ab"]
    assert [when.isoformat() for when in found] == ["2021-07-14T08:30:00+00:00", "2021-08-01T16:30:00+00:00"]
    assert all(map(_dates.has_time, found))


def test_a_table_of_images_may_be_a_workbook(tmp_path):
    pd.DataFrame({"name": ["a"], "date": [pd.Timestamp("2021-07-14 08:30")]}).to_excel(tmp_path / "a.xlsx", index=False)
    assert utc(Dates(tmp_path / "a.xlsx", tmp_path).lookup(tmp_path / "a.tif")) == pd.Timestamp("2021-07-14 08:30")


def test_names_that_are_dates_do_not_replace_the_dates(tmp_path):
    dates = image_table("20210714,2021-07-14T08:30Z\n20210801,2021-08-01T16:30Z\n", tmp_path)
    assert dates.lookup(tmp_path / "20210714.tif").hour == 8


@pytest.mark.parametrize(
    ("table", "said"),
    [
        ("name,date,time\na,2021-07-14,noon\n", "time of day.*noon"),
        ("name,date,time,timezone\na,2021-07-14,8:30,CEST\n", "CEST"),
        ("name,date,from,to\na,2021-07-14,8:30,9:10\n", "one column of times"),
        ("name,date,hour,minute\na,2021-07-14,10,45\n", "with their minutes"),
        ("name,date,time (h)\na,2021-07-14,10.50\n", "with their minutes"),
        ("name,date\na,2021-07-14\na,2021-07-15\n", "two dates"),
        ("name,date\na,2021-07-14\nb,2021-07\n", "needs a day"),
        ('name,date\na,2021-07-14\n"b,2021-07-15\nc,2021-07-16\n', "a quote without its end"),
    ],
)
def test_a_table_of_images_that_is_not_clear(table, said, tmp_path):
    with pytest.raises(ParameterError, match=said):
        image_table(table, tmp_path)


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("rhone_14.07.2021_0830", "08:30:00"),
        ("rhone_14.07.2021_08-30-15", "08:30:15"),
        ("14Jul2021_8h30", "08:30:00"),
        ("cam 2021-07-14 at 8.30.15 PM", "20:30:15"),
        ("cam_2021-07-14_08-30PM", "20:30:00"),
        ("20210714T103000+0200", "08:30:00"),
        ("20210714T003000-0800", "08:30:00"),
        ("20210714_0830-0900", "08:30:00"),
        ("20210714_DJI_20210714083015_0001", "08:30:15"),
        ("20210714_000000", "00:00:00"),
        ("rhone_14.07.2021_0001", None),
        ("rhone_2021-07-14_0.25m", None),
        ("rhone_2021-07-14_0.25", None),
        ("2021-07-14-00:00_2021-07-14-23:59_true", None),
    ],
)
def test_times_in_names_of_images(name, expected):
    (when,) = _dates.readings(name)
    assert when.date() == dt.date(2021, 7, 14)
    assert (f"{when:%H:%M:%S}" if _dates.has_time(when) else None) == expected


def test_a_second_date_in_a_name_is_no_time():
    assert [when.day for when in _dates.readings("14.07.2021_15.07.2021")] == [14, 15]


def test_patterns_of_names(tmp_path):
    def read(pattern, name):
        return Dates(pattern, tmp_path).lookup(tmp_path / name)

    assert read("%d%m%y", "x_030660.tif").year == 1960
    assert not _dates.has_time(read("%d%m%y", "x_030660.tif"))
    assert read("%d%m%Y_%I%M%p%z", "x_14072021_0830PM+0200.tif").isoformat() == "2021-07-14T18:30:00+00:00"


def test_times_in_names_of_velocity_maps():
    first, second = _dates.list_dates("20210714T083000_20210715T163000_vx.tif")
    assert second - first == np.timedelta64(32, "h")
    assert days(np.array(_dates.list_dates("20210714T083000_20210715_vx.tif"))) == ["2021-07-14", "2021-07-15"]


def test_zones_in_tables_of_the_field():
    mixed = cells(date=["2021-07-14T10:30+02:00", "2021-07-14T08:30", "2021-07-14 08:30:00Z"]).dates("date")[0]
    headed = cells(**{"date": ["2021-07-14"], "time (UTC+2)": ["10:30"]}).dates("date")[0]
    assert set(mixed) == set(headed) == {np.datetime64("2021-07-14T08:30", "ns")}
    with pytest.raises(ParameterError, match="8:75"):
        cells(date=["2021-07-14", "2021-07-15"], time=["8:30", "8:75"]).dates("date")
