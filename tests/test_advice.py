"""Every fix names something that exists where the user stands."""

import ast
import logging
import pickle
import re

import geopandas as gpd
import pytest
import shapely
import xarray as xr

import ogive as og
from ogive._advice import Form, advise, advise_in
from ogive.cli._advice import make_vocabulary
from ogive.core._inputs.arguments import accepts_text
from ogive.core._runtime.retries import BUSY_FIX
from ogive.core._storage import storage_of
from ogive.core._storage._ledger import Ledger, seal
from ogive.errors import OgiveError, ParameterError, get_message
from ogive.run._advice import AREA_KEYS, MEASURE, RUN_FILE
from ogive.scenes._sources import _FOLDER_ARGUMENTS
from ogive.store._warning import WARNING_FILE, record_warning
from support import advice
from support.advice import find_mentions
from support.velocities import noisy_flow

OF_OTHER_LIBRARIES = re.compile(
    r"auth|cluster\.get_client\(\)|"
    r"(og|ds|mask|array|result|dask|dask_gateway|rioxarray)\..*|"
    r"(\w+\.)*(assign_attrs|set_crs|write_crs|isel|reindex|odc\.reproject)\b.*"
)
SECTIONS = {
    "scenes/": {"search", "cube"},
    "masks.py": {"stable", "search"},
    "cube/places.py": {"stable", "search"},
    "cube/": {"search", "cube"},
    "kernels/": {"kernel"},
    "track/": {"pairs", "kernel"},
    "clean/align.py": {"stable"},
    "invert/": {"invert"},
    "store/": set(),
    "cluster/": set(),
    "core/_storage/": set(),
}
"""The sections of a run file whose settings each part of the package gets."""


def at_the_command_line(fix: str, command: str = "run") -> str:
    return make_vocabulary(command, advice.COMMANDS).translate(RUN_FILE.translate(fix))


@pytest.mark.slow
def test_every_name_is_marked() -> None:
    for fix in ("pass crs=", "use ogive.regrid", "set stable.ice", "track(tile=8)", advise("pass {crs=}", "grid=")):
        assert len(advice.find_unmarked(fix)) == 1
    assert [fix for fix in advice.list_fixes() if advice.find_unmarked(fix.text)] == []


@pytest.mark.slow
def test_values_are_filled_in_after_the_marks_are_read() -> None:
    for module, tree in advice.parse_modules().items():
        for call in ast.walk(tree):
            if isinstance(call, ast.Call) and advice.is_call(call, "advise"):
                assert not any(isinstance(option, ast.JoinedStr | ast.BinOp) for option in call.args), module
                assert "$" not in next(advice.read_texts(call)), module


@pytest.mark.slow
def test_arguments_and_functions_exist() -> None:
    mentions = [(fix, mention) for fix in advice.list_fixes() for mention in find_mentions(fix.text)]
    assert len(mentions) > 150
    missing = [
        (fix.module, name)
        for fix, (name, _, form, *_) in mentions
        if not OF_OTHER_LIBRARIES.fullmatch(name)
        if (form is Form.KEYWORD and name not in advice.list_arguments())
        or (form is Form.FUNCTION and not (advice.resolve(name) or advice.resolve(f"view.{name}")))
    ]
    assert missing == []


@pytest.mark.slow
def test_commands_options_and_keys_exist() -> None:
    assert advice.find_missing_options("use `ogive run --force`, or `ogive fly`") == ["run --force", "fly"]
    assert advice.find_missing_keys("set stable.glacier, or stable.ice") == ["stable.glacier"]
    fixes = advice.list_fixes()
    assert [fix for fix in fixes if advice.find_missing_options(fix.text) or advice.find_missing_keys(fix.text)] == []


@pytest.mark.slow
@pytest.mark.parametrize("command", ["run", "update", "search", "items", "export", "areas"])
def test_no_python_passes_for_advice_at_the_command_line(command: str) -> None:
    vocabulary = make_vocabulary(command, advice.COMMANDS)
    for fix in advice.list_fixes():
        if mentions := find_mentions(fix.text):
            text = vocabulary.translate(RUN_FILE.translate(fix.text) if command == "run" else fix.text)
            assert advice.find_python(text) == [], (fix, mentions)
            if "--" not in fix.text:
                assert advice.find_missing_options(text, command) == [], fix


@pytest.mark.slow
def test_an_argument_becomes_a_key_of_its_own_section() -> None:
    keys = []
    for fix in advice.list_fixes():
        part = next((part for part in SECTIONS if fix.module.startswith(part)), None)
        reads_folder = fix.module.startswith(("scenes/local.py", "scenes/_files/"))
        text = _FOLDER_ARGUMENTS.translate(fix.text) if reads_folder else fix.text
        for mention in find_mentions(text) if part else ():
            if "." in (key := RUN_FILE.names.get(mention.name, "")):
                keys.append(key)
                assert key.partition(".")[0] in SECTIONS[part], (fix, key)
    assert {"kernel.search", "search.outlines", "stable.crs", "cube.sign"} <= set(keys)


@pytest.mark.parametrize(
    ("fix", "command", "expected"),
    [
        (advise("choose another path", "pass {overwrite=True}"), "run", "choose another path, or use --overwrite"),
        (advise("pass {overwrite=True}"), "explain", "use `ogive run --overwrite`"),
        (advise("search one tile", "pass {grid=} to resample"), "run", "search one tile"),
        (
            advise("match again with {search=$px}, for short pairs", px=24),
            "run",
            "match again with kernel.search: 24, for short pairs",
        ),
        (advise("use '30D'", "{ogive.season(...)}"), "run", "use '30D'"),
        (advise("use {ogive.regrid}"), "run", "in Python, use ogive.regrid"),
        (advise("set {ogive.local_items(dates='%d%m%Y')}"), "run", "set `ogive items --dates %d%m%Y`"),
    ],
)
def test_translations(fix: str, command: str, expected: str) -> None:
    assert at_the_command_line(fix, command) == expected


@pytest.mark.parametrize(
    "fix", ["/data/crs=4326", "my, or search=8; b", "pass {overwrite=True}", "} $file {", "it's 5 %s"]
)
def test_the_text_of_users_stays(fix: str) -> None:
    assert at_the_command_line(fix) == OgiveError("mine", fix=fix).fix == fix
    marked = advise("rename $file", "pass {band=$band}", "pass {grid=}", file=fix, band=repr(fix))
    assert MEASURE.translate(RUN_FILE.translate(marked)) == f"rename {fix}, or set cube={{'band': {fix!r}}}"


def test_marks_come_back_from_a_worker() -> None:
    inner = ParameterError("scene", fix=advise("pass {band='nir'}"))
    error = pickle.loads(pickle.dumps(OgiveError("block", value=inner, fix=advise("pass {overwrite=True}"))))
    assert type(str(error)) is str
    assert error.fix == "pass overwrite=True"
    assert (
        at_the_command_line(get_message(error))
        == 'block (found scene. Fix: set cube.band: "nir"). Fix: use --overwrite'
    )


def test_marks_come_back_from_a_store(tmp_path) -> None:
    assert at_the_command_line(f"a (found b. Fix: {BUSY_FIX})") == "a (found b. Fix: run the same line again later)"
    ledger = Ledger(storage_of(tmp_path))
    record_warning(ledger, "search=8 is short. Fix: " + advise("pass {search=24}", "wait"))
    assert (
        at_the_command_line(og.store.search_warning(tmp_path) or "")
        == "search=8 is short. Fix: set kernel.search: 24, or wait"
    )
    ledger.storage.put(WARNING_FILE, seal({"warning": "of an earlier release"}))
    assert og.store.search_warning(tmp_path) == "of an earlier release"


def test_errors_and_logs_are_translated_from_the_inside_out(caplog: pytest.LogCaptureFixture) -> None:
    inner = ParameterError("crs=1", fix=advise("give {crs='EPSG:32607'}"))
    with pytest.raises(OgiveError) as caught, advise_in(RUN_FILE), advise_in(AREA_KEYS):
        raise OgiveError("block", value=inner, fix=advise("pass {files=}"))
    assert str(caught.value) == 'block (found crs=1. Fix: give areas.crs: "EPSG:32607"). Fix: set search.files'
    with advise_in(MEASURE), advise_in(RUN_FILE):
        logging.getLogger("ogive").warning("search=8 is too short. Fix: %s", advise("match again with {search=24}"))
    assert caplog.messages == ["search=8 is too short. Fix: match again with kernel={'search': 24}"]


def test_the_places_of_a_run_have_no_inventory() -> None:
    assert at_the_command_line(AREA_KEYS.translate(advise("pass {outlines=}", "give a file"))) == "give a file"


def test_a_search_has_no_arguments_for_the_images_of_a_folder(tmp_path) -> None:
    from PIL import Image

    Image.effect_noise((64, 64), 30).save(tmp_path / "ice_2021-07-01.png")
    with pytest.raises(OgiveError, match=r"ogive\.local_items\(pixel_size=\.\.\.\).*its result is the source"):
        og.search(None, source=tmp_path)
    assert len(og.search(None, source=og.local_items(tmp_path, pixel_size=10))) == 1


@pytest.fixture(scope="module")
def velocity():
    return noisy_flow()


READERS = {
    "ice": (lambda velocity, place: og.masks.ice(place, velocity), {"crs", "outlines"}),
    "mean": (lambda velocity, place: og.areas.mean(velocity, place), {"crs"}),
    "table": (lambda velocity, place: og.areas.table(velocity, place), {"crs"}),
    "clip": (lambda velocity, place: og.view.speed_map(velocity, clip=place), set()),
    "drawn": (lambda velocity, place: og.view.speed_map(velocity, outlines=place), set()),
    "fill": (lambda velocity, place: og.filters.fill(velocity, where=place), set()),
}
"""Calls that read a place, and the arguments with which they can be told more about it."""


@pytest.mark.filterwarnings("ignore:'crs' was not provided")
@pytest.mark.parametrize("name", READERS)
def test_a_function_advises_only_its_own_arguments(velocity, name: str, tmp_path, monkeypatch) -> None:
    for variable in ("HOME", "USERPROFILE"):  # where no inventory lies
        monkeypatch.setenv(variable, str(tmp_path))
    gpd.GeoSeries([shapely.box(*og.grid.geobox_of(velocity).boundingbox)]).to_file(tmp_path / "bare.shp")
    call, expected = READERS[name]
    advised = set()
    for place, way in (("RGI60-11.03643", "instead of its id"), (tmp_path / "bare.shp", "ogr2ogr -a_srs")):
        with pytest.raises(OgiveError, match=way) as caught:
            call(velocity, place)
        assert "in Python" not in caught.value.fix
        advised |= {mention.name for mention in find_mentions(caught.value.fix) if mention.form is Form.KEYWORD}
    assert advised == expected


def test_the_argument_of_another_function_comes_with_its_name() -> None:
    def fail() -> None:
        raise OgiveError("store", fix=advise("write it again", "open it with {partial=True}"))

    with pytest.raises(OgiveError, match=r"open it with ogive\.open_velocity\(\.\.\., partial=True\)$"):
        accepts_text(fail)()
    with pytest.raises(OgiveError, match=r"open it with partial=True$"):
        accepts_text(lambda partial=False: accepts_text(fail)())()


def test_data_without_a_coordinate_system_can_be_repaired_without_python(velocity) -> None:
    with pytest.raises(OgiveError) as area:
        og.aoi.resolve_aoi(gpd.GeoSeries([shapely.box(0, 0, 1, 1)]))
    with pytest.raises(OgiveError) as dem:
        og.masks.slope(xr.DataArray([[0.0, 1.0], [1.0, 2.0]], dims=("y", "x")), velocity)
    assert at_the_command_line(area.value.fix) == "assign one to a file with `ogr2ogr -a_srs EPSG:... NEW OLD`"
    assert at_the_command_line(dem.value.fix) == "assign one to a file with `gdal_edit -a_srs EPSG:... FILE`"
