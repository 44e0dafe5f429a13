"""The files in a folder: images, also those inside archives (.tar), and the documents beside them."""

import re
import tarfile
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from ...core import limits
from ...errors import ItemError
from .._progress import Progress

IMAGES = (".tif", ".tiff", ".jp2", ".j2k", ".vrt", ".png", ".jpg", ".jpeg")
_DOCUMENTS = (".xml", ".dim", ".json")
_MTL = ("_MTL.TXT", "_MTL.XML", "_MTL.JSON")
"""How the names of Landsat's metadata end; of several forms of one file, the first is read."""
_CLOSED = {
    **dict.fromkeys((".zip", ".gz", ".tgz", ".bz2", ".xz", ".7z", ".rar"), "unpack it"),
    **dict.fromkeys(
        (".img", ".hdf", ".h5", ".nc", ".ecw", ".sid", ".bil", ".bip", ".bsq", ".ntf", ".pix", ".kmz"),
        "gdal_translate it to a GeoTIFF",
    ),
    **dict.fromkeys((".bmp", ".gif", ".webp", ".heic", ".dng", ".cr2", ".cr3", ".nef", ".arw"), "save it as a TIFF"),
}
"""Suffixes of what may hold images that are not read, and what to do."""
_SMALL = re.compile(
    r"(browse|thumb\w*|quicklook|qkl|preview|(?<![a-z])icon|[-_]ql|[-_]pvi|prev_\w+)(?=[-_.]|$)", re.IGNORECASE
)
"""In names of pictures that products bring along."""
_DIMAP = re.compile(r"DIM_.*\.XML|METADATA\.DIM", re.IGNORECASE)
_LOGO = re.compile(r"logo\w*\.(jpe?g|png|gif|bmp)$", re.IGNORECASE)


@dataclass(frozen=True, order=True)
class File:
    """A file, or a member of an archive."""

    path: Path
    member: str = ""

    @property
    def name(self) -> str:
        """Without its folder."""
        return PurePosixPath(self.member).name if self.member else self.path.name

    @property
    def stem(self) -> str:
        """Without its suffix."""
        return PurePosixPath(self.name).stem

    @property
    def folder(self) -> str:
        """What it lies in."""
        return f"{self.path}/{PurePosixPath(self.member).parent}" if self.member else str(self.path.parent)

    @property
    def parts(self) -> tuple[str, ...]:
        """The names of all that it lies in, and its own."""
        return self.path.parts + PurePosixPath(self.member).parts

    @property
    def names(self) -> list[str]:
        """Its name, and those of what is around it, the nearest first: products may have theirs there."""
        return list(reversed(self.parts[-4:]))

    def __str__(self) -> str:
        return f"{self.path}, {self.member}" if self.member else str(self.path)

    def begins_with(self, words: bytes) -> bool:
        """Whether its first lines have some words."""
        if self.member:
            return words in self.read()[:4000]
        with self.path.open("rb") as stream:
            return words in stream.read(4000)

    def read(self) -> bytes:
        """Its bytes; for documents."""
        if not self.member:
            limits.DOCUMENT.check(self.path.stat().st_size, f"file {self}")
            return self.path.read_bytes()
        try:
            with tarfile.open(self.path, "r:") as archive:
                limits.DOCUMENT.check(archive.getmember(self.member).size, f"file {self}")
                stream = archive.extractfile(self.member)
                return b"" if stream is None else stream.read()
        except tarfile.TarError as error:
            raise ItemError(f"file {self}", rule="must be readable", value=error, fix="copy it again") from error


def _is_result(path: Path) -> bool:
    """Whether a file is a picture of a run that was made in the folder of its scenes."""
    return path.suffix == ".png" and (path.parent / "run.json").exists()


def _below(folder: Path, walked: list[Path]) -> Iterator[Path]:
    """All that lies below a folder, and behind its links to folders that neither hold nor lie in those `walked`."""
    links = []
    for path in folder.rglob("*"):
        yield path
        if path.is_symlink() and path.is_dir():
            links.append(path)
    for link in sorted(links):
        target = link.resolve()
        if not any(target.is_relative_to(other) or other.is_relative_to(target) for other in walked):
            walked.append(target)
            yield from _below(link, walked)


class Folder:
    """The files below a folder that count.

    Parameters
    ----------
    root : Path

    Attributes
    ----------
    mtls, documents : list of File
        MTL files of Landsat; XML and JSON.
    left_out : dict of str to str
        What cannot be read, and why.
    """

    def __init__(self, root: Path) -> None:
        self.mtls: list[File] = []
        self.documents: list[File] = []
        self.left_out: dict[str, str] = {}
        self._by_folder: dict[str, list[tuple[str, File]]] = defaultdict(list)
        self._taken: set[File] = set()
        self._previews: list[File] = []
        closed: list[File] = []
        progress = Progress(f"folder {root}: %d files so far")
        for number, path in enumerate(_below(root, [root.resolve()]), 1):
            limits.FOLDER.check(number, f"folder {root}")
            progress.at(number)
            if any(part.endswith((".zarr", ".ledger")) for part in path.parts[:-1]) or _is_result(path):
                continue
            if path.suffix.lower() == ".tar" and path.is_file():
                self._add_archive(path)
            elif path.suffix.lower() in _CLOSED and path.is_file():
                closed.append(File(path))
            else:
                self._add(File(path))
        for images in self._by_folder.values():
            images.sort()
        forms = sorted(self.mtls, key=lambda mtl: [mtl.name.upper().endswith(end) for end in _MTL])
        self.mtls = sorted({(mtl.folder, mtl.stem.upper()): mtl for mtl in forms}.values())
        self.documents.sort()
        self.drop(self._side_files([*self.left(), *self._previews, *closed]))
        self._list_previews()
        for file in (file for file in closed if file not in self._taken):
            error = ItemError(f"file {file}", rule="is not read as it is", fix=_CLOSED[file.path.suffix.lower()])
            self.left_out[str(file)] = str(error)

    def _side_files(self, files: list[File]) -> Iterator[File]:
        """The logos, masks and previews among some files that belong to an order of SPOT or Pléiades."""
        products = {Path(document.folder) for document in self.documents if _DIMAP.fullmatch(document.name)}
        # An order has a LIBRARY at each of its levels.
        orders = products | {parent for product in products for parent in product.parents}
        for file in files if products else ():
            folder = Path(file.folder)
            in_library = folder.name in ("LIBRARY", "MASKS") and folder.parent in orders
            is_logo = _LOGO.search(file.name) and not orders.isdisjoint((folder, folder.parent))
            if in_library or is_logo or (folder in products and _SMALL.search(file.stem)):
                yield file

    def _list_previews(self) -> None:
        """Name what is called a preview and may be none: all but the small pictures of products."""
        products = {document.folder for document in (*self.mtls, *self.documents)}
        for file in self._previews:
            of_product = file.folder in products and file.name.lower().endswith((".jpg", ".jpeg", ".png"))
            if not of_product and file not in self._taken and not any(part.endswith(".SAFE") for part in file.parts):
                error = ItemError(f"file {file}", rule="is called a preview", fix="rename it, if it is the image")
                self.left_out[str(file)] = str(error)

    def _add(self, file: File) -> None:
        suffix = PurePosixPath(file.name).suffix.lower()
        is_image = suffix in IMAGES and not file.name.startswith(".")
        if is_image and _SMALL.search(file.stem):
            self._previews.append(file)
        elif is_image:
            self._by_folder[file.folder].append((file.name.upper(), file))
        elif file.name.upper().endswith(_MTL):
            self.mtls.append(file)
        elif suffix in _DOCUMENTS and not file.name.lower().endswith(".aux.xml"):
            self.documents.append(file)

    def _add_archive(self, path: Path) -> None:
        try:
            members = []
            with tarfile.open(path, "r:") as archive:
                for number, member in enumerate(archive, 1):
                    limits.FOLDER.check(number, f"archive {path}")
                    if member.isfile() and ".." not in PurePosixPath(member.name).parts:
                        members.append(File(path, member.name))
            for file in members:
                self._add(file)
        except (tarfile.TarError, OSError, EOFError) as error:
            text = ItemError(f"file {path}", rule="must be a whole archive", value=error, fix="copy it again")
            self.left_out[str(path)] = str(text)

    def take(self, mtl: File) -> list[File]:
        """The images of one MTL file, which no other gets after it."""
        prefix = mtl.stem[: -len("_MTL")].upper()
        images = self._by_folder.get(mtl.folder, [])
        first, end = (
            bisect_left(images, name, key=lambda image: image[0]) for name in (prefix, prefix + chr(0x10FFFF))
        )
        own = sorted(file for _, file in images[first:end] if file not in self._taken)
        self._taken.update(own)
        return own

    def drop(self, files: Iterable[File]) -> None:
        """Images that somebody has looked at."""
        self._taken.update(files)

    def left(self) -> list[File]:
        """Images that nobody has taken."""
        every = (file for images in self._by_folder.values() for _, file in images)
        return sorted(file for file in every if file not in self._taken)
