"""Means of dh/dt by glacier and band: sums, voids, correlated errors, and what is read."""

import dask.array as da
import geopandas as gpd
import numpy as np
import pytest
import shapely
from scipy import ndimage

import ogive as og
from ogive import elevation
from ogive.errors import MaskError, ParameterError
from support.dem_stacks import box, make_stack

GLACIER = box(0, 0, 40, 10)
AREA_KM2 = 400 * 30**2 / 0.9996**2 / 1e6


def make_rates(dhdt, error=0.1, **maps):
    """A trend whose elevation rises by 10 m with each row."""
    heights = np.broadcast_to(1005.0 + 10 * np.arange(dhdt.shape[0])[:, None], dhdt.shape)
    rates = make_stack([0], heights[None], dhdt=dhdt, dhdt_error=np.broadcast_to(error, dhdt.shape), **maps)
    rates["dhdt"].attrs = rates["dhdt_error"].attrs = {"units": "m/yr", "grid_mapping": "mapping"}
    return rates.isel(time=0, drop=True)


def sloping():
    """Rates of -4, -3, -2 and -1 m/yr in four bands of 100 m."""
    return np.repeat(np.arange(-4.0, 0), 10)[:, None] * np.ones(20)


def straight():
    """The same means, on a straight line."""
    return (-4.45 + 0.1 * np.arange(40))[:, None] * np.ones(20)


def test_volume_and_mass_follow_from_the_mean():
    (row,) = elevation.mean_change(make_rates(sloping()), {"A": GLACIER}).itertuples()
    assert (row.name, row.cover) == ("A", 1.0)
    assert (row.area, row.dhdt, row.dhdt_error) == pytest.approx((AREA_KM2, -2.5, 0.1))
    assert row.volume_change == pytest.approx(-2.5 * AREA_KM2 / 1000)
    assert row.mass_change == pytest.approx(-2.5 * AREA_KM2 * 1e6 * 850 / 1e12)
    assert row.specific_mass_change_error == pytest.approx(np.hypot(0.1 * 0.85, 2.5 * 0.06))
    assert "no stable ground" in row.note
    ice = elevation.mean_change(make_rates(sloping()), GLACIER, density=900, density_error=0)
    assert ice["mass_change_error"][0] == pytest.approx(0.9 * ice["volume_change_error"][0])


def test_voids_take_the_mean_of_their_band_and_are_reported():
    dhdt = straight()
    dhdt[:10, :8] = dhdt[20:30] = np.nan
    bands = elevation.mean_change(make_rates(dhdt), GLACIER, band=100)
    assert bands["band_low"].tolist() == [1000, 1100, 1200, 1300]
    np.testing.assert_allclose(bands["dhdt"], [-4, -3, -2, -1])
    np.testing.assert_allclose(bands["cover"], [0.2, 1, 0, 1])
    assert "80 % is filled with the mean of its elevation band" in bands["note"][0]
    assert "100 % is filled from other elevation bands" in bands["note"][2]
    assert bands["dhdt_error"][2] > 5 * bands["dhdt_error"][1]
    whole = elevation.mean_change(make_rates(dhdt), GLACIER)
    assert whole["volume_change"][0] == pytest.approx(bands["volume_change"].sum())


def test_a_missing_tongue_widens_the_error_enough():
    dhdt = sloping()
    dhdt[:20] = np.nan
    (row,) = elevation.mean_change(make_rates(dhdt), GLACIER).itertuples()
    assert abs(row.dhdt + 2.5) < 0.5  # the last band alone would be off by 0.75
    assert abs(row.dhdt + 1.75) < 2 * row.dhdt_error  # if the tongue thins no faster than the last band


@pytest.mark.parametrize("band", [None, 10, 1000])
def test_a_few_cells_at_the_rim_of_a_void_count_only_for_themselves(band):
    truth = straight()
    truth[12, :2] = 5.0
    dhdt = np.where((np.arange(40) >= 15)[:, None] | (truth > 0), truth, np.nan)
    table = elevation.mean_change(make_rates(dhdt), box(0, 0, 40, 20), band=band)
    assert np.average(table["dhdt"], weights=table["area"]) == pytest.approx(truth.mean())
    measured = np.average(table["dhdt_measured"].fillna(0), weights=table["area"] * table["cover"])
    assert measured == pytest.approx(np.nanmean(dhdt))


def test_a_tiny_band_weighs_little_even_if_it_is_all_measured():
    dhdt = np.full((40, 20), -1.0)
    dhdt[:10], dhdt[10:15] = np.nan, 3.0
    outline = box(0, 0, 10, 20) | box(14, 0, 15, 1) | box(15, 0, 40, 20)
    assert elevation.mean_change(make_rates(dhdt), outline)["dhdt"].item() == pytest.approx(-1, abs=0.1)


@pytest.mark.slow
def test_no_mean_where_most_of_the_height_range_is_unmeasured():
    dhdt, outline = straight(), box(0, 0, 30, 2) | box(30, 0, 40, 20)
    dhdt[:30] = np.nan
    (row,) = elevation.mean_change(make_rates(dhdt), outline).itertuples()
    assert np.isnan([row.dhdt, row.dhdt_error, row.mass_change]).all()
    assert (row.cover, row.dhdt_measured) == pytest.approx((200 / 260, -1))
    assert "25 % of the height range is measured" in row.note
    bands = elevation.mean_change(make_rates(dhdt), outline, band=100)
    np.testing.assert_allclose(bands["dhdt"], [np.nan, np.nan, np.nan, -1])
    (row,) = elevation.mean_change(make_rates(straight()), box(-80, 0, 40, 10)).itertuples()
    assert np.isnan(row.dhdt)
    assert "height range is unknown" in row.note


def test_an_evenly_sparse_map_keeps_its_mean():
    rates = make_rates(np.where(np.arange(20) == 0, straight(), np.nan))
    assert elevation.mean_change(rates, GLACIER, min_cover=0.05)["dhdt"].item() == pytest.approx(-2.5)


@pytest.mark.slow
@pytest.mark.parametrize(("years", "peak"), [([0, 20], -18.0), ([0, 90], -4.0), ([0, 5], 25.0)])
def test_a_change_too_large_to_believe_stays_within_the_error(years, peak, caplog):
    rate = peak * np.sin(np.linspace(0, np.pi, 120)) ** 2 * np.ones((20, 1))
    dems, outline = make_stack(years, [1010 + rate * (year - years[1] / 2) for year in years]), box(0, 0, 20, 120)
    rates = elevation.trend(dems, errors=1.0).drop_vars("lowest_elevation")  # all in one band
    (row,) = elevation.mean_change(rates, outline).itertuples()
    assert 0.5 * row.dhdt_error < abs(row.dhdt - rate.mean()) < row.dhdt_error
    assert float(row.note.split("with it the mean is ")[1].split()[0]) == pytest.approx(rate.mean(), rel=0.005)
    assert "may bias the mean" in caplog.text
    (row,) = elevation.mean_change(elevation.trend(dems, errors=1.0, max_rate=30), outline).itertuples()
    assert (row.cover, row.dhdt) == pytest.approx((1, rate.mean()), rel=1e-4)
    assert "rejected" not in row.note


@pytest.mark.slow
def test_max_rate_recovers_deep_thinning_between_steep_walls():
    loss = np.clip(20.0 * (30 - abs(np.arange(80) - 40)), 0, 300) * np.ones((80, 1))
    dems, is_floor = make_stack([0, 20], [1000 + loss, 1000 + 0 * loss]), loss == 300
    np.testing.assert_allclose(elevation.trend(dems, errors=1.0)["dhdt_rejected"].values[is_floor], -15)
    np.testing.assert_allclose(elevation.trend(dems, errors=1.0, max_rate=30)["dhdt"].values[is_floor], -15)


@pytest.mark.slow
def test_a_cloud_with_an_edge_does_not_widen_the_error():
    heights = np.full((2, 60, 60), 1010.0)
    heights[1] -= 10
    heights[1, 20:40, 20:40] += 500
    rates = elevation.trend(make_stack([0, 10], heights), errors=1.0).compute()
    assert rates["dhdt_rejected"].isnull().all()
    (row,) = elevation.mean_change(rates, box(0, 0, 60, 60)).itertuples()
    assert row.cover < 0.9
    assert (row.dhdt, row.dhdt_error) == pytest.approx((-1, 2**0.5 / 10), rel=0.01)


@pytest.mark.slow
@pytest.mark.parametrize("band", [None, 100])
def test_outlines_with_too_little_data_get_a_reason_and_no_number(band):
    dhdt = sloping()
    dhdt[2:, 10:] = np.nan
    outlines = {"sparse": box(0, 10, 40, 20), "away": box(0, 50, 9, 60), "tiny": box(1, 1, 1.2, 1.2)}
    table = elevation.mean_change(make_rates(dhdt), outlines | {"half": box(0, -10, 40, 10)}, band=band)
    notes = table.groupby("name")["note"].first()
    assert table.loc[table["name"] != "half", ["dhdt", "mass_change"]].isna().all(axis=None)
    assert "5 % is measured" in notes["sparse"]
    assert "100 % of the outline is beyond the map" in notes["away"]
    assert "the centre of no cell" in notes["tiny"]
    assert "50 % of the outline is beyond the map" in notes["half"]
    assert table.loc[table["name"] == "half", "area"].sum() == pytest.approx(2 * AREA_KM2)


def test_only_chunks_under_the_outlines_are_read():
    read = []

    def rate(block_id=None):
        read.append(block_id)
        return np.full((500, 500), -1.0)

    dhdt = da.map_blocks(rate, chunks=((500,) * 4,) * 2, meta=np.empty((0, 0)))
    rates = make_rates(np.broadcast_to(0.0, (2000, 2000)))
    rates["dhdt"] = rates["dhdt"].copy(data=dhdt)
    table = elevation.mean_change(rates, box(1010, 10, 1040, 40))
    assert set(read) == {(2, 0)}
    assert (table["dhdt"][0], table["area"][0]) == pytest.approx((-1.0, AREA_KM2 * 900 / 400), rel=1e-4)


@pytest.mark.long
@pytest.mark.parametrize("long_fraction", [0.0, 0.4])
def test_errors_of_means_cover_noise_with_a_long_range(long_fraction):
    rng, size = np.random.default_rng(3), 800
    smooth = ndimage.gaussian_filter(rng.standard_normal((size, size)), 10, mode="wrap")
    noise = (
        np.sqrt(1 - long_fraction) * rng.standard_normal((size, size)) + np.sqrt(long_fraction) * smooth / smooth.std()
    )
    corners = [(y, x) for y in range(0, size, 80) for x in range(0, size, 80)]
    is_stable = (np.arange(size) % 80 >= 50)[:, None] | (np.arange(size) % 80 >= 50)
    blunders = 50 * (is_stable & (rng.random((size, size)) < 0.01))
    rates = make_rates(0.2 * (noise + blunders) - 1.0 * ~is_stable, 0.2, stable=is_stable)
    table = elevation.mean_change(rates, {str(k): box(y, x, y + 50, x + 50) for k, (y, x) in enumerate(corners)})
    scores = (table["dhdt"] + 1) / table["dhdt_error"]
    assert np.mean(np.abs(scores) < 1.96) >= 0.9
    assert scores.std() > 0.5  # at most twice as wide as need be
    assert (table["note"] == "").all()


@pytest.mark.slow
def test_the_error_of_a_dems_offset_does_not_average_out(tmp_path):
    heights = np.random.default_rng(0).normal(1000, 1, (2, 100, 100))
    dems = make_stack([0, 10], heights, stable=np.mgrid[:100, :100][1] >= 50)
    rates = elevation.trend(dems.assign_coords(shift_z_error=("time", [0.0, 0.5])))
    store = og.write(rates, tmp_path / "dhdt.zarr", progress=False)
    lazy, stored = (elevation.mean_change(source, box(0, 0, 100, 50)) for source in (rates, store))
    assert 0.05 < lazy["dhdt_error"][0] == stored["dhdt_error"][0] < 0.06


def test_bad_input_is_refused():
    rates = make_rates(sloping())
    with pytest.raises(ParameterError, match="dhdt_error"):
        elevation.mean_change(rates.drop_vars("dhdt_error"), GLACIER)
    with pytest.raises(ParameterError, match="m/yr"):
        elevation.mean_change(rates.assign(dhdt=rates["dhdt"].assign_attrs(units="m")), GLACIER)
    for options in ({"band": 0}, {"density": 0.85}, {"min_cover": 20}):
        with pytest.raises(ParameterError, match=next(iter(options))):
            elevation.mean_change(rates, GLACIER, **options)
    with pytest.raises(MaskError, match="polygons"):
        elevation.mean_change(rates, shapely.LineString(GLACIER.exterior.coords[:2]))
    with pytest.raises(MaskError, match="on the map"):
        elevation.mean_change(rates, box(100, 100, 110, 110))


@pytest.mark.slow
def test_a_mask_a_file_and_a_south_up_map_give_the_same(tmp_path):
    rates = make_rates(sloping())
    gpd.GeoSeries([GLACIER], crs=32632).to_crs(4326).to_file(tmp_path / "ice.gpkg")
    mask = og.masks.outlines(GLACIER, rates)
    for maps, outlines in ((rates, mask), (rates, tmp_path / "ice.gpkg"), (rates.sortby("y"), GLACIER)):
        (row,) = elevation.mean_change(maps, outlines).itertuples()
        assert (row.area, row.dhdt) == pytest.approx((AREA_KM2, -2.5))
