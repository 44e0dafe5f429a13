"""The table of result kinds: everything that a store must know about a velocity, a series or a result of your own.

A dataset names its kind in the global attribute `kind`. The kind sets the dimension that `append` extends, the values
of blocks that were never computed, the meaning of `flag`, and the variables of an overview. A store of a registered
kind carries the definition in the attribute `kind_definition`, so its readers need not register anything.
"""

import json
import re
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from numbers import Real
from typing import Any

import numpy as np
import xarray as xr

from .. import flags as velocity_flags
from ..errors import ParameterError

PAIR_DIMENSION = "mid_date"
DEFINITION = "kind_definition"
"""The global attribute that holds a registered kind as JSON."""
COMPONENTS = ("vx", "vy")
COMPRESSION_LEVEL = 3
"""The default compression level of Zstd."""
_NOT_COMPUTED = "not_computed"
_OWN_PREFIX = "ogive."
"""Names with this prefix are reserved for ogive, so that a kind added later cannot clash with a user's kind."""
_WORD = re.compile(r"[A-Za-z0-9_.+@-]+")
"""The characters that CF allows in a word of `flag_meanings`."""


@dataclass(frozen=True)
class Kind:
    """A kind of result, and how it is stored.

    Parameters
    ----------
    name : str
        The value of the global attribute `kind`.
    growing_dimension : str, optional
        The dimension that `append` extends; it must be the first of the lazy variables. Default: only image pairs can
        be appended, along `mid_date`.
    fill_values : dict of str to number
        The value of each variable in blocks that were never computed. Default: the variable's `_FillValue`; else NaN
        for floats, the largest value for unsigned integers and the smallest for signed ones.
    flags : dict of int to str
        The bits of the variable `flag` and their meanings, one word each; 0 means valid. One bit must mean
        "not_computed": it becomes the fill value of `flag`.
    warning_bits : int
        The sum of the bits that leave a value valid.
    overview_variables : tuple of str
        The maps that `overview` averages; a pixel counts if the first one is finite and its flag is valid. List no
        angles and no classes, whose means are meaningless.
    integer_fill : int, optional
        The default fill value of integers. Velocities use 0, which no measured size or count has.
    compression_level : int
        Zstd's level for the maps, 1 to 19. For noisy floats, 1 is five times as fast as 3, and takes 3 % more space.

    Raises
    ------
    ParameterError
        A name is not one word, a flag is not one bit, "not_computed" is missing, or a fill value is not a number.

    Examples
    --------
    >>> thinning = Kind("thinning", flags={1: "no_data", 128: "not_computed"}, overview_variables=("dhdt",))
    >>> int(thinning.fill_value("flag", xr.Variable("x", np.zeros(2, np.uint8))))
    128
    """

    name: str
    growing_dimension: str | None = field(default=None, kw_only=True)
    fill_values: Mapping[str, float] = field(default_factory=dict, kw_only=True, hash=False)
    flags: Mapping[int, str] = field(default_factory=dict, kw_only=True, hash=False)
    warning_bits: int = field(default=0, kw_only=True)
    overview_variables: tuple[str, ...] = field(default=(), kw_only=True)
    integer_fill: int | None = field(default=None, kw_only=True)
    compression_level: int = field(default=COMPRESSION_LEVEL, kw_only=True)

    def __post_init__(self) -> None:
        _check_names(self)
        _check_flags(self)
        _check_fill_values(self)
        if type(self.compression_level) is not int or not 1 <= self.compression_level <= 19:
            rule = "must be an integer from 1 to 19"
            raise ParameterError("compression_level", rule=rule, value=repr(self.compression_level))
        # Copies in plain types: the definition is stored as JSON, and must equal itself when it is read back.
        plain = {
            "fill_values": {name: np.asarray(value).item() for name, value in self.fill_values.items()},
            "flags": {int(bit): meaning for bit, meaning in sorted(self.flags.items())},
            "warning_bits": int(self.warning_bits),
            "overview_variables": tuple(self.overview_variables),
            "integer_fill": None if self.integer_fill is None else int(self.integer_fill),
        }
        for name, value in plain.items():
            object.__setattr__(self, name, value)

    @property
    def append_dimension(self) -> str:
        """The dimension that `append` extends, if the store has it."""
        return self.growing_dimension or PAIR_DIMENSION

    def fill_value(self, name: str, variable: xr.Variable) -> Any:
        """Return the value of a variable in blocks that were never computed.

        Raises
        ------
        ParameterError
            The variable's type cannot hold the kind's fill value.
        """
        dtype = variable.dtype
        is_integer = dtype.kind in "iu"
        if name in self.fill_values:
            return self._cast_fill_value(name, self.fill_values[name], dtype)
        if name == "flag" and self.flags:
            bits = {meaning: bit for bit, meaning in self.flags.items()}
            return self._cast_fill_value(name, bits[_NOT_COMPUTED], dtype)
        # Without a table, all that is known of a flag is that 0 means valid, so it must not be filled with 0.
        if is_integer and "_FillValue" in variable.attrs:
            declared = variable.attrs["_FillValue"]
            if name != "flag" or declared != 0:
                return dtype.type(declared)
        if name == "flag" and dtype.kind == "b":
            return dtype.type(True)
        if not is_integer:
            return dtype.type(np.nan if dtype.kind == "f" else 0)
        limits = np.iinfo(dtype)
        if name == "flag":
            return dtype.type(min(velocity_flags.NOT_COMPUTED, limits.max))
        if self.integer_fill is not None:
            return self._cast_fill_value(name, self.integer_fill, dtype)
        return dtype.type(limits.max if dtype.kind == "u" else limits.min)

    def _cast_fill_value(self, name: str, value: float, dtype: np.dtype[Any]) -> Any:
        if dtype.kind not in "iu":
            return dtype.type(value)
        limits = np.iinfo(dtype)
        if self.name in _BUILT_IN:  # users may have narrowed the type of a flag
            return dtype.type(min(value, limits.max))
        if not (limits.min <= value <= limits.max and value == int(value)):
            raise ParameterError(
                f"variable {name}",
                rule=f"must have a type that holds its fill value in the kind {self.name!r}, {value}",
                value=dtype.name,
                fix="convert the variable with astype, or change the kind",
            )
        return dtype.type(value)


def _check_names(kind: Kind) -> None:
    if not _is_word(kind.name):
        raise ParameterError("name", rule="must be one word", value=repr(kind.name), fix='such as "elevation_change"')
    dimension = kind.growing_dimension
    if dimension is not None and (not isinstance(dimension, str) or dimension in ("", "y", "x")):
        rule = "must name a dimension other than y and x"
        raise ParameterError("growing_dimension", rule=rule, value=repr(dimension), fix='such as "time"')
    names = kind.overview_variables
    if not isinstance(names, tuple | list) or not all(isinstance(name, str) and name != "flag" for name in names):
        rule = "must be a tuple of variable names, without flag"
        raise ParameterError("overview_variables", rule=rule, value=repr(names), fix='such as ("dhdt",)')


def _check_flags(kind: Kind) -> None:
    example = 'such as {1: "no_data", 128: "not_computed"}'
    if not isinstance(kind.flags, Mapping):
        raise ParameterError("flags", rule="must map bits to meanings", value=repr(kind.flags), fix=example)
    for bit, meaning in kind.flags.items():
        if not (_is_single_bit(bit) and _is_word(meaning)):
            rule = "must map single bits (1, 2, 4, ...) to single words"
            raise ParameterError("flags", rule=rule, value=f"{bit!r}: {meaning!r}", fix=example)
    if kind.flags and list(kind.flags.values()).count(_NOT_COMPUTED) != 1:
        rule = f"must have one bit that means {_NOT_COMPUTED!r}, for the missing blocks of a store"
        raise ParameterError("flags", rule=rule, value=dict(kind.flags), fix=example)
    allowed = sum(int(bit) for bit, meaning in kind.flags.items() if meaning != _NOT_COMPUTED)
    if not isinstance(kind.warning_bits, int | np.integer) or int(kind.warning_bits) & ~allowed:
        rule = f"must be a sum of bits in flags, without that of {_NOT_COMPUTED!r}"
        raise ParameterError("warning_bits", rule=rule, value=repr(kind.warning_bits), fix="add the bits to flags")


def _check_fill_values(kind: Kind) -> None:
    values = kind.fill_values
    if not isinstance(values, Mapping) or not all(isinstance(k, str) and isinstance(values[k], Real) for k in values):
        rule = "must map variable names to numbers"
        raise ParameterError("fill_values", rule=rule, value=repr(values), fix='such as {"zone": 255}')
    if "flag" in values and (kind.flags or values["flag"] == 0):
        rule = f"must leave flag to the bit {_NOT_COMPUTED!r}, so that missing blocks do not look valid"
        raise ParameterError("fill_values", rule=rule, value=repr(values), fix="remove the entry flag")
    if not isinstance(kind.integer_fill, int | np.integer | None):
        raise ParameterError("integer_fill", rule="must be an integer or None", value=repr(kind.integer_fill))


def _is_single_bit(value: object) -> bool:
    return isinstance(value, int | np.integer) and 0 < int(value) < 2**63 and int(value).bit_count() == 1


def _is_word(text: object) -> bool:
    return isinstance(text, str) and _WORD.fullmatch(text) is not None


def _velocity_kind(name: str, growing_dimension: str | None = None) -> Kind:
    return Kind(
        name,
        growing_dimension=growing_dimension,
        fill_values={"interp_mask": 255},
        flags={bit: meaning for bit, meaning in velocity_flags.MEANINGS.items() if bit.bit_count() == 1},
        warning_bits=velocity_flags.WARNINGS,
        overview_variables=(*COMPONENTS, "v_error", "vx_error_px", "vy_error_px", "count"),
        integer_fill=0,
    )


VELOCITY = _velocity_kind("velocity", PAIR_DIMENSION)
"""Velocities of image pairs."""
SERIES = _velocity_kind("series")
"""A time series. It does not grow, because new pairs change its earlier windows too."""
MOSAIC = _velocity_kind("mosaic")
"""A mean velocity over time."""
OVERVIEW = _velocity_kind("overview")
"""A coarse copy of another store."""
GENERIC = Kind("generic")
"""A dataset that names no kind and holds no velocity."""
_AREA_KINDS = Kind("area_mean"), Kind("change")
"""The results of `areas.mean` and `areas.change`."""

_BUILT_IN = {kind.name: kind for kind in (VELOCITY, SERIES, MOSAIC, OVERVIEW, GENERIC, *_AREA_KINDS)}
_registered: dict[str, Kind] = {}


def register_kind(kind: Kind) -> Kind:
    """Register a kind in this process, replacing an earlier one of its name, and return it.

    From then on, it applies to every dataset whose attribute `kind` has its name. Only the process that calls `write`
    needs it: workers and readers take it from the store.

    Raises
    ------
    ParameterError
        The name belongs to one of ogive's kinds, or begins with "ogive.".

    Examples
    --------
    >>> discharge = register_kind(Kind("discharge", growing_dimension="time"))
    >>> kind_of(xr.Dataset(attrs={"kind": "discharge"})) is discharge
    True
    """
    if not isinstance(kind, Kind):
        raise ParameterError("kind", rule="must be a Kind", value=repr(kind), fix='register_kind(Kind("my_result"))')
    if kind.name in _BUILT_IN or kind.name.startswith(_OWN_PREFIX):
        rule = f"must differ from those of ogive's own kinds ({', '.join(_BUILT_IN)}, {_OWN_PREFIX}*)"
        raise ParameterError("name", rule=rule, value=repr(kind.name), fix="choose another name")
    _registered[kind.name] = kind
    return kind


def register_own_kind(kind: Kind) -> Kind:
    """Register a kind that a module of ogive defines, and return it. Its stores carry its definition, as users' do."""
    if not kind.name.startswith(_OWN_PREFIX):
        rule = f"must begin with {_OWN_PREFIX!r}, since users may have taken any other"
        raise ParameterError("name", rule=rule, value=repr(kind.name), fix=f"call it {_OWN_PREFIX}{kind.name}")
    _registered[kind.name] = kind
    return kind


def kind_of(dataset: xr.Dataset) -> Kind:
    """Return the kind that the attribute `kind` of a dataset names.

    A dataset without that attribute is a velocity or a series if it has `vx`, `vy` or `v`, and else generic.

    Examples
    --------
    >>> [kind_of(xr.Dataset({name: ("time", [1.0])})).name for name in ("vx", "dhdt")]
    ['series', 'generic']
    """
    if "kind" in dataset.attrs:
        return kind_in(dataset.attrs)
    if {*COMPONENTS, "v"}.isdisjoint(dataset.data_vars):
        return GENERIC
    return SERIES if "time" in dataset.dims else VELOCITY


def kind_in(attrs: Mapping[Any, Any]) -> Kind:
    """Return the kind that a dataset's global attributes name, or `GENERIC` if it is unknown.

    The name is looked up among ogive's kinds, then the registered ones, then in the attribute `kind_definition`.
    """
    name = str(attrs.get("kind"))
    return _BUILT_IN.get(name) or _registered.get(name) or _parse_definition(attrs) or GENERIC


def is_built_in(kind: Kind) -> bool:
    """Return True for the kinds that ogive writes itself."""
    return kind.name in _BUILT_IN


def attach_definition(dataset: xr.Dataset) -> xr.Dataset:
    """Return the dataset with the definition of its kind in its attributes, and the kind's bits in those of `flag`.

    A dataset of a built-in kind is returned unchanged.

    Raises
    ------
    ParameterError
        A variable's type cannot hold its fill value, or all bits of the kind's flags.
    """
    kind = kind_of(dataset)
    if is_built_in(kind):
        return dataset
    for name, variable in dataset.data_vars.variables.items():
        if variable.dtype.kind in "iu":
            kind.fill_value(str(name), variable)  # raises if the type cannot hold it
    if kind.flags and "flag" in dataset.data_vars:
        flag = dataset["flag"]
        if flag.dtype.kind not in "iu" or max(kind.flags) > np.iinfo(flag.dtype).max:
            rule = f"must be of integers that hold all bits of the kind {kind.name!r}, up to {max(kind.flags)}"
            raise ParameterError("variable flag", rule=rule, value=flag.dtype.name, fix="convert it with astype")
        table = {"flag_masks": np.array(list(kind.flags), flag.dtype), "flag_meanings": " ".join(kind.flags.values())}
        dataset = dataset.assign(flag=flag.assign_attrs(table, standard_name="status_flag"))
    fields = asdict(kind)
    if kind.compression_level == COMPRESSION_LEVEL:
        del fields["compression_level"]  # stores that were begun without this field are resumed
    return dataset.assign_attrs({DEFINITION: json.dumps(fields, sort_keys=True)})


def _parse_definition(attrs: Mapping[Any, Any]) -> Kind | None:
    """Read the kind that a store defines; None if the attribute is missing, malformed or left from another kind."""
    try:
        fields = json.loads(attrs[DEFINITION])
        fields["flags"] = {int(bit): meaning for bit, meaning in fields["flags"].items()}  # keys of JSON are text
        kind = Kind(**fields)
    except (KeyError, TypeError, ValueError, AttributeError, RecursionError, ParameterError):
        return None
    return kind if kind.name == attrs.get("kind") else None
