"""A run does its work once, and says how long it took."""

import re
from functools import partial
from pathlib import Path

import pytest

import ogive as og
from ogive import run as runs
from ogive import store
from ogive.run.config import FILTERED, MATCHES, SERIES, VELOCITY
from support.sample import shared_sample


@pytest.mark.long
def test_a_run_opens_each_store_once_and_writes_the_report_of_its_folder(tmp_path, monkeypatch, capsys):
    sample, opened = shared_sample(), []

    def open_and_note(function, path, *arguments, **options):
        opened.append(Path(path))
        return function(path, *arguments, **options)

    for name in ("open_velocity", "open_store"):
        monkeypatch.setattr(store, name, partial(open_and_note, getattr(store, name)))
    capsys.readouterr()
    result = og.measure(source=sample.catalog, output=tmp_path, pairs={"days": (10, 40)})
    assert opened == [tmp_path / name for name in (MATCHES, FILTERED, VELOCITY, SERIES)]
    assert len(re.findall(r"finished in \d+\.\d s", capsys.readouterr().err)) == 1
    page = result.report.read_bytes()
    assert runs.report(tmp_path).report.read_bytes() == page
