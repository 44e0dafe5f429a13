"""The note on a small place compares it with the chip, also in a mean map, whose errors are correlated further."""

import pytest

import ogive as og


@pytest.mark.slow
def test_a_place_of_one_chip_is_not_called_smaller(moving):
    cube = moving()[0]
    mean = og.mean_map(og.track(cube, og.make_pairs(cube), og.NCC(chip=32, step=8, search=6)).compute())
    x, y = float(mean["x"].mean()), float(mean["y"].mean())
    boxes = {side: (x - side / 2, y - side / 2, x + side / 2, y + side / 2) for side in (300, 330)}
    notes = og.areas.table(mean, {f"{side} m": box for side, box in boxes.items()})["note"]
    assert ["smaller than a chip" in note for note in notes] == [True, False]
