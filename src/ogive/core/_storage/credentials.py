"""Endpoints and credentials for results in S3 or Azure: from variables for results alone, else from an AWS profile.

The general variables of AWS and Azure apply to scenes and results alike. If the two are in different object stores,
the variables that begin with `OGIVE_STORE_` apply to results.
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

_STORE_PREFIX = "OGIVE_STORE_"
_KEY_VARIABLES = {"access_key_id": "ACCESS_KEY_ID", "secret_access_key": "SECRET_ACCESS_KEY", "token": "SESSION_TOKEN"}
_PROFILE_OVERRIDES = ("AWS_ACCESS_KEY_ID", "AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_SKIP_SIGNATURE")
"""Variables that take precedence over a profile, in AWS's tools and in obstore."""
_SIGNING_VARIABLES = (
    "AWS_ACCESS_KEY_ID",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
)
"""Variables that give obstore keys for an `https://` address of S3."""
_S3_HOST = re.compile(r"([^.]+\.s3|([^.]+\.)?s3\.[^.]+)\.amazonaws\.com")
"""The hosts of S3 in which obstore finds a bucket; it refuses the older forms."""
_PUBLIC_BUCKETS = ("its-live-data",)
"""Buckets whose requests are never signed: keys for another bucket or region would only make them fail."""
_KEY_LIFETIME = timedelta(minutes=1)
"""Keys are looked up again within this time, because some are renewed during a run, minutes before they expire."""
_MISSING_KEY_RULE = "must be there on every worker, too"
_MISSING_KEY_FIX = "set it where workers start"
LOGIN_FIXES = {
    "azure": "check the address, AZURE_STORAGE_ACCOUNT_NAME, and AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN"
    "; for a public container set AZURE_SKIP_SIGNATURE=true",
    "http": "check the address; http(s):// only reads public stores, so name a bucket by s3://, gs:// or az://",
}
"""The fix to suggest when a service denies access, by obstore's name of the service."""


@dataclass(frozen=True)
class Keys:
    """Credential provider for S3. It looks keys up on request and stores none, so none is sent to a worker.

    Parameters
    ----------
    profile : str
        A profile in the file that `aws configure` writes; "" selects the `OGIVE_STORE_` variables.
    """

    profile: str = ""

    def __call__(self) -> dict[str, Any]:
        """Return the keys and their expiry time.

        Raises
        ------
        StoreError
            This process has no keys, as on a worker with another home directory.
        """
        keys = _keys_from_profile(self.profile) if self.profile else _keys_from_environment(_STORE_PREFIX)
        if self.profile and not keys:  # a worker may have them in its environment
            keys = _keys_from_environment("AWS_")
        if not keys.get("access_key_id"):
            what = f"profile {self.profile}" if self.profile else f"{_STORE_PREFIX}ACCESS_KEY_ID"
            raise StoreError(what, rule=_MISSING_KEY_RULE, fix=_MISSING_KEY_FIX)
        return {**keys, "expires_at": datetime.now(UTC) + _KEY_LIFETIME}


@dataclass(frozen=True)
class AccountKeys:
    """Credential provider for Azure: the account key, or a shared access signature for a part of the account."""

    def __call__(self) -> dict[str, Any]:
        """Return the credential that is set, and its expiry time.

        Raises
        ------
        StoreError
            This process has neither.
        """
        names = {"access_key": f"{_STORE_PREFIX}ACCOUNT_KEY", "sas_token": f"{_STORE_PREFIX}SAS_TOKEN"}
        for credential_type, name in names.items():
            if secret := os.environ.get(name):
                return {credential_type: secret, "expires_at": datetime.now(UTC) + _KEY_LIFETIME}
        raise StoreError(" or ".join(names.values()), rule=_MISSING_KEY_RULE, fix=_MISSING_KEY_FIX)


def service_of(url: str) -> str:
    """Return obstore's name of the service behind an address; "http" for a plain web server.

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
        signs = any(os.environ.get(name) for name in _SIGNING_VARIABLES)
    has_bucket = _S3_HOST.fullmatch(host) is not None
    return "s3" if signs and has_bucket and bucket not in _PUBLIC_BUCKETS else "http"


def settings_for(url: str, service: str) -> dict[str, Any]:
    """Return the settings that obstore needs in addition to a service's general environment variables."""
    if url.startswith("s3://"):
        return s3_settings()
    if url.startswith("http://"):  # the published cubes of ITS_LIVE have such addresses
        return {"client_options": {"allow_http": True}}
    return _azure_settings(url) if service == "azure" else {}


def _azure_settings(url: str) -> dict[str, Any]:
    settings: dict[str, Any] = {}
    account = os.environ.get(f"{_STORE_PREFIX}ACCOUNT_NAME") or os.environ.get("AZURE_STORAGE_ACCOUNT_NAME")
    # obstore refuses a name if the URL has one too, and cannot print a store whose name it took from a variable.
    if account and "." not in urlsplit(url).netloc:
        settings["account_name"] = account
    if any(f"{_STORE_PREFIX}{name}" in os.environ for name in ("ACCOUNT_KEY", "SAS_TOKEN")):
        settings["credential_provider"] = AccountKeys()
    return settings


def s3_settings() -> dict[str, Any]:
    """Return the S3 settings that obstore needs in addition to the general variables of AWS."""
    settings: dict[str, Any] = {}
    if endpoint := os.environ.get(f"{_STORE_PREFIX}ENDPOINT_URL"):
        is_http = endpoint.startswith("http://")
        settings |= {
            "endpoint": endpoint,
            "virtual_hosted_style_request": False,
            "client_options": {"allow_http": is_http},
        }
    profile = os.environ.get("AWS_PROFILE", "default")
    if region := os.environ.get(f"{_STORE_PREFIX}REGION") or _region_from_profile(profile):
        settings["region"] = region
    if f"{_STORE_PREFIX}ACCESS_KEY_ID" in os.environ:
        return {**settings, "credential_provider": Keys()}
    if not any(name in os.environ for name in _PROFILE_OVERRIDES) and _keys_from_profile(profile).get("access_key_id"):
        settings["credential_provider"] = Keys(profile)
    return settings


def _keys_from_environment(prefix: str) -> dict[str, str | None]:
    return {key: os.environ.get(prefix + name) for key, name in _KEY_VARIABLES.items()}


def _keys_from_profile(name: str) -> dict[str, str | None]:
    """Read the keys of a profile; they are None if it has none, as in a profile that requires a login."""
    section = _read_section("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials", name)
    return {key: section.get("aws_" + variable.lower()) for key, variable in _KEY_VARIABLES.items()}


def _region_from_profile(name: str) -> str | None:
    """Read the region that `aws configure` has saved. It applies only if no variable names a region or a server."""
    if any(map(os.environ.get, ("AWS_REGION", "AWS_DEFAULT_REGION", f"{_STORE_PREFIX}ENDPOINT_URL"))):
        return None
    heading = name if name == "default" else f"profile {name}"
    return _read_section("AWS_CONFIG_FILE", "~/.aws/config", heading).get("region")


def _read_section(variable: str, default_path: str, heading: str) -> dict[str, str]:
    """Read one section of a file of AWS's tools; nothing if it is missing or unreadable."""
    profiles = configparser.ConfigParser(interpolation=None)
    try:
        profiles.read(Path(os.environ.get(variable) or default_path).expanduser(), encoding="utf-8")
        return dict(profiles[heading])
    except (KeyError, OSError, UnicodeError, configparser.Error):
        return {}
