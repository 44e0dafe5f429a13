"""`borrow`: pass a named tuple of many arrays from one compiled function to the next as a pointer.

numba passes every word of every array as an argument of its own, 220 for a cell of the inversion, and counts the
references of all. Compiling that takes longer than compiling the arithmetic.
"""

# mypy: disable-error-code="no-untyped-call, untyped-decorator, override"

from typing import Any, TypeVar

from llvmlite import ir
from numba import types
from numba.core import cgutils
from numba.core.typing.templates import AttributeTemplate
from numba.extending import infer_getattr, lower_builtin, lower_getattr_generic, models, register_model, type_callable

T = TypeVar("T", bound=tuple[Any, ...])


def borrow(fields: T) -> T:
    """Return a pointer to a named tuple in compiled code; its fields are read by name as before.

    The pointer keeps nothing alive. So borrow only arrays that Python has passed in, or views of them, and return
    neither the pointer nor its arrays. In a loop, each turn overwrites the tuple of the turn before.
    """
    return fields


class _Reference(types.Type):
    def __init__(self, target: Any) -> None:
        self.target = target
        super().__init__(f"&{target}")

    @property
    def key(self) -> Any:
        """The target type, by which numba compares two reference types."""
        return self.target


@register_model(_Reference)
class _Model(models.PrimitiveModel):
    def __init__(self, manager: Any, kind: _Reference) -> None:
        super().__init__(manager, kind, ir.IntType(8).as_pointer())

    def from_argument(self, builder: Any, value: Any) -> Any:
        """Promise that no array overlaps the tuple, so that a loop reads its fields only once."""
        value.add_attribute("noalias")
        return value


type_callable(borrow)(lambda _: lambda fields: _Reference(fields) if isinstance(fields, types.BaseNamedTuple) else None)


@lower_builtin(borrow, types.BaseNamedTuple)
def _take_address(context: Any, builder: Any, signature: Any, values: Any) -> Any:
    return builder.bitcast(cgutils.alloca_once_value(builder, values[0]), context.get_value_type(signature.return_type))


@infer_getattr
class _Fields(AttributeTemplate):
    key = _Reference

    def generic_resolve(self, reference: _Reference, name: str) -> Any:
        """Return the type of a field."""
        return dict(zip(reference.target.fields, reference.target, strict=True)).get(name)


@lower_getattr_generic(_Reference)
def _read_field(context: Any, builder: Any, reference: _Reference, value: Any, name: str) -> Any:
    target, index = reference.target, reference.target.fields.index(name)
    whole = builder.bitcast(value, context.get_value_type(target).as_pointer())
    return _disown(context, builder, target[index], builder.load(cgutils.gep_inbounds(builder, whole, 0, index)))


def _disown(context: Any, builder: Any, kind: Any, value: Any) -> Any:
    """Drop the owner of each array, as `numba.carray` has none: no references are counted then."""
    if isinstance(kind, types.Array):
        index = context.data_model_manager[kind].get_field_position("meminfo")
        return builder.insert_value(value, value.type.elements[index](None), index)
    items: Any = kind if isinstance(kind, types.BaseTuple) else ()
    for index, item in enumerate(items):
        value = builder.insert_value(value, _disown(context, builder, item, builder.extract_value(value, index)), index)
    return value
