"""Dates as people write them, and what a search loads."""

import subprocess
import sys
from datetime import UTC, date, datetime, timedelta, timezone

import pytest

from ogive.errors import ParameterError
from ogive.scenes._query import parse_interval


@pytest.mark.parametrize(
    ("given", "first", "last"),
    [
        ("2021", "2021-01-01T00:00:00", "2021-12-31T23:59:59"),
        ("2020-02", "2020-02-01T00:00:00", "2020-02-29T23:59:59"),
        ("2021-07-05", "2021-07-05T00:00:00", "2021-07-05T23:59:59"),
        (date(2021, 7, 5), "2021-07-05T00:00:00", "2021-07-05T23:59:59"),
        (20210705, "2021-07-05T00:00:00", "2021-07-05T23:59:59"),
        ("2021-07-05T10:20:30+02:00", "2021-07-05T08:20:30", "2021-07-05T08:20:30"),
        (datetime(2021, 7, 5, 3, tzinfo=timezone(timedelta(hours=5))), "2021-07-04T22:00:00", "2021-07-04T22:00:00"),
        ("2021-07-01T00:00:00Z/2022", "2021-07-01T00:00:00", "2022-12-31T23:59:59"),
        (("2021-07", None), "2021-07-01T00:00:00", None),
        ("../2021-07", None, "2021-07-31T23:59:59"),
        (None, None, None),
    ],
)
def test_dates(given, first, last) -> None:
    expected = tuple(datetime.fromisoformat(text).replace(tzinfo=UTC) if text else None for text in (first, last))
    assert parse_interval(given) == expected


@pytest.mark.parametrize("wrong", ["", "soon", "2021/2022/2023", "2022/2021", "2021-13", "2011/12", "../..", 7, []])
def test_what_is_no_date(wrong) -> None:
    with pytest.raises(ParameterError, match="datetime"):
        parse_interval(wrong)


@pytest.mark.long
def test_a_search_in_files_does_not_load_the_client_of_apis() -> None:
    """It takes a second and more."""
    code = "import sys, ogive as og\ntry: og.search(None, '2021', source=[])\nexcept og.OgiveError: pass\n"
    code += "sys.exit('pystac_client' in sys.modules or 'jsonschema' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0
