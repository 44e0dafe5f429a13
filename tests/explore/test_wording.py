"""Every text of the explorer is free of source code, and its advice names controls that exist."""

import html
import re
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from urllib.parse import unquote

import pytest
from PIL import Image

import ogive as og
from ogive._advice import advise
from ogive.errors import SearchError
from ogive.explore._folder import find_scenes
from ogive.explore._widgets.wording import CONTROLS, translate
from ogive.kernels import KERNELS
from ogive.run import RunConfig
from ogive.testing.velocity_cubes import velocity_cube
from support.advice import list_fixes
from support.images import valley, write_images

CODE = re.compile(r"\b[A-Za-z]+_[A-Za-z]+|`|\bogive\.\w|\[1\]|\w=|pandas|halo|minus nothing|[Pp]rice|\bNaN\b|\bNone\b")
SOURCE = Path(og.__file__).parent


def list_texts(widget: Any) -> list[str]:
    """What a widget and those in it show, also under the pointer and to screen readers."""
    if "ogive-run-file" in widget._dom_classes:
        return []
    texts = [getattr(widget, name, None) or "" for name in ("description", "tooltip", "placeholder")]
    texts += [*getattr(widget, "_options_labels", ()), *getattr(widget, "titles", ())]
    texts += [unquote(name[12:]) for name in widget._dom_classes if name.startswith("ogive-named-")]
    if type(widget).__name__ == "HTML" and "<style>" not in widget.value:
        texts += map(html.unescape, [*re.split("<[^>]*>", widget.value), *re.findall('title="(.*?)"', widget.value)])
    return [text.strip() for text in texts] + [
        t for child in getattr(widget, "children", ()) for t in list_texts(child)
    ]


@pytest.fixture(scope="module")
def texts(tmp_path_factory: pytest.TempPathFactory) -> dict[int, set[str]]:
    """By the number of the step, with every matching method and every filter."""
    folder = tmp_path_factory.mktemp("wording")
    app = og.view.explore(write_images(folder / "images", [0, 20], valley(40.0, banks=False)))
    app.session.stores = {"velocity": velocity_cube("100")[0]}
    shown, parameters = {}, app.steps["parameters"]
    for number, step in enumerate(app.steps.values(), 1):
        app.tabs.selected_index = number - 1
        shown[number] = {*list_texts(step.widget), *list_texts(app.status)}
    for name in (*KERNELS, *parameters.filter_on):
        shown[4] |= set(list_texts(parameters.form(name).widget))
    return shown


@pytest.mark.slow
def test_no_text_reads_like_source_code(texts: dict[int, set[str]]) -> None:
    assert all(len(step) > 8 for step in texts.values())
    assert sorted(text for step in texts.values() for text in step if CODE.search(text.replace("ITS_LIVE", ""))) == []


@pytest.mark.slow
def test_a_gpu_is_named_only_as_untested(texts: dict[int, set[str]]) -> None:
    mentions = [text for step in texts.values() for text in step if re.search("GPU|graphics card", text)]
    assert mentions
    assert all("untested" in text for text in mentions)


@pytest.mark.slow
def test_every_control_that_advice_can_name_is_in_its_step(texts: dict[int, set[str]]) -> None:
    labels = {step: {re.sub(r" \([^:]*\)$", "", text) for text in shown} for step, shown in texts.items()}
    assert {key: label for key, (label, step) in CONTROLS.items() if label not in labels[step]} == {}
    sources = "".join(path.read_text(encoding="utf-8") for path in (SOURCE / "explore").rglob("*.py"))
    named = set(re.findall("“([^”{]+)”", sources))
    assert len(named) > 8
    assert named - set().union(*labels.values()) == set()


@pytest.mark.long
def test_no_fix_offers_a_keyword_as_if_it_could_be_typed() -> None:
    fixes = [fix.text for fix in list_fixes()]
    assert len(fixes) > 100
    shown = [translate("x. Fix: " + fix).partition("in Python")[0] for fix in fixes]
    assert [text for text in shown if re.search(r"(?<= )[a-z_]+=", re.sub("'.*?'", "", text))] == []
    assert translate("x. Fix: " + advise("set {pixel_size=<metres>}")) == "x. Fix: set “Pixel size” in step 1"


def test_only_pictures_need_a_pixel_size_whatever_their_folder_is_called(tmp_path: Path) -> None:
    (folder := tmp_path / "not georeferenced").mkdir()
    session = SimpleNamespace(config=RunConfig(output=str(tmp_path / "out"), search={"source": str(folder)}))
    files = [folder / name for name in ("20200210.png", "20200227.png")]
    for file in files:
        file.write_bytes(b"torn")
    with pytest.raises(SearchError):
        find_scenes(session)
    for file in files:
        Image.linear_gradient("L").save(file)
    assert find_scenes(session) is None


@pytest.mark.long
def test_a_folder_opens_on_its_images(tmp_path: Path) -> None:
    app = og.view.explore(archive=write_images(tmp_path / "images", [0, 20], valley(40.0, banks=False)))
    assert app.tabs.titles[:3] == ("1 Where ✓", "2 Scenes ✓", "3 Pairs ✓")
    assert {"area", "footprints", "scene"} <= {layer.name for layer in app.steps["where"].map.layers}
    trial = app.steps["parameters"].trial.map
    assert "image 1" in [layer.name for layer in trial.layers]
    assert trial.center == pytest.approx([app.session.aoi.centroid.y, app.session.aoi.centroid.x], abs=1e-3)


def test_the_warning_of_swapped_coordinates_outlasts_set_area() -> None:
    where = og.view.explore().steps["where"]
    where.text.value = "46.5, 8.03"
    where.button.click()
    assert "Longitude comes first" in where.notice.text
