"""Endpoints and credentials for buckets of S3 or Azure: from the environment, else from an AWS profile.

The general variables of AWS and Azure apply to scenes and results alike. If the two are in different object stores,
the variables that begin with `OGIVE_STORE_` apply to results. Within `for_scenes`, a bucket is reached as GDAL reaches
the pixels in it.
"""

import configparser
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import obstore

from ...errors import StoreError
from .._inputs.urls import strip_secrets

_STORE_PREFIX = "OGIVE_STORE_"
_KEY_VARIABLES = {"access_key_id": "ACCESS_KEY_ID", "secret_access_key": "SECRET_ACCESS_KEY", "token": "SESSION_TOKEN"}
_PROFILE_OVERRIDES = ("AWS_ACCESS_KEY_ID", "AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_SKIP_SIGNATURE")
"""Variables that take precedence over a profile, in AWS's tools and in obstore."""
_ENDPOINT_VARIABLES = ("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL")
_UNSIGNED_VARIABLES = ("AWS_NO_SIGN_REQUEST", "AWS_SKIP_SIGNATURE")
"""GDAL's and obstore's variable for a public bucket."""
_FALSE = ("false", "0", "no", "n", "off")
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
_is_for_scenes = ContextVar("ogive_is_for_scenes", default=False)


@contextmanager
def for_scenes() -> Iterator[None]:
    """Open buckets with the endpoint and keys of scenes, not with those for results alone."""
    token = _is_for_scenes.set(True)
    try:
        yield
    finally:
        _is_for_scenes.reset(token)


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
        signs = skip.lower() in _FALSE
    else:
        signs = any(os.environ.get(name) for name in _SIGNING_VARIABLES)
    has_bucket = _S3_HOST.fullmatch(host) is not None
    return "s3" if signs and has_bucket and bucket not in _PUBLIC_BUCKETS else "http"


def settings_for(url: str, service: str) -> dict[str, Any]:
    """Return the settings that obstore needs in addition to a service's general environment variables."""
    if url.startswith("s3://"):
        own, general = get_for_results("ENDPOINT_URL"), os.environ.get("AWS_ENDPOINT_URL_S3")
        if own and general and own != general:  # obstore prefers that variable to any endpoint that it is given
            rule = f"would override {_STORE_PREFIX}ENDPOINT_URL"
            fix = "name the object store of the scenes by AWS_ENDPOINT_URL instead"
            raise StoreError("AWS_ENDPOINT_URL_S3", rule=rule, value=strip_secrets(general), fix=fix)
        # Some servers lack the request that deletes many objects, and obstore would send it even for one.
        return s3_settings() | {"disable_bulk_delete": True}
    if url.startswith("http://"):  # the published cubes of ITS_LIVE have such addresses
        return {"client_options": {"allow_http": True}}
    return _azure_settings(url) if service == "azure" else {}


def _azure_settings(url: str) -> dict[str, Any]:
    settings: dict[str, Any] = {}
    account = get_for_results("ACCOUNT_NAME") or os.environ.get("AZURE_STORAGE_ACCOUNT_NAME")
    # obstore refuses a name if the URL has one too, and cannot print a store whose name it took from a variable.
    if account and "." not in urlsplit(url).netloc:
        settings["account_name"] = account
    if any(get_for_results(name) is not None for name in ("ACCOUNT_KEY", "SAS_TOKEN")):
        settings["credential_provider"] = AccountKeys()
    return settings


def s3_settings() -> dict[str, Any]:
    """Return the S3 settings that obstore needs in addition to the general variables of AWS."""
    settings: dict[str, Any] = {}
    is_for_scenes = _is_for_scenes.get()
    endpoint = find_scene_endpoint() if is_for_scenes else get_for_results("ENDPOINT_URL") or _endpoint_from_profile()
    if endpoint:
        is_http = endpoint.startswith("http://")
        settings |= {
            "endpoint": endpoint,
            "virtual_hosted_style_request": False,
            "client_options": {"allow_http": is_http},
        }
    if region := get_for_results("REGION") or _region_from_profile():
        settings["region"] = region
    if is_for_scenes:
        settings["skip_signature"] = are_scenes_public()
    if keys := _find_keys():
        settings = {"skip_signature": False, **settings, "credential_provider": keys}
    return settings


def find_scene_endpoint() -> str:
    """Return the URL of the object store that variables or the profile name for scenes; "" for Amazon's."""
    named = filter(None, map(os.environ.get, (*_ENDPOINT_VARIABLES, "AWS_S3_ENDPOINT", "AWS_ENDPOINT")))
    endpoint = next(named, "") or _endpoint_from_profile()
    if not endpoint or "://" in endpoint:
        return endpoint
    return f"{'http' if os.environ.get('AWS_HTTPS', '').lower() in _FALSE else 'https'}://{endpoint}"


def are_scenes_public() -> bool:
    """Test whether the user wants no signature on the requests for scenes. GDAL's variable goes before obstore's."""
    return next(filter(None, map(os.environ.get, _UNSIGNED_VARIABLES)), "no").lower() not in _FALSE


def advise_on_keys(message: str) -> str:
    """Return the fix if S3 has refused a key because it has expired; else ""."""
    if not re.search("ExpiredToken|TokenRefreshRequired|token has expired", message):
        return ""
    keys = _find_keys()
    prefix = _STORE_PREFIX if keys else "AWS_"
    place = f"profile {keys.profile}" if keys and keys.profile else f"{prefix}ACCESS_KEY_ID and {prefix}SESSION_TOKEN"
    return f"the key in {place} has expired; renew it, on the workers too"


def _find_keys() -> Keys | None:
    """Return the provider of the keys for results alone, or of a profile's; None if obstore finds keys by itself."""
    if get_for_results("ACCESS_KEY_ID") is not None:
        return Keys()
    is_overridden = any(name in os.environ for name in _PROFILE_OVERRIDES)
    return (
        None if is_overridden or not _keys_from_profile(_name_profile()).get("access_key_id") else Keys(_name_profile())
    )


def get_for_results(name: str) -> str | None:
    """Return a variable for results alone; None if it is not set, or scenes are read."""
    return None if _is_for_scenes.get() else os.environ.get(_STORE_PREFIX + name)


def _name_profile() -> str:
    return os.environ.get("AWS_PROFILE", "default")


def _keys_from_environment(prefix: str) -> dict[str, str | None]:
    return {key: os.environ.get(prefix + name) for key, name in _KEY_VARIABLES.items()}


def _keys_from_profile(name: str) -> dict[str, str | None]:
    """Read the keys of a profile; they are None if it has none, as in a profile that requires a login."""
    section = _read_section("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials", name)
    return {key: section.get("aws_" + variable.lower()) for key, variable in _KEY_VARIABLES.items()}


def _region_from_profile() -> str | None:
    """Read the region that `aws configure` has saved. It applies only if no variable names a region or a server."""
    if any(map(os.environ.get, ("AWS_REGION", "AWS_DEFAULT_REGION"))) or get_for_results("ENDPOINT_URL"):
        return None
    return _read_config().get("region")


def _endpoint_from_profile() -> str:
    """Read the profile's endpoint for S3, else that for all services. It applies only if no variable names one."""
    if any(map(os.environ.get, (*_ENDPOINT_VARIABLES, "AWS_ENDPOINT"))):
        return ""
    profile = _read_config()
    is_ignored = os.environ.get("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS") or profile.get("ignore_configured_endpoint_urls")
    if str(is_ignored).lower() == "true":
        return ""
    services = _read_config(f"services {profile['services']}") if "services" in profile else {}
    for_s3 = re.search(r"endpoint_url\s*=\s*(\S+)", services.get("s3", ""))
    return for_s3[1] if for_s3 else profile.get("endpoint_url", "")


def _read_config(heading: str = "") -> dict[str, str]:
    """Read a section of the settings that `aws configure` saves; by default that of the profile."""
    name = _name_profile()
    heading = heading or (name if name == "default" else f"profile {name}")
    return _read_section("AWS_CONFIG_FILE", "~/.aws/config", heading)


def _read_section(variable: str, default_path: str, heading: str) -> dict[str, str]:
    """Read one section of a file of AWS's tools; nothing if it is missing or unreadable."""
    profiles = configparser.ConfigParser(interpolation=None)
    try:
        profiles.read(Path(os.environ.get(variable) or default_path).expanduser(), encoding="utf-8")
        return dict(profiles[heading])
    except (KeyError, OSError, UnicodeError, configparser.Error):
        return {}
