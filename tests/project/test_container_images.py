"""The two Dockerfiles take only the package from a checkout, and their steps lead to an ogive that measures.

No base image is pulled. A minimal Debian with Python from conda-forge stands in for each.
"""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from support import ROOT
from support.conda import find_micromamba
from support.dockerfiles import Image, list_context, read_steps

DOCKERFILE, PANGEO_DOCKERFILE = ROOT / "deploy/Dockerfile", ROOT / "deploy/pangeo.Dockerfile"
PACKAGE = {"pyproject.toml", "README.md", "LICENSE", "src", "catalogs"}
SECRETS = ["secret.yaml", "deploy/secret.yaml", "deploy/chart/secret.yaml", "docs/secret.yaml"]
CREATE = "micromamba create --quiet --yes --channel conda-forge --root-prefix /tmp/downloads --always-copy --prefix"
PANGEO = "python=3.12 pip numpy=2.3.5 numba=0.63.1 dask=2026.1.1 zarr=3.1.5 libgdal-core=3.12.1 rasterio=1.5.0"
"""Of the 809 packages of pangeo-notebook:2026.01.30, those on which ogive depends most."""


def list_copied(dockerfile):
    copies = [text.split()[:-1] for instruction, text in read_steps(dockerfile) if instruction in ("COPY", "ADD")]
    return {word for words in copies for word in words if not word.startswith("--")}


def test_the_images_copy_the_package_and_the_hub_also_its_manual():
    assert list_copied(PANGEO_DOCKERFILE) == PACKAGE
    assert list_copied(DOCKERFILE) == PACKAGE | {"notebooks", "docs", "deploy/versions.txt", "deploy/jupyter"}


@pytest.mark.slow
def test_a_build_gets_what_it_copies_and_nothing_else_of_a_used_checkout(tmp_path):
    command = ["git", "ls-files", *list_copied(DOCKERFILE)]
    wanted = subprocess.check_output(command, cwd=ROOT, encoding="utf-8").splitlines()
    others = [".venv/bin/python", ".git/config", ".hub/users/hub.json", "deploy/chart/values.yaml", *SECRETS]
    results = ["notebooks/ogive-files/scene.tif", "src/ogive/__pycache__/errors.pyc", "run.yaml"]
    for name in wanted + others + results:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    assert len(wanted) > 100
    assert list_context(tmp_path) == set(map(Path, wanted))


def test_git_ignores_the_secret_of_the_guide():
    assert "-f secret.yaml" in (ROOT / "deploy/README.md").read_text(encoding="utf-8")
    assert "secret.yaml" in (ROOT / ".gitignore").read_text(encoding="utf-8").splitlines()


@pytest.fixture
def debian(tmp_path):
    """A minimal Debian with micromamba. It grows to some gigabytes, and is deleted after the test."""
    if os.geteuid() != 0:
        pytest.skip("only root can run the steps of a Dockerfile")
    micromamba, root = find_micromamba(), tmp_path / "root"
    try:
        image = Image.bootstrap(root)
        shutil.copy(micromamba, root / "usr/local/bin")
        yield image
    finally:
        shutil.rmtree(root, ignore_errors=True)


def assert_measures_without_compiling(image):
    """Run the sample as the image's user, without a network."""
    compiled = set(image.root.rglob("*.nbc"))
    printed = image.run("ogive sample", network=False)
    speed, truth = (float(re.search(rf"{label}: +([\d.]+)", printed)[1]) for label in ("Speed", "Truth"))
    assert speed == pytest.approx(truth, rel=0.02)
    assert len(compiled) > 10
    assert set(image.root.rglob("*.nbc")) == compiled
    assert image.run("id --user").strip() == "1000"


@pytest.mark.long(minutes=5)
def test_the_image_of_the_hub_builds_and_measures_the_sample(debian):
    # Like the Python of the base image, 3.11.0 has its own expat built in. Later builds would bring the library.
    debian.run(f"{CREATE} /opt/python python=3.11.0 pip")
    debian.environment["PATH"] += ":/opt/python/bin"
    assert list(debian.root.rglob("libexpat*")) == []

    debian.build(DOCKERFILE)

    assert_measures_without_compiling(debian)
    # What the charts start in it.
    for program in ("jupyterhub-singleuser --version", "dask scheduler --help", "dask worker --help"):
        assert debian.run(program)
    assert set(debian.run("ls --almost-all /opt/ogive").split()) == PACKAGE | {"notebooks", "docs", "versions.txt"}


@pytest.mark.long(minutes=5)
def test_the_pangeo_image_builds_and_measures_the_sample(debian):
    debian.run("useradd --create-home --uid 1000 jovyan && chown jovyan /srv")
    debian.user, debian.folder = "jovyan", "/home/jovyan"
    debian.run(f"{CREATE} /srv/conda mamba && {CREATE} /srv/conda/envs/notebook {PANGEO}")
    debian.run("echo 'channels: [conda-forge]' > /srv/conda/.condarc")
    debian.environment["PATH"] = f"/srv/conda/envs/notebook/bin:/srv/conda/bin:{debian.environment['PATH']}"

    debian.build(PANGEO_DOCKERFILE)

    assert_measures_without_compiling(debian)
    assert set(debian.run("ls --almost-all /tmp/ogive").split()) == PACKAGE
    program = "import rasterio; print(*rasterio.Env().__enter__().drivers())"
    assert "JP2OpenJPEG" in debian.run(f"python -c '{program}'").split()
