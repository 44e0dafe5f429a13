"""Messages shorten long input, never their fix, and keep their parts."""

import pickle
import shlex
import threading
from typing import Any

import numpy as np
import pytest
import rasterio

import ogive as og
from ogive.core._inputs.untrusted import wrap_parse_errors
from ogive.errors import OgiveError, ParameterError, ReadError, command

PASTED = "8.00001 46.40000 " * 3000


@pytest.mark.parametrize(
    "value", [PASTED, [PASTED] * 30, {PASTED: PASTED}, (PASTED, 1), OSError(36, "File name too long", PASTED)]
)
def test_a_message_quotes_200_characters(value: Any) -> None:
    """Of a text, of the entries of a list, and of what another library says."""
    message = str(OgiveError("aoi", rule="must be an area", value=value))
    assert message.startswith("aoi: must be an area (found ")
    assert len(message) <= len("aoi: must be an area (found )") + 200


def test_a_thing_that_is_its_own_text_is_cut_as_well() -> None:
    """Its beginning and its end stay, so that a path still names its file."""
    message = str(OgiveError(f"file /data/{PASTED}/run.yaml", rule="must exist"))
    assert message.startswith("file /data/8.00001")
    assert message.endswith("/run.yaml: must exist")
    assert len(message) <= 200 + len(": must exist")


def test_a_list_has_five_entries() -> None:
    """And how many more there are, however long it is."""
    assert "['x', 'x', 'x', 'x', 'x'] and 12 more" in str(OgiveError("columns", value=["x"] * 17))
    assert "['x', 'x', 'x', 'x', 'x'])" in str(OgiveError("columns", value=["x"] * 5))
    assert "and 1,999,995 more" in str(OgiveError("aoi", value=(PASTED,) * 2_000_000))


def test_what_a_library_says_is_cut() -> None:
    """A conversion that fails repeats the whole text."""
    with pytest.raises(ParameterError) as caught, wrap_parse_errors("latitude", ParameterError):
        float(PASTED)
    assert "ValueError: could not convert" in str(caught.value)
    assert len(str(caught.value)) < 400


@pytest.mark.parametrize("depth", [0, 6, 20])
def test_folders_do_not_crowd_out_what_a_library_says(tmp_path, depth) -> None:
    folder = tmp_path.joinpath(*["surges of 2019"] * depth)
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "ice.gpkg").write_text("no outline")
    with pytest.raises(OgiveError, match=r"ice\.gpkg' not recognized as being in a supported file format"):
        og.search(folder / "ice.gpkg", source=folder)


def test_the_hint_at_a_missing_plugin_stays_complete() -> None:
    hint = (
        "It could have been recognized by driver JP2OpenJPEG, but plugin gdal_JP2OpenJPEG.so is not available in your "
        "installation. You may install it with 'conda install -c conda-forge libgdal-jp2openjpeg'."
    )
    reason = "not recognized as being in a supported file format."
    cause = OSError(f"'{'/scenes' * 40}/a.jp2' {reason} {hint} The GDAL_DRIVER_PATH configuration option is not set.")
    assert OgiveError("file", value=cause).value == f"'/.../a.jp2' {reason} {hint}"


@pytest.mark.parametrize(
    ("path", "shortened"),
    [
        ("https://archive.org" + "/tiles" * 40 + "/B08.tif", "https://archive.org/.../B08.tif"),
        ("C:" + r"\My Documents" * 20 + r"\B08.tif", r"C:/...\B08.tif"),
        ("/data/tiles/32/B08.tif", "/data/tiles/32/B08.tif"),
    ],
)
def test_host_and_file_stay_of_a_long_path(path, shortened) -> None:
    error = OgiveError("scene", value=OSError(f"{path} is not {path}"))
    assert str(error) == f"scene (found {shortened} is not {shortened})"


def test_a_reason_that_rasterio_leaves_to_the_traceback_is_told(tmp_path) -> None:
    path = tmp_path / "ice_2020-07-01.tif"
    place = {"crs": "EPSG:32632", "transform": rasterio.Affine(10, 0, 6e5, 0, -10, 5e6)}
    with rasterio.open(path, "w", width=64, height=64, count=1, dtype="uint16", **place) as file:
        file.write(np.ones((1, 64, 64), np.uint16))
    path.write_bytes(path.read_bytes()[:2000])
    with pytest.raises(OgiveError, match="TIFFReadEncodedStrip") as caught:
        og.local_items(tmp_path)
    assert "previous exception" not in str(caught.value)


def test_a_fix_is_never_cut() -> None:
    """Also where one message stands in another."""
    folder = "/scratch/" + "my data/" * 100
    fix = command("mkdir", "-p", folder)
    inner = OgiveError("store", rule="its folder must exist", value="x", fix=fix)
    for error in (inner, OgiveError("block 0", rule="failed", value=inner), OgiveError("block 0", value=f"0: {inner}")):
        copied = str(error).partition("Fix: ")[2].removesuffix(")")
        assert shlex.split(copied) == ["mkdir", "-p", folder]


def test_an_error_comes_back_from_a_worker_unchanged() -> None:
    """With its attributes; unpickling does not shorten the message again."""
    sent = ReadError("scene " + "a" * 180, scene="a", permanent=True, rule="must be readable " * 10, value=[1] * 9)
    back = pickle.loads(pickle.dumps(sent))
    assert (type(back), str(back), back.scene, back.permanent) == (ReadError, str(sent), "a", True)


def test_the_parts_of_a_message_survive_pickling() -> None:
    """A value that cannot be pickled itself travels as the text that the message shows."""
    sent = ReadError("scene a", rule="must be readable", value=threading.Lock(), fix="wait. Fix: retry")
    error = pickle.loads(pickle.dumps(sent))
    assert (error.what, error.rule, error.fix) == ("scene a", "must be readable", "wait. Fix: retry")
    assert error.value.startswith("<unlocked _thread.lock")
    assert error.problem == f"scene a: must be readable (found {error.value})"


def test_a_reworded_error_keeps_its_other_parts() -> None:
    error = ParameterError("crs", rule="must be known", value=0, fix="pass crs=")
    error.reword(what="areas.crs")
    assert str(error) == "areas.crs: must be known (found 0). Fix: pass crs="
    error.reword(fix="")
    assert str(pickle.loads(pickle.dumps(error))) == error.problem == "areas.crs: must be known (found 0)"
