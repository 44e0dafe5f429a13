"""A real SLURM of one node, on 127.0.0.1, with all its files in one folder."""

import getpass
import os
import secrets
import shutil
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest import mock

from .errors import MissingError
from .servers import free_ports, running_program
from .waiting import wait_until

_SETTINGS = """\
ClusterName=test
SlurmctldHost={host}(127.0.0.1)
SlurmctldPort={controller_port}
SlurmdPort={node_port}
CommunicationParameters=NoCtldInAddrAny,NoInAddrAny
SlurmUser={user}
SlurmdUser={user}
AuthInfo=socket={folder}/munge.socket
StateSaveLocation={folder}/state
SlurmdSpoolDir={folder}/spool
SlurmctldPidFile={folder}/slurmctld.pid
SlurmdPidFile={folder}/slurmd.pid
JobCompType=jobcomp/filetxt
JobCompLoc={folder}/jobs.txt
ProctrackType=proctrack/linuxproc
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU
SlurmdParameters=config_overrides
KillWait=5
NodeName={host} NodeAddr=127.0.0.1 CPUs={cores} RealMemory=64000
PartitionName=short Nodes={host} Default=YES
"""


@contextmanager
def slurm_node(cores: int) -> Iterator[Path]:
    """Start a node that claims so many cores, and point SLURM's commands to it; yield the log of ended jobs."""
    search = os.pathsep.join([os.environ["PATH"], "/usr/sbin"])
    programs = {name: shutil.which(name, path=search) or "" for name in ("munged", "slurmctld", "slurmd")}
    if not all(programs.values()):
        raise MissingError("SLURM", rule="must be installed", fix="run apt-get install slurm-wlm munge")
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory(prefix="slurm-")))  # a socket's path must be short
        names = {"host": socket.gethostname().split(".")[0], "user": getpass.getuser(), "folder": folder}
        controller_port, node_port = free_ports(2)
        settings = _SETTINGS.format(**names, cores=cores, controller_port=controller_port, node_port=node_port)
        (folder / "slurm.conf").write_text(settings, encoding="utf-8")
        (folder / "spool").mkdir()
        (folder / "munge.key").touch(0o600)
        (folder / "munge.key").write_bytes(secrets.token_bytes(128))
        stack.enter_context(mock.patch.dict(os.environ, SLURM_CONF=str(folder / "slurm.conf")))
        files = [f"--{name}-file={folder}/munge.{name}" for name in ("key", "pid", "seed")]
        munge: list[str | Path] = [programs["munged"], "--foreground", "--force", f"--socket={folder}/munge.socket"]
        stack.enter_context(running_program([*munge, *files], folder))
        wait_until((folder / "munge.socket").exists)
        for name in ("slurmctld", "slurmd"):
            stack.enter_context(running_program([programs[name], "-D"], folder))
        wait_until(lambda: _ask("sinfo", "--noheader", "--format=%t") == "idle")
        try:
            yield folder / "jobs.txt"
        finally:
            _ask("scancel", "--partition=short")
            wait_until(lambda: not list_jobs())


def list_jobs() -> list[str]:
    """Return the states of the jobs that have not ended."""
    return _ask("squeue", "--noheader", "--format=%T").split()


def _ask(*command: str) -> str:
    return subprocess.run(command, capture_output=True, text=True, encoding="utf-8", check=False).stdout.strip()
