"""Expect an error by its class and its fields, so that its sentence can be reworded."""

import re
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from ogive.errors import OgiveError


@contextmanager
def raises_with(kind: type[OgiveError], **patterns: str) -> Iterator[None]:
    """As `pytest.raises`, with a pattern to find in some of the fields `what`, `rule`, `value` and `fix`.

    Examples
    --------
    >>> with raises_with(OgiveError, what="^chip$", value="^33$", fix="32"):
    ...     raise OgiveError("chip", rule="must be even", value=33, fix="use 32")
    """
    with pytest.raises(kind) as caught:
        yield
    for field, pattern in patterns.items():
        text = getattr(caught.value, field) or ""
        assert re.search(pattern, text), f"{field} is {text!r}, without {pattern!r}: {caught.value}"
