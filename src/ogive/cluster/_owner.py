"""The client of a cluster that another system runs for it: a Gateway or a batch system."""

from collections.abc import Callable
from typing import Any

from distributed import Client


class OwningClient(Client):
    """A client that stops the cluster which was started for it, when it is closed."""

    stop_cluster: Callable[[], object] | None = None

    def close(self, *arguments: Any, **options: Any) -> None:
        """Close the client, and then its cluster."""
        try:
            super().close(*arguments, **options)  # type: ignore[no-untyped-call]
        finally:
            if self.stop_cluster is not None:
                self.stop_cluster()
