"""Pages in a real browser: `ogive explore` or JupyterLab on 127.0.0.1, Chromium, and notes of what goes wrong.

with lab(notebook) as url, watched(url) as seen:
    seen.page.get_by_role("button", name="Search").click()
assert seen.errors == seen.outside == []
"""

import contextlib
import json
import os
import re
import secrets
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from .errors import MissingError
from .gateway import stop_all
from .servers import free_ports

if TYPE_CHECKING:
    from playwright.sync_api import ConsoleMessage, FrameLocator, Page, Route

_NAMES = ("chromium-headless-shell", "chromium", "chromium-browser", "google-chrome")
_FLAGS = ("--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--force-color-profile=srgb")
"""Needed by root, without a screen, in containers; the last for pictures that are alike everywhere."""
_ELSEWHERE = re.compile(r"^https?://(?!127\.0\.0\.1[:/])")
_UNSENT = "Could not send widget sync message"
_CONTROLS = {"button", "checkbox", "combobox", "image", "link", "listbox", "progressbar", "slider", "spinbutton", "tab",
             "textbox", "application"}  # fmt: skip
_CUT = """scrolls => [document.documentElement, document.body, ...document.querySelectorAll(
    '.ogive-explore, .ogive-explore :is(.widget-box, .widget-tab-contents, button, .lm-TabBar-tabLabel, label), '
    + '.ogive-cells span')]
  .filter(e => e.clientWidth && (e.scrollWidth > e.clientWidth + 1
    || !scrolls && !e.style.maxHeight && e.scrollHeight > e.clientHeight + 2))
  .map(e => `${e.innerText.slice(0, 30)}: ${e.scrollWidth} x ${e.scrollHeight} in ${e.clientWidth} x ${e.clientHeight}`)
"""


@dataclass
class Watched:
    """A page, and what it should not have done.

    Attributes
    ----------
    page : playwright.sync_api.Page
    errors : list of str
        Of the console, and exceptions of scripts.
    outside : list of str
        Addresses beyond 127.0.0.1 that were asked for; none is reached.
    scrolls : bool
        The page may be longer than the window, as notebooks are, but never wider.
    """

    page: "Page"
    scrolls: bool = False
    errors: list[str] = field(default_factory=list)
    outside: list[str] = field(default_factory=list)

    def refuse(self, route: "Route") -> None:
        """Note and stop a request."""
        self.outside.append(route.request.url)
        route.abort()

    def said(self, message: "ConsoleMessage") -> None:
        """Note an error of the console."""
        if message.type == "error":
            self.errors.append(message.text)

    def reload(self) -> None:
        """Load the page again. The old one closes its connection first, so a widget may fail to send its state."""
        n_before = len(self.errors)
        self.page.reload()
        self.errors[n_before:] = [text for text in self.errors[n_before:] if not text.startswith(_UNSENT)]

    def tab_to(self, selector: str, *, most: int = 60) -> None:
        """Press Tab until a control has the focus.

        Raises
        ------
        AssertionError
            It never has: it cannot be reached by the keyboard.
        """
        for _ in range(most):
            if self.page.evaluate("s => !!document.activeElement.closest(s)", selector):
                return
            self.page.keyboard.press("Tab")
        raise AssertionError(f"{selector} is not reached by {most} times Tab")

    def cut_off(self) -> list[str]:
        """The parts of the explorer whose content does not fit, apart from lists that are meant to scroll."""
        return list(self.page.evaluate(_CUT, self.scrolls))

    def nameless(self) -> list[str]:
        """The roles of the controls for which the browser has no name to give a screen reader."""
        session = self.page.context.new_cdp_session(self.page)
        nodes = [node for node in session.send("Accessibility.getFullAXTree")["nodes"] if not node["ignored"]]
        session.detach()
        controls = [node for node in nodes if node["role"]["value"] in _CONTROLS]
        assert controls
        return [node["role"]["value"] for node in controls if not re.search(r"\w", node["name"]["value"])]


def follow_report(frame: "FrameLocator") -> None:
    """Click on the last entry of a report's contents, and see that its section comes into view."""
    from playwright.sync_api import expect

    section = frame.locator("#provenance")
    expect(section).not_to_be_in_viewport()
    frame.get_by_role("link", name="Provenance").click()
    expect(section).to_be_in_viewport()


def chromium() -> str:
    """The browser.

    Raises
    ------
    MissingError
        None is installed.
    """
    found = next((path for path in map(shutil.which, _NAMES) if path), None)
    if found is None:
        raise MissingError("chromium", rule="must be installed", fix="apt-get install chromium")
    return found


@contextlib.contextmanager
def watched(
    url: str, *, size: tuple[int, int] = (1280, 720), scrolls: bool = False, timeout: float = 120.0
) -> Iterator[Watched]:
    """Open a page.

    Parameters
    ----------
    url : str
    size : (int, int)
        Width and height of the window [pixel].
    scrolls : bool
        As in `Watched`.
    timeout : float
        Longest wait for anything [s].
    """
    from playwright.sync_api import sync_playwright

    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=chromium(), args=list(_FLAGS), timeout=1000 * timeout)
        try:
            page = browser.new_page(viewport={"width": size[0], "height": size[1]})
            page.set_default_timeout(1000 * timeout)
            seen = Watched(page, scrolls=scrolls)
            page.on("console", seen.said)
            page.on("pageerror", lambda error: seen.errors.append(str(error)))
            page.context.route(_ELSEWHERE, seen.refuse)
            page.goto(url)
            yield seen
        finally:
            browser.close()


@contextlib.contextmanager
def explorer(folder: Path, *options: str, timeout: float = 120.0) -> Iterator[tuple[str, "subprocess.Popen[bytes]"]]:
    """`ogive explore`, run in a folder; yields the address that it prints, and its process."""
    (port,), log = free_ports(1), folder / "explore.log"
    command = [str(Path(sys.executable).with_name("ogive")), "explore", f"--port={port}", *options]
    listening = partial(signal.signal, signal.SIGINT, signal.SIG_DFL)  # tests may run in the background
    with log.open("wb") as output:
        process = subprocess.Popen(command, cwd=folder, stdout=output, stderr=subprocess.STDOUT, preexec_fn=listening)
    try:
        end = time.monotonic() + timeout
        while not (address := re.search(rf"http://127\.0\.0\.1:{port}/\?token=\w+", log.read_text())):
            if time.monotonic() > end or process.poll() is not None:
                raise RuntimeError(f"the server did not start: {log.read_text()}")
            time.sleep(0.05)
        yield address[0], process
    finally:
        stop_all(process, folder)


@contextlib.contextmanager
def lab(notebook: Path, *, timeout: float = 120.0) -> Iterator[str]:
    """A notebook in JupyterLab; yields its address."""
    (port,), token = free_ports(1), secrets.token_hex(16)
    command = [
        "jupyterlab",
        "--no-browser",
        f"--port={port}",
        "--ip=127.0.0.1",
        "--ServerApp.port_retries=0",
        f"--IdentityProvider.token={token}",
        f"--ServerApp.root_dir={notebook.parent}",
    ]
    command += ["--allow-root"] if os.name == "posix" and os.getuid() == 0 else []
    with _served(command, port, timeout):
        yield f"http://127.0.0.1:{port}/lab/tree/{notebook.name}?token={token}"


@contextlib.contextmanager
def _served(command: list[str], port: int, timeout: float) -> Iterator[None]:
    """Run a server of Jupyter, with settings of its own, until it is left."""
    with tempfile.TemporaryDirectory(prefix="ogive-browser-") as name:
        folder = Path(name)
        settings = folder / "settings" / "@jupyterlab" / "apputils-extension" / "notification.jupyterlab-settings"
        settings.parent.mkdir(parents=True)
        settings.write_text(json.dumps({"fetchNews": "false", "checkForUpdates": False}))
        environment = {
            **os.environ,
            "JUPYTER_CONFIG_DIR": str(folder / "config"),
            "JUPYTER_RUNTIME_DIR": str(folder / "runtime"),
            "JUPYTERLAB_SETTINGS_DIR": str(folder / "settings"),
            "JUPYTERLAB_WORKSPACES_DIR": str(folder / "workspaces"),
        }
        log = folder / "log"
        with log.open("wb") as output:
            server = subprocess.Popen(
                [sys.executable, "-m", *command], cwd=folder, env=environment, stdout=output, stderr=subprocess.STDOUT
            )
        try:
            _wait(server, port, timeout, log)
            yield
        finally:
            stop_all(server, folder)


def _wait(server: "subprocess.Popen[bytes]", port: int, timeout: float, log: Path) -> None:
    end = time.monotonic() + timeout
    while time.monotonic() < end and server.poll() is None:
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), timeout=5):
            return
        time.sleep(0.1)
    raise RuntimeError(f"the server did not start: {log.read_text(encoding='utf-8')}")
