"""`view.explore`, which is defined in a layer above this one."""

from collections.abc import Callable
from typing import Any

from ..core import registry

explore: Callable[..., Any] = registry.load("explorer", "explore")
