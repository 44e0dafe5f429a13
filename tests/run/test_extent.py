"""The speed of a run is that of the glacier that was meant, as it is today."""

from unittest import mock

import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import shapely
import xarray as xr
from odc.geo.geobox import GeoBox
from scipy import ndimage

import ogive as og
from ogive import flags
from ogive.errors import MaskError
from ogive.run import summary
from ogive.run._steps.extent import ice_mask, ice_outlines
from ogive.run.config import RunConfig
from support.runs import answer_only, plain_report
from support.valley import LEFT, TEXTURE, TOP, Valley, write

PIXELS = GeoBox.from_bbox((LEFT, TOP - 2400, LEFT + 2400, TOP), "EPSG:32632", resolution=10)


def box(left, top, right, bottom):
    """A box whose sides are given in pixels."""
    return shapely.box(LEFT + 10 * left, TOP - 10 * bottom, LEFT + 10 * right, TOP - 10 * top)


def save(path, *shapes, **columns):
    gpd.GeoDataFrame(columns, geometry=list(shapes), crs=32632).to_crs(4326).to_file(
        path, driver={".kml": "KML"}.get(path.suffix)
    )
    return path


@pytest.fixture(scope="module")
def fjord(tmp_path_factory):
    """Ice flows south at 365 m/yr down to row 144. Below it, melange drifts four times as fast."""
    folder = tmp_path_factory.mktemp("fjord")
    for day in (0, 20):
        image = TEXTURE[:240, :240].copy()
        image[16:144, 80:160] = np.roll(TEXTURE, day // 10, 0)[16:144, 280:360]
        image[144:, 80:160] = np.roll(TEXTURE, 4 * day // 10, 0)[300:396, 380:460]
        write(
            folder / f"images/202204{day + 1:02}.tif",
            image + np.random.default_rng(day).normal(0, 60, (240, 240)),
            PIXELS,
        )
    save(folder / "rgi.gpkg", box(80, 16, 160, 208), RGIId=["RGI60-07.00001"], TermType=[1], BgnDate=["20079999"])
    save(folder / "sea.gpkg", box(80, 144, 160, 240))
    return folder


def measure(folder, area, output, *, check_errors=False, **settings):
    settings.setdefault("kernel", {"max_shift": 32})
    with mock.patch.object(summary, "write", plain_report) if check_errors else answer_only():
        return og.measure(area, source=folder / "images", output=output, invert=None, progress=False, **settings)


def read_speeds(result):
    speed = result.tables["Speed"].iloc[0]
    return speed["v"], pd.read_csv(result.report.parent / "glaciers.csv")["v"].item(), speed["v_fastest"]


@pytest.mark.long
def test_a_calving_glacier_is_in_doubt_until_the_advice_is_followed(fjord, tmp_path):
    before = measure(fjord, "RGI60-07.00001", tmp_path, outlines=fjord / "rgi.gpkg")
    assert read_speeds(before)[0] > 600
    assert "ends in the sea, and drifting ice inside its outline of 2007" in before.summary["Take care"]
    assert "stable.water" in before.summary["Take care"]
    for overwrite in (False, True):
        settings = {"outlines": fjord / "rgi.gpkg", "stable": {"water": fjord / "sea.gpkg"}, "overwrite": overwrite}
        result = measure(fjord, "RGI60-07.00001", tmp_path, check_errors=overwrite, **settings)
        assert read_speeds(result) == pytest.approx((365, 365, 365), rel=0.1)
        assert result.tables["Speed"]["area"].item() == pytest.approx(1.024e6, rel=0.01)
        assert "0.51 km² lie in stable.water" in result.notes["Ice"]
        assert "Calving front" not in result.notes
        for source in (result.open_map(), result.open_velocity()):
            assert og.areas.table(source, fjord / "rgi.gpkg")["v"].item() == pytest.approx(365, rel=0.1)
    assert "ends in the sea" not in result.summary["Take care"]
    assert not result.open_map()["glacier"].sel(y=slice(TOP - 1480, None)).any()


@pytest.mark.slow
def test_named_water_is_not_the_fastest_ice_of_a_run_without_outlines(fjord, tmp_path):
    result = measure(fjord, None, tmp_path, stable={"water": fjord / "sea.gpkg"})
    assert result.tables["Speed"]["v_fastest"].item() < 1000, "the melange has 1460, and one row of cells is mixed"
    assert "Calving front" not in result.notes


@pytest.mark.slow
def test_what_lies_beyond_a_front_is_no_ice(fjord, tmp_path):
    front = shapely.LineString([(LEFT + 700, TOP - 1440), (LEFT + 1700, TOP - 1440)])
    centreline = shapely.LineString([(LEFT + 1200, TOP - 300), (LEFT + 1200, TOP - 2400)])
    structure = {
        "fronts": save(tmp_path / "fronts.gpkg", front, front, date=["2022-04-01", "2022-04-21"]),
        "centreline": save(tmp_path / "line.gpkg", centreline),
    }
    result = measure(fjord, "RGI60-07.00001", tmp_path / "out", outlines=fjord / "rgi.gpkg", structure=structure)
    assert read_speeds(result)[:2] == pytest.approx((365, 365), rel=0.15)
    assert result.tables["Speed"]["area"].item() == pytest.approx(1.024e6, rel=0.01)
    assert result.tables["Speed"]["cover"].item() > 0.9
    assert "0.51 km² lie beyond the front" in result.notes["Ice"]
    assert "Calving front" not in result.notes


@pytest.mark.parametrize(("rows", "is_water"), [(slice(18, 30), True), (slice(0, 10), False), (slice(10, 16), False)])
def test_random_matches_are_water_only_where_the_ice_ends(fjord, rows, is_water):
    flag = np.zeros((30, 30), np.uint16)
    flag[rows, 10:20] = flags.RANDOM_MATCHES
    flag[rows, 12] = flags.TOO_FEW_PAIRS
    layers = {"flag": flag, "vx": np.where(flag, np.nan, 0.0), "vy": np.where(flag, np.nan, -365.0)}
    mean = xr.Dataset({k: (("y", "x"), v) for k, v in layers.items()}, og.grid.georeference(PIXELS.zoom_out(8)))
    config = RunConfig(stable={"ice": str(fjord / "rgi.gpkg")})
    assert ice_mask(config, mean).sum() == (160 if is_water else 240)
    assert ice_outlines(config, mean).area.sum() == pytest.approx(6400 * (160 if is_water else 240), rel=1e-3)


@pytest.mark.long
@pytest.mark.parametrize("area", ["file", "Testferner"])
def test_a_download_of_glims_gives_the_glacier_of_the_nearest_survey(tmp_path, area):
    valley = Valley(tmp_path, [(60, 40, 200.0), (130, 20, 50.0)], (96, 240), power=20)
    valley.images(0, 30)
    shapes = box(40, 0, 160, 96), box(55, 0, 105, 96), box(60, 0, 100, 40), box(60, 40, 100, 96), box(130, 0, 150, 96)
    columns = {"glac_id": ["G1"] * 4 + ["G2"], "glac_name": ["Testferner"] * 4 + ["None"], "line_type": "glac_bound"}
    dates = [f"{year}-09-01T00:00:00" for year in (1850, 2003, 2016, 2016, 2016)]
    path = save(tmp_path / "glims_polygons.shp", *shapes, src_date=dates, **columns)
    result = measure(tmp_path, path if area == "file" else area, tmp_path / "out", outlines=path)
    listed = pd.read_csv(tmp_path / "out/glaciers.csv")
    assert listed["id"].tolist() == ["G1", "G2"][: 1 + (area == "file")]
    assert (listed["outline_year"] == 2016).all()
    assert listed["v"][0] == pytest.approx(190, rel=0.1)
    assert "from 2016, which is closer in time to the images than 2 other versions (1850, 2003)" in result.notes["Ice"]


@pytest.mark.long
def test_a_pin_beside_the_outline_changes_nothing(tmp_path):
    valley = Valley(tmp_path, [(60, 40, 200.0)], (96, 240), power=20)
    valley.images(0, 30)
    outline, pin = box(60, 0, 100, 96), box(60, 0, 100, 96).centroid
    plain = measure(tmp_path, None, tmp_path / "plain", ice=save(tmp_path / "plain.kml", outline, Name=["Ferner"]))
    site = save(tmp_path / "site.kml", pin, outline, Name=["Camp", "Ferner"])
    result = measure(tmp_path, site, tmp_path / "out", ice=site, cube={"buffer": 3000})
    assert read_speeds(result) == pytest.approx(read_speeds(plain), rel=0.01)
    assert result.summary["Place"].startswith("Ferner, ")


def test_outlines_that_cannot_be_read_are_refused_before_the_matching(fjord, tmp_path):
    (folder := tmp_path / "inventory").mkdir()
    save(folder / "a.gpkg", box(80, 16, 160, 208))
    (folder / "b.gpkg").write_text("cut short")
    with mock.patch("ogive.run._run.write_store") as match, pytest.raises(MaskError, match=r"b\.gpkg"):
        measure(fjord, None, tmp_path / "out", outlines=folder)
    assert not match.called
    assert not (tmp_path / "out").exists()


@pytest.mark.long
def test_ice_without_any_rock_runs_with_its_outline_as_without_it(tmp_path):
    for day in (0, 30, 60):
        image = ndimage.shift(TEXTURE[:240, :240], (0, 200 * day / 3650), mode="grid-wrap")
        write(tmp_path / f"images/{pd.Timestamp('2021-07-01') + pd.Timedelta(days=day):%Y%m%d}.tif", image, PIXELS)
    cap = save(tmp_path / "cap.gpkg", box(-900, -900, 900, 900))
    outlined, plain = (measure(tmp_path, None, tmp_path / str(k), ice=ice) for k, ice in enumerate([cap, None]))
    assert outlined.tables["Speed"]["v"].item() == pytest.approx(
        float(plain.open_map()["v"].compute().median()), rel=0.02
    )
    assert outlined.tables["Speed"]["v"].item() == pytest.approx(200, rel=0.05)
    assert "the pairs have no stable ground" in outlined.summary["Take care"]
