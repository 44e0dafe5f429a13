"""A compiled function in two forms: an entry for Python, and a callee for other compiled functions.

numba's own function is both at once. It gets wrappers for Python and C that a callee never needs, and is compiled again
for each integer constant that a caller passes. Only entries are cached: their code contains that of their callees.
"""

# mypy: disable-error-code="no-untyped-call"

from collections.abc import Callable
from contextlib import ExitStack
from functools import cached_property, update_wrapper
from typing import Any

import numba
from numba import types
from numba.extending import models, register_model, typeof_impl


class Compiled:
    """The result of `njit`. Each of its two forms is made at its first use; public attributes are those of the entry.

    Attributes
    ----------
    py_func, targetoptions
        The function and its options, by the names under which numba looks for them to inline a call.
    compiling : ExitStack
        The locks that the cache holds while the entry is compiled.
    """

    def __init__(self, function: Any, options: dict[str, Any], make_entry: Callable[["Compiled"], Any]) -> None:
        update_wrapper(self, function)
        # Without these two a callee would take over the options of whichever caller is compiled first.
        self.targetoptions = {"fastmath": False, "forceinline": False, **options, "no_cfunc_wrapper": True}
        self.py_func, self.compiling, self._make_entry = function, ExitStack(), make_entry

    @cached_property
    def entry(self) -> Any:
        """The dispatcher that Python calls."""
        return self._make_entry(self)

    @cached_property
    def callee(self) -> Any:
        """The dispatcher that compiled code calls. A call from Python would crash."""
        options: dict[str, Any] = {**self.targetoptions, "no_cpython_wrapper": True}
        return numba.njit(**options)(self.py_func)

    def __call__(self, *arguments: Any, **keywords: Any) -> Any:
        try:
            return self.entry(*arguments, **keywords)
        except BaseException:  # numba does not tell a cache that compiling has failed or was interrupted
            self.compiling.close()
            raise

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_") or name == "entry":
            raise AttributeError(name)
        return getattr(self.entry, name)

    def __reduce__(self) -> str:
        return str(self.py_func.__qualname__)


class _Callee(types.Dispatcher):
    def get_call_type(self, context: Any, args: Any, kws: Any) -> Any:
        """Return the signature of a call, which does not depend on the values of constant arguments."""
        keywords = {name: _drop_literals(kind) for name, kind in dict(kws).items()}
        return super().get_call_type(context, tuple(map(_drop_literals, args)), keywords)


def _drop_literals(kind: Any) -> Any:
    if isinstance(kind, types.Tuple | types.UniTuple):
        return types.Tuple([_drop_literals(item) for item in kind])
    return types.unliteral(kind)


register_model(_Callee)(models.OpaqueModel)
typeof_impl.register(Compiled, lambda function, _: _Callee(function.callee))
