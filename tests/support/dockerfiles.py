"""Run the steps of a Dockerfile without Docker, in a minimal Debian that debootstrap makes in a folder.

The caller installs there what stands in for the image of `FROM`. Each command has that folder as its root, and
mounts and processes of its own, which end with it. Needs root.
"""

import re
import shlex
import shutil
import ssl
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

from docker.utils.build import exclude_paths  # type: ignore[import-untyped]

from . import ROOT
from .errors import MissingError

_AUTHORITIES = "/etc/ssl/authorities-of-the-host.pem"
_TRUST = dict.fromkeys(["SSL_CERT_FILE", "PIP_CERT", "CONDA_SSL_VERIFY", "MAMBA_SSL_VERIFY"], _AUTHORITIES)
"""Installers in the root trust the same servers as those of this machine."""
_ENTER = """
root=$1 user=$2 folder=$3
shift 3
mount --rbind /dev "$root/dev"
mount -t proc proc "$root/proc"
exec chroot --userspec="$user" "$root" env --ignore-environment --chdir="$folder" "$@"
"""


def read_steps(dockerfile: Path) -> list[tuple[str, str]]:
    """Return each instruction with its arguments."""
    lines = dockerfile.read_text(encoding="utf-8").replace("\\\n", " ").splitlines()
    parts = [line.partition(" ") for line in lines if line and not line.startswith("#")]
    return [(instruction, arguments) for instruction, _, arguments in parts]


def list_context(checkout: Path) -> set[Path]:
    """List the files of a checkout that `.dockerignore` lets into a build, as Docker's client for Python does."""
    lines = (ROOT / ".dockerignore").read_text(encoding="utf-8").splitlines()
    patterns = [line for line in lines if not line.startswith("#")]
    return {Path(name) for name in exclude_paths(str(checkout), patterns) if (checkout / name).is_file()}


@dataclass
class Image:
    """A root folder, and what the steps so far have set."""

    root: Path
    user: str = "root"
    folder: str = "/"
    environment: dict[str, str] = field(default_factory=lambda: {"LANG": "C.UTF-8"})
    arguments: dict[str, str] = field(default_factory=dict)

    @classmethod
    def bootstrap(cls, root: Path) -> "Image":
        """Install the Debian and the three further packages with which `python:3.11-slim` begins."""
        if not shutil.which("debootstrap"):
            raise MissingError("debootstrap", rule="is not installed", fix="run apt-get install debootstrap")
        options = ["--variant=minbase", "--include=ca-certificates,netbase,tzdata"]
        subprocess.run(["unshare", "--mount", "debootstrap", *options, "trixie", root], check=True, timeout=900)
        for name in ("etc/hosts", "etc/resolv.conf"):
            shutil.copyfile(Path("/", name), root / name)
        shutil.copyfile(ssl.get_default_verify_paths().cafile, f"{root}{_AUTHORITIES}")
        image = cls(root)
        image.environment["PATH"] = "/usr/local/bin:/usr/sbin:/usr/bin"
        return image

    def run(self, command: str, *, network: bool = True) -> str:
        """Run a line of the shell as the image's user, and return what it prints."""
        variables = {"HOME": self._find_home()} | _TRUST | self.arguments | self.environment
        namespaces = ["--mount", "--pid", "--kill-child", *([] if network else ["--net"])]
        enter = ["unshare", *namespaces, "sh", "-ec", _ENTER, "sh", str(self.root), self.user, self.folder]
        inside = [*(f"{name}={value}" for name, value in variables.items()), "sh", "-c", command]
        done = subprocess.run([*enter, *inside], capture_output=True, encoding="utf-8", check=False, timeout=3600)
        assert done.returncode == 0, f"{command}\n{done.stdout[-3000:]}\n{done.stderr[-3000:]}"
        return done.stdout

    def build(self, dockerfile: Path) -> None:
        """Carry out the steps, with this checkout as their context."""
        for instruction, text in read_steps(dockerfile):
            match instruction:
                case "FROM" | "CMD":
                    pass
                case "ARG":
                    self.arguments |= self._read_variables(text)
                case "ENV":
                    self.environment |= self._read_variables(text)
                case "USER":
                    self.user = text
                case "WORKDIR":
                    self.folder = text
                    self._locate(".").mkdir(parents=True, exist_ok=True)
                case "COPY":
                    self._copy(text.split())
                case "RUN":
                    self.run(text)
                case _:
                    raise NotImplementedError(f"{dockerfile.name}: {instruction}")

    def _find_home(self) -> str:
        user = self.user.partition(":")[0]
        accounts = [line.split(":") for line in self._locate("/etc/passwd").read_text(encoding="utf-8").splitlines()]
        return next(home for name, _, number, _, _, home, _ in accounts if user in (name, number))

    def _locate(self, path: str) -> Path:
        return self.root / Path(self.folder, path).relative_to("/")

    def _read_variables(self, text: str) -> dict[str, str]:
        known = self.arguments | self.environment
        filled = re.sub(r"\$\{(\w+)\}", lambda match: known[match[1]], text)
        return dict(word.split("=", 1) for word in shlex.split(filled))

    def _copy(self, words: list[str]) -> None:
        """Copy files, or the content of folders. They belong to root, unless `--chown` names another."""
        owner = words.pop(0).removeprefix("--chown=") if words[0].startswith("--chown=") else None
        *sources, target = words
        context = list_context(ROOT)
        for source in map(Path, sources):
            files = [file for file in context if file.is_relative_to(source)]
            assert files, f"{source} is not in the context"
            for file in files:
                copy = self._locate(target) / (file.name if file == source else file.relative_to(source))
                copy.parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(ROOT / file, copy)
        if owner:
            inside = Path(self.folder, target)
            subprocess.run(["chroot", self.root, "chown", "--recursive", f"{owner}:", inside], check=True)
