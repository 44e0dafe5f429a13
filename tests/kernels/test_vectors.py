"""The vector operations of strips and searches: what they compute, and that other processors have them."""

import re

import numba
import numpy as np
import pytest
from llvmlite import binding

from ogive.core._jit.simd import (
    FOUR,
    WIDTH,
    allocate_padded,
    broadcast_column,
    gather_four,
    load,
    store,
    store_chosen,
    store_positions,
    weights,
)

pytestmark = pytest.mark.slow


@numba.njit(_nrt=False)
def keep_chosen(values, chosen, out):
    count = 0
    for at in range(0, values.size, WIDTH):
        count += store_chosen(out, count, load(values, at), weights(chosen, at) > 0)
    return count


@numba.njit(_nrt=False)
def read_neighbours(image, rows, columns, positions, out):
    store_positions(positions, WIDTH, load(rows, 0), load(columns, 0), image.shape[1])
    four = gather_four(image, -1, positions, WIDTH) + broadcast_column(image, 2, image.shape[1], FOUR)
    for k in range(len(four)):
        store(out, k * WIDTH, four[k])


def choose_in_every_way():
    """Each choice among eight lanes, in each part of a vector."""
    bytes_ = np.concatenate([np.arange(256), np.arange(256)[::-1]]).astype(np.uint8)
    chosen = np.unpackbits(bytes_)
    values, out = np.arange(chosen.size, dtype=np.float32), allocate_padded(chosen.size)
    return out[: keep_chosen(values, chosen, out)], values[chosen > 0]


def read_at_random(shape):
    rng = np.random.default_rng(0)
    image, out = rng.random(shape, np.float32), allocate_padded((8, WIDTH))
    rows, columns = rng.integers(shape[0] - 9, shape[0], WIDTH), rng.integers(1, shape[1] - 2, WIDTH)
    read_neighbours(image, np.float32(rows), np.float32(columns), np.zeros(2 * WIDTH, np.int64), out)
    return out, [*(image[rows, columns + k] for k in range(-1, 3)), *np.repeat(image[:4, 2:3], WIDTH, 1)]


def test_chosen_lanes_are_stored_in_their_order() -> None:
    np.testing.assert_array_equal(*choose_in_every_way())


def test_neighbours_are_read_at_positions_that_float32_cannot_hold() -> None:
    np.testing.assert_array_equal(*read_at_random((4200, 4099)))


@pytest.mark.parametrize("triple", ["aarch64-unknown-linux-gnu", "arm64-apple-darwin"])
def test_the_operations_compile_for_arm(triple) -> None:
    """The code is made, and not run."""
    binding.initialize_all_targets()
    binding.initialize_all_asmprinters()
    try:
        machine = binding.Target.from_triple(triple).create_target_machine(cpu="generic", features="+neon")
    except RuntimeError:
        pytest.skip("this LLVM has no code generator for Arm")
    choose_in_every_way()
    read_at_random((16, 16))
    for function in (keep_chosen, read_neighbours):
        source = function.inspect_llvm(function.signatures[0])
        assert "llvm.x86" not in source
        module = binding.parse_assembly(re.sub(r'"(target|tune)-(cpu|features)"="[^"]*"', "", source))
        module.triple, module.data_layout = triple, str(machine.target_data)
        assert re.search(r"\bq\d+\b", machine.emit_assembly(module)), "no register of NEON"
