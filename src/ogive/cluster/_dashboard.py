"""The link to the dashboard of a cluster."""

import html
import logging
import os
from typing import Any
from urllib.parse import urljoin

import dask.config

from ..core._runtime.progress import IS_PROGRESS, is_notebook

log = logging.getLogger("ogive")

_LINK = "distributed.dashboard.link"
_DASKS_OWN = "{scheme}://{host}:{port}/status"


def complete_link(link: str) -> str:
    """Put the hub's address before a link that is only a path; JupyterLab's Dask panel needs the full URL."""
    return urljoin(os.environ.get("JUPYTERHUB_PUBLIC_URL", ""), link)


def link_through_hub() -> None:
    """On a hub, let the links of local clusters lead through the user's server, unless the operator has set a form."""
    prefix = os.environ.get("JUPYTERHUB_SERVICE_PREFIX")
    if prefix and dask.config.get(_LINK) == _DASKS_OWN:
        dask.config.set({_LINK: complete_link(prefix) + "proxy/{port}/status"})


def show_dashboard(client: Any) -> None:
    """Show the link in a notebook; elsewhere, log it."""
    link = client.dashboard_link
    if not link:
        return
    if not is_notebook():
        log.info("dashboard: %s", link, extra=IS_PROGRESS)
        return
    from IPython.display import display

    anchor = f'<a href="{html.escape(link)}" target="_blank">Dashboard of the cluster</a>'
    display({"text/plain": f"Dashboard: {link}", "text/html": anchor}, raw=True)  # type: ignore[no-untyped-call]
