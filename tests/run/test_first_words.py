"""A run says its cost before it matches, and its answer before it draws; each once."""

import json
import re
import sys

import pytest
from typer.testing import CliRunner

from ogive import cli, run
from ogive.run import summary
from support.runs import counted_run, plain_report, run_file

pytestmark = pytest.mark.long
COST = r"matching 3 pairs of 3 scenes: up to [\d.]+ .B to read, and [\d.]+ .B of memory for \d+ threads?\n"


@pytest.fixture
def path(tmp_path):
    """A run file. Where its run would draw, it prints "FIGURES" to both streams."""

    def draw(*arguments, **options):
        for stream in (sys.stdout, sys.stderr):
            stream.write("FIGURES\n")
        return plain_report(*arguments, **options)

    with counted_run(), pytest.MonkeyPatch.context() as patch:
        patch.setattr(summary, "write", draw)
        yield run_file(tmp_path, ["2021-07-01", "2021-07-06", "2021-07-11"], invert=None)


def test_a_command_prints_each_row_once_and_the_answer_first(path):
    result = CliRunner().invoke(cli.app, ["run", str(path)], catch_exceptions=False)
    assert len(re.findall(COST, result.stderr)) == 1
    assert "speed:" not in result.stderr
    before, after = (re.findall(r"^([\w ]+): +", part, re.M) for part in result.stdout.split("FIGURES"))
    assert [*before, *after] == list(run.report(path.parent / "result").list_rows())
    assert after == ["Report"]
    assert len(set(map(len, re.findall(r"^[\w ]+: +", result.stdout, re.M)))) == 1
    as_json = CliRunner().invoke(cli.app, ["run", str(path), "--json"], catch_exceptions=False)
    assert "Speed" in json.loads(as_json.stdout.removeprefix("FIGURES"))["summary"]


def test_a_function_shows_its_cost_and_leaves_the_answer_to_its_result(path, capsys):
    result = run.run(run.load(path))
    out, err = capsys.readouterr()
    assert re.search(f"{COST}.*FIGURES", err, re.S)
    assert out == "FIGURES\n"
    assert result.summary["Speed"] not in err
