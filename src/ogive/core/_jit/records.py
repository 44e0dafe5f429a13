"""Records for compiled code: a class declares the fields, and a structured array holds the values.

Compiled code cannot make instances of a class, but it reads and writes the fields of a structured array by the same
names. The class gives each field its type and its docstring, and lets the type checker follow them.
"""

from collections.abc import Iterator
from typing import Annotated, Protocol, TypeVar, get_args, get_origin, get_type_hints, overload

import numpy as np

Record = TypeVar("Record", covariant=True)


class Records(Protocol[Record]):
    """A one-dimensional structured array whose dtype comes from `make_dtype`."""

    @property
    def size(self) -> int:
        """The number of records."""
        ...

    @overload
    def __getitem__(self, index: int, /) -> Record: ...

    @overload
    def __getitem__(self, index: slice, /) -> "Records[Record]": ...

    def __iter__(self) -> Iterator[Record]: ...


def make_dtype(record: type) -> np.dtype[np.void]:
    """Return the structured dtype that has the fields of a class.

    A field that holds a fixed number of values is declared as `Annotated[array type, numpy type, count]`.

    Examples
    --------
    >>> class Point:
    ...     weight: float
    ...     position: Annotated[np.ndarray, np.float64, 2]
    >>> make_dtype(Point).descr
    [('weight', '<f8'), ('position', '<f8', (2,))]
    """
    fields = []
    for name, hint in get_type_hints(record, include_extras=True).items():
        if get_origin(hint) is Annotated:
            _, dtype, count = get_args(hint)
            fields.append((name, np.dtype((dtype, count))))
        else:
            fields.append((name, np.dtype(hint)))
    return np.dtype(fields, align=True)
