"""`track(ice=)`: narrow glaciers get their speed or a gap, in any tiling."""

from dataclasses import replace

import numpy as np
import pytest
from scipy import ndimage

import ogive as og
from ogive import flags
from ogive.cube._masks import as_mask
from ogive.errors import GridError, ParameterError
from ogive.kernels._strips.texture import Outline, add_texture
from support import long

KERNEL = og.Multipass(max_shift=32)
SHIFT = 2.0


def paint(width, shape=(192, 192), angle=25.0, blur=0.6, renewed=False, profile=np.ones_like):
    """Two images of a bright glacier between rock of thrice its contrast; its mask, and its displacement.

    `profile` gives the share of the full speed at a distance down the valley.
    """
    rng, (y, x) = np.random.default_rng(0), np.indices(shape) - np.reshape(shape, (2, 1, 1)) / 2
    along = np.cos(np.radians(angle)), np.sin(np.radians(angle))
    shift = SHIFT * (1 - (2 * (along[0] * x - along[1] * y) / width) ** 2).clip(0)
    is_ice, shift = shift > 0, shift * profile(along[0] * y + along[1] * x)
    rock, ice, other = ndimage.gaussian_filter(rng.normal(size=(3, *shape)), (0, blur, blur))
    moved = other if renewed else ndimage.map_coordinates(ice, np.indices(shape) - np.multiply.outer(along, shift))
    images = [np.where(is_ice, 24 + surface, 20 + 3 * rock) for surface in (ice, moved)]
    return np.float32(images), is_ice, shift


def match(images, ice):
    outline, windows = Outline(np.pad(ice, KERNEL.halo(), "edge")), [np.pad(one, KERNEL.halo()) for one in images]
    result = KERNEL.match(*(add_texture(KERNEL.prepare(w, w > 0), w, w > 0, outline) for w in windows))
    return {name: values[3:-3, 3:-3] for name, values in result.items()}


def at_cells(pixels):
    return (pixels[3::8, 3::8] + pixels[4::8, 4::8])[3:-3, 3:-3] / 2


@pytest.mark.slow
@pytest.mark.parametrize(("angle", "outlined"), [(0, True), (45, False), (100, True), (215, False)])
def test_a_glacier_of_half_a_chip_has_its_speed_and_the_rock_beside_it_none(angle, outlined):
    images, ice, shift = paint(16, angle=angle)
    result, truth = match(images, ice & outlined), at_cells(shift)
    speed = np.hypot(result["dy"], result["dx"])
    assert np.mean((speed / truth.clip(0.1))[truth > 1]) == pytest.approx(1, abs=0.05)
    assert np.nanquantile(speed[at_cells(ndimage.maximum_filter(shift, 5)) == 0], 0.95) < 0.1


@pytest.mark.slow
@pytest.mark.parametrize("angle", [0, 55])
def test_an_icefall_keeps_its_speed(angle):
    images, ice, shift = paint(24, angle=angle, profile=lambda down: 0.2 + 0.8 * np.exp(-((down / 18) ** 2)))
    result, truth = match(images, ice), at_cells(shift)
    speed, top = np.hypot(result["dy"], result["dx"]), truth > 0.75 * SHIFT
    assert np.mean(speed[top] / truth[top]) == pytest.approx(1, abs=0.05)


@pytest.mark.slow
@pytest.mark.parametrize("angle", [0, 55])
def test_bare_ground_inside_an_old_outline_stands_still(angle):
    images, ice, shift = paint(24, angle=angle, profile=lambda down: 0.5 * (down < 0))
    result, distance = match(images, ice), at_cells(ndimage.distance_transform_edt(shift == 0))
    bare = (at_cells(ndimage.binary_erosion(ice, iterations=3) * 1) == 1) & (distance > 3) & (distance < 30)
    assert np.hypot(result["dy"], result["dx"])[bare].max() < 0.15


@pytest.mark.parametrize(("outlined", "blur"), [(True, 0.6), (True, 1.5), (False, 0.6)])
def test_ice_that_has_lost_its_surface_is_a_gap_and_not_stagnant(outlined, blur):
    images, ice, shift = paint(20, blur=blur, renewed=True)
    valid = np.isfinite(match(images, ice & outlined)["dy"])
    assert valid[at_cells(shift) > (0.2 if outlined else 1.5)].mean() < 0.05
    assert valid[at_cells(shift) == 0].mean() > 0.95


def test_ice_of_a_few_pixels_is_flagged():
    images, ice, shift = paint(5)
    result, on_ice = match(images, ice), at_cells(shift) > 1
    assert on_ice.any()
    assert np.isnan(result["dy"][on_ice]).all()
    assert flags.tally(result["flag"][on_ice]) == {"ice too narrow": on_ice.sum()}


@pytest.fixture(scope="module")
def valley(moving):
    cube = moving(holes=True)[0].load().isel(time=slice(3))
    images, ice, _ = paint(20, cube["image"].shape[1:], profile=lambda down: np.where(down < 20, 1, 0.3))
    noisy = images[[0, 1, 1]] + np.random.default_rng(1).normal(0, 0.2, cube["image"].shape).astype("f4")
    return cube.assign(image=cube["image"].copy(data=noisy)), ice


@pytest.mark.slow
@pytest.mark.parametrize(
    ("outlined", "settings", "stack"),
    [(True, {}, None), *long((False, {"chip": 16}, None), (True, {"step": 4}, [[0, 1]]))],
)
def test_any_tiling_and_any_choice_of_cells_give_the_same_bits(valley, outlined, settings, stack):
    (cube, ice), kernel = valley, og.Multipass(max_shift=32, **settings)
    pairs = og.make_pairs(cube).query("i1 == 0").iloc[: 2 if stack else 1]

    def track(kernel=kernel, **options):
        return og.track(cube, pairs, kernel, ice=ice if outlined else "auto", stack=stack, **options)

    def clean(matches):
        return og.correct.add_registration_error(og.filters.local_median(matches)).compute()

    whole, tile = track().compute(), 88 // kernel.step
    tiled, where = track(tile=tile).compute(), np.random.default_rng(0).random(whole["vx"].shape[1:]) < 0.03
    assert whole["chip_size_width"].isin(range(60, 111)).sum() > 30
    assert tiled.equals(whole)
    assert clean(tiled.chunk(y=tile, x=tile)).equals(clean(whole))
    assert track(where=where, tile=tile).compute().equals(track(where=where).compute())
    part, full = (track(replace(kernel, shortcuts=False), where=cells)["vx"].values[0] for cells in (where, None))
    np.testing.assert_array_equal(part[where], full[where])


@pytest.mark.slow
def test_ice_that_is_too_narrow_is_not_filled_from_the_rock(valley):
    cube, ice = valley
    matches = og.track(cube, og.make_pairs(cube).iloc[:1], KERNEL, ice=paint(3, ice.shape)[1]).compute()
    flagged = flags.has(matches["flag"].values, flags.TOO_NARROW)
    assert flagged.sum() > 10
    assert np.isnan(og.filters.fill(matches, max_distance=400)["vx"].values[flagged]).all()


@pytest.mark.slow
def test_a_store_is_not_continued_with_other_ice(valley, tmp_path):
    cube, ice = valley
    pairs = og.make_pairs(cube).iloc[:1]
    og.write(og.track(cube, pairs, KERNEL, ice=ice), tmp_path / "a.zarr", progress=False)
    for other in (None, "auto", ~ice):
        with pytest.raises(og.errors.StoreError):
            og.write(og.track(cube, pairs, KERNEL, ice=other), tmp_path / "a.zarr", progress=False)


def test_ice_needs_multipass_and_the_grid_of_the_images(valley):
    cube, ice = valley
    pairs = og.make_pairs(cube)
    with pytest.raises(ParameterError, match="Multipass"):
        og.track(cube, pairs, og.NCC(), ice=ice)
    with pytest.raises(GridError):
        og.track(cube, pairs, KERNEL, ice=as_mask(ice, cube)[::8, ::8])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "shift"),
    [({}, -45), *long(({"step": 4}, 45), ({"step": 32}, 45), ({"chip": (21, 41), "step": 7}, -45))],
)
def test_the_halo_that_is_left_out_beyond_the_image_changes_no_bit(valley, settings, shift, monkeypatch):
    """The ice leaves the image, and the wanted cells end near its edge."""
    (cube, ice), kernel = valley, og.Multipass(max_shift=64, **settings)
    images = cube["image"].values.copy()
    images[1:] = np.roll(images[1:], (shift, shift), (1, 2))
    cube = cube.assign(image=cube["image"].copy(data=images))
    where = np.pad(np.ones([n // kernel.step - 2 for n in ice.shape], bool), 1)

    def track(source):
        pairs = og.make_pairs(source).iloc[:1]
        return [og.track(source, pairs, kernel, ice=ice, where=cells).compute() for cells in (None, where)]

    trimmed = [*track(cube), *track(cube.chunk())]
    assert kernel.halo_beyond_image() < kernel.halo()
    assert trimmed[0]["vx"].notnull().mean() > 0.2
    monkeypatch.setattr(og.Multipass, "halo_beyond_image", og.Multipass.halo)
    assert all(one.equals(other) for one, other in zip(trimmed, 2 * track(cube), strict=True))
