"""Stripes along the flow do not hold a chip at zero where they bend, and other texture keeps its bits."""

from dataclasses import replace
from functools import partial

import numpy as np
import pytest
from scipy import ndimage

import ogive as og
from ogive.kernels._correlation.tables import erode
from ogive.kernels._strips import texture
from ogive.kernels._strips.texture import Outline, add_texture
from support import long

pytestmark = pytest.mark.slow
KERNEL = og.Multipass(max_shift=32)
HALF_WIDTH = 40


def paint(radius=90, shift=5.0, stripes=2.5, noise=1.0, ogives=False, blur=0.9, shape=(256, 256)):
    """Two images of a tongue that bends; its mask; and the displacement dx + i dy of the cells well inside it.

    `stripes` and `noise` are contrasts, relative to that of the spots that move with the ice.
    """
    rng, (y, x) = np.random.default_rng(1), np.indices(shape) + 0.5

    def draw(shape=shape):
        pattern = ndimage.gaussian_filter(rng.normal(size=shape), blur, mode="wrap")
        return pattern / pattern.std()

    def turn(place):
        return np.exp(1j * shift * (1 - ((abs(place) - radius) / HALF_WIDTH) ** 4).clip(0) / abs(place))

    centre = shape[1] / 2 + 20 - radius + 0.5j * shape[0]
    place = x + 1j * y - centre
    is_ice = abs(abs(place) - radius) < HALF_WIDTH
    rock, spots, lines = draw(), draw(), draw(4000)
    images = []
    for start in (place, place / turn(place)):
        across_lines = 2000 + np.angle(start) * radius + (abs(start) - radius) ** 2 / 90 if ogives else abs(start)
        surface = ndimage.map_coordinates(spots, [(centre + start).imag, (centre + start).real], mode="grid-wrap")
        surface += stripes * ndimage.map_coordinates(lines, [across_lines], mode="wrap") + noise * draw()
        images.append(50 + np.where(is_ice, surface, 3 * rock) + rng.normal(0, 0.2, shape))
    cells = (place[4::8, 4::8] - 0.5 - 0.5j)[3:-3, 3:-3]
    truth = np.where(abs(abs(cells) - radius) < 0.85 * HALF_WIDTH, cells * (turn(cells) - 1), np.nan)
    return np.float32(images), is_ice, truth


def match(images, ice, bends=True, half_chips=True):
    kernel = replace(KERNEL, half_chips=half_chips)
    outline, windows = Outline(np.pad(ice, kernel.halo())), [np.pad(one, kernel.halo()) for one in images]
    scenes = [add_texture(kernel.prepare(w, w > 0), w, w > 0, outline) for w in windows]
    if not bends:
        scenes = [scene._replace(texture=scene.texture._replace(foliation=None)) for scene in scenes]
    return {name: values[3:-3, 3:-3] for name, values in kernel.match(*scenes).items()}


def score(result, truth):
    """Return the shares of right cells and of confidently wrong ones."""
    is_scored = np.isfinite(truth)
    miss, speed = abs(result["dx"] + 1j * result["dy"] - truth)[is_scored], abs(truth[is_scored])
    error = np.hypot(result["dx_error"], result["dy_error"])[is_scored]
    return np.mean(miss < 0.2 * speed), np.mean(miss > np.maximum(3 * error, 0.3 * speed))


@pytest.mark.parametrize(("radius", "shift"), [(60, 5), *long((90, -6))])
def test_a_striped_bend_has_its_speed(radius, shift):
    images, ice, truth = paint(radius, shift)
    right, wrong = score(match(images, ice), truth)
    assert right > 0.6
    assert wrong < 0.05
    # Half chips mend much of a bend, too.
    assert score(match(images, ice, bends=False), truth)[1] > wrong
    assert score(match(images, ice, bends=False, half_chips=False), truth)[1] > 0.1


def test_the_middle_of_a_bend_keeps_its_speed():
    """Whole chips alone average over the profile, and read 2 % or more too slow there."""
    shift = 5
    images, ice, truth = paint(shift=shift, noise=0)
    result = match(images, ice)
    is_middle = abs(truth) > 0.9 * shift
    ratio = np.hypot(result["dx"], result["dy"])[is_middle] / abs(truth[is_middle])
    assert np.nanmedian(ratio) == pytest.approx(1, abs=0.012)


@pytest.mark.long
def test_a_bend_that_has_lost_its_spots_is_less_often_stagnant():
    images, ice, truth = paint(stripes=4, noise=3)
    assert score(match(images, ice), truth)[1] < 0.7 * score(match(images, ice, bends=False), truth)[1]


@pytest.mark.parametrize(
    ("surface", "most_changed"),
    [({"stripes": 0}, 0), ({"ogives": True}, 0.1), ({"stripes": 0, "blur": 3, "noise": 0.3}, 0.05)],
    ids=["spots", "ogives", "blurred spots"],
)
def test_other_texture_keeps_its_bits(surface, most_changed):
    images, ice, truth = paint(**surface)
    now, before = (match(images, ice, bends)["dy"][np.isfinite(truth)] for bends in (True, False))
    assert np.mean(np.nan_to_num(now) != np.nan_to_num(before)) <= most_changed


@pytest.mark.parametrize("step", [8, *long(4)])
def test_any_tiling_gives_the_same_bits(moving, step):
    cube = moving()[0].load().isel(time=slice(2))
    images, ice, _ = paint(shape=cube["image"].shape[1:])
    cube = cube.assign(image=cube["image"].copy(data=images))
    kernel = og.Multipass(max_shift=32, step=step)
    whole, tiled = (og.track(cube, og.make_pairs(cube), kernel, ice=ice, tile=px // step).compute() for px in (512, 88))
    assert tiled.equals(whole)
    plain = og.track(cube, og.make_pairs(cube), replace(kernel, half_chips=False), ice="auto").compute()
    assert (whole["v"] > 100).sum() > 1.5 * (plain["v"] > 100).sum()


def test_stripes_are_separated_only_on_the_ice_near_wanted_cells(moving, monkeypatch):
    cube = moving()[0].load().isel(time=slice(2))
    images, ice, _ = paint(shape=cube["image"].shape[1:])
    cube = cube.assign(image=cube["image"].copy(data=images))
    # A piece of the bend, and a square of rock at the other end of the ice.
    wanted = np.zeros_like(ice[4::8, 4::8][: ice.shape[0] // 8, : ice.shape[1] // 8])
    wanted[5:10] = ice[4::8, 4::8][5:10, : wanted.shape[1]]
    wanted[-4:, -4:] = True
    matching = partial(og.track, cube, og.make_pairs(cube), KERNEL, ice=ice, where=wanted)

    separated = []
    separate = texture.separate_stripes

    def separate_and_count(image, is_ice, anchor):
        separated.append(is_ice.sum())
        return separate(image, is_ice, anchor)

    monkeypatch.setattr(texture, "separate_stripes", separate_and_count)
    near = matching().compute()
    n_near = max(separated)
    assert matching(tile=7).compute().equals(near)

    monkeypatch.setattr(Outline, "interior", property(lambda outline: erode(outline.ice, texture.RIM_PX)))
    everywhere = matching().compute()
    assert n_near < 0.75 * max(separated)
    assert near["flag"].equals(everywhere["flag"])
    assert abs(near["v"] - everywhere["v"]).max() < 0.1 * near["vx_error_px"].median()
