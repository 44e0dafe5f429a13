"""Scenes and results in different object stores, and scenes that somebody has to pay for."""

import os
import pickle
from pathlib import Path

import pytest

import ogive as og
from ogive.core._storage import storage_of
from ogive.errors import ReadError, StoreError
from ogive.scenes._remote import signing
from support import azure
from support.chaos import archive
from support.servers import range_server
from support.synthetic.stores import lazy_velocity


@pytest.fixture(autouse=True)
def _keys_of_the_scenes(monkeypatch) -> None:
    for name in [n for n in os.environ if n.startswith(("AWS_", "OGIVE_STORE_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "OFTHESCENES")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "of the scenes")
    monkeypatch.setenv("AWS_SESSION_TOKEN", "of-the-scenes")
    monkeypatch.setenv("AWS_ENDPOINT_URL", "http://127.0.0.1:1")


def asked(url: str, server: object) -> dict[str, str]:
    """The headers of a request that a store makes, also after it has travelled."""
    with pytest.raises((FileNotFoundError, StoreError)):
        pickle.loads(pickle.dumps(storage_of(url))).get("a")
    return {name.lower(): value for name, value in server.requests[-1].headers.items()}


def test_results_have_an_endpoint_and_keys_of_their_own(tmp_path, monkeypatch) -> None:
    with range_server(tmp_path) as server:
        monkeypatch.setenv("OGIVE_STORE_ENDPOINT_URL", server.url)
        monkeypatch.setenv("OGIVE_STORE_ACCESS_KEY_ID", "OFTHERESULTS")
        monkeypatch.setenv("OGIVE_STORE_SECRET_ACCESS_KEY", "of the results")
        headers = asked("s3://results/v.zarr", server)
        assert "Credential=OFTHERESULTS/" in headers["authorization"]
        assert "x-amz-security-token" not in headers
        assert b"of the results" not in pickle.dumps(storage_of("s3://results/v.zarr"))


def test_results_take_the_keys_of_a_profile(tmp_path, monkeypatch) -> None:
    file = tmp_path / "credentials"
    file.write_text("[mine]\naws_access_key_id = OFAPROFILE\naws_secret_access_key = of%a profile\n")
    for name in ("ACCESS_KEY_ID", "SECRET_ACCESS_KEY", "SESSION_TOKEN"):
        monkeypatch.delenv(f"AWS_{name}")
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(file))
    monkeypatch.setenv("AWS_PROFILE", "mine")
    with range_server(tmp_path) as server:
        monkeypatch.setenv("OGIVE_STORE_ENDPOINT_URL", server.url)
        assert "Credential=OFAPROFILE/" in asked("s3://results/v.zarr", server)["authorization"]


@pytest.mark.long
def test_results_in_azure_have_an_account_of_their_own(monkeypatch) -> None:
    secrets = {"ACCOUNT_KEY": azure.KEY, "SAS_TOKEN": azure.shared_access()}
    with azure.azure_container() as container:
        monkeypatch.setenv("AZURE_STORAGE_ACCOUNT_NAME", "ofthescenes")
        monkeypatch.setenv("AZURE_STORAGE_ACCOUNT_KEY", "b2YgdGhlIHNjZW5lcw==")
        with pytest.raises(StoreError, match=r"cannot be written .*check the address, AZURE_STORAGE_ACCOUNT_NAME"):
            og.write(lazy_velocity(), f"{container}/v.zarr", progress=False)
        monkeypatch.setenv("OGIVE_STORE_ACCOUNT_NAME", azure.ACCOUNT)
        for name, secret in secrets.items():
            with monkeypatch.context() as own:
                own.setenv(f"OGIVE_STORE_{name}", secret)
                url = og.write(lazy_velocity(), f"{container}/{name}/v.zarr", progress=False)
                assert og.verify(url).empty
                travelled = pickle.dumps(storage_of(url))
            assert secret.encode() not in travelled
            with pytest.raises(StoreError, match=r"OGIVE_STORE_ACCOUNT_KEY or .*: .*on every worker"):
                pickle.loads(travelled).get("zarr.json")


def test_archives_of_aws_are_at_aws() -> None:
    for name in ("usgs", "aws-requester-pays"):
        assert signing.signer(name).settings["AWS_S3_ENDPOINT"] == "s3.amazonaws.com"
    assert signing.s3_settings()["AWS_S3_ENDPOINT"] == "127.0.0.1:1"


@pytest.mark.slow
def test_what_nobody_agreed_to_pay_is_refused_before_the_first_block(tmp_path, monkeypatch) -> None:
    items = archive.scenes(tmp_path, 2)
    for item in items:
        item.assets["nir"].href = f"s3://sentinel-s2-l1c/{Path(item.assets['nir'].href).name}"
    lazy = archive.velocity(items)
    before = sorted(tmp_path.iterdir())
    monkeypatch.delenv("AWS_ENDPOINT_URL")
    with pytest.raises(ReadError, match=r'the requester pays .*sign="aws-requester-pays"'):
        og.write(lazy, tmp_path / "v.zarr", progress=False)
    assert sorted(tmp_path.iterdir()) == before
