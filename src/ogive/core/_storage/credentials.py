"""Where results are kept in S3 or Azure, and with which keys: variables for them alone, else a profile of AWS's tools.

The general variables of AWS and Azure hold for scenes and results alike. Where the two lie in different object stores,
those that begin with `OGIVE_STORE_` hold for results.
"""

import configparser
import os
import re
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import obstore

from ...errors import StoreError

OWN = "OGIVE_STORE_"
_KEYS = {"access_key_id": "ACCESS_KEY_ID", "secret_access_key": "SECRET_ACCESS_KEY", "token": "SESSION_TOKEN"}
_BEFORE = ("AWS_ACCESS_KEY_ID", "AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_SKIP_SIGNATURE")
"""What the tools of AWS, and obstore, go by before they would look into a profile."""
_SIGNING = (
    "AWS_ACCESS_KEY_ID",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
)
"""Variables that give obstore keys for an `https://` address of S3."""
_S3_HOST = re.compile(r"([^.]+\.s3|([^.]+\.)?s3\.[^.]+)\.amazonaws\.com")
"""The hosts of S3 in which obstore finds a bucket; it refuses the older forms."""
_PUBLIC_BUCKETS = ("its-live-data",)
"""Never signed for: keys that were set for another bucket or region would only get in the way."""
_LIFE = timedelta(minutes=10)
"""How long keys are used before they are looked up again: a long run outlives some."""
_EVERYWHERE, _SET = "must be there on every worker, too", "set it where workers start"
LOGIN = {
    "azure": "check the address, AZURE_STORAGE_ACCOUNT_NAME, and AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN"
    "; for a public container set AZURE_SKIP_SIGNATURE=true",
    "http": "check the address; http(s):// only reads public stores, so name a bucket by s3://, gs:// or az://",
}
"""What to do where a service, by its name in obstore, does not let us in."""


@dataclass(frozen=True)
class Keys:
    """Hands keys to obstore whenever it asks; none is kept, so none travels to a worker.

    Parameters
    ----------
    profile : str
        Of the file that `aws configure` writes; "" = the variables for results.
    """

    profile: str = ""

    def __call__(self) -> dict[str, Any]:
        """Keys, and until when they are used.

        Raises
        ------
        StoreError
            This process has none: a worker, for instance, whose home is another one.
        """
        keys = _in_profile(self.profile) if self.profile else _in_environment(OWN)
        if self.profile and not keys:  # a worker may have them in its environment
            keys = _in_environment("AWS_")
        if not keys.get("access_key_id"):
            what = f"profile {self.profile}" if self.profile else f"{OWN}ACCESS_KEY_ID"
            raise StoreError(what, rule=_EVERYWHERE, fix=_SET)
        return {**keys, "expires_at": datetime.now(UTC) + _LIFE}


@dataclass(frozen=True)
class AccountKeys:
    """The same for an account of Azure: its key, or a signature that somebody was given for a part of it."""

    def __call__(self) -> dict[str, Any]:
        """The one that is set, and until when it is used.

        Raises
        ------
        StoreError
            This process has none.
        """
        names = {"access_key": f"{OWN}ACCOUNT_KEY", "sas_token": f"{OWN}SAS_TOKEN"}
        for kind, name in names.items():
            if secret := os.environ.get(name):
                return {kind: secret, "expires_at": datetime.now(UTC) + _LIFE}
        raise StoreError(" or ".join(names.values()), rule=_EVERYWHERE, fix=_SET)


def service_of(url: str) -> str:
    """Return obstore's name of the service behind an address; "http" for what is read as from a web server.

    obstore takes every `https://` address of Amazon for a private bucket. Here it is one only if there are keys.

    Examples
    --------
    >>> service_of("https://its-live-data.s3.amazonaws.com/cube.zarr"), service_of("s3://glaciers/cube.zarr")
    ('http', 's3')
    """
    parts = urlsplit(url)
    host = parts.hostname or ""
    if parts.scheme != "https" or not host.endswith(".amazonaws.com"):
        return obstore.parse_scheme(url)
    bucket = parts.path.lstrip("/").partition("/")[0] if host.startswith("s3.") else host.partition(".")[0]
    if skip := os.environ.get("AWS_SKIP_SIGNATURE"):
        signs = skip.lower() in ("false", "0", "no", "n", "off")
    else:
        signs = any(os.environ.get(name) for name in _SIGNING)
    has_bucket = _S3_HOST.fullmatch(host) is not None
    return "s3" if signs and has_bucket and bucket not in _PUBLIC_BUCKETS else "http"


def settings_for(url: str, service: str) -> dict[str, Any]:
    """What obstore needs to know beside the general variables of a service, by its name in obstore."""
    if url.startswith("s3://"):
        return settings()
    if url.startswith("http://"):  # the published cubes of ITS_LIVE have such addresses
        return {"client_options": {"allow_http": True}}
    return _azure_settings(url) if service == "azure" else {}


def _azure_settings(url: str) -> dict[str, Any]:
    how: dict[str, Any] = {}
    account = os.environ.get(f"{OWN}ACCOUNT_NAME") or os.environ.get("AZURE_STORAGE_ACCOUNT_NAME")
    # obstore refuses a name beside that of the address, and cannot print a store whose name it took from a variable.
    if account and "." not in urlsplit(url).netloc:
        how["account_name"] = account
    if any(f"{OWN}{name}" in os.environ for name in ("ACCOUNT_KEY", "SAS_TOKEN")):
        how["credential_provider"] = AccountKeys()
    return how


def settings() -> dict[str, Any]:
    """What obstore needs to know of S3 beside the general variables of AWS."""
    how: dict[str, Any] = {}
    if endpoint := os.environ.get(f"{OWN}ENDPOINT_URL"):
        plain = endpoint.startswith("http://")
        how |= {"endpoint": endpoint, "virtual_hosted_style_request": False, "client_options": {"allow_http": plain}}
    if region := os.environ.get(f"{OWN}REGION"):
        how["region"] = region
    if f"{OWN}ACCESS_KEY_ID" in os.environ:
        return {**how, "credential_provider": Keys()}
    profile = os.environ.get("AWS_PROFILE", "default")
    if not any(name in os.environ for name in _BEFORE) and _in_profile(profile).get("access_key_id"):
        how["credential_provider"] = Keys(profile)
    return how


def _in_environment(start: str) -> dict[str, str | None]:
    return {key: os.environ.get(start + name) for key, name in _KEYS.items()}


def _in_profile(name: str) -> dict[str, str | None]:
    """The keys of a profile, None where it has none: as of one that asks for a login."""
    path = Path(os.environ.get("AWS_SHARED_CREDENTIALS_FILE") or "~/.aws/credentials").expanduser()
    profiles = configparser.ConfigParser(interpolation=None)
    try:
        profiles.read(path, encoding="utf-8")
        section = profiles[name]
    except (KeyError, OSError, UnicodeError, configparser.Error):
        return {}
    return {key: section.get("aws_" + variable.lower()) for key, variable in _KEYS.items()}
