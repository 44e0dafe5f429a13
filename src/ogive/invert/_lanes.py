"""Neighbouring doubles as one value in compiled code: a vector of LLVM, which lives in registers.

Compilers do not vectorise what may overlap, and rows of one array may. Lanes add, subtract and multiply with each
other and with a number; a product and a sum may be fused. How many there are is told by the length of a tuple.
"""

import operator
from typing import Any

from llvmlite import ir
from numba import types
from numba.core import cgutils
from numba.extending import intrinsic, lower_builtin, models, register_model, type_callable

VECTOR = 8
"""Doubles of one register of AVX-512; two of AVX2, four of NEON."""
ONE, TWO, FOUR, EIGHT = ((0.0,) * count for count in (1, 2, 4, VECTOR))
_INDEX = ir.IntType(32)


class Lanes(types.Type):
    """numba's name for so many doubles."""

    def __init__(self, count: int) -> None:
        self.count = count
        super().__init__(f"Doubles{count}")


@register_model(Lanes)
class _Model(models.PrimitiveModel):
    def __init__(self, manager: Any, kind: Lanes) -> None:
        super().__init__(manager, kind, ir.VectorType(ir.DoubleType(), kind.count))  # type: ignore[no-untyped-call]


def _is_flat(array: Any) -> bool:
    return isinstance(array, types.Array) and array.dtype == types.float64 and array.layout == "C"


def _address(context: Any, builder: Any, signature: Any, arguments: Any, vector: Any) -> Any:
    data = context.data_model_manager[signature.args[0]].get(builder, arguments[0], "data")
    return builder.bitcast(builder.gep(data, [arguments[1]]), vector.as_pointer())


def _load(typing_context: Any, array: Any, at: Any, lanes: Any) -> Any:
    """`array.flat[at : at + len(lanes)]`"""

    def generate(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        vector = context.get_value_type(signature.return_type)
        return builder.load(_address(context, builder, signature, arguments, vector), align=8)

    return (Lanes(len(lanes))(array, types.intp, lanes), generate) if _is_flat(array) else None


def _store(typing_context: Any, array: Any, at: Any, value: Any) -> Any:
    """`array.flat[at : at + len(value)] = value`"""

    def generate(context: Any, builder: Any, signature: Any, arguments: Any) -> None:
        builder.store(arguments[2], _address(context, builder, signature, arguments, arguments[2].type), align=8)

    return (types.void(array, types.intp, value), generate) if _is_flat(array) else None


def _add_to(typing_context: Any, array: Any, at: Any, value: Any) -> Any:
    """`array.flat[at : at + len(value)] += value`"""

    def generate(context: Any, builder: Any, signature: Any, arguments: Any) -> None:
        address = _address(context, builder, signature, arguments, arguments[2].type)
        builder.store(builder.fadd(builder.load(address, align=8), arguments[2], flags=["contract"]), address, align=8)

    return (types.void(array, types.intp, value), generate) if _is_flat(array) else None


def _lanes_of(typing_context: Any, numbers: Any) -> Any:
    """The numbers of a tuple."""

    def generate(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        vector = context.get_value_type(signature.return_type)(ir.Undefined)
        for k, number in enumerate(cgutils.unpack_tuple(builder, arguments[0])):
            vector = builder.insert_element(vector, number, _INDEX(k))
        return vector

    return Lanes(len(numbers))(types.UniTuple(types.float64, len(numbers))), generate


def _lane(typing_context: Any, value: Any, k: Any) -> Any:
    """`value[k]`"""

    def generate(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        return builder.extract_element(*arguments)

    return types.float64(value, types.intp), generate


# As compiled code calls them: without the first argument, which numba adds.
load: Any = intrinsic(_load)
store: Any = intrinsic(_store)
add_to: Any = intrinsic(_add_to)
lanes_of: Any = intrinsic(_lanes_of)
lane: Any = intrinsic(_lane)


def _define(operation: Any, instruction: str) -> None:
    """Lanes on the right; as many, or a number, on the left."""

    def result(left: Any, right: Any) -> Any:
        return right if isinstance(right, Lanes) and left in (right, types.float64) else None

    def generate(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        left, right = arguments
        if left.type != right.type:
            first = builder.insert_element(right.type(ir.Undefined), left, _INDEX(0))
            left = builder.shuffle_vector(first, first, ir.VectorType(_INDEX, right.type.count)(None))
        return getattr(builder, instruction)(left, right, flags=["contract"])

    type_callable(operation)(lambda _: result)
    for kind in (Lanes, types.float64):
        lower_builtin(operation, kind, Lanes)(generate)


_define(operator.add, "fadd")
_define(operator.iadd, "fadd")
_define(operator.sub, "fsub")
_define(operator.mul, "fmul")
