"""Tell whether a folder still holds the stores that a result describes."""

from dataclasses import dataclass

from .._advice import advise
from ..core._storage import storage_of
from ..core._storage._ledger import Ledger
from ..core._storage.paths import AnyPath, as_path
from ..errors import StoreError
from ..products.regional.layout import MOSAIC
from ._display import shorten_path
from .config import MAP, SERIES, VELOCITY

_RULE = "was replaced or updated after this result was made"


@dataclass(frozen=True)
class StoreVersions:
    """The ids of the writes that made the stores of an output, by the name of the store."""

    folder: AnyPath
    write_ids: dict[str, str]

    @classmethod
    def read(cls, folder: str | AnyPath) -> "StoreVersions":
        """Note the stores as they are now."""
        path = as_path(folder)
        return cls(path, {name: _read_write_id(path / name) for name in (VELOCITY, MAP, SERIES, MOSAIC)})

    def describe_change(self) -> dict[str, str]:
        """Return a row that says that the folder holds another run now; no row if it does not."""
        if self == self.read(self.folder):
            return {}
        return {"Replaced": f"{shorten_path(self.folder)} {_RULE}. These numbers are those of the earlier run."}

    def locate(self, name: str) -> AnyPath:
        """Return the path of a result, unless it was written again. Other files count as such once any store was."""
        stores = [name] if name in self.write_ids else self.write_ids
        if any(_read_write_id(self.folder / store) != self.write_ids[store] for store in stores):
            fix = advise("use the result of the later call", "open what is there now with {ogive.open_velocity}")
            raise StoreError(str(self.folder), rule=_RULE, fix=fix)
        return self.folder / name


def _read_write_id(store: AnyPath) -> str:
    return Ledger(storage_of(store)).read_write_id()
