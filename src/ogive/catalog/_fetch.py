"""Downloads that the user asks for: the outlines of a region, and the files of the tutorial and of the study.

Addresses and checksums are in `catalogs/downloads`. A file is downloaded to a temporary folder and checked there, so
its target is either complete or absent.
"""

import logging
import os
import re
import shutil
import zipfile
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path, PurePosixPath
from tempfile import TemporaryDirectory
from typing import Any

import geopandas as gpd
import pooch
import pyogrio
import requests
from rich.console import Console
from rich.progress import BarColumn, DownloadColumn, Progress, TextColumn, TimeRemainingColumn

from .._advice import advise
from ..core._files import expand_home, replacing
from ..core._inputs.arguments import accepts_text
from ..core._inputs.urls import is_http, strip_secrets
from ..core._runtime.extras import assert_installed
from ..core._runtime.progress import count_parts, is_notebook, print_remark, show_steps
from ..core._runtime.retries import BusyError, Retries, raise_if_busy
from ..errors import ParameterError, ReadError, WriteError, quote_value
from ..scenes._places.inventory import CACHE, locate_cache, read_downloads, read_versions

MIRROR = "OGIVE_MIRROR"
"""The environment variable that names a mirror: each file is then downloaded from `<mirror>/<file name>`."""
_TIMEOUT_S = 60.0
_CHUNK_BYTES = 2**16
_MAX_BYTES = 2 * 10**9
"""Limit of a download and of each unpacked file: no part of a Shapefile can be larger."""
_SHAPEFILE_SUFFIXES = (".shp", ".shx", ".dbf", ".prj", ".cpg")
_RETRY_FIX = f"check your connection and try again, or set {MIRROR} to an address that has the file"


@accepts_text
def fetch_outlines(region: int | str, *, version: int = 6, progress: bool = True) -> Path:
    """Download a region of the Randolph Glacier Inventory (RGI), so that its glaciers are known by name and id.

    The outlines are kept as a GeoPackage in `~/.ogive/outlines`, or in the folder that the environment variable
    `OGIVE_OUTLINES` names. A region that is already in that folder is not downloaded again.

    Parameters
    ----------
    region : int or str
        A number from 1 to 19, or a name such as "alps", "alaska" or "south asia east".
    version : {6, 7}
        RGI 6.0 needs no account. RGI 7.0 has better outlines, and needs the extra `earthdata` and a NASA Earthdata
        login, which `earthaccess` takes from the environment or from `~/.netrc`, or asks for.
    progress : bool
        Show a progress bar and the credit on standard error.

    Returns
    -------
    Path
        The GeoPackage.

    Raises
    ------
    ParameterError
        There is no such region or version.
    WriteError
        The folder of the outlines cannot be written.
    ReadError
        The login or the download failed, or the file holds no outlines of that region.

    Notes
    -----
    With the environment variable `OGIVE_MIRROR`, the zip file comes from `<that address>/<its name>`, without a login.
    """
    catalog = read_downloads("outlines")
    if version not in list(catalog["versions"]):
        raise ParameterError("version", rule="must be 6 or 7", value=repr(version), fix="use 6, which needs no login")
    number = _find_region(region)
    source = catalog["versions"][version]
    inventory = read_versions()[version]
    name = source["file"].format(number=number, region=catalog["regions"][number][version])
    target = Path(locate_cache(), name).with_suffix(".gpkg")
    if not target.exists():
        url = _choose_url(name, f"{source['url']}/{name}")
        needs_login = source["login"] and not os.environ.get(MIRROR)
        _check_cache(target.parent)
        session = _log_in() if needs_login else requests.Session()
        with session, _download(url, name, None, session, progress=progress) as archive:
            outlines = _read_archive(archive, inventory, number, needs_login=needs_login)
        with replacing(target, overwrite=True) as draft:  # another process may have been faster
            pyogrio.write_dataframe(outlines, draft, promote_to_multi=True)
    if progress:
        print_remark(f"Please cite: {source['credit']}, https://doi.org/{inventory['doi']} (CC BY 4.0)")
    return target


@accepts_text
def fetch_tutorial(folder: str | Path = ".", *, progress: bool = True) -> Path:
    """Download the files of the tutorial (8 MB): two Landsat images in `yahtse/`, and the table `columbia.csv`.

    Every file is compared with its checksum. One that is already there is not downloaded again.

    Parameters
    ----------
    folder : path
        The folder for the files. It is created if it does not exist.
    progress : bool
        Show the progress and the credit on standard error.

    Returns
    -------
    Path
        The folder.

    Raises
    ------
    WriteError
        A file of one of these names has another content; nothing is changed.
    ReadError
        A download failed, or has the wrong checksum.

    Notes
    -----
    With the environment variable `OGIVE_MIRROR`, each file comes from `<that address>/<its name>`.
    """
    return _fetch_files("tutorial", folder, progress=progress)


@accepts_text
def fetch_rhone(folder: str | Path = ".", *, progress: bool = True) -> Path:
    """Download the study of Rhone Glacier (54 MB) into `rhone/`: 26 Sentinel-2 images, outlines, and surveys of stakes.

    The files are kept as they were published. The surveys are free for scientific and non-commercial use, if GLAMOS is
    cited. Checksums, errors and mirrors are handled as in `fetch_tutorial`.

    Parameters
    ----------
    folder : path
        The folder in which `rhone/` is made. It is created if it does not exist.
    progress : bool
        Show the progress and the credit on standard error.

    Returns
    -------
    Path
        The folder.
    """
    return _fetch_files("rhone", folder, progress=progress)


def _fetch_files(name: str, folder: str | Path, *, progress: bool) -> Path:
    """Download the missing files of a list in `catalogs/downloads`, unless a file of the user's is in the way."""
    root = Path(expand_home(folder))
    catalog = read_downloads(name)
    files = {root / path: entry for path, entry in catalog["files"].items()}
    for target, entry in files.items():
        if os.path.lexists(target) and not _has_checksum(target, entry["sha256"]):
            rule = "exists, and differs from the published file"
            raise WriteError(str(target), rule=rule, fix="move it away, or choose another folder")
    missing = [target for target in files if not target.exists()]
    with requests.Session() as session, show_steps("downloading", progress and bool(missing)):
        for target in count_parts(missing, len(missing)):
            url = _choose_url(target.name, files[target]["url"])
            _make_folder(target.parent)
            with (
                _download(url, target.name, files[target]["sha256"], session, progress=False) as file,
                replacing(target) as draft,
            ):
                shutil.copyfile(file, draft)
    if progress:
        print_remark(catalog["credit"])
    return root


def _has_checksum(path: Path, sha256: str) -> bool:
    return path.is_file() and pooch.file_hash(str(path)) == sha256


def _simplify_name(name: int | str) -> str:
    """Drop case, separators, and a leading "the" or zero from the name or number of a region."""
    if str(name).startswith("-"):  # a negative number must not lose its sign and match
        return ""
    return re.sub(r"^(the |0)|[ _-]", "", str(name).strip().lower())


def _find_region(region: int | str) -> int:
    """Return the number of an RGI region that is given by its number or by one of its names."""
    regions = read_downloads("outlines")["regions"]
    numbers = []
    for number, names in regions.items():
        spellings = [number, names[6], names[7], *names["also"]]  # 6 and 7 are the versions of the RGI
        if _simplify_name(region) in map(_simplify_name, spellings):
            numbers.append(number)
    if len(numbers) == 1:
        return int(numbers[0])
    choices = ", ".join(f"{number} ({regions[number][7].replace('_', ' ')})" for number in numbers or regions)
    rule = "lies in several regions of the RGI" if numbers else "must be the number or name of a region of the RGI"
    raise ParameterError("region", rule=rule, value=repr(region), fix=f"give one of {choices}")


def _choose_url(name: str, url: str) -> str:
    """Return the address of a file at the user's mirror if there is one, else `url`."""
    if not (mirror := os.environ.get(MIRROR)):
        return url
    if not is_http(mirror):
        rule = "must be an address that begins with http:// or https://"
        raise ParameterError(MIRROR, rule=rule, value=strip_secrets(mirror), fix="correct it, or unset it")
    return f"{mirror.rstrip('/')}/{name}"


def _make_folder(folder: Path) -> None:
    try:
        folder.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        fix = "check your permission, or choose another folder"
        raise WriteError(str(folder), rule="must be a folder", value=error.strerror, fix=fix) from error


def _check_cache(folder: Path) -> None:
    """Make the folder of fetched outlines and try to write there, before anything is downloaded."""
    try:
        folder.mkdir(parents=True, exist_ok=True)
        TemporaryDirectory(prefix=".", dir=folder).cleanup()
    except OSError as error:
        fix = f"set the environment variable {CACHE} to a folder in which you may write"
        raise WriteError(
            str(folder), rule="must be a folder for the outlines", value=error.strerror, fix=fix
        ) from error


def _log_in() -> requests.Session:
    """Return a session that is logged in to NASA Earthdata. The password is not saved."""
    assert_installed("RGI 7.0", "earthaccess", extra="earthdata")
    import earthaccess

    fix = (
        "set EARTHDATA_USERNAME and EARTHDATA_PASSWORD to those of a free account of https://urs.earthdata.nasa.gov; "
        + advise("without one, pass {version=6}")
    )
    refusal = partial(ReadError, "RGI 7.0", rule="needs a NASA Earthdata login", fix=fix)
    try:
        login = earthaccess.login()
    except (earthaccess.exceptions.LoginAttemptFailure, EOFError, OSError) as error:  # EOFError: nobody to ask
        raise refusal(value=strip_secrets(quote_value(error))) from None
    if not login.authenticated:
        raise refusal()
    session: requests.Session = login.get_session()
    return session


@contextmanager
def _download(url: str, name: str, sha256: str | None, session: requests.Session, *, progress: bool) -> Iterator[Path]:
    """Yield a downloaded file in a temporary folder, after pooch has compared its checksum, if one is known."""
    logger = pooch.get_logger()
    level = logger.level
    with TemporaryDirectory(prefix="ogive-") as folder:
        logger.setLevel(logging.WARNING)  # it would print the address, which may hold a password
        try:
            downloader: Any = partial(_save_with_retries, name=name, session=session, progress=progress)
            pooch.retrieve(url, sha256, fname=name, path=folder, downloader=downloader)
        except ValueError:
            rule = f"must have the SHA-256 {sha256}"
            fix = "try again, or from another network"
            raise ReadError(name, rule=rule, value=f"another file at {strip_secrets(url)}", fix=fix) from None
        finally:
            logger.setLevel(level)
        yield Path(folder, name)


def _save_with_retries(url: str, path: str, _: object, *, name: str, session: requests.Session, progress: bool) -> None:
    """Download `url` to `path`, and try again after temporary failures. pooch calls this as its downloader."""
    try:
        Retries(name).call(lambda _: _save_response(url, Path(path), name, session, progress=progress), _is_transient)
    except (requests.RequestException, BusyError) as error:
        address = strip_secrets(url)
        reason = f"HTTP status {status}" if (status := _read_status(error)) else type(error).__name__
        raise ReadError(
            name,
            rule=f"cannot be downloaded from {address}",
            value=str(error) if isinstance(error, BusyError) else reason,
            fix=_RETRY_FIX,
            url=address,
            permanent=not _is_transient(error),
        ) from None


def _read_status(error: BaseException) -> int:
    return getattr(getattr(error, "response", None), "status_code", 0)


def _is_transient(error: BaseException) -> bool:
    is_refused = 400 <= _read_status(error) < 500 or isinstance(error, ValueError)  # ValueError: a malformed address
    return isinstance(error, requests.RequestException | BusyError) and not is_refused


def _save_response(url: str, path: Path, name: str, session: requests.Session, *, progress: bool) -> None:
    """Request `url` once, and write the answer to `path`."""
    with session.get(url, stream=True, timeout=_TIMEOUT_S) as response:
        raise_if_busy(url, response.status_code, response.headers, "")
        response.raise_for_status()
        length = response.headers.get("Content-Length", "")
        total = int(length) if length.isdecimal() and "Content-Encoding" not in response.headers else None
        label = TextColumn("{task.description}", markup=False)
        columns = label, BarColumn(20), DownloadColumn(), TimeRemainingColumn(elapsed_when_finished=True)
        console = Console(stderr=not is_notebook(), force_jupyter=False, quiet=not progress)
        with Progress(*columns, console=console, disable=not progress) as bar, path.open("wb") as file:
            task = bar.add_task(name, total=total)
            for chunk in response.iter_content(_CHUNK_BYTES):
                file.write(chunk)
                bar.advance(task, len(chunk))
                if file.tell() > _MAX_BYTES:
                    raise ReadError(name, rule=f"must have at most {_MAX_BYTES:,} bytes", fix=_RETRY_FIX)
            bar.update(task, total=file.tell())


def _read_archive(archive: Path, inventory: dict[str, str], number: int, *, needs_login: bool) -> gpd.GeoDataFrame:
    """Read the outlines in a zip file, and check that they are those of this version and region."""
    rule = f"must be a zip file with the Shapefile of region {number} of {inventory['title']}"
    # NSIDC answers a login that it does not accept with its login page.
    fix = "log in with EARTHDATA_USERNAME and EARTHDATA_PASSWORD, not with a token" if needs_login else _RETRY_FIX
    try:
        outlines = pyogrio.read_dataframe(_unpack_shapefile(archive), force_2d=True)
    except (zipfile.BadZipFile, zlib.error, EOFError, RuntimeError) as error:  # RuntimeError: also those of GDAL
        raise ReadError(archive.name, rule=rule, value=error, fix=fix) from None
    ids = list(map(str, outlines.get(inventory["id_column"], [])))
    if not ids:
        raise ReadError(archive.name, rule=rule, value="no ids of that version", fix=fix)
    for glacier_id in ids:
        id_region = glacier_id[-8:-6]
        if not re.fullmatch(inventory["id_pattern"], glacier_id) or id_region != f"{number:02}":
            raise ReadError(archive.name, rule=rule, value=f"the id {glacier_id}", fix=fix)
    if outlines.crs is None:
        raise ReadError(archive.name, rule=rule, value="no coordinate system", fix=fix)
    return outlines


def _unpack_shapefile(archive: Path) -> Path:
    """Unpack the Shapefile in a zip file, and return its path.

    The parts are written beside the zip file and named after it, so no name inside the zip file can choose a path.
    """
    with zipfile.ZipFile(archive) as content:
        members = {PurePosixPath(member.filename): member for member in content.infolist()}
        shapefiles = [path for path in members if path.suffix == ".shp" and not path.name.startswith(".")]
        shapefiles = [path for path in shapefiles if path.stem == archive.stem] or shapefiles
        if len(shapefiles) != 1:
            raise zipfile.BadZipFile(f"{len(shapefiles)} Shapefiles")
        for suffix in _SHAPEFILE_SUFFIXES:
            member = members.get(shapefiles[0].with_suffix(suffix))
            if member is None:
                continue
            if member.file_size > _MAX_BYTES:  # zipfile reads no more than a member declares
                raise zipfile.BadZipFile(f"a file of {member.file_size:,} bytes")
            with content.open(member) as packed, archive.with_suffix(suffix).open("wb") as file:
                shutil.copyfileobj(packed, file)
    return archive.with_suffix(".shp")
