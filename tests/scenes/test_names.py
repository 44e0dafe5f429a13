"""Glaciers by name: the one that is clearly meant, or a list; never silently another."""

from collections.abc import Iterator
from pathlib import Path

import geopandas as gpd
import pytest
import shapely

from ogive.errors import SearchError
from ogive.scenes._places.names import choose_glacier
from ogive.scenes.aoi import resolve_aoi
from support import long
from support.mirror import empty_home, make_inventory

ALPS = make_inventory(
    {
        "RGI2000-v7.0-G-11-02596": "GROSSER ALETSCH GLETSCHER",
        "RGI2000-v7.0-G-11-00002": "Oberaletschgletscher",
        "RGI2000-v7.0-G-11-00003": "MITTELALETSCH GLETSCHER",
        "RGI2000-v7.0-G-11-00004": "Unterer Grindelwaldgletscher",
        "RGI2000-v7.0-G-11-00005": "Oberer Grindelwaldgletscher",
        "RGI2000-v7.0-G-11-00006": "Huefifirn",
        "RGI2000-v7.0-G-11-00007": "Storbreen",
        "RGI2000-v7.0-G-11-00008": "Bruarjoekull",
        "RGI2000-v7.0-G-11-00009": None,
    }
)


@pytest.fixture(autouse=True)
def cache(tmp_path: Path) -> Iterator[Path]:
    with empty_home(tmp_path) as folder:
        folder.mkdir(parents=True)
        yield folder


def refuse(name: str, outlines: object = None) -> SearchError:
    with pytest.raises(SearchError) as caught:
        resolve_aoi(name, outlines)
    return caught.value


@pytest.mark.parametrize(
    ("name", "row"),
    [
        ("Aletsch", 0),
        (" aletsch glacier ", 0),
        ("Great Aletsch Glacier", 0),
        ("Großer Aletschgletscher", 0),
        ("Glacier d'Aletsch", 0),
        ("Oberaletsch", 1),
        ("Ober Aletsch Glacier", 1),
        ("Mittelaletschgletscher", 2),
        ("Lower Grindelwald Glacier", 3),
        ("Hüfi", 5),
        ("Brúarjökull", 7),
    ],
)
def test_a_name_is_found_however_it_is_spelt(name: str, row: int) -> None:
    assert resolve_aoi(name, ALPS).equals(ALPS.geometry[row])


@pytest.mark.parametrize("suffix", ["gpkg", "shp", "geojson", "fgb", "parquet"])
def test_names_are_found_in_any_file_and_map(tmp_path: Path, suffix: str) -> None:
    table, path = ALPS.to_crs(32632), tmp_path / f"alps.{suffix}"
    table.to_parquet(path) if suffix == "parquet" else table.to_file(path)
    assert resolve_aoi("Oberaletsch", path).bounds == pytest.approx(ALPS.geometry[1].bounds)


def test_several_are_listed_with_name_id_area_and_place() -> None:
    error = refuse("Grindelwald", ALPS)
    assert str(error.value).split("; ") == [
        "Unterer Grindelwaldgletscher, RGI2000-v7.0-G-11-00004, 21.4 km², at 8.76, 46.45 in the Alps (Switzerland)",
        "Oberer Grindelwaldgletscher, RGI2000-v7.0-G-11-00005, 17.1 km², at 9.01, 46.45 in the Alps (Switzerland)",
    ]
    assert "RGI2000-v7.0-G-11-00004" in error.fix


@pytest.mark.parametrize(
    ("name", "offered"),
    [("Aletsch", "Oberaletschgletscher"), ("Storglaciären", "Storbreen"), ("Oberalesch", "Oberaletschgletscher")],
)
def test_a_similar_name_is_offered_and_not_taken(name: str, offered: str) -> None:
    assert offered in str(refuse(name, ALPS.iloc[[1, 6]]).value)


def test_a_typing_error_gets_the_name() -> None:
    assert "GROSSER ALETSCH GLETSCHER" in str(refuse("Aletch", ALPS).value)


@pytest.mark.parametrize("name", ["Glacier", "Kleiner Aletsch", "x' OR '1'='1", "a", "(["])
def test_other_text_finds_nothing(tmp_path: Path, name: str) -> None:
    ALPS.to_file(tmp_path / "alps.gpkg")
    assert "neither" in refuse(name, tmp_path / "alps.gpkg").rule


def test_a_small_glacier_does_not_win_by_its_plain_name() -> None:
    table = make_inventory({"RGI60-11.00001": "Unterer Theodul", "RGI60-11.00002": "Theodul"})
    assert "RGI60-11.00001" in str(refuse("Theodul", table).value)


def test_a_name_of_one_word_is_not_translated() -> None:
    assert "neither" in refuse("Great Glacier", make_inventory({"RGI60-17.00001": "Grosse"})).rule


@pytest.mark.slow
def test_namesakes_in_two_regions_are_listed_whatever_their_size(cache: Path) -> None:
    alaska = make_inventory({"RGI60-01.10689": "Columbia Glacier"}, [shapely.box(-147.3, 61.1, -146.7, 61.4)])
    alaska.to_file(cache / "alaska.gpkg")
    assert choose_glacier("Columbia").rgi_id == "RGI60-01.10689"
    cascades = make_inventory({"RGI60-02.18415": "Columbia Glacier WA"}, [shapely.box(-121.36, 47.96, -121.35, 47.97)])
    cascades.to_file(cache / "cascades.gpkg")
    assert str(refuse("Columbia Glacier").value).count("RGI60-0") == 2
    assert choose_glacier("Columbia", earlier_id="RGI60-02.18415").rgi_id == "RGI60-02.18415"


@pytest.mark.slow
def test_rgi_6_gets_the_names_that_it_lacks_and_gives_way_to_rgi_7(cache: Path) -> None:
    make_inventory({"RGI60-11.01450": None, "RGI60-11.01827": " "}).to_file(cache / "six.gpkg")
    assert choose_glacier("Aletsch").rgi_id == "RGI60-11.01450"
    assert choose_glacier("Aletsch", earlier_id="RGI60-11.01827").rgi_id == "RGI60-11.01450"
    ALPS.to_file(cache.parent / "rgi70.gpkg")
    assert choose_glacier("Aletsch").rgi_id == "RGI2000-v7.0-G-11-02596"
    assert resolve_aoi("RGI60-11.01827").equals(ALPS.geometry[1])


@pytest.mark.parametrize(
    ("aoi", "command"),
    [
        ("Aletsch Glacier", "`ogive fetch outlines 11`"),
        ("Baltoro", "`ogive fetch outlines 14`"),
        ("Nowhere Glacier", "`ogive fetch outlines REGION`"),
        ("RGI60-01.10689", "`ogive fetch outlines 1`"),
        ("RGI2000-v7.0-G-14-00001", "`ogive fetch outlines 14 --version 7`"),
    ],
)
def test_without_its_outlines_the_error_names_the_command(cache: Path, aoi: str, command: str) -> None:
    assert command in refuse(aoi).fix
    make_inventory({"RGI60-18.02342": "Tasman Glacier"}).to_file(cache / "other.gpkg")
    assert command in refuse(aoi).fix


@pytest.mark.parametrize("path", ["aletsch.gpkg", "aletsch.GeoJSON", "data/aletsch", "~/aletsch", Path("aletsch")])
def test_a_mistyped_path_is_no_name(path: str) -> None:
    assert refuse(path, ALPS).fix == "check the path or the id"


def test_only_a_folder_of_outlines_hides_a_name(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("aletsch").mkdir()
    assert resolve_aoi("aletsch", ALPS).equals(ALPS.geometry[0])
    ALPS.iloc[[3]].to_file("aletsch/own.shp")
    assert resolve_aoi("aletsch", ALPS).equals(ALPS.geometry[3])


def test_missing_or_damaged_outlines_are_named(tmp_path: Path) -> None:
    assert "nowhere.gpkg" in refuse("Aletsch", tmp_path / "nowhere.gpkg").what
    (tmp_path / "bad.gpkg").write_text("nothing")
    assert "bad.gpkg" in str(refuse("Aletsch", tmp_path / "bad.gpkg"))
    assert "neither" in refuse("Aletsch", gpd.GeoDataFrame(geometry=ALPS.geometry)).rule


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "rgi_id"),
    [
        ("Glacier d'Argentière", "RGI2000-v7.0-G-11-00745"),
        ("Glacier du Géant", "RGI2000-v7.0-G-11-00757"),
        ("Rongbuk", "RGI60-15.09991"),
        *long(
            ("Mer de Glace/Geant", "RGI2000-v7.0-G-11-00757"),
            ("Pré de Bar", "RGI2000-v7.0-G-11-00716"),
            ("Columbia", "RGI60-01.10689"),
        ),
    ],
)
def test_real_names(data: Path, name: str, rgi_id: str) -> None:
    assert choose_glacier(name, data / "outlines").rgi_id == rgi_id


def test_real_halves_of_one_name_are_listed(data: Path) -> None:
    error = refuse("East Rongbuk", data / "outlines" / "rgi60_15_everest")
    assert all(rgi_id in str(error.value) for rgi_id in ("RGI60-15.10055", "RGI60-15.10070"))
