"""SIMD vectors for numba: `Lanes` holds one register of numbers, and has the arithmetic of scalars.

A plain loop is vectorised only after checks of all its pointers, gets a remainder that may round otherwise, and keeps
nothing in registers from one row to the next. A loop over `Lanes` is the machine code that it looks like, and compiles
sooner. `+ - * /`, `&` and comparisons work lane by lane; scalars are broadcast.

`load` and `store` take any contiguous array as flat and check no bounds: make arrays with `allocate_padded`.
"""

# mypy: disable-error-code="no-untyped-call"

import math
import operator
from collections.abc import Callable
from typing import Any
from weakref import WeakValueDictionary

import numpy as np
from llvmlite import ir
from numba import types
from numba.core import cgutils
from numba.extending import lower_builtin, models, register_model, type_callable
from numpy.typing import DTypeLike, NDArray

from .target import WIDTH as WIDTH

VECTOR = 8
ONE, TWO, FOUR, EIGHT = ((0.0,) * count for count in (1, 2, 4, VECTOR))
"""Tuples that ask for vectors of a fixed number of lanes on any processor: the compiler knows a tuple's length."""
LEAN: dict[str, Any] = {"error_model": "numpy", "nogil": True, "cache": True, "_nrt": False, "fastmath": False}
"""Options of functions that make no array. They count no references, which costs more than a short loop."""
_CACHE_LINE_BYTES = 64
_PADDED: WeakValueDictionary[int, NDArray[Any]] = WeakValueDictionary()


def allocate_padded(
    shape: int | tuple[int, ...], dtype: DTypeLike = np.float32, behind: int = 0, blank: bool = True
) -> NDArray[Any]:
    """Allocate zeros aligned to a cache line, followed by readable padding of four vectors and `behind` values.

    With `blank=False`, only the padding is set to zero.

    Examples
    --------
    >>> allocate_padded((3, 5)).shape, allocate_padded(7, float).ctypes.data % 64
    ((3, 5), 0)
    """
    count = math.prod(shape) if isinstance(shape, tuple) else shape
    memory = (np.zeros if blank else np.empty)(count + behind + 4 * WIDTH + _CACHE_LINE_BYTES, dtype)
    skip = -memory.ctypes.data % _CACHE_LINE_BYTES // memory.itemsize
    memory[skip + count :] = 0
    out = memory[skip : skip + count].reshape(shape)
    _PADDED[id(out)] = out
    return out


def ensure_padded(values: NDArray[Any], dtype: DTypeLike) -> NDArray[Any]:
    """Return the array itself if `allocate_padded` made it, else a padded copy."""
    if values.dtype == dtype and _PADDED.get(id(values)) is values:
        return values
    out = allocate_padded(values.shape, dtype, blank=False)
    out[:] = values
    return out


def pad_rows(values: NDArray[Any], fill: float = 0.0) -> NDArray[np.float32]:
    """Return a copy whose rows are padded to whole vectors."""
    out = np.full((*values.shape[:-1], round_to_vectors(values.shape[-1])), fill, np.float32)
    out[..., : values.shape[-1]] = values
    return out


def round_to_vectors(count: int) -> int:
    """Round a count up to whole vectors."""
    return -(-count // WIDTH) * WIDTH


class Lanes(types.Type):
    """Some values of float32, float64 or bool."""

    def __init__(self, dtype: Any, count: int = WIDTH) -> None:
        self.dtype, self.count = dtype, count
        super().__init__(f"Lanes({dtype}, {count})")


@register_model(Lanes)
class _Model(models.PrimitiveModel):
    def __init__(self, manager: Any, kind: Lanes) -> None:
        super().__init__(manager, kind, ir.VectorType(manager.lookup(kind.dtype).get_value_type(), kind.count))


_SINGLE, _DOUBLE, _TRUTH = Lanes(types.float32), Lanes(types.float64), Lanes(types.boolean)
_INT = ir.IntType(32)


class _Call:
    """The arguments of an operation, while its machine code is written."""

    def __init__(self, context: Any, builder: Any, signature: Any, values: Any) -> None:
        self.context, self.builder, self.values = context, builder, values
        self.kinds, self.result = signature.args, signature.return_type

    def vector(self, k: int, kind: Lanes | None = None) -> Any:
        """Argument k as lanes of that kind; by default as those of the result."""
        kind, value, given = kind or self.result, self.values[k], self.kinds[k]
        vector = self.context.get_value_type(kind)
        if given == kind:
            return value
        if isinstance(given, Lanes):
            return (self.builder.fpext if kind.dtype == types.float64 else self.builder.fptrunc)(value, vector)
        single = self.context.cast(self.builder, value, given, kind.dtype)
        return self.pick_lanes(self.builder.insert_element(vector(None), single, _INT(0)), [0] * kind.count)

    def pick_lanes(self, vector: Any, lanes: Any) -> Any:
        """A vector of some lanes of another."""
        return self.builder.shuffle_vector(vector, vector, ir.VectorType(_INT, len(lanes))(list(lanes)))

    def address(self, count: int = WIDTH) -> Any:
        """Return the address of a vector: the first argument is the array, the second the position."""
        data = self.context.data_model_manager[self.kinds[0]].get(self.builder, self.values[0], "data")
        at = self.context.cast(self.builder, self.values[1], self.kinds[1], types.intp)
        vector = ir.VectorType(self.context.get_data_type(self.kinds[0].dtype), count)
        return self.builder.bitcast(self.builder.gep(data, [at]), vector.as_pointer())

    def intrinsic(self, name: str) -> Any:
        """A function of LLVM, of all arguments."""
        return self.call_intrinsic(name, self.result, *(self.vector(k) for k in range(len(self.values))))

    def call_intrinsic(self, name: str, lanes: Lanes, *vectors: Any) -> Any:
        """A function of LLVM, of vectors of that kind."""
        kind = ir.FunctionType(vectors[0].type, [vector.type for vector in vectors])
        name = f"llvm.{name}.v{lanes.count}f{lanes.dtype.bitwidth}"
        return self.builder.call(cgutils.get_or_insert_function(self.builder.module, kind, name), vectors)

    def compare(self, relation: str) -> Any:
        """The first two arguments; False where one is NaN."""
        kind = _widest(*self.kinds)
        return self.builder.fcmp_ordered(relation, self.vector(0, kind), self.vector(1, kind))


def _widest(*kinds: Any) -> Lanes | None:
    """Return the result type of these operands; None, so that numba looks elsewhere, if none is a vector."""
    lanes = [kind for kind in kinds if isinstance(kind, Lanes) and kind != _TRUTH]
    return max(lanes, key=lambda kind: kind.dtype.bitwidth, default=None)


def _define(name: Any, result: Callable[..., Any], code: Callable[[_Call], Any], *forms: tuple[Any, ...]) -> None:
    """Register an operation with numba: its result type, and its code for these argument types."""
    type_callable(name)(lambda _: result)
    for form in forms:
        lower_builtin(name, *form)(lambda *arguments: code(_Call(*arguments)))


def _operation(result: Callable[..., Any]) -> Callable[[Callable[[_Call], Any]], Any]:
    """Turn a code generator into an intrinsic that takes the arguments of `result`."""

    def define(code: Callable[[_Call], Any]) -> Any:
        _define(code, result, code, (types.VarArg(types.Any),))
        return code

    return define


def _binary(name: Any, code: Callable[[_Call], Any], result: Lanes | None = None) -> None:
    forms = (Lanes, Lanes), (Lanes, types.Number), (types.Number, Lanes)
    _define(name, lambda a, b: _widest(a, b) and (result or _widest(a, b)), code, *forms)


def _arithmetic(instruction: str, *names: Any) -> None:
    for name in names:
        _binary(name, lambda call: getattr(call.builder, instruction)(call.vector(0), call.vector(1)))


def _comparison(relation: str, name: Any) -> None:
    _binary(name, lambda call: call.compare(relation), _TRUTH)


_arithmetic("fadd", operator.add, operator.iadd)
_arithmetic("fsub", operator.sub, operator.isub)
_arithmetic("fmul", operator.mul, operator.imul)
_arithmetic("fdiv", operator.truediv)
_comparison("<", operator.lt)
_comparison(">", operator.gt)
_comparison(">=", operator.ge)
_comparison("==", operator.eq)
_define(
    operator.and_,
    lambda a, b: _TRUTH if a == b == _TRUTH else None,
    lambda call: call.builder.and_(*call.values),
    (Lanes, Lanes),
)


@_operation(lambda array, at, lanes=(0,) * WIDTH: Lanes(array.dtype, len(lanes)) if array.layout == "C" else None)
def load(call: _Call) -> Any:
    """`load(array, at)`: the values from that position on; `load(array, at, FOUR)`: so many."""
    return call.builder.load(call.address(call.result.count), align=4)


@_operation(lambda array, at: Lanes(array.dtype) if array.layout == "C" else None)
def load_broadcast(call: _Call) -> Any:
    """`load_broadcast(array, at)`: the value at that position, in all lanes."""
    return call.pick_lanes(call.builder.load(call.address(1), align=4), [0] * WIDTH)


@_operation(lambda mask, at: _SINGLE if mask.layout == "C" and mask.dtype == types.boolean else None)
def weights(call: _Call) -> Any:
    """`weights(mask, at)`: as `load`, 1 for True and 0 for False."""
    return call.builder.uitofp(call.builder.load(call.address(), align=1), call.context.get_value_type(_SINGLE))


@_operation(lambda array, at, values: types.none if array.layout == "C" else None)
def store(call: _Call) -> Any:
    """`store(array, at, values)`, in the precision of the array."""
    count = getattr(call.kinds[2], "count", WIDTH)
    call.builder.store(call.vector(2, Lanes(call.kinds[0].dtype, count)), call.address(count), align=4)
    return call.context.get_dummy_value()


@_operation(lambda array, at, values: types.none if array.layout == "C" and array.dtype == values.dtype else None)
def add_to(call: _Call) -> Any:
    """`add_to(array, at, values)`."""
    address = call.address(call.kinds[2].count)
    call.builder.store(call.builder.fadd(call.builder.load(address, align=4), call.values[2]), address, align=4)
    return call.context.get_dummy_value()


@_operation(lambda numbers: Lanes(types.float64, len(numbers)))
def lanes_of(call: _Call) -> Any:
    """`lanes_of(numbers)`: those of a tuple, in float64."""
    vector = call.context.get_value_type(call.result)(None)
    for k, number in enumerate(cgutils.unpack_tuple(call.builder, call.values[0])):
        number = call.context.cast(call.builder, number, call.kinds[0][k], types.float64)
        vector = call.builder.insert_element(vector, number, _INT(k))
    return vector


@_operation(lambda values: _SINGLE)
def single(call: _Call) -> Any:
    """`single(values)`: lanes, or one number, as lanes of float32."""
    return call.vector(0)


@_operation(lambda values: _DOUBLE)
def double(call: _Call) -> Any:
    """`double(values)`: the same of float64."""
    return call.vector(0)


@_operation(lambda array, values: Lanes(array.dtype))
def like(call: _Call) -> Any:
    """`like(array, values)`: the same in the precision of an array."""
    return call.vector(1)


@_operation(lambda a, b, c: _widest(a, b, c))
def multiply_add(call: _Call) -> Any:
    """`multiply_add(a, b, c)`: a b + c, rounded once where the processor can."""
    return call.intrinsic("fmuladd")


@_operation(lambda values: values)
def root(call: _Call) -> Any:
    """`root(values)`: square roots."""
    return call.intrinsic("sqrt")


@_operation(lambda values: values)
def floor(call: _Call) -> Any:
    """`floor(values)`: rounded down."""
    return call.intrinsic("floor")


@_operation(lambda values: values)
def absolute(call: _Call) -> Any:
    """`absolute(values)`: without their signs."""
    return call.intrinsic("fabs")


@_operation(lambda a, b: _widest(a, b))
def larger(call: _Call) -> Any:
    """`larger(a, b)`; b where one is NaN."""
    return call.builder.select(call.compare(">"), call.vector(0), call.vector(1))


@_operation(lambda a, b: _widest(a, b))
def smaller(call: _Call) -> Any:
    """`smaller(a, b)`; b where one is NaN."""
    return call.builder.select(call.compare("<"), call.vector(0), call.vector(1))


@_operation(lambda condition, a, b: _widest(a, b) or _SINGLE)
def where(call: _Call) -> Any:
    """`where(condition, a, b)`, as NumPy's."""
    return call.builder.select(call.values[0], call.vector(1), call.vector(2))


@_operation(lambda condition: types.boolean)
def some(call: _Call) -> Any:
    """`some(condition)`: whether it holds in any lane."""
    bits = ir.IntType(WIDTH)
    return call.builder.icmp_unsigned("!=", call.builder.bitcast(call.values[0], bits), bits(0))


@_operation(lambda values, k: values.dtype)
def lane(call: _Call) -> Any:
    """`lane(values, k)`: one of them."""
    return call.builder.extract_element(*call.values)


@_operation(lambda array, marker: types.UniTuple(Lanes(array.dtype), len(marker)))
def zero_vectors(call: _Call) -> Any:
    """`zero_vectors(array, FOUR)`: a tuple of so many vectors of 0, in the precision of an array."""
    return call.context.get_value_type(call.result)(None)


@_operation(lambda array, at, pitch, taps, sums: sums if array.layout == "C" else None)
def filter_columns(call: _Call) -> Any:
    """`filter_columns(array, at, pitch, taps, sums)`: add `taps[v] * load(array, at + (k + v) * pitch)` to `sums[k]`.

    `taps` and `sums` are tuples of vectors. Each row is loaded once, and each sum takes its taps in order, fused.
    """
    builder, (_, _, pitch, taps, sums) = call.builder, call.values
    taps = [builder.extract_value(taps, v) for v in range(len(call.kinds[3]))]
    first = builder.bitcast(call.address(), taps[0].type.element.as_pointer())
    for row in range(len(call.result) + len(taps) - 1):
        address = builder.gep(first, [builder.mul(pitch, pitch.type(row))])
        values = builder.load(builder.bitcast(address, taps[0].type.as_pointer()), align=4)
        for v, tap in enumerate(taps):
            if 0 <= row - v < len(call.result):
                summed = call.call_intrinsic(
                    "fmuladd", call.result.dtype, tap, values, builder.extract_value(sums, row - v)
                )
                sums = builder.insert_value(sums, summed, row - v)
    return sums


@_operation(lambda values: values.dtype)
def largest(call: _Call) -> Any:
    """`largest(values)`: the maximum of all lanes, of which none may be NaN."""
    values = call.values[0]
    while half := values.type.count // 2:
        low, high = call.pick_lanes(values, range(half)), call.pick_lanes(values, range(half, 2 * half))
        values = call.builder.select(call.builder.fcmp_ordered(">", low, high), low, high)
    return call.builder.extract_element(values, _INT(0))


@_operation(lambda values: types.float64)
def total(call: _Call) -> Any:
    """`total(values)`: the sum of all lanes, half upon half."""
    values = call.values[0]
    while half := values.type.count // 2:
        values = call.builder.fadd(call.pick_lanes(values, range(half)), call.pick_lanes(values, range(half, 2 * half)))
    return call.builder.fpext(call.builder.extract_element(values, _INT(0)), ir.DoubleType())


@_operation(lambda: _SINGLE)
def numbers(call: _Call) -> Any:
    """`numbers()`: 0, 1, 2, ..."""
    return call.context.get_value_type(_SINGLE)([float(k) for k in range(WIDTH)])
