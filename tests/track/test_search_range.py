"""Ice that leaves the search range is reported with a value that is enough; cloud and water are not."""

import re
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import distributed
import numpy as np
import pytest
import xarray as xr
from scipy import ndimage

import ogive as og
from ogive.kernels import NCC, Custom, Multipass
from ogive.store import search_warning
from ogive.store._append import append
from ogive.track._search_range import check
from support import buckets, long
from support.items import GRID, make_item
from support.spies import spy
from support.synthetic.readers import FakeReader

pytestmark = pytest.mark.slow

AREA = GRID.crop((320, 384))
DATES = {0: "2021-07-01", 10: "2021-07-11", 30: "2021-07-31"}
KERNEL = NCC(search=8, refine="quadric")
ICE = slice(96, 224)
"""Rows of a glacier that slides to the east as a plug."""


def surface(seed: int) -> np.ndarray:
    noise = np.random.default_rng(seed).standard_normal(AREA.shape)
    return 3000 + 1000 * ndimage.gaussian_filter(noise, 0.8, mode="wrap")


def sliding(rate: float) -> Callable[[int], np.ndarray]:
    """Rows of the glacier on a day, for a speed in px/day."""
    return lambda day: np.roll(surface(0)[ICE], round(rate * day), axis=1)


def scenes(ice: Callable[[int], np.ndarray], days: tuple[int, ...] = (0, 10)) -> tuple[xr.Dataset, FakeReader]:
    items = [make_item(day, DATES[day], AREA) for day in days]
    images = {item.id: surface(0) for item in items}
    for day, image in zip(days, images.values(), strict=True):
        image[ICE] = ice(day)
    left, top = AREA.affine.c, AREA.affine.f
    reader = FakeReader(
        lambda scene, y, x: images[scene][((top - y) // 10).astype(int), ((x - left) // 10).astype(int)]
    )
    return og.open_cube(items, "nir", loader=reader), reader


def tracked(cube: xr.Dataset, kernel: Any = KERNEL, **options: Any) -> xr.Dataset:
    return og.track(cube, og.make_pairs(cube, days=(1, 100)), kernel, **options)


def warnings_of(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [record.getMessage() for record in caplog.records if record.levelname == "WARNING"]


def advised(text: str | None) -> dict[str, int]:
    assert text is not None
    return {name: int(value) for name, value in re.findall(r"(\w+)=(\d+)", text.partition("Fix: ")[2])}


def test_a_plug_beyond_the_search_is_reported_and_the_advice_is_enough(tmp_path, caplog) -> None:
    cube, _ = scenes(sliding(1.2), (0, 10, 30))
    path = og.write(tracked(cube), tmp_path / "short.zarr", progress=False)
    text = search_warning(path)
    assert warnings_of(caplog) == [f"{path}: {text}"]
    assert text.startswith("search=8 is too short")
    assert "(4380 m/yr)" in text
    assert AREA.affine.f - 10 * ICE.stop < int(re.search(r"y=(\d+)", text)[1]) < AREA.affine.f - 10 * ICE.start
    assert 36 < advised(text)["search"] <= 2 * 36
    caplog.clear()
    path = og.write(tracked(cube, replace(KERNEL, **advised(text))), tmp_path / "enough.zarr", progress=False)
    assert not warnings_of(caplog)
    assert search_warning(path) is None
    np.testing.assert_allclose(og.open_velocity(path)["vx"][:, 16:24, 10:36], 4380, rtol=0.02)


def stripes(day: int) -> np.ndarray:
    """Swell: the same wavelength on both days, in another phase."""
    y, x = np.indices(AREA.shape)[:, ICE]
    return surface(day + 1)[ICE] + 300 * np.sin((0.6 * x + 0.2 * y) + day)


@pytest.mark.parametrize(
    "ice",
    [lambda day: surface(day + 1)[ICE], stripes, lambda day: surface(0)[ICE] if day else np.full(384, 9000.0)],
    ids=["changed", "swell", "saturated"],
)
def test_an_area_that_fails_for_other_reasons_is_no_warning(ice, tmp_path, caplog) -> None:
    path = og.write(tracked(scenes(ice)[0]), tmp_path / "a.zarr", progress=False)
    assert og.open_velocity(path)["vx"][:, 16:24].notnull().mean() < 0.5
    assert not warnings_of(caplog)


@pytest.mark.long
def test_sound_matches_and_finished_stores_read_no_image_again(tmp_path, monkeypatch, caplog) -> None:
    reads = spy(monkeypatch, FakeReader, "read")
    cube, _ = scenes(sliding(0.5))
    og.write(tracked(cube), tmp_path / "sound.zarr", progress=False)
    assert len(reads) == 2
    assert not warnings_of(caplog)
    cube, _ = scenes(sliding(2))
    for _ in range(2):
        og.write(tracked(cube), tmp_path / "fast.zarr", progress=False)
        assert len(reads) == 2 + 4
    first, again = warnings_of(caplog)
    assert first == again
    assert og.verify(tmp_path / "fast.zarr").empty
    og.write(tracked(scenes(sliding(0.5))[0]), tmp_path / "fast.zarr", progress=False, overwrite=True, resume=False)
    assert search_warning(tmp_path / "fast.zarr") is None


def test_blocks_of_an_interrupted_run_count(tmp_path) -> None:
    velocity, done = tracked(scenes(sliding(2))[0], tile=32), []

    def stop_at_the_last(row: dict[str, Any] | None) -> None:
        done.append(row)
        if len(done) > velocity["vx"].data.npartitions:
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        og.write(velocity, tmp_path / "a.zarr", progress=False, watch=stop_at_the_last)
    assert advised(search_warning(og.write(velocity, tmp_path / "a.zarr", progress=False))) == {"search": 32}


@pytest.mark.long
@pytest.mark.parametrize(
    "made",
    [
        lambda cube: tracked(cube.load()),
        lambda cube: tracked(cube.chunk(time=1), tile=24),
        lambda cube: og.filters.local_median(tracked(cube)),
        lambda cube: tracked(cube, og.kernels.KERNELS["orientation"](search=8)),
    ],
    ids=["in memory", "in chunks", "filtered", "another kernel"],
)
def test_other_ways_to_matches(made, tmp_path) -> None:
    path = og.write(made(scenes(sliding(2))[0]), tmp_path / "a.zarr", progress=False)
    assert advised(search_warning(path)) == {"search": 32}


def test_matches_whose_flags_are_gone_are_written_unchecked(tmp_path) -> None:
    velocity = tracked(scenes(sliding(2))[0])
    for k, changed in enumerate((velocity[["vx", "vy"]], velocity.assign(flag=velocity["flag"] * 1.0))):
        assert search_warning(og.write(changed, tmp_path / f"{k}.zarr", progress=False)) is None


@pytest.mark.long
def test_appended_pairs_are_checked(tmp_path) -> None:
    cube, _ = scenes(sliding(0.5), (0, 10, 30))
    pairs = og.make_pairs(cube, days=(1, 100)).sort_values("date_dt")
    path = og.write(og.track(cube, pairs[:1], KERNEL, batch=2), tmp_path / "a.zarr", progress=False)
    assert search_warning(path) is None
    append(og.track(cube, pairs[1:], KERNEL, batch=2, offset=1), path, progress=False)
    assert advised(search_warning(path)) == {"search": 24}


def test_the_range_lies_around_a_prior(tmp_path) -> None:
    cube, _ = scenes(sliding(2))
    ice = xr.zeros_like(tracked(cube)["vx"][0]).compute()
    ice[12:28] = 1
    for speed, expected in ((7300, None), (1825, {"search": 24})):
        prior = xr.Dataset({"vx": speed * ice, "vy": 0 * ice})
        text = search_warning(og.write(tracked(cube, prior=prior), tmp_path / f"{speed}.zarr", progress=False))
        assert (text and advised(text)) == expected
    assert re.search(r"15 px or more in 10 days \(547\d m/yr\) away from the prior", text)
    assert "multipass" not in text


def test_a_probe_that_cannot_read_leaves_the_store_finished(tmp_path, monkeypatch, caplog) -> None:
    def gone(*_, **__):
        raise OSError("the archive is gone")

    monkeypatch.setattr(check, "_read_windows", gone)
    caplog.set_level("INFO", "ogive")
    path = og.write(tracked(scenes(sliding(2))[0]), tmp_path / "a.zarr", progress=False)
    assert og.open_velocity(path)["vx"].notnull().any()
    assert "was not checked everywhere: OSError: the archive is gone" in caplog.text
    assert not warnings_of(caplog)


@pytest.mark.long
def test_repositories_buckets_and_clusters(tmp_path: Path, monkeypatch, caplog) -> None:
    velocity = tracked(scenes(sliding(2))[0])
    for _ in range(2):
        og.write(velocity, tmp_path / "a.icechunk", progress=False)
    assert len(warnings_of(caplog)) == 2
    assert advised(search_warning(tmp_path / "a.icechunk")) == {"search": 32}
    threads = []
    find = check.find_patches
    monkeypatch.setattr(
        check,
        "find_patches",
        lambda *window, **options: threads.append(distributed.get_worker()) or find(*window, **options),
    )
    with (
        buckets.bucket_server() as bucket,
        distributed.Client(n_workers=1, processes=False, dashboard_address="127.0.0.1:0") as client,
    ):
        path = og.write(velocity, f"{bucket}/a.zarr", client=client, progress=False)
        assert advised(search_warning(path)) == {"search": 32}
    assert threads


@pytest.mark.long
@pytest.mark.parametrize(
    ("kernel", "rate", "names"),
    [
        (Multipass(max_shift=32), 3.0, {"max_shift"}),
        (Multipass(max_speed=5000), 6.0, {"max_speed"}),
        (Multipass(max_speed=5000, max_shift=32), 6.0, {"max_speed", "max_shift"}),
    ],
)
def test_multipass_names_the_parameter_that_ends_its_range(kernel, rate, names, tmp_path) -> None:
    cube, _ = scenes(sliding(rate))
    advice = advised(search_warning(og.write(tracked(cube, kernel), tmp_path / "short.zarr", progress=False)))
    assert set(advice) == names
    path = og.write(tracked(cube, replace(kernel, **advice)), tmp_path / "enough.zarr", progress=False)
    assert search_warning(path) is None
    assert float(og.open_velocity(path)["vx"][:, 16:24, 10:30].compute().median()) == pytest.approx(
        3650 * rate, rel=0.01
    )


@pytest.mark.long
def test_long_pairs_of_multipass_may_lose_ice_that_short_ones_measure(tmp_path) -> None:
    velocity = tracked(scenes(sliding(1.0), (0, 10, 30))[0], Multipass(max_shift=32))
    assert search_warning(og.write(velocity, tmp_path / "a.zarr", progress=False)) is None


@pytest.mark.parametrize(
    ("rate", "rows", "warns"),
    [(3.0, ICE, True), (5.0, slice(0, ICE.start), False), *long((3.0, slice(0, ICE.start), False), (5.0, None, True))],
)
def test_what_drifts_outside_the_outlines_needs_no_wider_search(rate, rows, warns, tmp_path) -> None:
    ice: Any = "auto"
    if rows is not None:
        ice = np.zeros(AREA.shape, bool)
        ice[rows] = True
    velocity = tracked(scenes(sliding(rate))[0], Multipass(max_shift=32), ice=ice, tile=16)
    assert bool(search_warning(og.write(velocity, tmp_path / "a.zarr", progress=False))) == warns


def test_explain_states_the_fastest_measurable_speed() -> None:
    cube, reader = scenes(sliding(0), (0, 10, 30))
    cost = og.explain(tracked(cube))
    assert cost.fastest == pytest.approx((80 * 365 / 30, 80 * 365 / 10), rel=1e-3)
    assert re.search(r"fastest measurable speed 97\d m/yr over 30 days to 292\d m/yr over 10 days$", str(cost))
    assert str(og.explain(tracked(cube, prior=(100.0, 0.0)))).endswith("10 days more or less than the prior")
    sized = og.explain(tracked(cube, Multipass(max_shift=96)))
    assert sized.fastest == pytest.approx((960 * 365 / 30, 20_000), rel=0.01)
    unknown = og.explain(tracked(cube, Custom(np.subtract)))
    assert unknown.fastest is None
    assert "fastest" not in str(unknown)
    assert not reader.reads


@pytest.mark.long
def test_the_tongue_of_yahtse_leaves_the_search_of_ncc(data: Path, tmp_path: Path) -> None:
    """It moves up to 24 px; the fjord below it has no match at any range."""
    cube = og.open_cube(og.local_items(data / "imagery/yahtse_landsat8_2016"), "pan")
    text = search_warning(og.write(tracked(cube, NCC()), tmp_path / "16.zarr", progress=False))
    assert 24 < advised(text)["search"] <= 40
    assert search_warning(og.write(tracked(cube, NCC(**advised(text))), tmp_path / "b.zarr", progress=False)) is None
