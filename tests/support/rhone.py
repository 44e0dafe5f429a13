"""The study of Rhone Glacier against a mirror on 127.0.0.1: one download and one run, for its page and its notebook.

The images and outlines are the published files. GLAMOS's file is not in OGIVE_DATA, so a stand-in is written from the
same surveys, with the fields that the study reads in their published places. Only its checksum is replaced.
"""

import hashlib
import runpy
import shutil
from collections.abc import Iterator
from contextlib import chdir, contextmanager
from pathlib import Path
from typing import NamedTuple
from unittest import mock

import pandas as pd
import pytest
import xarray as xr
from typer.testing import CliRunner

from ogive import cli
from ogive.scenes._places.inventory import read_downloads

from . import DATA, ROOT, once
from .mirror import mirror

PUBLISHED = DATA / "imagery/rhone_as_published"
NEEDS_DATA = pytest.mark.real("imagery/rhone_as_published", "truth/glamos_stakes")
_INSERT = (
    "INSERT INTO flow_velocity.flow_velocity_point(pk, fk_glacier, name, date_from, time_from, date_to, time_to, "
    "latitude_from, longitude_from, altitude_from, d_t, d_x, d_y, d_z, d_h, velocity_xy, velocity_z, fk_marker_type, "
    "fk_position_method_type, source, investigator, remarks)\tVALUES ('','','{stake}','{date_from}','','{date_to}','',"
    "{east},{north},{height},{days},{d_east},{d_north},NULL,NULL,NULL,NULL,NULL,NULL,'','','');\n"
)


class Study(NamedTuple):
    """What the page gave: `credit` is what the download said, and `page` the text with the outputs of this run."""

    folder: Path
    credit: str
    page: str
    mean: xr.Dataset
    change: pd.DataFrame
    table: pd.DataFrame
    years: pd.DataFrame


def make_stand_in() -> bytes:
    """Return the surveys of 2015 to 2018 in the layout of GLAMOS's file."""
    surveys = pd.read_csv(DATA / "truth/glamos_stakes/stakes.csv").query("glacier == 'rhone'")
    return "".join(_INSERT.format_map(survey) for _, survey in surveys.iterrows()).encode()


@contextmanager
def accepting_stand_in() -> Iterator[None]:
    """Give the catalog the checksum of the stand-in."""
    entry = read_downloads("rhone")["files"]["rhone/stakes.sql"]
    with mock.patch.dict(entry, sha256=hashlib.sha256(make_stand_in()).hexdigest()):
        yield


def serve_study(files: Path) -> None:
    """Put the files of the study among those of a mirror."""
    for file in PUBLISHED.glob("*/*"):
        shutil.copyfile(file, files / file.name)
    (files / "stakes.sql").write_bytes(make_stand_in())


@once.shared
def run_study() -> Study:
    """Download the files with the command of the page, and run its code."""
    with once.place("rhone-study") as root, mirror(root / "mirror"), accepting_stand_in():
        serve_study(root / "mirror/files")
        folder = root / "work"
        folder.mkdir(exist_ok=True)
        with chdir(folder):
            fetched = CliRunner().invoke(cli.app, ["fetch", "rhone"])
        assert fetched.exit_code == 0, fetched.output
        page, names = runpy.run_path(str(ROOT / "docs/rhone.py"))["run_page"](folder)
    return Study(folder, fetched.stderr, page, names["mean"].compute(), names["change"], names["table"], names["years"])
