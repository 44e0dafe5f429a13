"""The synthetic range: its truth, its files, and that the images show that truth."""

import itertools
from dataclasses import replace
from pathlib import Path

import geopandas as gpd
import numpy as np
import pyproj
import pytest
import rasterio
import shapely
from scipy.integrate import solve_ivp

import ogive as og
from ogive.errors import ParameterError
from ogive.scenes.pathrow import query_pathrow
from ogive.testing.ranges import RangeSpec, make_range
from ogive.testing.ranges.flow import make_flows
from ogive.testing.ranges.ground import Ground
from ogive.testing.ranges.layout import lay_tracks, outline_grid
from ogive.testing.ranges.overpasses import plan_overpasses
from support.synthetic.lattice import make_lattice, tile_items

TINY = RangeSpec(glaciers=1, tiles=(1, 2), tile_size=1980, overlap=600, years=(2021,), overpasses=1, orbits=1)
TINY = replace(TINY, widths=(600, 600), lengths=(800, 800), sensors=("sentinel-2",), clouds=0)


@pytest.fixture(scope="module")
def small(tmp_path_factory):
    spec = RangeSpec.small(years=(2021,), overpasses=2, landsat_overpasses=2, clouds=0.0, tilt=5.0)
    return make_range(tmp_path_factory.mktemp("range"), spec)


def transform(source, target, x, y):
    return pyproj.Transformer.from_crs(source, target, always_xy=True).transform(x, y)


@pytest.mark.long
def test_full_range_has_thirty_glaciers_apart_and_across_the_borders():
    spec = RangeSpec()
    flows = make_flows(spec)
    medians = sorted(np.median(flow.sample_speeds(200)) for flow in flows)
    np.testing.assert_allclose(medians, np.geomspace(8, 1500, 30))
    assert min(a.outline.distance(b.outline) for a, b in itertools.combinations(flows, 2)) >= 500
    assert any(flow.outline.bounds[0] < 0 < flow.outline.bounds[2] for flow in flows)
    frames = lay_tracks(spec)[0].frames
    assert [frame.grid.crs.epsg for frame in frames] == [32632, 32633] * 2
    for frame in frames:
        assert frame.grid.affine.c % 60 == frame.grid.affine.f % 60 == 0
        assert any(outline_grid(frame.grid, spec.local_crs).overlaps(flow.outline) for flow in flows)


def test_overpasses_keep_the_repeat_cycles_and_have_a_short_pair_every_summer():
    overpasses = plan_overpasses(RangeSpec())
    for number, cycle, count in ((22, 5, 5), (65, 5, 5), (192, 8, 3), (193, 8, 3)):
        days = np.array([o.time for o in overpasses if o.track.number == number], "datetime64[D]").astype(int)
        assert not (np.diff(days) % cycle).any()
        assert np.isin(np.diff(days.reshape(3, count)).min(axis=1), (cycle, 2 * cycle)).all()
    assert 0.2 < np.mean([o.cover > 0 for o in overpasses]) < 0.6


@pytest.mark.slow
def test_texture_follows_the_integrated_velocity_and_is_renewed():
    (flow,) = flows = make_flows(replace(TINY, speeds=(100, 100)))
    ground = Ground(TINY, flows)
    start = np.stack(np.meshgrid(*(centre + np.arange(-100, 100, 4.0) for centre in flow.centre)))

    def correlate(years, travel):
        path = solve_ivp(
            lambda _, at: np.ravel(flow.velocity(*at.reshape(2, -1))), (0, travel), start.ravel(), rtol=1e-9
        )
        views = ((start, 0.4), (path.y[:, -1].reshape(start.shape), 0.4 + years))
        looks = [ground.look(*at, sensor="sentinel-2", years=t, parallax=np.zeros(2))[0].ravel() for at, t in views]
        return np.corrcoef(*looks)[0, 1]

    # Weights of the two patterns turn by 90 degrees in 100 m.
    assert correlate(0.2, 0.2) == pytest.approx(np.cos(np.pi / 2 * 0.2), abs=0.02)
    assert correlate(0.2, 0.0) < 0.7
    assert abs(correlate(2.0, 2.0)) < 0.25


@pytest.mark.long
@pytest.mark.parametrize("crs", [32718, 32719, 3031])
def test_velocity_is_turned_by_the_convergence_and_keeps_its_length(small, crs):
    lon, lat = transform(small.spec.local_crs, 4326, *np.transpose([flow.centre for flow in small.flows]))
    local, turned = (
        np.dot([1, 1j], small.velocity(*transform(4326, to, lon, lat), to)) for to in (small.spec.local_crs, crs)
    )
    angles = [
        pyproj.Proj(to).get_factors(lon, lat).meridian_convergence for to in (small.spec.local_crs, f"EPSG:{crs}")
    ]
    assert (np.abs(local) > 9).all()
    np.testing.assert_allclose(turned, local * np.exp(1j * np.deg2rad(angles[1] - angles[0])), rtol=1e-5)
    assert small.velocity(0.0, 0.0, crs) == (0, 0)


@pytest.mark.long
def test_truth_is_that_of_the_written_outlines(small):
    outlines = gpd.read_file(small.outlines).to_crs(32719)
    truth = small.truth().set_index("id")
    for name, inner in zip(outlines["rgi_id"], outlines.buffer(-200), strict=True):
        left, bottom, right, top = inner.bounds
        x, y = np.meshgrid(np.arange(left, right, 7), np.arange(bottom, top, 7))
        speed = np.hypot(*small.velocity(x, y, 32719))[shapely.contains_xy(inner, x, y)]
        np.testing.assert_allclose(truth.loc[name], [speed.mean(), *np.percentile(speed, [50, 90])], rtol=3e-3)
    assert len(truth) == 6
    assert small.truth(margin=1000)["v_median"].isna().all()


@pytest.mark.long
def test_footprints_are_the_valid_pixels_of_the_files(small):
    items = og.search(small.glaciers, "2020/2021", source=small.source)
    assert len(items) == len(small.items) == 10
    shares = []
    for item in items:
        for asset in item.assets.values():
            with rasterio.open(asset.href) as file:
                assert list(file.transform)[:6] == asset.extra_fields["proj:transform"]
                footprint = gpd.GeoSeries([shapely.geometry.shape(item.geometry)], crs=4326).to_crs(file.crs)
                valid = file.read_masks(1) > 0
                assert valid.sum() * file.res[0] ** 2 == pytest.approx(footprint.area[0], rel=0.01)
                shares.append(valid.mean())
    assert min(shares) < 0.8 < max(shares) == 1


@pytest.mark.long
@pytest.mark.parametrize(("tile", "tracks"), [("18GYS", (22, 22)), ("19GBM", (22, 65)), ("232091", (232, 232))])
def test_matching_finds_flow_tilt_and_parallax(small, tile, tracks):
    first, second = ([o for o in small.overpasses if o.track.number == number][k] for k, number in enumerate(tracks))
    first, second = sorted((first, second), key=lambda overpass: overpass.time)
    days = [str(overpass.time)[:10].replace("-", "") for overpass in (first, second)]
    cube = og.open_cube([item for item in small.items for day in days if f"{tile}_{day}" in item.id])
    pairs = og.make_pairs(cube, days=(1, 30), same_orbit=False)
    matches = og.track(cube, pairs, og.Multipass()).compute().isel(mid_date=0)
    crs, local = cube.odc.crs.epsg, small.spec.local_crs
    x, y = np.meshgrid(matches.x, matches.y)
    east, north = transform(crs, local, x, y)
    years = (second.time - first.time) / np.timedelta64(365, "D")
    vx, vy = small.velocity(x, y, crs)
    turn = np.exp(-1j * np.deg2rad(pyproj.Proj(f"EPSG:{crs}").get_factors(*small.spec.centre).meridian_convergence))
    excess = (matches.vx.values - vx + 1j * (matches.vy.values - vy)) * years * turn
    tilt = np.dot([1, 1j], second.tilt - first.tilt)
    excess -= complex(*(second.shift - first.shift)) + tilt[0] * east + tilt[1] * north

    ice = shapely.union_all([flow.outline for flow in small.flows])
    rock = ~shapely.contains_xy(ice.buffer(300), east, north)
    assert np.std((tilt[0] * east + tilt[1] * north)[rock]) > 0.6
    assert np.nanmedian(np.abs(excess[rock])) < 0.3
    # Ice is drawn towards the satellite; at 44 degrees the track is turned by 11.7 degrees.
    per_depth = np.diff(np.tan(np.deg2rad([o.track.view_angle for o in (first, second)])))[0] * np.exp(-0.204j)
    # Chips average over the shear, and the renewal of the texture adds scatter: both most with Landsat's wide pixels.
    measured, share = 0, 0.1 if tile.isdigit() else 0.04
    for flow in small.flows:
        middle = shapely.contains_xy(flow.outline.buffer(-300), east, north) & np.isfinite(excess)
        if middle.sum() >= 5:
            measured += 1
            assert abs(excess[middle].mean() - per_depth * flow.depth) < 0.2 + share * flow.profile.max() * years
    assert measured >= 3


@pytest.mark.long
def test_overlapping_tiles_show_the_same_ground_and_clouds(tmp_path):
    # In one zone their pixels coincide.
    spec = replace(TINY, centre=(9.0, 47.0), clouds=1.0, overpasses=3, noise=0.0)
    items = list(make_range(tmp_path, spec).items)
    for west, east in zip(items[::2], items[1::2], strict=True):
        assert 0 < (east.datetime - west.datetime).total_seconds() < 10
        with rasterio.open(west.assets["nir"].href) as a, rasterio.open(east.assets["nir"].href) as b:
            step = round((b.bounds.left - a.bounds.left) / 10)
            assert 100 < step < 150
            np.testing.assert_allclose(a.read(1)[:, step:].astype(int), b.read(1)[:, :-step], atol=1)
    assert max(item.properties["eo:cloud_cover"] for item in items) > 5


@pytest.mark.slow
def test_files_are_reused_only_if_complete_and_of_the_same_specification(tmp_path):
    image = Path(make_range(tmp_path, TINY).items[0].assets["nir"].href)
    written, content = image.stat().st_mtime_ns, image.read_bytes()
    make_range(tmp_path, TINY)
    assert image.stat().st_mtime_ns == written
    image.unlink()
    make_range(tmp_path, TINY)
    assert image.read_bytes() == content
    make_range(tmp_path, replace(TINY, noise=0.01))
    assert image.read_bytes() != content


@pytest.mark.long
def test_range_across_180_degrees(tmp_path):
    world = make_range(tmp_path, replace(TINY, centre=(180.0, 66.0)))
    assert [item.properties["proj:code"] for item in world.items] == ["EPSG:32660", "EPSG:32601"]
    assert all(item.bbox[0] > 179 and item.bbox[2] < -179 for item in world.items)
    assert world.glaciers.geom_type.tolist() == ["MultiPolygon"]
    assert world.glaciers.to_crs(32601).area[0] == pytest.approx(world.flows[0].outline.area, rel=1e-3)


def test_ice_sheet_has_rock_in_one_tile_and_slow_ice_in_another():
    spec = RangeSpec.ice_sheet()
    (flow,), (shared, own) = make_flows(spec), lay_tracks(spec)
    assert (len(shared.frames), len(own.frames)) == (2, 1)
    tiles = [outline_grid(frame.grid, spec.local_crs) for frame in (*shared.frames, *own.frames)]
    assert [flow.outline.contains(tile) for tile in tiles] == [False, True, True]
    middle, east = (flow.velocity(np.linspace(*tile.bounds[::2]), np.zeros(50))[1] for tile in tiles[1:])
    assert (middle < -250).all()
    assert east.min() < -250
    assert np.mean(east > -3.5) > 0.4


@pytest.mark.parametrize(
    "change", [{"speeds": (0, 5)}, {"sensors": "landsat"}, {"tile_size": 1000}, {"years": ()}, {"glaciers": 9}]
)
def test_impossible_range_is_refused_before_anything_is_written(tmp_path, change):
    with pytest.raises(ParameterError, match=next(iter(change))):
        make_range(tmp_path / "range", replace(TINY, **change))
    assert not (tmp_path / "range").exists()


@pytest.mark.long
@pytest.mark.parametrize("corner", [(11.0, 47.0), (-73.0, -44.0), (179.0, 66.0)])
def test_lattice_has_real_tiles_and_separate_outlines_within_them(corner):
    items, outlines = make_lattice(6, glaciers=3000, scenes=31, corner=corner)
    assert len({item.id for item in items}) == 6 * 31
    assert {item.properties["sat:relative_orbit"] for item in items} == {22, 65}
    assert len({item.properties["proj:code"] for item in items}) == 2
    assert outlines["rgi_id"].nunique() == 3000
    assert outlines.is_valid.all()
    assert outlines.sindex.query(outlines.geometry, "intersects").shape == (2, 3000)
    names = {item.properties["s2:mgrs_tile"].zfill(5) for item in items}
    for outline in outlines.geometry[::500]:
        assert names & set(query_pathrow(*outline.exterior.coords[0])["name"])


def test_tile_items_lie_on_the_published_grid():
    (by_name,), (by_point,) = (tile_items(tile, ["2021-07-02"]) for tile in ("32TMS", (8.03, 46.5)))
    assert by_name.to_dict() == by_point.to_dict()
    assert by_name.assets["nir"].extra_fields["proj:transform"] == [10, 0, 399960, 0, -10, 5200020]
    assert by_name.assets["nir"].extra_fields["proj:shape"] == [10980, 10980]
    assert [tile_items(name, ["2021-07-02"])[0].id[4:9] for name in ("31TGL", "19DEE")] == ["31TGL", "19DEE"]
    with pytest.raises(ParameterError, match="tile"):
        tile_items("Mont Blanc", ["2021-07-02"])
