"""A real JupyterHub on 127.0.0.1 with Dask Gateway as its service, from `deploy/local`; `hub_user.py` is its user.

with local_hub() as hub, HubUser(hub, "mathilde") as user:
    user.start_server()
    executed = user.run_notebook("3_scaling_out.ipynb")

As on the hubs of 2i2c, workers share no folder with a notebook, only a scratch bucket, which moto serves from memory.

`make hub` starts one to look at. Whoever has the password is the user who started it:
for tests and demonstrations only.
"""

import argparse
import contextlib
import fcntl
import json
import os
import secrets
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import urllib.request
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from ogive.errors import OgiveError, ParameterError

from .errors import MissingError
from .gateway import stop_all, wait_healthy
from .servers import free_ports

CHECKOUT = Path(__file__).parents[2]
"""The top of the source tree: `deploy/local` and `notebooks` are not in wheels."""
PROXY = "configurable-http-proxy"
BUCKET = "s3://scratch"
_INHERITED = ("NUMBA_CACHE_DIR", "OGIVE_MIRROR", "no_proxy")
"""Variables that notebooks and workers get from whoever starts the hub."""
_NOT_ISOLATED = "This system forbids mount namespaces, so workers see your folders here. On a real hub they do not.\n"


@dataclass(frozen=True)
class Hub:
    """A running hub.

    Attributes
    ----------
    url : where users log in, without a slash at the end.
    password : for every name.
    folder : where all its processes run: homes of users, folders of clusters.
    log : its output, and that of the Gateway.
    server : its process.
    environment : what notebooks and workers get, with the address and the keys of the scratch bucket.
    is_isolated : whether workers have a disk of their own; False where the system forbids that.
    """

    url: str
    password: str
    folder: Path
    log: Path
    server: "subprocess.Popen[bytes]"
    environment: dict[str, str]
    is_isolated: bool


def proxy_command() -> Path:
    """The hub's proxy, a program of Node.js: where `make hub` puts it, or on the PATH.

    Raises
    ------
    MissingError
        It is not installed.
    """
    ours = CHECKOUT / ".hub" / "node_modules" / ".bin" / PROXY
    found = str(ours) if ours.exists() else shutil.which(PROXY)
    if found is None:
        raise MissingError(PROXY, rule="must be installed", fix="run make proxy, in the source tree")
    return Path(found)


def make_pod_command(folder: Path) -> list[str]:
    """Return the start of a command that runs on a disk of its own; nothing where the system forbids that."""
    paths = os.pathsep.join(os.environ.get(name, "") for name in ("PYTHONPATH", "NUMBA_CACHE_DIR")).split(os.pathsep)
    software = [sys.base_prefix, sys.prefix, *(str(CHECKOUT / name) for name in ("src", "catalogs", "deploy")), *paths]
    folders = ":".join(dict.fromkeys(str(Path(path).absolute()) for path in software if path))
    # Mounts of a process are its own, and gone with it. Users who are not root may do that where the kernel lets them.
    private = ["unshare", *(["--map-root-user"] if os.getuid() else []), "--mount"]
    command = [*private, "sh", str(CHECKOUT / "deploy" / "local" / "pod.sh"), str(folder), folders]
    (folder / "clusters").mkdir(exist_ok=True)
    try:
        subprocess.run([*command, sys.executable, "-c", ""], cwd=folder / "clusters", check=True, capture_output=True)
    except (OSError, subprocess.SubprocessError):
        return []
    return command


@contextlib.contextmanager
def _only_hub(folder: Path) -> Iterator[int]:
    """Hold the lock of a folder; yields its file, which the hub's process is to inherit, so that it holds it, too."""
    number = os.open(folder / "hub.lock", os.O_RDWR | os.O_CREAT, 0o600)
    try:
        try:
            fcntl.flock(number, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise ParameterError(
                "hub",
                rule=f"runs already in {folder}",
                value=os.pread(number, 200, 0).decode() or "starting",
                fix="use that one, end its process, or name another folder",
            ) from None
        os.ftruncate(number, 0)
        yield number
    finally:
        os.close(number)


def _assert_free(port: int) -> None:
    with socket.socket() as probe:
        # As the hub's proxy does: connections of an earlier hub that are not quite closed are in nobody's way.
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
        except (OSError, OverflowError) as error:
            reason = getattr(error, "strerror", None) or error
            raise ParameterError(
                "port", rule="must be free", value=f"{port}: {reason}", fix="choose another, or none"
            ) from None


@contextlib.contextmanager
def local_hub(folder: Path | None = None, *, port: int = 0, timeout: float = 120.0) -> Iterator[Hub]:
    """JupyterHub, Dask Gateway and an S3 server, on free ports, with random passwords and tokens.

    Parameters
    ----------
    folder : Path, optional
        Where users find their homes again, as `home/NAME`. By default everything is in a temporary folder.
    port : int
        Port of the hub; 0: a free one.
    timeout : float
        Seconds to wait for the hub, for a user's server, for a cluster, for a worker.

    Yields
    ------
    Hub

    Raises
    ------
    ParameterError
        The proxy is not installed, this is not a source tree, a hub runs in the folder, or the port is taken.
    RuntimeError
        The hub does not start; carries its output.
    """
    configuration = CHECKOUT / "deploy" / "local" / "jupyterhub_config.py"
    if not configuration.is_file():
        raise ParameterError("hub", rule="is configured by deploy/local", value=CHECKOUT, fix="use a source tree")
    with contextlib.ExitStack() as stack:
        if folder is None:
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ogive-hub-")))
        folder = folder.resolve()
        folder.mkdir(parents=True, exist_ok=True)
        lock = stack.enter_context(_only_hub(folder))
        _assert_free(port)
        free = [f"127.0.0.1:{number}" for number in free_ports(7)]
        address = f"127.0.0.1:{port}" if port else free[0]
        hub, proxy, gateway, gateway_api, schedulers, s3 = free[1:]
        password = secrets.token_urlsafe(12)
        pod = make_pod_command(folder)
        # In a cloud, the account of the pods grants the access to the bucket.
        common = {
            "AWS_ENDPOINT_URL": f"http://{s3}",
            "AWS_ALLOW_HTTP": "true",
            "AWS_ACCESS_KEY_ID": "scratch",
            "AWS_SECRET_ACCESS_KEY": secrets.token_hex(16),
            "AWS_REGION": "us-east-1",
            "AWS_DEFAULT_REGION": "us-east-1",
            "AWS_EC2_METADATA_DISABLED": "true",
        } | {name: os.environ[name] for name in _INHERITED if name in os.environ}
        told = {
            "pod": pod,
            "environment": common,
            "bucket": BUCKET,
            "s3_command": [sys.executable, "-m", "moto.server", "--host", "127.0.0.1", "--port", s3.partition(":")[2]],
            "hub": f"http://{address}",
            "hub_private": f"http://{hub}",
            "proxy_private": f"http://{proxy}",
            "gateway": f"http://{gateway}",
            "gateway_private": f"http://{gateway_api}",
            "gateway_schedulers": f"gateway://{schedulers}",
            "proxy_command": [str(proxy_command())],
            "notebooks": str(CHECKOUT / "notebooks"),
            "password": password,
            "proxy_token": secrets.token_hex(32),
            "cookie_secret": secrets.token_hex(32),
            "timeout": timeout,
        }
        secret = folder / "hub.json"
        secret.unlink(missing_ok=True)
        secret.touch(mode=0o600)
        secret.write_text(json.dumps(told))
        stack.callback(secret.unlink)
        log = folder / "hub.log"
        # The programs of this environment are found by what the hub starts, whether or not it is activated.
        environment = {**os.environ, "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"}
        command = [sys.executable, "-m", "jupyterhub", "-f", str(configuration)]
        with log.open("wb") as output:
            server = subprocess.Popen(
                command,
                cwd=folder,
                env=environment,
                stdout=output,
                stderr=subprocess.STDOUT,
                start_new_session=True,
                pass_fds=(lock,),
            )
        stack.callback(stop_all, server, folder)
        os.pwrite(lock, f"http://{address}, process {server.pid}".encode(), 0)
        wait_healthy(server, address, "/hub/health", timeout, log)
        wait_healthy(server, gateway, "/services/dask-gateway/api/health", timeout, log)
        wait_healthy(server, s3, "/moto-api/", timeout, log)
        creation = urllib.request.Request(BUCKET.replace("s3://", f"http://{s3}/"), method="PUT")
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(creation, timeout=timeout).close()
        yield Hub(f"http://{address}", password, folder, log, server, common, bool(pod))


def _end_by_signals() -> None:
    """Ctrl-C, a terminal that is closed and `kill` all end this program in order, so that nothing of the hub stays."""
    ends = [signal.SIGINT, signal.SIGTERM]
    if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:  # nohup
        ends.append(signal.SIGHUP)

    def end(number: int, frame: object) -> None:
        for each in ends:  # a terminal may say it twice, and the second must not disturb the end
            signal.signal(each, signal.SIG_IGN)
        raise KeyboardInterrupt

    for each in ends:
        signal.signal(each, end)


def main() -> None:
    """Start a hub and keep it until Ctrl-C."""
    parser = argparse.ArgumentParser(prog="python -m support.hub", description=__doc__.splitlines()[0])
    parser.add_argument("--folder", type=Path, help="where homes are kept; default: a temporary folder")
    parser.add_argument("--port", type=int, default=0, help="default: a free one")
    options = parser.parse_args()
    _end_by_signals()
    try:
        with contextlib.suppress(KeyboardInterrupt), local_hub(options.folder, port=options.port) as hub:
            sys.stdout.write(f"{hub.url}\nany name, password {hub.password}\nCtrl-C stops it. Log: {hub.log}\n")
            sys.stdout.write("" if hub.is_isolated else _NOT_ISOLATED)
            sys.stdout.flush()
            sys.exit(f"the hub has ended with code {hub.server.wait()}. Log: {hub.log}")
    except OgiveError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
