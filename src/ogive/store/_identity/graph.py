"""The identity of a lazy dataset, found without computing it: its functions, arrays in memory, stores and scenes."""

import sys
from collections.abc import Mapping
from dataclasses import dataclass
from importlib.metadata import PackageNotFoundError, version
from typing import Any

import xarray as xr

from ...core._jit.cache import PACKAGE, source_stamp
from ...core._tokenize.graphs import make_tokenizer
from ...core._tokenize.values import VERSION, Tokenizer, hash_parts

_BUILDS_GRAPHS = ("dask", "numpy", "xarray")
"""Packages whose releases may give the same computation other steps, as Python's give a function other byte code."""
_CHECKSUMS = "checksums"
"""The entry of `built_by` with the version of the hash."""


@dataclass(frozen=True)
class Computation:
    """The identity of a lazy dataset.

    Parameters
    ----------
    steps : str
        Checksum of all steps, regardless of the versions that run them.
    writings : str
        Checksum of the writes that made the stores which it reads: the same steps may have given other values, from
        other files.
    sources : dict of str to str
        Checksums of the files of this package that take part.
    built_by : dict of str to str
        Versions that may give the same computation other steps.
    unseen : list of str
        Inputs that the checksums do not cover.
    """

    steps: str
    writings: str
    sources: dict[str, str]
    built_by: dict[str, str]
    unseen: list[str]


def identify_computation(ds: xr.Dataset) -> Computation:
    """Identify what the lazy variables of a dataset are computed from.

    Examples
    --------
    >>> import dask.array as da
    >>> ones = xr.Dataset({"vx": (("y", "x"), da.ones((4, 4), chunks=2))})
    >>> identify_computation(ones + 1) == identify_computation(ones + 1)
    True
    >>> identify_computation(ones + 1).steps == identify_computation(ones + 2).steps
    False
    """
    tokenizer = make_tokenizer()
    lazy = {str(name): variable.data for name, variable in ds.variables.items() if variable.chunks is not None}
    steps = _hash_arrays(tokenizer, lazy)
    writings = hash_parts("stores", [writing.encode() for writing in sorted(tokenizer.write_ids)])
    sources = {file.relative_to(PACKAGE).as_posix(): source_stamp(file)[:16] for file in sorted(tokenizer.files)}
    built_by = {"python": ".".join(map(str, sys.version_info[:2]))} | {name: _version(name) for name in _BUILDS_GRAPHS}
    built_by[_CHECKSUMS] = str(VERSION)
    return Computation(steps, writings.hex(), sources, built_by, sorted(tokenizer.unhashed))


def _hash_arrays(tokenizer: Tokenizer, arrays: Mapping[str, Any]) -> str:
    return hash_parts("arrays", [name.encode() + tokenizer(array) for name, array in sorted(arrays.items())]).hex()


def _version(name: str) -> str:
    try:
        return version(name)
    except PackageNotFoundError:  # a source tree on the path
        return "unknown"
