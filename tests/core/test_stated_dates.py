"""The two readers of dates, of rows and of names: what agrees is the date, and what conflicts is refused."""

import datetime as dt
from itertools import cycle

import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import shapely
from hypothesis import given, settings
from hypothesis import strategies as st

import ogive as og
from ogive import elevation
from ogive.core._dates import list_dates, read_name
from ogive.core._tables.table import Table
from ogive.core._tables.when import DATE_COLUMNS, read_dates
from ogive.errors import ItemError, OgiveError, ParameterError
from ogive.scenes._files.dates import Dates
from ogive.structure import front_positions
from support.dems import save

DAYS = st.dates(dt.date(1975, 1, 1), dt.date(2025, 12, 31))
seeded = settings(max_examples=40, deadline=None, derandomize=True)
IN_ROWS = [
    lambda day: {"Date": day.isoformat()},
    lambda day: {"datetime": pd.Timestamp(day)},
    lambda day: {"survey": pd.Timestamp(day)},
    lambda day: {"SRC_DATE": int(f"{day:%Y%m%d}")},
    lambda day: {"Datum": f"{day:%d.%m.%Y}"},
    lambda day: {"mjd": (day - dt.date(1858, 11, 17)).days},
    lambda day: {"Year": day.year, "Month": day.month, "Day": day.day},
    lambda day: {"Year": day.year, "Month": f"{day:%b}".upper(), "Day": day.day},
    lambda day: {"Year": float(day.year), "day_of_yea": day.timetuple().tm_yday},
    lambda day: {"yr": day.year, "mo": day.month, "dd": day.day},
]
IN_NAMES = ["%Y%m%d", "%Y-%m-%d", "%Y_%m_%d", "%d.%m.%Y", "%d%b%Y", "%d%b%y", "%Y%m%dT101559"]
WORDS = st.sampled_from(["rhone", "run-DEM", "vx_v05.0", "T32TMS", "10m", "N46E010", "LC08_063018"])


def read_row(**columns):
    table = Table(pd.DataFrame(columns, [0]), DATE_COLUMNS, DATE_COLUMNS)
    return pd.Timestamp(read_dates(table, "table", "delete one").to_dates("table")[0])


def read(name):
    return read_name([name], "file", "rename it", OgiveError)


@pytest.mark.slow
@seeded
@given(DAYS, st.lists(st.sampled_from(IN_ROWS), min_size=1, max_size=3), st.booleans())
def test_all_that_a_row_says_gives_its_day(day, spellings, has_decimal_year):
    columns = {name: value for spell in spellings for name, value in spell(day).items()}
    if has_decimal_year and not columns.keys() & {"survey", "SRC_DATE", "Datum"}:
        columns["decimal_year"] = round(day.year + day.timetuple().tm_yday / 367, 2)
    assert read_row(**columns, last_edited_date="2026-01-01", gps_time=43200.5) == pd.Timestamp(day)


@pytest.mark.slow
@seeded
@given(DAYS, st.integers(3, 300), st.sampled_from(IN_ROWS[5:]))
def test_a_row_with_two_days_is_refused_with_both(day, apart, spell):
    other = day - dt.timedelta(apart)
    with pytest.raises(ParameterError, match="two dates") as error:
        read_row(date=day.isoformat(), **spell(other))
    assert str(day) in str(error.value)
    assert str(other) in str(error.value)


@seeded
@given(DAYS, st.lists(st.sampled_from(IN_NAMES), min_size=1, max_size=2), WORDS, WORDS)
def test_all_that_a_name_says_gives_its_day(day, spellings, first, last):
    assert read(f"{first}_{'_and_'.join(map(day.strftime, spellings))}_{last}").date() == day


@seeded
@given(DAYS, st.integers(1, 700), st.sampled_from(IN_NAMES), st.sampled_from(IN_NAMES))
def test_two_days_in_a_name_are_a_pair_and_no_date(day, apart, first, second):
    earlier = day - dt.timedelta(apart)
    name = f"{earlier.strftime(first)}_X_{day.strftime(second)}_vx"
    assert np.array(list_dates(name), "M8[D]").tolist() == [earlier, day]
    with pytest.raises(OgiveError, match=f"{earlier} or {day}"):
        read(name)


@pytest.mark.parametrize(
    "name",
    [
        "LC08_L1TP_063018_20160718_20200906_02_T1_ndsi",
        "S2A_MSIL2A_20160718T101032_N0500_R022_T32TMS_20231012T123456",
        "AST14DMO_00307182016103025_20230105123456_12345_DEM",
        "07-18-2016_from_20160718",
    ],
)
def test_the_day_of_processing_is_no_date(name):
    assert read(name).date() == dt.date(2016, 7, 18)


@pytest.mark.parametrize(
    ("name", "said"), [("wv_11AUG16", "2016-08-11 or 2011-08-16"), ("rhone_20710714", "future.*2071-07-14")]
)
def test_names_that_are_not_sure(name, said):
    with pytest.raises(OgiveError, match=said):
        read(name)


def test_paths_and_rows_are_no_pair_nor_are_the_ends_of_a_scene():
    assert list_dates("063018_063019_vx") == []
    assert len(list_dates("S1A_IW_SLC__1SDV_20190101T081234_20190101T081301_025283_vx")) == 1


def test_the_year_of_a_dem_must_fit_its_folder(tmp_path):
    save(tmp_path / "2015-08-01" / "a_2015.tif")
    assert elevation.open_dems(tmp_path)["time"].values == np.datetime64("2015-08-01")
    save(tmp_path / "2023-01-05" / "b_2015.tif")
    with pytest.raises(ItemError, match=r"2015 or 2023-01-05.*dates="):
        elevation.open_dems(tmp_path)


def date_by_fronts(columns, folder):
    lines = [shapely.LineString([(500_900 + k, 6_689_400), (500_900, 6_690_600)]) for k in (0, 1)]
    gpd.GeoDataFrame(columns, geometry=lines, crs=32607).to_file(folder / "fronts.shp")
    return front_positions(folder / "fronts.shp", [(500_000, 6_690_000), (503_000, 6_690_000)])["time"].tolist()


def date_by_altimetry(columns, folder):
    pd.DataFrame({"lon": 8.0, "lat": 46.0, "z": 1.0, **columns}).to_csv(folder / "points.csv", index=False)
    return elevation.read_altimetry(folder / "points.csv")["time"].tolist()


def date_by_positions(columns, folder):
    pd.DataFrame({"lon": [8.0, 8.001], "lat": 46.0, **columns}).to_csv(folder / "gps.csv", index=False, sep=";")
    return og.validate.gps(folder / "gps.csv").loc[0, ["t1", "t2"]].tolist()


def date_by_dems(columns, folder):
    pd.DataFrame({"filename": ["a.tif", "b.tif"], **columns}).to_csv(folder / "input.csv", index=False)
    return list(pd.to_datetime(elevation.open_dems([save(folder / f"{name}.tif") for name in "ab"])["time"].values))


READERS = [date_by_fronts, date_by_altimetry, date_by_positions, date_by_dems]


def share_out(cases):
    """Every reader gets the first case, and the others go to the readers in turn."""
    return [(reader, *case) for reader, case in zip(cycle(READERS), [cases[0]] * len(READERS) + cases[1:])]


def name_case(value):
    return getattr(value, "__name__", str(value))


DATED = [
    ({"year": 2019, "month": [3, 7]}, ["2019-03-16", "2019-07-16"]),
    ({"Jahr": 2019, "Monat": ["März", "Juli"], "digit_date": "2023-02-01"}, ["2019-03-16", "2019-07-16"]),
    ({"year": 2019, "DOY": [74, 196]}, ["2019-03-15", "2019-07-15"]),
    ({"ACQ_YEAR": 2019, "ACQ_MONTH": [3, 7]}, ["2019-03-16", "2019-07-16"]),
    ({"AcqYear": 2019, "AcqMonth": [3, 7], "AcqDay": 15, "PUB_YEAR": 2023}, ["2019-03-15", "2019-07-15"]),
    ({"year": 2019, "obs_month": [3, 7], "day": 15}, ["2019-03-15", "2019-07-15"]),
    ({"img_yr": 2019, "img_doy": [74, 196], "M": [1, 2]}, ["2019-03-15", "2019-07-15"]),
    ({"yr": 2019, "mo": [3, 7]}, ["2019-03-16", "2019-07-16"]),
    ({"date": 2019, "month": [3, 7]}, ["2019-03-16", "2019-07-16"]),
    ({"year": 2019, "month": [3, 7], "day": 15, "mm": [10, 11]}, ["2019-03-15", "2019-07-15"]),
    ({"date": ["2019-03-15", "2019-07-15"], "src_year": 2003}, ["2019-03-15", "2019-07-15"]),
    ({"year": [2018, 2019], "FID_1": [1, 2], "quality": 3, "melt": [0.5, 2]}, ["2018-07-02", "2019-07-02"]),
    ({"date": [2018, 2019], "M": [3, 7]}, ["2018-07-02", "2019-07-02"]),
    ({"date": ["Mar 2019", "July 2019"]}, ["2019-03-16", "2019-07-16"]),
    ({"year": [2018, 2019]}, ["2018-07-02", "2019-07-02"]),
    ({"year": 2019, "acq_date": ["2019-03-15", "2019-07-15"]}, ["2019-03-15", "2019-07-15"]),
    ({"year": 2019, "month": 3, "day": 15, "hour": [8, 9], "minute": 30}, ["2019-03-15 8:30", "2019-03-15 9:30"]),
]


@pytest.mark.slow
@pytest.mark.parametrize(("reader", "columns", "expected"), share_out(DATED), ids=name_case)
def test_all_tables_are_dated_alike(reader, columns, expected, tmp_path, caplog):
    assert reader({name: np.broadcast_to(v, 2) for name, v in columns.items()}, tmp_path) == list(
        map(pd.Timestamp, expected)
    )
    assert ("the middle of" in caplog.text) == expected[0].endswith(("-16", "-02"))


REFUSED = [
    ({"date": ["2019-03-15", "2071-07-15"]}, "future.*2071-07-15"),
    ({"date": ["2019-03-15", "2019-07-15"], "year": [2019, 2017]}, "2019-07-15 by 'date' and 2017 by 'year'"),
    ({"year": [2019, 2019], "month": [2, 2], "day": [28, 30]}, "'day'.*'30' in 2019-02"),
    ({"year": [2019, 2019], "day": [5, 20]}, "'day'.*of the month or of the year"),
    ({"year": [2019, 2019], "M": [3, 7]}, "no days in 'year'.*'M'.*3, 7.*'month'"),
    ({"ACQ_YEAR": [2019, 2019], "maand": ["Mar", "Jul"]}, "'maand'.*Mar, Jul"),
    ({"year": [2019, 2019], "DOJ": [74, 196]}, "'DOJ'.*74, 196"),
    ({"year": [2019, 2019], "when": ["15 Mar", "15 Jul"]}, "'when'.*15 Mar"),
    ({"year": [2019, 2019], "month": [3, 7], "D": [2, 28]}, "'year', 'month'.*'D'.*2, 28"),
    ({"year": [2019, 2019], "month": [3, 7], "acq_month": [3, 9]}, "two dates.*2019-09.*2019-07"),
    ({"time": [43200.5, 43201.5]}, "'time'.*43200.5"),
]


@pytest.mark.slow
@pytest.mark.parametrize(("reader", "columns", "said"), share_out(REFUSED), ids=name_case)
def test_all_tables_are_refused_alike(reader, columns, said, tmp_path):
    with pytest.raises(ParameterError, match=said):
        reader(columns, tmp_path)


def test_a_table_of_images_may_have_the_parts_of_dates(tmp_path):
    (tmp_path / "dates.csv").write_text("Flights\nyear,month,day,file\n2021,7,14,a_20230105.tif\n")
    assert Dates(None, tmp_path).lookup(tmp_path / "a_20230105.tif").date() == dt.date(2021, 7, 14)


def test_a_table_of_dems_that_is_given_as_dates_is_read_alike(tmp_path):
    paths = [save(tmp_path / "a.tif")]
    (table := tmp_path / "flights.csv").write_text("IMAGE_YEAR,IMAGE_MONTH,dem\n2019,3,a.tif\n")
    assert elevation.open_dems(paths, dates=table)["time"].values == np.datetime64("2019-03-16")
    table.write_text("dem,year,M\na.tif,2019,3\n")
    with pytest.raises(ParameterError, match="'M' may hold months"):
        elevation.open_dems(paths, dates=table)


def test_named_columns_decide():
    points = pd.DataFrame({"lon": [8.0], "lat": 46.0, "z": 1.0, "ACQ_YEAR": 2019, "M": 3, "Y": 2017})
    for columns, expected in [
        ({"month": "M"}, "2019-03-16"),
        ({"year": "Y", "month": "M"}, "2017-03-16"),
        ({"date": "Y"}, "2017-07-02"),
    ]:
        assert elevation.read_altimetry(points, columns=columns)["time"].item() == pd.Timestamp(expected)


def test_the_year_in_the_name_of_a_file_gets_its_months(tmp_path):
    line = shapely.LineString([(500_900, 6_689_400), (500_900, 6_690_600)])
    gpd.GeoDataFrame({"month": [3]}, geometry=[line], crs=32607).to_file(path := tmp_path / "fronts_2019.shp")
    positions = front_positions(path, [(500_000, 6_690_000), (503_000, 6_690_000)])
    assert positions["time"].item() == pd.Timestamp("2019-03-16")


def test_the_years_of_an_interval_are_refused_beside_their_months():
    table = Table(pd.DataFrame({"start": [2018], "start_month": 9, "end": 2019}), {"start", "end"}, {"start", "end"})
    with pytest.raises(ParameterError, match=r"no days in 'start'.*'start_month'"):
        table.dates("start", "end")
