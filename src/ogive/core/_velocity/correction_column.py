"""The column `correction` of tables. Users' programs compare its values."""

import xarray as xr

from .. import provenance


def label_rows(dataset: xr.Dataset) -> str:
    """Return the value for rows that stand for all pairs; "" unless some are known to lack stable ground."""
    state, n_uncorrected, n_pairs = provenance.correction(dataset)
    some = f"{n_uncorrected} of {n_pairs}" if n_pairs else "some"
    return {"none": "uncorrected", "some": f"{some} pairs uncorrected"}.get(state, "")
