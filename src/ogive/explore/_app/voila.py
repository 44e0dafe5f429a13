"""Voila as the server of `ogive explore`: with our kernels, without other servers, and ending with the command."""

import os
import re
import signal
import subprocess
import threading
import webbrowser
from collections.abc import Callable, Sequence
from html import escape
from pathlib import Path
from typing import Any

from jupyter_client.provisioning.local_provisioner import LocalProvisioner
from jupyter_server.services.kernels.kernelmanager import ServerKernelManager
from tornado.ioloop import IOLoop
from tornado.web import OutputTransform
from traitlets.config import Config
from voila.app import Voila  # type: ignore[import-untyped]

from . import kernel

_EDITS = {
    # Icons from a public server; Voila ships the same ones.
    rb'<link rel="stylesheet" href="https://[^>]*>': b"",
    # Without a graphics card this animation takes a core from the kernel that it waits for.
    rb'<svg class="spinner"': b'<svg display="none"',
    rb"Executing \${cell_index} of \${cell_count}": b"Starting the explorer ...",
}
"""Patterns in Voila's pages, and what replaces them: nothing longer, so that Content-Length stays right."""
_ABANDONED = 120
"""A kernel ends after this time without a page and without activity [s]: a browser that crashes sends no goodbye."""


class _EditedPages(OutputTransform):
    """Applies `_EDITS` to the explorer's page, the login page and error pages."""

    def transform_first_chunk(self, status_code: int, headers: Any, chunk: bytes, finishing: bool) -> Any:
        self._is_page = headers.get("Content-Type", "").startswith("text/html")
        return status_code, headers, self.transform_chunk(chunk, finishing)

    def transform_chunk(self, chunk: bytes, finishing: bool) -> bytes:
        for pattern, replacement in _EDITS.items() if self._is_page else ():
            for text in re.findall(pattern, chunk):
                chunk = chunk.replace(text, replacement.ljust(len(text)))
        return chunk


class _Provisioner(LocalProvisioner):
    async def launch_kernel(self, cmd: list[str], **options: Any) -> Any:
        manager: Any = self.parent
        process = Server.instance().next_kernel()
        self.process, self.pid, self.pgid = process, process.pid, process.pid
        kernel.connect(process, manager.connection_file, options["env"])
        return self.connection_info


class KernelManager(ServerKernelManager):
    """Starts kernels through `kernel`, in the Python that runs ogive, whatever kernels the user has installed."""

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        self.provisioner = _Provisioner(kernel_spec=self.kernel_spec, parent=self)


class Server(Voila):  # type: ignore[misc]
    """Voila; traitlets cannot configure a class whose name begins with an underscore."""

    def listen(self) -> None:
        self.app.add_transform(_EditedPages)
        self.ioloop = IOLoop.current()
        if hasattr(signal, "SIGHUP") and signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:
            signal.signal(signal.SIGHUP, signal.default_int_handler)
        threading.Thread(target=self._end_with_command, daemon=True).start()
        super().listen()

    def _end_with_command(self) -> None:
        """Stop the server when its input closes.

        The command holds that open, so its end is noticed even if it was killed.
        """
        os.read(0, 1)
        self.ioloop.add_callback(self.ioloop.stop)

    def launch_browser(self) -> None:
        """Open the browser with the token, which Voila leaves out.

        It goes through a private file, because others can read a command line.
        """
        address = f"{self.connection_url}?token={self.identity_provider.token}"
        page = Path(self.connection_dir) / "open.html"
        page.write_text(f'<meta http-equiv="refresh" content="0;url={escape(address)}">', encoding="utf-8")
        threading.Thread(target=webbrowser.open, args=(page.as_uri(),), daemon=True).start()


def _set_xsrf_cookie(handler: Any, **_: Any) -> None:
    """Set the XSRF cookie, which Voila never does. Without it, a page that closes cannot end its kernel."""
    handler.xsrf_token  # noqa: B018


def serve(arguments: Sequence[str], next_kernel: Callable[[], "subprocess.Popen[bytes]"]) -> None:
    """Run Voila with these arguments; `next_kernel` gives each page a process from `kernel.start`."""
    kernels = {
        "kernel_manager_class": f"{__name__}.KernelManager",
        "cull_idle_timeout": _ABANDONED,
        "cull_interval": _ABANDONED // 4,
    }
    server = Server.instance(config=Config({"MappingKernelManager": kernels}))
    server.next_kernel = next_kernel
    server.initialize(list(arguments))
    server.voila_configuration.prelaunch_hook = _set_xsrf_cookie
    server.start()
