"""A store that plain xarray has opened, when it is handed back to ogive."""

import xarray as xr

from .._advice import advise
from ..core._datasets.axes import restore_pair_index
from ..core._storage._ledger import GROUPS, STATUS, WRITING
from ..errors import ParameterError
from ._schema import drop_derived
from .migrations import migrate


def accept_plain(ds: xr.Dataset, name: str) -> xr.Dataset:
    """Return the dataset as `open_store` would have given it.

    Raises
    ------
    ParameterError
        Its store is not finished; or it has groups, without which the results or their errors would be others.
    """
    if ds.attrs.get(STATUS) == WRITING:
        fix = advise("let its write finish", "take what is there with {ogive.open_velocity(partial=True)}")
        raise ParameterError(name, rule="is from a store that is not finished", fix=fix)
    if GROUPS in ds.attrs:
        raise ParameterError(
            name,
            rule="was read by xarray without the groups of its store, and needs them for the right values and errors",
            value=f"no {' and no '.join(str(ds.attrs[GROUPS]).split())}",
            fix=advise("open the store with {ogive.open_velocity}, and select or save from that"),
        )
    out = drop_derived(restore_pair_index(migrate(ds)))
    out.attrs.pop(STATUS, None)
    return out
