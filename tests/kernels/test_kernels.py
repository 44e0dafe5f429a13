"""The contract of a matching kernel, run on everything registered and on every backend of NCC.

A kernel that joins `ogive.kernels.KERNELS` is tested here without a line being added.
"""

import dataclasses
import functools
import math
import pickle
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from threading import Barrier
from typing import Any

import numpy as np
import pytest
from numpy.typing import NDArray

from ogive import flags
from ogive.errors import ParameterError
from ogive.kernels import KERNELS, NCC, Custom, Kernel, Multipass, OrientationCorrelation, PhaseCorrelation
from ogive.kernels._contract import Multiband
from ogive.kernels.ncc import MIN_COMMON
from ogive.track.blocks import OUTPUTS, outputs
from support import LONG, long
from support.backends import GpuCodeOnCpu
from support.error_fields import raises_with
from support.matching import Answers, match
from support.synthetic.pairs import fractal_scene

# Small chips on self-similar texture have high second peaks; the limit is not what is tested here.
ANY_RATIO: dict[str, Any] = {"max_peak_ratio": 1.0}
SUBJECTS: dict[str, Callable[[], Any]] = {
    **{f"registered {name}": factory for name, factory in KERNELS.items()},
    "registered multipass": lambda: Multipass(chip=32, max_shift=32),
    "quadric": lambda: NCC(chip=32, search=5, step=8, refine="quadric", backend="numba", **ANY_RATIO),
    "fixed": lambda: NCC(chip=32, search=5, step=8, refine="fixed", backend="numba", **ANY_RATIO),
    "affine": lambda: NCC(chip=32, search=5, step=8, refine="affine", backend="numba", **ANY_RATIO),
    "three chips": lambda: NCC(chip=(16, 24, 32), search=5, step=8, backend="numba", **ANY_RATIO),
    "sparse": lambda: NCC(chip=16, search=12, step=32, backend="numba", **ANY_RATIO),
    "sparse, odd": lambda: NCC(
        chip=21, search=6, step=41, enhance="none", refine="quadric", backend="numba", **ANY_RATIO
    ),
    "orientation, gaps": lambda: OrientationCorrelation(chip=16, search=4, step=20, **ANY_RATIO),
    "coarse to fine": lambda: NCC(chip=32, search=17, step=8, coarse=4, backend="numba", **ANY_RATIO),
    "two filters": lambda: NCC(chip=32, search=5, step=8, search_enhance="band_pass", backend="numba", **ANY_RATIO),
    "numba, odd": lambda: NCC(chip=21, search=4, step=7, backend="numba", enhance="none", **ANY_RATIO),
    "numba, gaps": lambda: NCC(chip=16, search=4, step=20, backend="numba", enhance="wallis", **ANY_RATIO),
    "reference": lambda: NCC(chip=16, search=4, step=8, backend="reference", **ANY_RATIO),
    "cupy file": lambda: GpuCodeOnCpu(chip=16, search=4, step=8, **ANY_RATIO),
}
CELLS = (3, 4)


COSTLY = ("registered raft", "registered flow_net", "registered hs_reference", "reference")
"""Each match of these takes as long as those of all others together."""
COMPILED_APART = ("numba, odd", "sparse, odd")
"""These compile a search of their own."""
QUICK = [name for name in SUBJECTS if name not in COSTLY]
REGISTERED = [name for name in SUBJECTS if name.startswith("registered")]


def mark_slow(names: Iterable[str]) -> list[Any]:
    return [pytest.param(name, marks=pytest.mark.slow if name in COSTLY + COMPILED_APART else ()) for name in names]


def of_subjects(names: Iterable[str]) -> Any:
    """Try these subjects, the costly ones only in long runs."""
    return pytest.mark.parametrize(
        "kernel", mark_slow(name for name in names if LONG or name not in COSTLY), indirect=True
    )


def of_fixed_search(names: Iterable[str]) -> Any:
    """Those that have a `search`; test_multipass.py has the same for the range that sizes itself."""
    return of_subjects(name for name in names if hasattr(SUBJECTS[name](), "search"))


@pytest.fixture(params=mark_slow(SUBJECTS))
def kernel(request: pytest.FixtureRequest) -> Any:
    return SUBJECTS[request.param]()


@pytest.fixture(scope="session")
def scene() -> Callable[..., NDArray[np.float32]]:
    """Texture, correlated over a few pixels, at any position: `scene(shape, dy, dx)` is displaced by (dy, dx)."""
    surface = fractal_scene(200, seed=3)

    @functools.cache
    def sampled(shape: tuple[int, int], dy: float = 0.0, dx: float = 0.0) -> NDArray[np.float32]:
        y, x = np.arange(shape[0]) - dy, np.arange(shape[1]) - dx
        return (0.4 + 0.05 * surface(y[:, None], x)).astype(np.float32)

    return lambda *place: sampled(*place).copy()


@pytest.fixture(scope="session")
def found(scene) -> Callable[..., Answers]:
    """What a kernel finds between the scene and the same displaced: `found(kernel, dy, dx)`, matched once for all."""

    @functools.cache
    def matched(kernel: Any, dy: float, dx: float) -> Answers:
        return match(kernel, scene(shape_of(kernel)), scene(shape_of(kernel), dy, dx))

    return matched


def shape_of(kernel: Any, cells: tuple[int, int] = CELLS) -> tuple[int, int]:
    """Pixels of a window of that many cells."""
    height, width = (2 * kernel.halo() + n * kernel.step for n in cells)
    return height, width


def white(kernel: Any, dy: int, dx: int) -> tuple[NDArray[np.float32], NDArray[np.float32]]:
    """White noise and the same moved by whole pixels; nothing enters at the edges that was not there before."""
    h, w = shape_of(kernel)
    m = 2 + max(abs(dy), abs(dx))
    noise = np.random.default_rng(8).standard_normal((h + 2 * m, w + 2 * m)).astype(np.float32)
    return noise[m : m + h, m : m + w], noise[m - dy : m - dy + h, m - dx : m - dx + w]


def same_bits(one: dict[str, NDArray[Any]], two: dict[str, NDArray[Any]], cells: Any = np.s_[:, :]) -> None:
    assert one["flag"][cells].size > 0
    for name in OUTPUTS:
        assert one[name][cells].tobytes() == two[name][cells].tobytes(), name


def test_it_is_a_kernel_with_the_outputs_that_blocks_expect(kernel, found) -> None:
    assert isinstance(kernel, Kernel)
    result = found(kernel, 1.3, -0.6)
    assert set(result) == set(outputs(kernel))
    for name, dtype in outputs(kernel).items():
        assert result[name].dtype == dtype
        assert result[name].shape == CELLS


@of_subjects(REGISTERED)
def test_equal_images_have_not_moved(kernel, found) -> None:
    result = found(kernel, 0, 0)
    assert np.isfinite(result["dy"]).all()
    for name in ("dy", "dx"):  # the quadric through an asymmetric peak, not noise: the images are equal
        assert np.abs(result[name]).max() < 0.1
    np.testing.assert_allclose(result["corr"], 1, atol=1e-4)


@of_subjects(QUICK)
def test_a_whole_pixel_shift_is_found_exactly(kernel) -> None:
    for dy, dx in ((2, -3), (0, 3)):
        result = match(kernel, *white(kernel, dy, dx))
        np.testing.assert_array_equal(np.rint(result["dy"]), dy)
        np.testing.assert_array_equal(np.rint(result["dx"]), dx)
        np.testing.assert_allclose(result["corr"], 1, atol=1e-4)
        assert (result["flag"] == 0).all()


def test_a_sub_pixel_shift_is_found(kernel, found) -> None:
    result = found(kernel, 1.3, -0.6)
    # The quadric's own bias is 0.03 px; strain and noise are none.
    np.testing.assert_allclose(result["dy"], 1.3, atol=0.08)
    np.testing.assert_allclose(result["dx"], -0.6, atol=0.08)


@of_subjects([*REGISTERED, "numba, odd", "affine", "cupy file"])
def test_gain_and_offset_of_either_image_change_nothing(kernel, scene, found) -> None:
    shape = shape_of(kernel)
    one, two = scene(shape), scene(shape, 1.3, -0.6)
    expected = found(kernel, 1.3, -0.6)
    assert np.isfinite(expected["dx"]).all()
    for pair in ((2.5 * one + 0.3, 0.4 * two - 0.1), (4096 * one, 4096 * two)):
        result = match(kernel, *(im.astype(np.float32) for im in pair))
        np.testing.assert_array_equal(result["flag"], expected["flag"])
        for name, tolerance in (("dy", 2e-3), ("dx", 2e-3), ("corr", 1e-3)):
            np.testing.assert_allclose(result[name], expected[name], atol=tolerance)


@of_subjects(SUBJECTS)
def test_transposing_the_images_transposes_the_answer(kernel, scene) -> None:
    shape = shape_of(kernel)
    one, two = scene(shape), scene(shape, 1.3, -0.6)
    valid = np.ones(shape, bool)
    valid[: shape[0] // 2 - 2, : shape[1] // 3] = False
    upright = match(kernel, one, two, valid, valid)
    turned = match(kernel, *(np.ascontiguousarray(im.T) for im in (one, two, valid, valid)))
    assert np.isfinite(upright["dx"]).sum() >= 6
    np.testing.assert_array_equal(turned["flag"].T, upright["flag"])
    # Multipass removes spikes along the rows first, so a cell at the threshold for a half chip may decide otherwise.
    is_alike = upright["chip"] == turned["chip"].T if isinstance(kernel, Multipass) else np.ones(CELLS, bool)
    assert (~is_alike).sum() <= 1
    for name, other in (("dy", "dx"), ("dx", "dy"), ("corr", "corr"), ("peak_ratio", "peak_ratio"), ("snr", "snr")):
        np.testing.assert_allclose(turned[name].T[is_alike], upright[other][is_alike], rtol=1e-3, atol=1e-3)
        np.testing.assert_allclose(turned[name].T[~is_alike], upright[other][~is_alike], rtol=1e-3, atol=0.01)


@of_subjects(SUBJECTS)
def test_nothing_to_match_gives_nan_and_a_reason(kernel, scene) -> None:
    image = scene(shape_of(kernel))
    every = np.ones(image.shape, bool)
    window = {
        name: kernel.prepare(np.full_like(image, value), every)
        for name, value in {"flat": 0.3, "zero": 0, "nan": np.nan, "inf": np.inf}.items()
    }
    window |= {"image": kernel.prepare(image, every), "masked": kernel.prepare(image, ~every)}
    for pair in (
        ("flat", "image"),
        ("image", "zero"),
        ("zero", "flat"),
        ("nan", "image"),
        ("image", "inf"),
        ("nan", "inf"),
        ("masked", "image"),
        ("image", "masked"),
        ("masked", "masked"),
    ):
        result = kernel.match(*(window[name] for name in pair))
        assert (result["flag"] & (flags.FLAT | flags.NO_DATA) != 0).all(), pair
        for name in ("dy", "dx", "corr"):
            assert np.isnan(result[name]).all(), pair


@pytest.mark.slow
@of_subjects(SUBJECTS)
def test_what_lies_under_the_mask_has_no_influence(kernel, scene) -> None:
    shape = shape_of(kernel, (5, 6))
    rng = np.random.default_rng(2)
    holes = rng.random(shape) < 0.02
    chip = np.max(kernel.chip)
    edge = kernel.halo() + (kernel.step - chip) // 2 + -(-3 * chip // 4)  # 56 % of the first chip
    holes[:edge, :edge] = True
    images, results = (scene(shape), scene(shape, -1, 2)), []
    for under in ((0, 0), (7, np.nan), (-np.inf, 1e6)):
        spoiled = (np.where(holes, np.float32(value), image) for value, image in zip(under, images, strict=True))
        results.append(match(kernel, *spoiled, ~holes, ~holes))
    known = np.isfinite(results[0]["dy"])
    assert 0.5 < known.mean() < 1
    assert np.abs(results[0]["dy"][known] + 1).max() < 0.3
    for other in results[1:]:
        same_bits(results[0], other)


@of_subjects(QUICK)
def test_a_mask_changes_no_bit_where_it_masks_nothing(kernel, scene, found) -> None:
    shape = shape_of(kernel)
    one, two = scene(shape), scene(shape, 1.3, -0.6)
    expected = found(kernel, 1.3, -0.6)
    assert np.isfinite(expected["dy"]).all()
    # The corner is out of reach of all cells but the first ones.
    corner = np.ones(shape, bool)
    corner[: kernel.step, : kernel.step] = False
    same_bits(match(kernel, one, two, corner, corner), expected, np.s_[1:, 1:])
    unseen = match(kernel, np.where(corner, one, np.float32(np.nan)), two, corner)
    same_bits(unseen, expected, np.s_[1:, 1:])


@of_fixed_search(SUBJECTS)
def test_a_displacement_beyond_the_search_is_flagged_never_silent(kernel, scene) -> None:
    shape = shape_of(kernel)
    for dy, dx in ((kernel.search, 0), (-1, -kernel.search - 1)):
        result = match(kernel, scene(shape), scene(shape, dy, dx))
        assert np.isnan(result["dy"]).all()
        assert np.isnan(result["dx"]).all()
        assert flags.invalid(result["flag"]).all()
        assert (result["flag"] & flags.RIM != 0).mean() > 0.9
    inside = match(kernel, scene(shape), scene(shape, kernel.search - 1, 0))
    assert inside["flag"].size > 0
    assert (inside["flag"] == 0).all()


@of_fixed_search(SUBJECTS)
def test_a_peak_beside_what_the_mask_forbids_is_on_a_rim(kernel, scene) -> None:
    """Image 2 is masked where the chips have gone: the best of what is left must not pass for the answer."""
    shape = shape_of(kernel)
    dy = -(kernel.search - 1)
    second = np.ones(shape, bool)
    # One row too few of the middle chips is left at dy, but enough at dy + 1.
    chip = np.max(kernel.chip)
    enough = math.ceil(MIN_COMMON * chip) if isinstance(kernel, NCC | PhaseCorrelation) else chip // 2
    middle = kernel.halo() + kernel.step + (kernel.step - chip) // 2 + chip - enough
    second[: middle + dy + 1] = False
    result = match(kernel, scene(shape), scene(shape, dy, 0), np.ones(shape, bool), second)
    assert (result["flag"][1] & flags.RIM != 0).all()
    assert np.isnan(result["dy"][1]).all()
    assert np.isfinite(result["dy"][2]).all()
    np.testing.assert_allclose(result["dy"][2], dy, atol=0.35)


@of_subjects(REGISTERED)
def test_the_smallest_window_works_and_one_pixel_less_raises(kernel, scene) -> None:
    least = 2 * kernel.halo() + kernel.step
    one, two = scene((least, least)), scene((least, least), 1, 2)
    result = match(kernel, one, two)
    assert result["dy"].shape == (1, 1)
    assert result["dy"][0, 0] == pytest.approx(1, abs=0.1)
    assert result["dx"][0, 0] == pytest.approx(2, abs=0.1)
    for cut in (np.s_[1:], np.s_[:, 1:]):
        with pytest.raises(ParameterError, match=rf"at least {least} px .*{least - 1}"):
            kernel.prepare(one[cut], np.ones(one[cut].shape, bool))


@of_subjects(QUICK)
def test_more_margin_than_the_halo_changes_no_bit(kernel, scene) -> None:
    """The files of the costly kernels compare their tiles with the whole."""
    cells = (CELLS[0] + 2, CELLS[1] + 2)
    shape, s = shape_of(kernel, cells), kernel.step
    one, two = scene(shape), scene(shape, 1.3, -2.4)
    holes = np.random.default_rng(4).random(shape) < 0.01
    holes[:, : shape[1] // 2] = False
    large = match(kernel, one, two, ~holes, ~holes)
    origin = [(s, s)] * isinstance(kernel, Multipass)
    windows = [[np.ascontiguousarray(im[s:-s, s:-s]) for im in (image, ~holes)] for image in (one, two)]
    small = kernel.match(*(kernel.prepare(*window, *origin) for window in windows))
    assert np.isfinite(small["dy"]).mean() > 0.5
    same_bits({name: value[1:-1, 1:-1] for name, value in large.items()}, small)


@of_subjects([*REGISTERED, "affine", "three chips", "sparse", "cupy file"])
def test_two_threads_give_the_same_bits_and_leave_their_input_alone(kernel, scene) -> None:
    shape = shape_of(kernel)
    images, valid = [scene(shape), scene(shape, 1, 1)], np.random.default_rng(6).random(shape) > 0.01
    before = [array.tobytes() for array in (*images, valid)]
    one, two = (kernel.prepare(image, valid) for image in images)
    expected, together = kernel.match(one, two), Barrier(2)
    assert np.isfinite(expected["dy"]).any()

    def again(_: int) -> Answers:
        together.wait(60)
        return kernel.match(one, two)

    with ThreadPoolExecutor(2) as pool:
        for result in pool.map(again, range(2)):
            same_bits(result, expected)
    assert [array.tobytes() for array in (*images, valid)] == before


def test_it_is_a_value_that_prints_itself_and_travels(kernel) -> None:
    assert dataclasses.is_dataclass(kernel)
    with pytest.raises(dataclasses.FrozenInstanceError):
        kernel.step = 3
    for field in dataclasses.fields(kernel):
        assert f"{field.name}={getattr(kernel, field.name)!r}" in repr(kernel)
    assert pickle.loads(pickle.dumps(kernel)) == kernel
    assert hash(dataclasses.replace(kernel)) == hash(kernel)
    assert kernel.halo() >= (np.max(kernel.chip) - kernel.step) // 2


@pytest.mark.parametrize(
    ("parameters", "message"),
    [
        ({"chip": 2}, r"chip: .*whole number .*at least 4 \(found 2\)"),
        ({"chip": 16.0}, r"chip: .*whole number .*16\.0"),
        ({"step": 0}, r"step: .*at least 1 \(found 0\)"),
        ({"search": -4}, r"search: .*Fix: search = maximum speed"),
        ({"min_correlation": 1.5}, r"min_correlation: .*0 \.\.\. 1 .*1\.5"),
        ({"max_peak_ratio": -0.1}, r"max_peak_ratio: .*0 \.\.\. 1"),
        ({"backend": "opencl"}, r"backend: .*auto, numba, cupy or reference"),
        ({"chip": 15, "step": 4}, r"both be even or .*odd, .*chip=15, step=4"),
        ({"chip": (16, 31)}, r"both be even or .*odd"),
        ({"chip": (32, 16)}, r"chip: .*one width, .*rising order"),
        ({"chip": ()}, r"chip: must be one width"),
        ({"refine": "sinc"}, r"refine: .*quadric, translation, fixed or affine .*'sinc'"),
        ({"chip": (16, 32), "refine": "affine"}, r"chip: .*at least 24 px .*refine='affine'"),
        ({"coarse": 3}, r"coarse: .*divide the step .*8 px"),
        ({"coarse": 0}, r"coarse: .*at least 1 \(found 0\)"),
        ({"search_enhance": "sharpen"}, r"enhance: must be one of"),
        ({"search": True}, r"search: .*whole number"),
    ],
)
def test_a_wrong_parameter_is_named_with_its_rule_and_value(parameters, message) -> None:
    with pytest.raises(ParameterError, match=message):
        NCC(**parameters)


def test_a_custom_function_gets_windows_with_nan_and_its_gaps_are_flagged() -> None:
    seen = []

    def function(one: Any, two: Any, valid1: Any, valid2: Any) -> Any:
        seen.append((np.isnan(one), valid1))
        return np.array([[0, np.nan]]), np.array([[0, 3]])

    kernel = Custom(function, step=8, chip=8, margin=4)
    assert isinstance(kernel, Kernel)
    halo = kernel.halo()
    valid = np.ones((8 + 2 * halo, 16 + 2 * halo), bool)
    valid[halo - 1, halo + 1] = False
    window = kernel.prepare(np.random.default_rng(0).random(valid.shape, np.float32), valid)
    result = kernel.match(window, window)
    nan, usable = seen[0]
    assert nan.sum() == 1
    np.testing.assert_array_equal(nan, ~usable)
    assert result["flag"].tolist() == [[0, flags.NO_DATA]]
    np.testing.assert_array_equal(result["dx"], np.array([[0, np.nan]], np.float32))
    with pytest.raises(ParameterError, match=r"margin: .*at least 0 px"):
        Custom(function, margin=-1)


# --- several bands ---


@pytest.fixture(params=[name for name in SUBJECTS if isinstance(SUBJECTS[name](), Multiband)])
def multiband(request: pytest.FixtureRequest) -> Any:
    return SUBJECTS[request.param]()


@pytest.mark.slow
@pytest.mark.parametrize(
    "multiband", ["registered hs_robust", *long("registered hs_reference", "registered flow_net")], indirect=True
)
def test_a_band_that_tells_nothing_new_changes_nothing(multiband, scene, found) -> None:
    shape = shape_of(multiband)
    one, two = scene(shape), scene(shape, 1.3, -0.6)
    expected, every = found(multiband, 1.3, -0.6), np.ones(shape, bool)
    images = [np.stack([image, 1.7 * image + 0.1, 0.6 * image]).astype(np.float32) for image in (one, two)]
    result = multiband.match(*(multiband.prepare(image, every) for image in images))
    np.testing.assert_array_equal(result["flag"], expected["flag"])
    for name, tolerance in (("dy", 2e-3), ("dx", 2e-3), ("dy_error", 2e-3), ("dx_error", 2e-3), ("corr", 1e-3)):
        np.testing.assert_allclose(result[name], expected[name], atol=tolerance)


@pytest.mark.long
def test_a_band_without_texture_leaves_the_work_to_the_others(multiband, scene) -> None:
    shape = shape_of(multiband, (3, 24))
    every, flat = np.ones(shape, bool), np.full(shape, 0.4, np.float32)
    half = np.arange(shape[1]) < shape[1] // 2
    images = []
    for image in (scene(shape), scene(shape, 1.3, -0.6)):
        images.append(np.stack([np.where(half, image, flat), np.where(half, flat, image)]))
    result = multiband.match(*(multiband.prepare(image, every) for image in images))
    assert (result["flag"] == 0).all()
    # Next to the seam, which stands still, the field is pulled.
    away = np.s_[:, [0, 1, 2, 3, -4, -3, -2, -1]]
    np.testing.assert_allclose(result["dy"][away], 1.3, atol=0.08)
    np.testing.assert_allclose(result["dx"][away], -0.6, atol=0.08)
    alone = match(multiband, images[0][0], images[1][0])
    assert np.isnan(alone["dy"][:, -4:]).all()


@pytest.mark.long
def test_what_one_band_lacks_is_masked_in_all(multiband, scene) -> None:
    shape = shape_of(multiband)
    images = [np.stack([image, image]) for image in (scene(shape), scene(shape, 1.3, -0.6))]
    every, hole = np.ones(shape, bool), np.zeros(shape, bool)
    hole[shape[0] // 2 - 9 :, : shape[1] // 2] = True
    expected = multiband.match(*(multiband.prepare(image, ~hole) for image in images))
    for image in images:
        image[1, hole] = np.nan
    same_bits(multiband.match(*(multiband.prepare(image, every) for image in images)), expected)
    assert np.isnan(expected["dy"]).any()


def test_a_custom_function_gets_all_bands() -> None:
    kernel = Custom(lambda one, two, valid1, valid2: (one.sum((0, 1))[None, :2], two[1, :1, :2]), 8, 8, 4)
    assert isinstance(kernel, Multiband)
    image = np.random.default_rng(0).random((2, 8 + 2 * kernel.halo(), 16 + 2 * kernel.halo()), np.float32)
    window = kernel.prepare(image, np.ones(image.shape[1:], bool))
    first = kernel.halo() - 4
    np.testing.assert_array_equal(kernel.call(window, window)[1], image[1, first : first + 1, first : first + 2])


def test_a_prior_that_was_not_read_is_refused(scene) -> None:
    kernel = NCC(chip=16, search=3, step=8, prior=2, refine="quadric")
    one = kernel.prepare(scene(shape_of(kernel)), np.ones(shape_of(kernel), bool))
    with raises_with(ParameterError, what="^prior$", rule="shape .* 2 px", value="3 px"):
        kernel.match(one, one, np.full((2, *CELLS), 3.0, np.float32))
    with pytest.raises(ParameterError, match=r"prior: .*shape \(2, 3, 4\)"):
        kernel.match(one, one, np.zeros((2, 2, 2), np.float32))
    found = kernel.match(one, one, np.full((2, *CELLS), -2.0, np.float32))
    np.testing.assert_allclose(found["dy"], 0, atol=0.05)


def test_each_vector_takes_the_smallest_chip_that_passes(scene) -> None:
    """Noise that only large chips bear, in one half of the image."""
    kernel = NCC(chip=(8, 24, 40), search=4, step=8, refine="quadric", enhance="none")
    shape = shape_of(kernel, (12, 24))
    one, two = scene(shape), scene(shape, 1, -2)
    noise = 0.06 * np.random.default_rng(5).standard_normal(shape).astype(np.float32)
    noise[:, : shape[1] // 2] = 0
    found = match(kernel, one, two + noise)
    quiet, noisy = found["chip"][:, :8], found["chip"][:, -8:]
    assert (quiet == 8).mean() > 0.7
    assert (noisy > 8).mean() > 0.4 > 0.3 > (quiet > 8).mean()
    assert np.isfinite(found["dy"]).mean() > 0.9
    # Each answer is that of its size alone.
    for chip in (8, 24, 40):
        alone = match(dataclasses.replace(kernel, chip=chip), *cut_to(kernel, chip, one, two + noise))
        taken = (found["chip"] == chip) & np.isfinite(found["dy"])
        assert taken.sum() > 3
        for name in ("dy", "dx", "corr", "peak_ratio", "snr"):
            np.testing.assert_array_equal(found[name][taken], alone[name][taken], err_msg=name)


def cut_to(kernel: Any, chip: int, *images: Any) -> list[Any]:
    """The images without the part of the halo that only larger chips and their neighbours need."""
    less = kernel.halo() - dataclasses.replace(kernel, chip=chip).halo()
    return [np.ascontiguousarray(im[less : im.shape[0] - less, less : im.shape[1] - less]) for im in images]
