"""Kubernetes without nodes on 127.0.0.1: it checks, admits and stores objects, and starts no container."""

import secrets
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import yaml
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from .servers import free_ports, running_program


@contextmanager
def kubernetes(programs: Path, folder: Path) -> Iterator[Path]:
    """Run etcd, the API server and the controller of quotas; yield the kubeconfig of an administrator."""
    client_port, peer_port, port = free_ports(3)
    store, peer = f"http://127.0.0.1:{client_port}", f"http://127.0.0.1:{peer_port}"
    key, tokens, kubeconfig = _write_credentials(folder, port)
    etcd = [
        f"--data-dir={folder / 'etcd'}",
        f"--listen-client-urls={store}",
        f"--advertise-client-urls={store}",
        f"--listen-peer-urls={peer}",
        f"--initial-advertise-peer-urls={peer}",
        f"--initial-cluster=default={peer}",
    ]
    server = [
        f"--etcd-servers={store}",
        "--bind-address=127.0.0.1",
        "--advertise-address=127.0.0.1",
        "--endpoint-reconciler-type=none",  # the others refuse that address
        f"--secure-port={port}",
        f"--cert-dir={folder}",
        f"--token-auth-file={tokens}",
        "--authorization-mode=RBAC",
        "--allow-privileged",  # as clouds do; a notebook's first container sets a firewall rule
        "--service-cluster-ip-range=10.0.0.0/24",
        "--service-account-issuer=https://127.0.0.1",
        f"--service-account-key-file={key}",
        f"--service-account-signing-key-file={key}",
    ]
    controller = [
        f"--kubeconfig={kubeconfig}",
        "--controllers=resourcequota",
        "--secure-port=0",
        "--leader-elect=false",
    ]

    with ExitStack() as stack:
        stack.enter_context(running_program([programs / "etcd", *etcd], folder))
        stack.enter_context(running_program([programs / "kube-apiserver", *server], folder))
        ask = [str(programs / "kubectl"), f"--kubeconfig={kubeconfig}", f"--cache-dir={folder}", "get", "--raw=/readyz"]
        end = time.monotonic() + 120
        while subprocess.run(ask, capture_output=True, check=False).returncode:
            assert time.monotonic() < end, (folder / "kube-apiserver.log").read_text(encoding="utf-8")
            time.sleep(0.5)
        stack.enter_context(running_program([programs / "kube-controller-manager", *controller], folder))
        yield kubeconfig


def _write_credentials(folder: Path, port: int) -> tuple[Path, Path, Path]:
    """Write the key that signs the tokens of accounts, the list of users, and the kubeconfig of the only one."""
    key, tokens, kubeconfig = folder / "accounts.key", folder / "tokens.csv", folder / "kubeconfig"
    form = serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL, serialization.NoEncryption()
    key.write_bytes(ec.generate_private_key(ec.SECP256R1()).private_bytes(*form))
    token = secrets.token_hex()
    tokens.write_text(f"{token},admin,admin,system:masters\n", encoding="utf-8")
    cluster = {"server": f"https://127.0.0.1:{port}", "certificate-authority": str(folder / "apiserver.crt")}
    config = {
        "clusters": [{"name": "test", "cluster": cluster}],
        "users": [{"name": "admin", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
        "current-context": "test",
    }
    kubeconfig.touch(mode=0o600)
    kubeconfig.write_text(yaml.safe_dump(config), encoding="utf-8")
    return key, tokens, kubeconfig
