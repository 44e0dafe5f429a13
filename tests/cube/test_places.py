"""Places in every form give the same points, lines and polygons, to every function."""

import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import shapely
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox
from shapely import LineString, MultiLineString, Point, box

import ogive as og
from ogive import run
from ogive.cube._masks import rasterize
from ogive.cube.places import name_points, read_line, read_places, read_point
from ogive.elevation.gates import read_gates
from ogive.errors import MaskError, OgiveError, ParameterError
from ogive.products.regional.outlines import Outlines
from ogive.run._steps.areas import check_areas
from ogive.run._steps.extent import ice_outlines
from ogive.run._steps.records import list_inputs
from ogive.run.measure import make_config
from ogive.scenes.aoi import resolve_aoi

X, Y = 600_000, 5_000_000
GRID = GeoBox((20, 20), Affine(100, 0, X, 0, -100, Y + 2000), "EPSG:32632")
ANTARCTICA = GeoBox((50, 50), Affine(1e5, 0, -2.5e6, 0, -1e5, 2.5e6), "EPSG:3031")
ICE, STAKE = box(X + 500, Y + 500, X + 1500, Y + 1500), Point(X + 750, Y + 750)
GATE = LineString([(X + 950, Y + 200), (X + 950, Y + 1800)])


def eastward(grid=GRID):
    edges = pd.date_range("2020", periods=3, freq="YS").to_numpy("M8[ns]")
    values = {"vx": 80.0, "vy": 0.0, "vx_error": 1.0, "vy_error": 1.0, "flag": np.uint16(0)}
    maps = {name: (("time", "y", "x"), np.full((2, *grid.shape), value)) for name, value in values.items()}
    times = {"time": edges[:2], "time_bnds": (("time", "bnds"), [edges[:2], edges[1:]])}
    series = xr.Dataset(maps, times | og.grid.georeference(grid))
    return series.assign({name: series[name].assign_attrs(units="m/yr") for name in values.keys() - {"flag"}})


def frame(*shapes, **columns):
    return gpd.GeoDataFrame(columns, geometry=list(shapes), crs=32632)


@pytest.fixture
def project(tmp_path):
    for layer, shape in {"stakes": STAKE, "study area": GRID.extent.geom, "ice": ICE, "gates": GATE}.items():
        frame(shape, id=[layer]).to_file(tmp_path / "project.gpkg", layer=layer)
    return tmp_path / "project.gpkg"


@pytest.mark.slow
def test_layers_are_chosen_by_type(project, caplog):
    assert read_line(project, GRID).curve == GATE
    assert list(read_gates(project, GRID).geometry) == [GATE]
    assert name_points(project, GRID) == {"stakes": STAKE.coords[0]}
    assert read_line(frame(ICE, GATE, STAKE), GRID).curve == GATE
    assert not caplog.records


@pytest.mark.slow
@pytest.mark.parametrize(
    "square_km",
    [
        lambda source: og.masks.outlines(source, GRID).sum() / 100,
        lambda source: read_places(source, GRID).area.max() / 1e6,
        lambda source: og.aoi.project_area(resolve_aoi(source), GRID.crs).area / 1e6,
    ],
)
def test_a_layer_can_be_named_and_merging_is_announced(project, square_km, caplog):
    assert float(square_km(f"{project}|layername=ice")) == pytest.approx(1, rel=0.01)
    assert not caplog.records
    assert float(square_km(project)) == pytest.approx(4, rel=0.01)
    assert "study area, ice are merged" in caplog.text
    with pytest.raises(OgiveError, match=r"no layer 'rock'.*study area"):
        square_km(f"{project}|layername=rock")


@pytest.mark.slow
def test_a_region_takes_the_layer_of_ice_as_a_run_does(project):
    assert Outlines(project).table["area_km2"].tolist() == pytest.approx([1], rel=0.01)
    assert Outlines(f"{project}|layername=study area").table["area_km2"].tolist() == pytest.approx([4], rel=0.01)


@pytest.mark.slow
def test_a_run_file_names_layers(project):
    text = "search: {source: .}\nstable:\n  ice: project.gpkg|layername=ice\nareas:\n  gates: project.gpkg\n"
    (path := project.with_name("run.yaml")).write_text(text, encoding="utf-8")
    config = run.load(path)
    check_areas(config, eastward())
    assert list(ice_outlines(config, eastward()).geometry) == [ICE]
    assert list_inputs(config, ["stable"]) == {project.resolve()}
    np.testing.assert_allclose(og.areas.mean(eastward(), config.areas.sources()["gates"])["v_normal"], 80)


def test_coordinates_that_fit_both_ways_are_refused(tmp_path):
    area, point = box(-105, -77, -95, -74), Point(-100, -75)
    for read, place in [
        (read_places, area.bounds),
        (read_places, area.__geo_interface__),
        (og.masks.ice, area),
        (read_line, [(-100, -75), (-99, -75)]),
        (name_points, {"a": point}),
        (name_points, pd.DataFrame({"x": [-100], "y": [-75]})),
    ]:
        with pytest.raises(OgiveError, match="both as longitude"):
            read(place, ANTARCTICA)
    assert read_places(area, ANTARCTICA, crs=3031).geometry[0] == area
    assert og.masks.ice(area, ANTARCTICA, crs=4326).sel(x=-1.55e6, y=-2.5e5)
    (tmp_path / "a.geojson").write_text(shapely.to_geojson(point), encoding="utf-8")
    declared = {"a": gpd.GeoSeries([point], crs=4326)}
    for place in (tmp_path / "a.geojson", pd.DataFrame({"lon": [-100], "lat": [-75]}), declared):
        assert read_point(place, None, ANTARCTICA) == pytest.approx((-1_613_886, -284_572), abs=5)
    assert read_point(gpd.GeoSeries([point], crs=3031), None, ANTARCTICA) == (-100, -75)
    assert read_point(0, 0, ANTARCTICA) == (0, 0)


@pytest.mark.parametrize(
    "parts",
    [
        [[(5, 1), (5, 9)], [(5, 9), (5, 18)]],
        [[(5, 1), (5, 3)], [(5, 15), (5, 18)], [(6, 8), (6, 11)]],
        [[(5, 1), (5, 18)], [(7, 1), (7, 18)]],
        [[(5, 1), (5, 18)], [(5, 18), (7, 18)], [(7, 18), (7, 5)]],
    ],
    ids=["halves", "nunataks", "side by side", "bend"],
)
@pytest.mark.parametrize("step", [1, -1])
def test_a_gate_in_parts_has_one_direction(parts, step):
    first, *others = parts = [100 * np.array(part) + (X, Y) for part in parts]
    gate = MultiLineString([first, *(part[::step] for part in others)])
    expected = 80 * sum(part[1, 1] - part[0, 1] for part in parts) / gate.length
    np.testing.assert_allclose(og.areas.mean(eastward(), gate)["v_normal"], expected, rtol=1e-5)


@pytest.mark.slow
def test_a_gate_listed_twice_counts_once():
    thickness = xr.DataArray(np.full((20, 20), 100.0), og.grid.georeference(GRID), ("y", "x"), attrs={"units": "m"})
    once = og.elevation.discharge(eastward(), thickness, {"a": GATE})
    assert (once["discharge"] > 0).all()
    np.testing.assert_allclose(og.elevation.sum_gates(once, ["a", "a"])["discharge"], once["discharge"])
    for gates in ([GATE, GATE.reverse()], frame(GATE, GATE, name=["a", "b"]), MultiLineString([GATE, GATE])):
        total = og.elevation.sum_gates(og.elevation.discharge(eastward(), thickness, gates))
        np.testing.assert_allclose(total["discharge"], once["discharge"])


@pytest.mark.parametrize(
    "text",
    [
        "name,x,y\n01,600750,5000750",
        "Stakes 2020\nStake;Northing (km);Easting (km)\n01;5000,75;600,75\nTotal;5000,75;600,75",
        "name,lat,lon\n01,{lat},{lon}",
        "name,x,y,crs\n01,{x},{y},EPSG:3035",
        "name,x (EPSG:3035),y\n01,{x},{y}",
        "name,x,y,lon,lat\n01,{x},{y},{lon},{lat}",
        "name,x,y,lon,lat\n01,600750,5000750,{lon:.2f},{lat:.2f}",
    ],
)
def test_a_table_of_points(text, tmp_path):
    (lon, lat), (x, y) = (frame(STAKE).to_crs(crs).geometry[0].coords[0] for crs in (4326, 3035))
    (tmp_path / "a.csv").write_text(text.format(lon=lon, lat=lat, x=x, y=y), encoding="utf-8")
    assert name_points(tmp_path / "a.csv", GRID) == {"01": pytest.approx(STAKE.coords[0], abs=0.01)}


@pytest.mark.parametrize(
    ("text", "message"),
    [("a,b\n1,2", "x and y"), ("x,y\n1,", "two coordinates"), ("x,y,crs\n1,2,3031\n1,2,3413", "one coordinate system")],
)
def test_a_bad_table_is_refused(text, message, tmp_path):
    (tmp_path / "a.csv").write_text(text, encoding="utf-8")
    with pytest.raises(ParameterError, match=message):
        name_points(tmp_path / "a.csv", GRID)


@pytest.mark.parametrize("suffix", ["csv", "gpkg", "parquet"])
def test_exported_points_read_back(suffix, tmp_path):
    points = {"=a": STAKE.coords[0], "b": (X + 50, Y + 50)}
    assert name_points(og.export.to_points(eastward(), tmp_path / f"a.{suffix}", points), GRID) == points


@pytest.mark.slow
def test_tables_of_lines(tmp_path):
    line, path = og.flowline(eastward(), STAKE), tmp_path / "a.csv"
    line.to_csv(path)
    assert read_line(path, GRID).start_m == line["distance"][0] < 0
    xr.testing.assert_allclose(og.along(eastward(), path), og.along(eastward(), line))
    assert len(og.elevation.lay_gates(eastward(), path)) == 1
    table = pd.DataFrame({"gate": list("aabb"), "x": X, "y": Y + np.array([0, 100, 500, 800])})
    table.to_csv(path)
    in_run = make_config({"search": {"source": str(tmp_path)}, "areas": {"gates": table}}, "measure").areas.gates
    for gates in (path, in_run):
        assert read_gates(gates, GRID).set_index("name").length.to_dict() == {"a": 100, "b": 300}
    assert len(read_gates(table.assign(gate=["a", "", "b", ""]), GRID)) == 2
    with pytest.raises(MaskError, match="one for A"):
        read_gates(table.assign(gate=list("Aaaa")), GRID)
    pd.DataFrame({"WKT": [GATE.wkt], "name": "a"}).to_csv(path)
    assert read_places(path, GRID, crs=32632).geometry[0] == GATE


@pytest.mark.slow
@pytest.mark.parametrize("system", [3035, 4326])
def test_crs_applies_to_geojson_in_metres_only(system, tmp_path):
    (path := tmp_path / "a.geojson").write_text(shapely.to_geojson(frame(ICE).to_crs(system).geometry[0]), "utf-8")
    assert og.masks.ice(path, GRID, crs=3035).sum() == 100
    assert read_places(path, GRID, crs=3035).geometry[0].equals_exact(ICE, 0.01)
    if system == 3035:
        with pytest.raises(MaskError, match="crs="):
            read_places(path, GRID)


def test_a_box_may_cross_180_degrees():
    grid = GeoBox.from_bbox((-1e5, -1.3e6, 1e5, -1.1e6), 3031, resolution=1000)
    across, beyond = (read_places((178, -79.3, east, -78.8), grid).geometry[0] for east in (-178, 182))
    assert across == beyond
    assert int(og.masks.ice((178, -79.3, -178, -78.8), grid).sum()) == pytest.approx(across.area / 1e6, rel=0.01)
    world = GeoBox.from_bbox((-180, -90, 180, 90), 4326, resolution=1)
    assert og.masks.ice((178, 60, -178, 62), world).sum() == 8
    with pytest.raises(MaskError, match="west before east"):
        read_places((10.3, 45.1, 10.2, 45.2), GRID)


def test_a_line_may_leave_the_map():
    profile = og.along(eastward(), [(X - 250, Y + 950), (X + 2260, Y + 950)])
    np.testing.assert_array_equal(profile["v"][0], [np.nan] * 3 + [80] * 20 + [np.nan] * 3)
    with pytest.raises(ParameterError, match="must lie on the grid"):
        og.along(eastward(), [(X - 900, Y), (X - 100, Y)])


@pytest.mark.slow
@pytest.mark.parametrize("suffix", ["", "shp", "gpkg", "geojson"])
def test_rock_islands_of_glims_are_holes(suffix, tmp_path, monkeypatch):
    rock, lake = box(X + 600, Y + 600, X + 800, Y + 800), box(X, Y, X + 200, Y + 200)
    source = rows = frame(rock, ICE, lake, line_type=["intrnl_rock", "glac_bound", "pro_lake"], glac_id=["G1"] * 3)
    if suffix:
        rows.to_file(source := tmp_path / f"glims.{suffix}")
    assert og.masks.ice(source, GRID).sum() == 96
    assert not rasterize(source, GRID[-1:, :1]).any()
    assert read_places(source, GRID).area.tolist() == [960_000]
    monkeypatch.setattr("ogive.products.regional.outlines._BATCH_OUTLINES", 1)
    assert Outlines(source).table["area_km2"].tolist() == pytest.approx([0.96], rel=0.002)
    assert og.masks.outlines(rows.iloc[:1], GRID).sum() == 4
