"""JupyterHub on this machine alone, with Dask Gateway as its service: `make hub`.

Reads `hub.json` in the folder where it runs, which `support.hub` writes: addresses and secrets, new for every
start. Everybody who has the password is the user who started it: for tests and demonstrations only.
"""

import json
import os
import shutil
import sys
from pathlib import Path

told = json.loads(Path("hub.json").read_text(encoding="utf-8"))
here = Path(__file__).parent
programs = Path(sys.executable).parent
# Below the hub's own address: its proxy leads there.
gateway = f"{told['hub']}/services/dask-gateway/"


def name_scratch_folder(spawner):
    """Return the address of a user's part of the scratch bucket."""
    return f"{told['bucket']}/{spawner.user.name}"


c = get_config()
c.JupyterHub.bind_url = told["hub"]
# Dashboard links are whole with it, as the Dask panel of JupyterLab wants them.
c.JupyterHub.public_url = told["hub"]
c.JupyterHub.hub_bind_url = told["hub_private"]
c.JupyterHub.db_url = "sqlite:///:memory:"
c.JupyterHub.cookie_secret = bytes.fromhex(told["cookie_secret"])
c.ConfigurableHTTPProxy.command = told["proxy_command"]
c.ConfigurableHTTPProxy.api_url = told["proxy_private"]
c.ConfigurableHTTPProxy.auth_token = told["proxy_token"]
c.ConfigurableHTTPProxy.pid_file = str(Path("proxy.pid").resolve())

c.JupyterHub.authenticator_class = "shared-password"
c.SharedPasswordAuthenticator.user_password = told["password"]
c.Authenticator.allow_all = True

c.JupyterHub.spawner_class = "simple"
c.SimpleLocalProcessSpawner.home_dir_template = str(Path("home").resolve() / "{username}")
c.Spawner.cmd = [str(programs / "jupyterhub-singleuser")]
c.Spawner.args = ["--allow-root"] if os.getuid() == 0 else []
# What ogive is, and where to begin.
c.Spawner.default_url = "/lab/tree/ogive/1_quickstart.ipynb"
c.Spawner.start_timeout = c.Spawner.http_timeout = told["timeout"]
c.Spawner.environment = {
    "DASK_GATEWAY__ADDRESS": gateway,
    "DASK_GATEWAY__PROXY_ADDRESS": told["gateway_schedulers"],
    "DASK_GATEWAY__PUBLIC_ADDRESS": "/services/dask-gateway/",
    "DASK_GATEWAY__AUTH__TYPE": "jupyterhub",
    # JupyterLab asks nobody whether it may fetch its news.
    "JUPYTER_CONFIG_PATH": str(here.parent / "jupyter"),
    # All that a notebook shares with its workers.
    "SCRATCH_BUCKET": name_scratch_folder,
    "DASK_GATEWAY__CLUSTER__OPTIONS__ENVIRONMENT": lambda spawner: repr(
        {"SCRATCH_BUCKET": name_scratch_folder(spawner)}
    ),
    **told["environment"],
}


def bring_notebooks(spawner):
    """Copy the notebooks that a user does not have yet, whole or not at all, and link the manual beside them."""
    home = Path(spawner.home_dir)
    folder = home / "ogive"
    try:
        folder.mkdir(parents=True, exist_ok=True)
        if not os.path.lexists(home / "docs"):
            (home / "docs").symlink_to(Path(told["notebooks"]).with_name("docs"))
        for ours in Path(told["notebooks"]).glob("*.ipynb"):
            mine, part = folder / ours.name, folder / f".{ours.name}.part"
            if not mine.exists() or not mine.stat().st_size:
                try:
                    shutil.copy(ours, part)
                    part.replace(mine)
                finally:
                    part.unlink(missing_ok=True)
    except OSError as error:
        # The hub shows this to the user, and nothing else of an error.
        error.jupyterhub_message = (
            f"Your home folder cannot be written: {error.strerror}. Make room in {home}, and start again."
        )
        raise


c.Spawner.pre_spawn_hook = bring_notebooks

c.JupyterHub.services = [
    {
        "name": "dask-gateway",
        "url": told["gateway"],
        "command": [str(programs / "dask-gateway-server"), "-f", str(here / "gateway_config.py")],
        "cwd": str(Path.cwd()),
    },
    {"name": "s3", "command": told["s3_command"], "cwd": str(Path.cwd()), "display": False},
]
# Notebooks may use the Gateway, and not the rest of what their user may.
c.JupyterHub.load_roles = [
    {"name": "user", "scopes": ["self", "access:services!service=dask-gateway"]},
    {
        "name": "server",
        "scopes": ["users:activity!user", "access:servers!server", "access:services!service=dask-gateway"],
    },
]
