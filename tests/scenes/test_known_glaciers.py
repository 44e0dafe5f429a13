"""Well-known names, points and ids select their glacier in any inventory, and never another."""

import ast
import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import geopandas as gpd
import pytest
import shapely

from ogive.errors import SearchError
from ogive.run.config import RunConfig
from ogive.run.measure import _serialise_area
from ogive.scenes._places import known
from ogive.scenes._places.names import (
    choose_glacier,
    find_clear_match,
    find_glaciers,
    is_glacier_name,
    list_ids,
    list_names,
)
from ogive.scenes.aoi import read_aoi, resolve_aoi
from support.mirror import empty_home, make_inventory

ROWS = """\
Famous Glacier	Berühmtferner	18	170.1	-43.5	16	glacier		outline RGI60-18.00001
Twin Glacier		18	170.5	-43.5	16	glacier		outline
Twin Glacier		1	-140	61	16	glacier		outline
Fast Isbræ	Sermeq Test	5	-49.4	69.1		outlet	-49.9 69 -49 69.3	recalled
"""
SEVEN = "RGI2000-v7.0-G-18-0000"
POINT = (170.1, -43.5)


def square(side_km: float, east_km: float = 0.0, at: tuple[float, float] = POINT) -> Any:
    """Make a square in degrees, whose middle lies east of a place."""
    box = shapely.box(east_km - side_km / 2, -side_km / 2, east_km + side_km / 2, side_km / 2)
    return gpd.GeoSeries([box], crs=f"+proj=aeqd +lon_0={at[0]} +lat_0={at[1]} +units=km").to_crs(4326).iloc[0]


def table(*shapes: Any, **columns: Any) -> gpd.GeoDataFrame:
    return gpd.GeoDataFrame(columns, geometry=list(shapes), crs=4326)


def refuse(aoi: Any, outlines: Any = None) -> SearchError:
    with pytest.raises(SearchError) as caught:
        resolve_aoi(aoi, outlines)
    return caught.value


@pytest.fixture(autouse=True)
def cache(tmp_path: Path) -> Iterator[Path]:
    with empty_home(tmp_path) as folder:
        folder.mkdir(parents=True)
        yield folder


@pytest.fixture
def _rows(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    (tmp_path / "glaciers.tsv").write_text(ROWS, encoding="utf-8")
    monkeypatch.setattr(known, "_TABLE", tmp_path / "glaciers.tsv")
    known.read_known.cache_clear()
    yield
    known.read_known.cache_clear()


@pytest.mark.usefixtures("_rows")
class TestWellKnown:
    @pytest.mark.parametrize(
        ("suffix", "columns"),
        [("gpkg", {"rgi_id": [SEVEN + "1", SEVEN + "2"]}), ("shp", {"GLAC_ID": ["G1", "G2"]}), ("geojson", {})],
    )
    def test_a_name_is_the_outline_beneath_its_point(self, tmp_path: Path, suffix: str, columns: Any) -> None:
        outlines = table(square(4, 4), square(4), **columns).to_crs(2193)
        outlines.to_file(tmp_path / f"ice.{suffix}")
        for name in ("Famous", "berühmt glacier"):
            glacier = choose_glacier(name, tmp_path / f"ice.{suffix}")
            assert (glacier.name, glacier.outline.contains(shapely.Point(POINT))) == ("Famous Glacier", True)
        assert list_names(outlines).tolist() == ["", "Famous Glacier"]

    def test_in_rgi_6_the_id_decides(self) -> None:
        outlines = make_inventory({"RGI60-18.00002": None, "RGI60-18.00001": "WA"}, [square(4), square(4, 4)])
        assert choose_glacier("Famous", outlines).id == "RGI60-18.00001"
        assert list_names(outlines).tolist() == ["", "Famous Glacier"]

    @pytest.mark.parametrize(
        "outlines",
        [
            table(square(2.5)),
            table(square(6)),
            table(square(4, 2.3)),
            table(square(1), square(4, 2.1)),
            table(square(4, 2.1), name=["Neighbour"]),
            table(square(3), name=["Its western half"]),
            table(square(4), name=["Twin Glacier"]),
            table(square(4), rgi_id=["RGI2000-v7.0-C-18-00001"]),
        ],
        ids=["small", "large", "far", "on other ice", "named neighbour", "named half", "another known one", "complex"],
    )
    def test_an_outline_that_does_not_fit_is_refused(self, outlines: gpd.GeoDataFrame) -> None:
        assert "no outline for Famous Glacier of 16 km²" in str(refuse("Famous", outlines))
        assert "Famous Glacier" not in list_names(outlines).tolist()

    @pytest.mark.parametrize("outline", [square(4).difference(square(1)), square(4, 2.1)], ids=["nunatak", "beside"])
    def test_the_point_may_just_miss_the_ice(self, outline: Any) -> None:
        assert resolve_aoi("Famous", table(outline, square(4, -2.6).difference(square(4)))).equals(outline)

    def test_own_names_mean_what_they_say(self) -> None:
        outlines = table(square(4), square(1, 5), name=[None, "Famous"])
        assert resolve_aoi("Famous", outlines).equals(outlines.geometry[1])

    def test_an_inventory_that_names_another_glacier_is_not_overridden(self) -> None:
        for other in (square(3, 5), square(1, 50)):
            outlines = make_inventory({SEVEN + "1": None, SEVEN + "2": "Famous Glacier"}, [square(4), other])
            assert all(SEVEN + digit in str(refuse("Famous", outlines).value) for digit in "12")
        outlines["glac_name"] = "Famous Glacier"
        assert choose_glacier("Famous", outlines).id == SEVEN + "1"

    @pytest.mark.parametrize(("namesake", "is_clear"), [("Famousbreen", True), ("Famous Glacier", False)])
    def test_small_namesakes_abroad_count_in_its_language(self, namesake: str, is_clear: bool) -> None:
        names = {"RGI60-18.00001": None, "RGI60-07.00001": namesake, "RGI60-07.00002": namesake}
        outlines = make_inventory(names, [square(4), square(1, at=(16, 78)), square(1, at=(17, 78))])
        chosen = find_clear_match(find_glaciers("Famous", outlines))
        assert (chosen and chosen.id) == ("RGI60-18.00001" if is_clear else None)

    def test_an_obscure_namesake_is_not_taken_for_it(self, cache: Path, caplog: pytest.LogCaptureFixture) -> None:
        make_inventory({"RGI60-01.00007": "Famous Glacier"}, [square(1, at=(-140, 62))]).to_file(cache / "one.gpkg")
        assert re.search("`ogive fetch outlines 18`.*RGI60-01.00007", refuse("Famous").fix)
        assert choose_glacier("Famous", cache / "one.gpkg").id == "RGI60-01.00007"
        assert "is also the well-known Famous Glacier" in caplog.text
        assert choose_glacier("Famous", earlier_id="RGI60-01.00007").id == "RGI60-01.00007"

    def test_two_of_one_name_are_listed(self, cache: Path) -> None:
        assert re.search("outlines 18`.*outlines 1`", refuse("Twin").fix)
        make_inventory({"RGI60-18.00005": None}, [square(4, at=(170.5, -43.5))]).to_file(cache / "south.gpkg")
        assert choose_glacier("Twin").id == "RGI60-18.00005"
        assert "fetch" not in refuse("Famous").fix
        make_inventory({"RGI60-01.00005": None}, [square(4, at=(-140, 61))]).to_file(cache / "north.gpkg")
        assert str(refuse("Twin").value).count("Twin Glacier, RGI60") == 2

    def test_an_outlet_is_its_box_unless_it_has_an_outline(self, caplog: pytest.LogCaptureFixture) -> None:
        config = RunConfig(search={"aoi": "Sermeq Test"})
        assert (config.search.aoi, config.title) == ([-49.9, 69, -49, 69.3], "Fast Isbræ")
        assert "stands for Fast Isbræ, the box (-49.9, 69.0, -49.0, 69.3)" in caplog.text
        outlines = table(square(15, at=(-49.4, 69.1)), glac_id=["G1"])
        assert resolve_aoi("Fast Isbrae", outlines).bounds == (-49.9, 69, -49, 69.3)
        assert resolve_aoi("Fast Isbrae", outlines.assign(name="Sermeq Test")).equals(outlines.geometry[0])

    def test_an_outlet_does_not_replace_a_namesake(self, cache: Path) -> None:
        make_inventory({"RGI60-01.00007": "Fast Isbrae"}, [square(1, at=(-140, 62))]).to_file(cache / "one.gpkg")
        assert "RGI60-01.00007" in str(refuse("Fast Isbræ").value)
        assert choose_glacier("Fast Isbræ", cache / "one.gpkg").id == "RGI60-01.00007"
        make_inventory({"RGI60-18.00007": None}, [square(1)]).to_file(cache / "other.gpkg")
        assert "the box" in str(refuse("Fast Isbræ", cache).value)

    def test_a_typing_error_gets_the_name(self) -> None:
        assert "Famous Glacier" in str(refuse("Famus").value)


@pytest.mark.slow
def test_a_point_is_the_glacier_beneath_it(cache: Path) -> None:
    assert "`ogive fetch outlines 11`" in refuse((8.03, 46.5)).fix
    outlines = make_inventory({"RGI60-18.90001": "A", "RGI60-18.90002": None}, [square(4, 4), square(4) - square(1)])
    outlines.to_file(cache / "six.gpkg")
    assert resolve_aoi(POINT).equals(outlines.geometry[1])
    assert RunConfig(search={"aoi": [170.15, -43.5]}).search.aoi == "RGI60-18.90001"
    assert _serialise_area((170.15, -43.5), outlines)["properties"] == {"glac_name": "A", "RGIId": "RGI60-18.90001"}
    error = refuse((170.07, -43.5))
    assert re.search(r"0\.4\d km away", str(error.value))
    assert "or give the id RGI60-18.90002" in error.fix
    assert resolve_aoi(ast.literal_eval(re.findall(r"; (\(.*\)) is 10 km", error.fix)[0])).area > 0
    # These forms of a point are areas of their own.
    assert len(RunConfig(search={"aoi": "170.15, -43.5"}).search.aoi) == 4
    assert resolve_aoi(shapely.Point(POINT)).geom_type == "Point"


@pytest.mark.slow
def test_a_run_keeps_the_glacier_of_its_point(cache: Path, tmp_path: Path) -> None:
    make_inventory({"RGI60-18.90001": None}, [square(4)]).to_file(cache / "six.gpkg")
    (tmp_path / "run.json").write_text(RunConfig(search={"aoi": POINT}).model_dump_json(), encoding="utf-8")
    make_inventory({SEVEN + "1": None}, [square(1)]).to_file(cache / "seven.gpkg")
    assert RunConfig(output=str(tmp_path), search={"aoi": POINT}).search.aoi == "RGI60-18.90001"
    assert RunConfig(output=str(tmp_path / "new"), search={"aoi": POINT}).search.aoi == SEVEN + "1"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("suffix", "name_column", "id_column", "ids"),
    [
        ("parquet", "glac_name", "glac_id", ["G170100E43500S", "G170200E43500S"]),
        ("shp", "name", "sgi-id", ["B36-26", "B36-27"]),
        ("gpkg", "name", "sgi-id", ["B36-26", "B36-27"]),
        ("geojson", "Name", "SGI", ["B36/26", "B36/27"]),
        ("gpkg", "NOMBRE", "COD_GLA", ["CL111421022", "CL111421022@"]),
        ("shp", "GLC_NAME", "GLC_ID", ["5O193A0123", "5O193A0124"]),
        ("geojson", "name", "rgiid", ["RGI50-11.B4312n-1", "RGI50-11.B4312n-0"]),
    ],
)
def test_the_advised_id_is_accepted(tmp_path: Path, suffix: str, name_column: str, id_column: str, ids: Any) -> None:
    outlines = table(square(1), square(0.9, 5), **{name_column: ["Test*", "Test*"], id_column: ids})
    path = str(tmp_path / f"ice.{suffix}")
    outlines.to_parquet(path) if suffix == "parquet" else outlines.to_file(path)
    assert refuse("Test", path).fix.endswith(f"such as {ids[0]}")
    assert list_ids(outlines).tolist() == ids
    for text, shape in zip(ids, outlines.geometry, strict=True):
        assert resolve_aoi(read_aoi(text), path).bounds == pytest.approx(shape.bounds)
    saved = RunConfig(search={"aoi": ids[1], "outlines": path}).search.aoi
    assert saved == ids[1] or saved["properties"] == {"glac_name": "Test*", id_column: ids[1]}
    assert refuse(ids[0] + "' OR '1'='1", path)


def test_any_other_id_selects_its_glacier() -> None:
    outlines = table(square(1), square(1, 5), breID=[2297, 2298], Id=[0, 0], GLIMSId=[None, "G2"], NOMBRE=["S/N"] * 2)
    assert resolve_aoi(read_aoi("2297"), outlines).equals(outlines.geometry[0])
    assert choose_glacier("2298", outlines).id == choose_glacier("g2", outlines).id == "G2"
    assert "several" in refuse("0", outlines).rule
    assert list_names(outlines).tolist() == ["", ""]


def test_surveys_of_one_id_are_one_glacier(tmp_path: Path) -> None:
    surveys = {"glac_id": "G1", "glac_name": ["None", "Test", "None"], "src_date": ["1850", "2003", "2016"]}
    outlines = table(square(2), square(1), square(1, 0.8), line_type=["glac_bound"] * 3, **surveys)
    outlines.to_file(tmp_path / "glims_polygons.shp")
    table(shapely.Point(POINT), glac_id=["G1"], glac_name=["Test"]).to_file(tmp_path / "glims_points.shp")
    for aoi in ("Test", "G1", POINT):
        glacier = choose_glacier(aoi, tmp_path)
        assert glacier.title == "Test (G1)"
        assert glacier.outline.bounds == pytest.approx(outlines.total_bounds)
    assert refuse("None", tmp_path)


def test_debris_and_centre_lines_are_no_rivals(tmp_path: Path) -> None:
    layers = {"glaciers": square(2), "debriscover": square(1), "centerlines": shapely.LineString([POINT, (170.1, -43)])}
    for name, shape in layers.items():
        table(shape, name=["Testgletscher"], **{"sgi-id": ["B36-99"]}).to_file(tmp_path / f"SGI_2016_{name}.shp")
    for aoi in ("Test", "B36-99", POINT):
        assert resolve_aoi(aoi, tmp_path).equals(layers["glaciers"])


@pytest.mark.parametrize(
    ("typed", "name"),
    [
        ("Grey", "Grey + Dickson"),
        ("Cono", "Upsala + Cono"),
        ("Etonbreen", "Etonbreen: Austfonna"),
        ("Etonbreen: Austfonna", "Etonbreen: Austfonna"),
        ("Dalmore/Roslin", "Dalmore/Roslin"),
        ("Saint Sorlin", "FR4N01162B09+154D03 de Saint Sorlin"),
    ],
)
def test_joined_names_are_found(typed: str, name: str) -> None:
    assert choose_glacier(typed, table(square(1), Name=[name])).area_km2 == pytest.approx(1, rel=0.01)


@pytest.mark.slow
def test_the_table_is_consistent() -> None:
    rows = known.read_known()
    for row in rows:
        assert 1 <= row.region <= 19, row.name
        assert row.kind in ("glacier", "outlet", "ice cap"), row.name
        assert (row.box is None) == (row.kind == "glacier"), row.name
        assert row.box is None or resolve_aoi(row.box).intersects(row.point), row.name
        assert row.rgi6_id[6:8] in ("", f"{row.region:02}"), row.name
        for spelling in (row.name, *row.spellings):
            assert is_glacier_name(read_aoi(spelling)), spelling
            assert row in known.find_known(spelling), spelling
    ids = Counter(row.rgi6_id for row in rows if row.rgi6_id and row.box is None)
    assert max(ids.values()) == 1, ids.most_common(3)


def list_real_outlines(data: Path) -> list[Path]:
    inventories = [path for path in sorted(data.glob("outlines/rgi*/*")) if path.suffix in (".shp", ".gpkg")]
    return [
        *(path for path in inventories if "7c" not in path.name),
        *data.glob("imagery/rhone_as_published/outlines/*.shp"),
        *sorted(data.glob("imagery/swiss_s2_*/outline.geojson")),
    ]


HALVED = {"East Rongbuk Glacier"}
"""The inventory gives these names to several large outlines, so they are listed."""
DIVIDED = {"Unterer Grindelwaldgletscher", "Vadret da Tschierva"}
"""The Swiss inventory has each of these in pieces, of which none may be taken for the whole."""


@pytest.mark.long
def test_every_name_finds_its_real_outline(data: Path) -> None:
    wrong, count = [], 0
    for path in list_real_outlines(data):
        outlines = gpd.read_file(path)
        for row in known.read_known():
            beneath = outlines.iloc[outlines.sindex.query(row.point, predicate="intersects")]
            if row.box is not None or beneath.empty:
                continue
            expected = list_ids(beneath).iloc[0]
            if expected.startswith("RGI60") and row.rgi6_id not in ("", expected):
                wrong.append(f"the point of {row.name} is on {expected}")
            for name in (row.name, *row.spellings):
                count += 1
                if row.name in DIVIDED and expected.startswith("RGI50"):
                    assert refuse(name, path)
                    continue
                try:
                    glacier = find_glaciers(name, path)[0] if row.name in HALVED else choose_glacier(name, path)
                except SearchError as error:
                    wrong.append(str(error))
                else:
                    wrong += [f"{name} is {glacier}"] if glacier.id != expected else []
    assert not wrong, "\n".join(wrong)
    assert count > 80
