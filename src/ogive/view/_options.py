"""The keywords that figures share. The docstring of `speed_map` says what each means."""

import inspect
from collections.abc import Callable, Mapping
from functools import wraps
from pathlib import Path
from typing import Any, ParamSpec, TypedDict, TypeVar, get_args

P = ParamSpec("P")
R = TypeVar("R")
Options = Mapping[str, Any]
"""The shared keywords of one call, as far as they were given."""
_DEFAULTS = {"colorbar": True}
"""Any other keyword is None by default."""


class PageStyle(TypedDict, total=False):
    """The keywords of every figure."""

    title: str | None
    width_mm: float | None
    path: str | Path | None
    ax: Any


class ClassMapStyle(PageStyle, total=False):
    """The keywords of a map whose colours are fixed."""

    outlines: Any
    clip: Any
    background: Any
    opacity: float | None


class MapStyle(ClassMapStyle, total=False):
    """The keywords of a map with a colour bar."""

    limits: tuple[float, float] | None
    cmap: Any
    colorbar: Any


def spell_out_options(function: Callable[P, R]) -> Callable[P, R]:
    """Give a function that ends in `**options: Unpack[...]` a signature with these keywords, and refuse all others.

    `help`, completion in a notebook and the checks of arguments read that signature.
    """
    signature = inspect.signature(function)
    *own, options = signature.parameters.values()
    (style,) = get_args(options.annotation)
    shared = [
        inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY, default=_DEFAULTS.get(name), annotation=annotation)
        for name, annotation in style.__annotations__.items()
    ]
    signature = signature.replace(parameters=[*own, *shared])

    @wraps(function)
    def call(*args: P.args, **kwargs: P.kwargs) -> R:
        signature.bind(*args, **kwargs)
        return function(*args, **kwargs)

    call.__signature__ = signature  # type: ignore[attr-defined]
    return call
