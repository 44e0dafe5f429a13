"""The documentation is true: its Python runs, its commands exist, its links lead somewhere, its lists are complete.

In `docs/*.md` every block tagged `python` (or `python run`) is executed, in order, in one namespace for
each page and in a folder that holds a small `ogive-demo`. The names `og`, `glacier`, `cube` and `pairs` are there, as
in docs/tracking.md. Of blocks tagged `bash` every line that calls `ogive` must name an existing command with existing
options. Other blocks are only read. `test_readme.py` runs the Python of the README.
"""

import ast
import re
import shlex
import shutil
import tomllib
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import typer

import ogive as og
from ogive import cli, flags
from ogive.run import RunResult
from ogive.testing.plan import WorldSpec
from ogive.testing.scenes import make_world
from support import ROOT
from support.runs import plain_report
from support.sample import run_readme, shared_sample

PAGES = [ROOT / "README.md", *sorted((ROOT / "docs").glob("*.md"))]
TRACKING = ROOT / "docs" / "tracking.md"
TEXTS = [
    *PAGES,
    *(p for p in (ROOT / "ARCHITECTURE.md", ROOT / "CONTRIBUTING.md", ROOT / "CHANGELOG.md") if p.exists()),
]
# The dates and the glacier's id are those of the real demo; slow ice, because the small glacier would shear too much.
SPEC = WorldSpec(
    size_km=(2.4, 3.0),
    n_sentinel2=6,
    n_landsat=0,
    start="2022-05-20",
    end="2022-09-20",
    cloud=0.0,
    speed=100.0,
    wedge=False,
)


def blocks(page: Path, *tags: str) -> list[tuple[int, str]]:
    """First line and text of the fenced blocks with one of the tags."""
    text = page.read_text(encoding="utf-8")
    found = []
    for match in re.finditer(r"^```([^\n]*)\n(.*?)^```$", text, re.MULTILINE | re.DOTALL):
        if match[1].strip() in tags:
            found.append((text[: match.start()].count("\n") + 2, match[2]))
    return found


def identifier(page: Path) -> str:
    return str(page.relative_to(ROOT))


@pytest.fixture(scope="module")
def demo_folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("pages") / "ogive-demo"
    make_world(folder / "world", SPEC)
    return folder


@pytest.fixture
def names(demo_folder: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """What a page may use; its folder is the current one."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("ogive.run.summary.write", plain_report)
    (tmp_path / "ogive-demo").symlink_to(demo_folder)
    cube = og.open_cube(og.search(None, source=demo_folder / "world" / "items.json"))
    glacier, pairs = demo_folder / "world" / "outlines.geojson", og.make_pairs(cube, days=(30, 60))
    return {"__name__": "page", "og": og, "glacier": glacier, "cube": cube, "pairs": pairs}


@pytest.fixture(scope="module")
def readme_run() -> RunResult:
    """Made before `names` replaces the report, because other tests share this run and read its report."""
    return run_readme()


def test_there_is_python_to_run() -> None:
    assert sum(len(blocks(page, "python", "python run")) for page in PAGES) >= 4
    assert blocks(ROOT / "README.md", "python", "python run")


def run_python(page: Path, names: dict[str, Any]) -> None:
    for line, text in blocks(page, "python", "python run"):
        if "og.sample()" in text:
            shutil.copytree(shared_sample().folder, "ogive-sample", dirs_exist_ok=True)  # not rendered once more
        # Empty lines in front, so that a traceback names the line of the page.
        exec(compile("\n" * (line - 1) + text, str(page), "exec"), names)


@pytest.mark.slow
@pytest.mark.parametrize(
    "page",
    [
        pytest.param(page, marks=pytest.mark.long if page.name == "others.md" else ())
        for page in PAGES[1:]
        if page != TRACKING and blocks(page, "python", "python run")
    ],
    ids=identifier,
)
def test_python_runs_as_written(page: Path, names: dict[str, Any]) -> None:
    run_python(page, names)


@pytest.mark.long
def test_the_single_steps_repeat_the_run_of_the_readme(readme_run: RunResult, names: dict[str, Any]) -> None:
    run_python(TRACKING, names)
    for own, stored in ((names["mean"], readme_run.open_map()), (names["series"], readme_run.open_series())):
        assert own["vx"].notnull().any()
        np.testing.assert_array_equal(own["vx"], stored["vx"])


def commands() -> list[tuple[str, str]]:
    """Page and line of every call of `ogive` in a bash block."""
    found = []
    for page in TEXTS:
        for _, text in blocks(page, "bash"):
            for line in text.replace("\\\n", " ").splitlines():
                if re.match(r"(\.venv/bin/)?ogive ", line.strip()):
                    found.append((identifier(page), line.strip()))
    return found


def test_there_are_commands_to_check() -> None:
    assert len(commands()) >= 5


@pytest.mark.parametrize(("page", "line"), commands())
def test_command_lines_name_what_exists(page: str, line: str) -> None:
    words = shlex.split(line, comments=True)
    app: Any = typer.main.get_command(cli.app)
    if words[1].startswith("--"):
        assert words[1] in {"--help", *(name for option in app.params for name in option.opts)}
        return
    assert words[1] in app.commands, f"{page}: {line}"
    found = app.commands[words[1]]
    if hasattr(found, "commands"):
        assert words[2] in found.commands, f"{page}: {line}"
        found = found.commands[words[2]]
    known = {name for p in found.params for name in (*p.opts, *p.secondary_opts)} | {"--help"}
    given = {word.partition("=")[0] for word in words[2:] if word.startswith("-") and not re.match(r"-\d", word)}
    assert given <= known, f"{page}: {line}"


def links() -> list[tuple[str, str]]:
    found = []
    for page in TEXTS:
        text = re.sub(r"^```.*?^```$", "", page.read_text(), flags=re.MULTILINE | re.DOTALL)
        for target in re.findall(r"\]\(([^)\s]+)\)", text):
            if not re.match(r"[a-z]+:", target):
                found.append((identifier(page), target))
    return found


def anchors(page: Path) -> set[str]:
    """The anchors of a page's headings, as they are made on the web."""
    titles = re.findall(r"^#+ +(.*)$", page.read_text(encoding="utf-8"), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", title.strip().lower()).replace(" ", "-") for title in titles}


def leads_somewhere(page: str, target: str) -> bool:
    path, _, anchor = target.partition("#")
    file = (ROOT / page).parent / path if path else ROOT / page
    return file.exists() and file.resolve().is_relative_to(ROOT) and (not anchor or anchor in anchors(file))


def test_links_lead_somewhere() -> None:
    found = links()
    assert len(found) > 100
    assert [link for link in found if not leads_somewhere(*link)] == []


def test_every_page_can_be_reached_from_the_readme() -> None:
    seen, todo = set(), [ROOT / "README.md"]
    reached = {(p, t.partition("#")[0]) for p, t in links()}
    while todo:
        page = todo.pop()
        if page not in seen:
            seen.add(page)
            todo += [((ROOT / p).parent / t).resolve() for p, t in reached if t.endswith(".md") and ROOT / p == page]
    assert not set(PAGES) - seen


def test_the_readme_lists_every_page() -> None:
    table = (ROOT / "README.md").read_text(encoding="utf-8").partition("## The manual")[2].partition("\n## ")[0]
    assert sorted(re.findall(r"\]\(docs/([\w-]+\.md)\)", table)) == [page.name for page in PAGES[1:]]


def test_examples_give_the_area_to_open_cube() -> None:
    """Without it, a copied example opens a whole scene."""
    calls = [
        (f"{identifier(page)}:{line}", {keyword.arg for keyword in node.keywords})
        for page in PAGES
        for line, text in blocks(page, "python", "python run", "py")
        if "open_cube(" in text
        for node in ast.walk(ast.parse(text))
        if isinstance(node, ast.Call) and ast.unparse(node.func).endswith("open_cube")
    ]
    assert calls
    assert [place for place, keywords in calls if not keywords & {"aoi", "grid"}] == []


def test_pages_named_in_the_source_exist() -> None:
    """Messages, comments and notebooks name pages where no check of links looks."""
    folders = ("src", "benchmarks", "catalogs", "deploy", "docs", "notebooks", "tests")
    suffixes = {".py", ".yaml", ".md", ".ipynb", ".html", ".j2"}
    files = [file for folder in folders for file in (ROOT / folder).rglob("*") if file.suffix in suffixes]
    named = {
        (identifier(file), name, anchor)
        for file in (ROOT / "Makefile", *ROOT.glob("*.md"), *files)
        if file != Path(__file__)
        for name, anchor in re.findall(r"(?:docs/|see )([a-z_-]+\.md)(?:#([\w-]+))?", file.read_text())
    }
    sections = {page.name: anchors(page) | {""} for page in PAGES}
    assert named
    assert {(file, name, anchor) for file, name, anchor in named if anchor not in sections.get(name, ())} == set()


def test_the_table_of_flags_is_complete() -> None:
    rows = re.findall(r"^\| (\d+) \| `(\w+)` \|", (ROOT / "docs" / "stores.md").read_text(), re.MULTILINE)
    assert {int(bit): name for bit, name in rows} == flags.MEANINGS


def test_each_folder_has_a_row_in_the_architecture() -> None:
    text = (ROOT / "ARCHITECTURE.md").read_text()
    folders = [path.parent.name for path in (ROOT / "src" / "ogive").glob("*/__init__.py")]
    table = text.partition("## Folders of")[2]
    assert sorted(re.findall(r"^\| `(\w+)` \| \S", table, re.MULTILINE)) == sorted(folders)


def test_file_and_function_names_in_the_texts_exist() -> None:
    """`tests/test_x.py` and `docs/x.md` that a text points to without a link."""
    named = {
        (identifier(page), name)
        for page in TEXTS
        for name in re.findall(r"`((?:tests|docs|benchmarks|catalogs|notebooks|src)/[\w/.-]+\.\w+)`", page.read_text())
    }
    assert named
    assert {(page, name) for page, name in named if not (ROOT / name).exists()} == set()


def test_extras_that_the_manual_installs_exist() -> None:
    extras = set(tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"])
    asked = {
        e.strip()
        for page in PAGES
        for m in re.findall(r'pip install "\.\[([^\]]+)\]"', page.read_text())
        for e in m.split(",")
    }
    assert asked
    assert asked <= extras
