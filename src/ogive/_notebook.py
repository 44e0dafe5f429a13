"""In a notebook, a line above xarray's table says what one of ogive's datasets is: place, period and unit."""

import html
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import xarray as xr


def register(shell: Any) -> None:
    """Let an IPython shell show datasets with `format_dataset`, unless the user has chosen another way."""
    formatter = shell.display_formatter.formatters["text/html"]
    if "xarray.core.dataset.Dataset" not in formatter:
        formatter.for_type_by_name("xarray.core.dataset", "Dataset", format_dataset)


def format_dataset(dataset: "xr.Dataset") -> str:
    """Return xarray's HTML, below a description if the dataset is one of ogive's."""
    table: str = dataset._repr_html_()
    if not {"kind", "title", "schema_version"} <= dataset.attrs.keys():
        return table
    from .core._storage._ledger import STATUS, WRITING
    from .view._heading import describe_dataset

    title = html.escape(str(dataset.attrs["title"]))
    if dataset.attrs.get(STATUS) == WRITING:
        return f"<p><b>{title}</b><br>Not finished: the blocks that are still missing read as empty.</p>{table}"
    return f"<p><b>{title}</b><br>{'<br>'.join(map(html.escape, describe_dataset(dataset)))}</p>{table}"
