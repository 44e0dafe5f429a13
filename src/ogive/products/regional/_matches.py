"""Read a unit's matches inside a task: batch by batch, whole objects at a time, without Dask."""

from collections.abc import Iterator, Sequence
from functools import lru_cache
from itertools import product
from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ... import flags
from ...core import grid as grids
from ...core import provenance
from ...core._storage import open_ledger
from ...core._storage.objects import map_keys
from ...store import open_store
from ...store._template import decode_block

UNITS, MATCHES = "units", "matches.zarr"
"""A unit's matches are `<output>/units/<name>/matches.zarr`."""
NAMES = ("vx", "vy", "vx_error_px", "vy_error_px", "chip_size_width", "flag")
"""The variables that corrections and filters need; only the filter `correlation` needs `corr` too."""
_FILL = {"chip_size_width": 0, "flag": flags.NOT_COMPUTED}


class Matches:
    """The store of a unit's raw matches.

    Attributes
    ----------
    pairs : xr.Dataset
        All that the store has for each pair, and its grid; no maps.
    grid : GeoBox
    has_strips : bool
        Ice and rock were matched apart.
    """

    def __init__(self, path: str) -> None:
        ledger, self._plan = open_ledger(path)
        self._storage = ledger.target
        stored = open_store(path)
        self._attrs = {name: (stored[name].dtype, stored[name].attrs) for name in (*NAMES, "corr")}
        self.pairs = stored.drop_vars([name for name, variable in stored.data_vars.items() if variable.ndim == 3])
        self.grid = grids.geobox_of(stored)
        self.has_strips = "ice" in provenance.without_versions(stored.attrs).get("provenance", {})
        self._edges = [np.cumsum((0, *sizes)) for sizes in self._plan.chunks]
        self._tiles = set(self._plan.tiles or product(*(range(len(sizes)) for sizes in self._plan.chunks[1:])))

    def batches(self) -> Iterator[tuple[int, slice]]:
        """Yield the number and the pairs of each batch."""
        for number, (start, stop) in enumerate(zip(self._edges[0], self._edges[0][1:], strict=False)):
            yield number, slice(int(start), int(stop))

    def read_window(self, batch: int, rows: slice, columns: slice, names: Sequence[str] = NAMES) -> xr.Dataset:
        """Read a window of one batch as a velocity in memory."""
        pairs = slice(*self._edges[0][batch : batch + 2])
        window = self.make_blank(rows, columns, names, pairs)
        for tile in sorted(self._tiles):
            top, left = (max(span.start, edges[k]) for span, edges, k in zip((rows, columns), self._edges[1:], tile))
            bottom, right = (min(s.stop, edges[k + 1]) for s, edges, k in zip((rows, columns), self._edges[1:], tile))
            if top < bottom and left < right:
                at = slice(top - rows.start, bottom - rows.start), slice(left - columns.start, right - columns.start)
                for name, values in self._read(names, batch, tile, [top, bottom], [left, right]).items():
                    window.variables[name].values[:, *at] = values
        return window

    def make_blank(self, rows: slice, columns: slice, names: Sequence[str], pairs: slice = slice(None)) -> xr.Dataset:
        """Make a window of some pairs in which no cell is computed."""
        window = self.pairs.isel(mid_date=pairs, y=rows, x=columns)
        dims = ("mid_date", "y", "x")
        maps = self._make_empty(names, *(window.sizes[dim] for dim in dims))
        return window.assign({name: (dims, values, self._attrs[name][1]) for name, values in maps.items()})

    def read_cells(self, batch: int, rows: NDArray[Any], columns: NDArray[Any]) -> dict[str, NDArray[Any]]:
        """Read scattered cells of one batch; each variable is (pairs, cells)."""
        out = self._make_empty(NAMES, int(np.diff(self._edges[0])[batch]), rows.size)
        tile_rows, tile_columns = (np.searchsorted(e, k, "right") - 1 for e, k in zip(self._edges[1:], (rows, columns)))
        for tile in sorted(self._tiles):
            if (cells := np.flatnonzero((tile_rows == tile[0]) & (tile_columns == tile[1]))).size:
                y, x = ([int(k[cells].min()), int(k[cells].max()) + 1] for k in (rows, columns))
                for name, values in self._read(NAMES, batch, tile, y, x).items():
                    out[name][:, cells] = values[:, rows[cells] - y[0], columns[cells] - x[0]]
        return out

    def read_all_cells(self, rows: NDArray[Any], columns: NDArray[Any]) -> dict[str, NDArray[Any]]:
        """Read scattered cells of all batches."""
        batches = [self.read_cells(number, rows, columns) for number, _ in self.batches()]
        return {name: np.concatenate([batch[name] for batch in batches]) for name in NAMES}

    def _make_empty(self, names: Sequence[str], *shape: int) -> dict[str, NDArray[Any]]:
        return {name: np.full(shape, _FILL.get(name, np.nan), self._attrs[name][0]) for name in names}

    def _read(
        self, names: Sequence[str], batch: int, tile: tuple[int, ...], y: list[Any], x: list[Any]
    ) -> dict[str, NDArray[Any]]:
        keys = [f"{name}/c/{batch}/{tile[0]}/{tile[1]}" for name in names]
        objects = dict(zip(keys, map_keys(self._storage.get, keys, self._storage), strict=True))
        spans: dict[str, Any] = {"mid_date": self._edges[0][batch : batch + 2], "y": y, "x": x}
        return decode_block(self._plan.metadata, objects, {dim: list(map(int, span)) for dim, span in spans.items()})


@lru_cache(8)
def open_matches(output: str, unit: str, version: str) -> Matches:
    """Open a unit's matches once for all tasks of a process; `version` changes with the store."""
    return Matches(f"{output}/{UNITS}/{unit}/{MATCHES}")
