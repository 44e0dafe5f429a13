"""Listing of a folder: images, including those inside .tar archives, and their metadata documents."""

import re
import tarfile
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from ... import limits
from ...core._runtime.progress import Progress
from ...core._storage.paths import AnyPath, BucketPath, read_size
from ...errors import ItemError

IMAGE_SUFFIXES = (".tif", ".tiff", ".jp2", ".j2k", ".vrt", ".png", ".jpg", ".jpeg")
_DOCUMENT_SUFFIXES = (".xml", ".dim", ".json")
_MTL_ENDINGS = ("_MTL.TXT", "_MTL.XML", "_MTL.JSON")
"""Name endings of Landsat's metadata, in order of preference where a product has several."""
_UNSUPPORTED_FORMATS = {
    **dict.fromkeys((".tar", ".zip", ".gz", ".tgz", ".bz2", ".xz", ".7z", ".rar"), "unpack it"),
    **dict.fromkeys(
        (".img", ".hdf", ".h5", ".nc", ".ecw", ".sid", ".bil", ".bip", ".bsq", ".ntf", ".pix", ".kmz"),
        "gdal_translate it to a GeoTIFF",
    ),
    **dict.fromkeys((".bmp", ".gif", ".webp", ".heic", ".dng", ".cr2", ".cr3", ".nef", ".arw"), "save it as a TIFF"),
}
"""Suffixes of unsupported formats that may contain images -> the fix to suggest. A .tar is read only on a disk."""
_PREVIEW_NAME = re.compile(
    r"(browse|thumb\w*|quicklook|qkl|preview|(?<![a-z])icon|[-_]ql|[-_]pvi|prev_\w+)(?=[-_.]|$)", re.IGNORECASE
)
"""Words in the names of the previews that come with products."""
_DIMAP_NAME = re.compile(r"DIM_.*\.XML|METADATA\.DIM", re.IGNORECASE)
_LOGO_NAME = re.compile(r"logo\w*\.(jpe?g|png|gif|bmp)$", re.IGNORECASE)


@dataclass(frozen=True, order=True)
class File:
    """A file, or a member of an archive."""

    path: AnyPath
    member: str = ""

    @property
    def name(self) -> str:
        """The file name without its folder."""
        return PurePosixPath(self.member).name if self.member else self.path.name

    @property
    def stem(self) -> str:
        """The file name without its suffix."""
        return PurePosixPath(self.name).stem

    @property
    def folder(self) -> str:
        """The containing folder, which may be inside an archive."""
        return f"{self.path}/{PurePosixPath(self.member).parent}" if self.member else str(self.path.parent)

    @property
    def parts(self) -> tuple[str, ...]:
        """The components of the path, including those inside an archive."""
        return self.path.parts + PurePosixPath(self.member).parts

    @property
    def names(self) -> list[str]:
        """The file name and the names of its three nearest folders, any of which may be the product name."""
        return list(reversed(self.parts[-4:]))

    def __str__(self) -> str:
        return f"{self.path}, {self.member}" if self.member else str(self.path)

    def header_contains(self, marker: bytes) -> bool:
        """Return True if the first 4000 bytes contain `marker`."""
        if self.member or isinstance(self.path, BucketPath):
            return marker in self.read()[:4000]
        with self.path.open("rb") as stream:
            return marker in stream.read(4000)

    def read(self) -> bytes:
        """Read the complete file, within the size limit for documents."""
        if not self.member:
            limits.DOCUMENT.check(read_size(self.path), f"file {self}")
            return self.path.read_bytes()
        try:
            with tarfile.open(self.path, "r:") as archive:
                limits.DOCUMENT.check(archive.getmember(self.member).size, f"file {self}")
                stream = archive.extractfile(self.member)
                return b"" if stream is None else stream.read()
        except tarfile.TarError as error:
            raise ItemError(f"file {self}", rule="must be readable", value=error, fix="copy it again") from error


def _is_run_figure(path: AnyPath) -> bool:
    """Return True for a figure, or the scene for figures, of a run that was made in the folder of its scenes."""
    if path.name == "scene.tif" and path.is_file():
        return File(path).header_contains(b"a run of ogive")
    return path.suffix == ".png" and (path.parent / "run.json").exists()


def _walk(folder: Path, visited: list[Path]) -> Iterator[Path]:
    """Yield all paths below a folder, following links to folders that do not overlap those in `visited`."""
    links = []
    for path in folder.rglob("*"):
        yield path
        if path.is_symlink() and path.is_dir():
            links.append(path)
    for link in sorted(links):
        target = link.resolve()
        if not any(target.is_relative_to(other) or other.is_relative_to(target) for other in visited):
            visited.append(target)
            yield from _walk(link, visited)


class Folder:
    """The relevant files below a folder. Readers claim images, so that each is used once.

    Parameters
    ----------
    root : Path or BucketPath

    Attributes
    ----------
    mtls, documents : list of File
        Landsat's MTL files, and other XML and JSON documents.
    left_out : dict of str to str
        Files that cannot be read -> reason.
    """

    def __init__(self, root: AnyPath) -> None:
        self.mtls: list[File] = []
        self.documents: list[File] = []
        self.left_out: dict[str, str] = {}
        self._by_folder: dict[str, list[tuple[str, File]]] = defaultdict(list)
        self._claimed: set[File] = set()
        self._previews: list[File] = []
        unsupported: list[File] = []
        progress = Progress(f"folder {root}: %d files so far")
        paths: Iterable[AnyPath] = root.rglob("*") if isinstance(root, BucketPath) else _walk(root, [root.resolve()])
        for number, path in enumerate(paths, 1):
            limits.FOLDER.check(number, f"folder {root}")
            progress.update(number)
            if any(part.endswith((".zarr", ".ledger")) for part in path.parts[:-1]) or _is_run_figure(path):
                continue
            if path.suffix.lower() == ".tar" and isinstance(path, Path) and path.is_file():
                self._add_archive(path)
            elif path.suffix.lower() in _UNSUPPORTED_FORMATS and path.is_file():
                unsupported.append(File(path))
            else:
                self._add(File(path))
        for images in self._by_folder.values():
            images.sort()
        forms = sorted(self.mtls, key=lambda mtl: [mtl.name.upper().endswith(end) for end in _MTL_ENDINGS])
        self.mtls = sorted({(mtl.folder, mtl.stem.upper()): mtl for mtl in forms}.values())
        self.documents.sort()
        self.claim(self._find_side_files([*self.list_unclaimed(), *self._previews, *unsupported]))
        self._report_previews()
        for file in (file for file in unsupported if file not in self._claimed):
            error = ItemError(
                f"file {file}",
                rule="has a format that is not read directly",
                fix=_UNSUPPORTED_FORMATS[file.path.suffix.lower()],
            )
            self.left_out[str(file)] = str(error)

    def _find_side_files(self, files: list[File]) -> Iterator[File]:
        """Yield the logos, masks and previews that belong to an order of SPOT or Pléiades."""
        products = {Path(document.folder) for document in self.documents if _DIMAP_NAME.fullmatch(document.name)}
        # An order has a LIBRARY at each of its levels.
        orders = products | {parent for product in products for parent in product.parents}
        for file in files if products else ():
            folder = Path(file.folder)
            in_library = folder.name in ("LIBRARY", "MASKS") and folder.parent in orders
            is_logo = _LOGO_NAME.search(file.name) and not orders.isdisjoint((folder, folder.parent))
            if in_library or is_logo or (folder in products and _PREVIEW_NAME.search(file.stem)):
                yield file

    def _report_previews(self) -> None:
        """Report files that are named like previews but may be images; the previews of products are not reported."""
        products = {document.folder for document in (*self.mtls, *self.documents)}
        for file in self._previews:
            is_product_preview = file.folder in products and file.name.lower().endswith((".jpg", ".jpeg", ".png"))
            if (
                not is_product_preview
                and file not in self._claimed
                and not any(part.endswith(".SAFE") for part in file.parts)
            ):
                error = ItemError(f"file {file}", rule="is called a preview", fix="rename it, if it is the image")
                self.left_out[str(file)] = str(error)

    def _add(self, file: File) -> None:
        suffix = PurePosixPath(file.name).suffix.lower()
        is_image = suffix in IMAGE_SUFFIXES and not file.name.startswith(".")
        if is_image and _PREVIEW_NAME.search(file.stem):
            self._previews.append(file)
        elif is_image:
            self._by_folder[file.folder].append((file.name.upper(), file))
        elif file.name.upper().endswith(_MTL_ENDINGS):
            self.mtls.append(file)
        elif suffix in _DOCUMENT_SUFFIXES and not file.name.lower().endswith(".aux.xml"):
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
            problem = ItemError(f"file {path}", rule="must be a complete archive", value=error, fix="copy it again")
            self.left_out[str(path)] = str(problem)

    def claim_for_mtl(self, mtl: File) -> list[File]:
        """Claim and return the unclaimed images of one MTL file."""
        prefix = mtl.stem[: -len("_MTL")].upper()
        images = self._by_folder.get(mtl.folder, [])
        first, end = (
            bisect_left(images, name, key=lambda image: image[0]) for name in (prefix, prefix + chr(0x10FFFF))
        )
        claimed = sorted(file for _, file in images[first:end] if file not in self._claimed)
        self._claimed.update(claimed)
        return claimed

    def claim(self, files: Iterable[File]) -> None:
        """Mark files as claimed."""
        self._claimed.update(files)

    def list_unclaimed(self) -> list[File]:
        """List the images that have not been claimed."""
        all_images = (file for images in self._by_folder.values() for _, file in images)
        return sorted(file for file in all_images if file not in self._claimed)
