"""Watch the calls of a function without repeating its signature."""

from typing import Any, NamedTuple

import pytest


class Call(NamedTuple):
    """A call that has returned."""

    arguments: tuple[Any, ...]
    options: dict[str, Any]
    result: Any


def spy(monkeypatch: pytest.MonkeyPatch, owner: Any, name: str) -> list[Call]:
    """Return a list that collects the calls of a function or method. Unlike `Mock(wraps=)`, it keeps their results."""
    function = getattr(owner, name)
    calls = []

    def record(*arguments: Any, **options: Any) -> Any:
        result = function(*arguments, **options)
        calls.append(Call(arguments, options, result))
        return result

    monkeypatch.setattr(owner, name, record)
    return calls
