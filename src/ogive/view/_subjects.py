"""The figures of `elevation` and `structure`, which lie in a higher layer. `_subjects.pyi` gives their types."""

from typing import Any

from ..core import registry


def __getattr__(name: str) -> Any:
    if name not in registry.ENTRIES["figures"]:
        raise AttributeError(f"No {__name__} attribute {name}")
    return registry.load("figures", name)
