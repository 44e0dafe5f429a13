"""Read the numbers of a message, so that its sentence can be reworded."""

import re


def read_numbers(text: str) -> list[float]:
    """Return the numbers of a text, in their order.

    Examples
    --------
    >>> read_numbers("under 2.3 m/yr, and -54 ± 19 in 2020.")
    [2.3, -54.0, 19.0, 2020.0]
    """
    return [float(number) for number in re.findall(r"-?\d+(?:\.\d+)?", text)]
