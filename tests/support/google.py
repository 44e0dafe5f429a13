"""Google Cloud Storage on 127.0.0.1 for tests: the XML API, as far as stores use it.

Versions of an object are told apart by their generation, and a condition on anything else is not looked at: that is
what makes this service another one than S3.
"""

import contextlib
import json
import os
import tempfile
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from email.utils import formatdate
from hashlib import md5
from pathlib import Path
from unittest import mock
from urllib.parse import parse_qs, unquote, urlsplit
from xml.sax.saxutils import escape

from .servers import Server, _Handler, _handler, _running


@dataclass
class _Objects:
    """What the server holds: name -> bytes and generation."""

    held: dict[str, tuple[bytes, int]] = field(default_factory=dict)
    lock: threading.Lock = field(default_factory=threading.Lock)
    generation: int = 1_700_000_000_000_000


class _GoogleHandler(_Handler):
    objects: _Objects

    def do_GET(self) -> None:
        """An object, or the list of those with a prefix."""
        bucket, _, name = self._name().partition("/")
        if not name:
            self._list(bucket)
            return
        found = self.objects.held.get(f"{bucket}/{name}")
        if found is None:
            self.answer(404)
        else:
            self.answer(200, found[0], self._headers(*found))

    do_HEAD = do_GET

    def do_PUT(self) -> None:
        """Write an object, unless its generation is another one than was asked for."""
        data, name = self.rfile.read(int(self.headers["Content-Length"])), self._name()
        wanted = self.headers.get("x-goog-if-generation-match")
        with self.objects.lock:
            there = self.objects.held.get(name, (b"", 0))[1]
            if wanted is not None and int(wanted) != there:
                self.answer(412)
                return
            self.objects.generation += 1
            self.objects.held[name] = made = (data, self.objects.generation)
        self.answer(200, headers=self._headers(b"", made[1]) | {"ETag": self._tag(data)})

    def do_DELETE(self) -> None:
        """Take an object away."""
        self.answer(204 if self.objects.held.pop(self._name(), None) else 404)

    def _name(self) -> str:
        return unquote(urlsplit(self.path).path).lstrip("/")

    def _tag(self, data: bytes) -> str:
        return f'"{md5(data, usedforsecurity=False).hexdigest()}"'

    def _headers(self, data: bytes, generation: int) -> dict[str, str]:
        return {
            "ETag": self._tag(data),
            "x-goog-generation": str(generation),
            "Content-Length": str(len(data)),
            "Last-Modified": formatdate(time.time(), usegmt=True),
        }

    def _list(self, bucket: str) -> None:
        asked = parse_qs(urlsplit(self.path).query)
        prefix, delimiter = (asked.get(name, [""])[0] for name in ("prefix", "delimiter"))
        entries, folders = "", set()
        for full, (data, _) in sorted(self.objects.held.items()):
            name = full.removeprefix(f"{bucket}/")
            if name == full or not name.startswith(prefix):
                continue
            first, below, _ = name.removeprefix(prefix).partition(delimiter or "\0")
            if below:
                folders.add(f"{prefix}{first}{delimiter}")
                continue
            entries += (
                f"<Contents><Key>{escape(name)}</Key><Size>{len(data)}</Size>"
                f"<LastModified>2026-01-01T00:00:00.000Z</LastModified><ETag>{escape(self._tag(data))}</ETag></Contents>"
            )
        entries += "".join(
            f"<CommonPrefixes><Prefix>{escape(folder)}</Prefix></CommonPrefixes>" for folder in sorted(folders)
        )
        self.answer(200, f"<ListBucketResult><IsTruncated>false</IsTruncated>{entries}</ListBucketResult>".encode())


@contextlib.contextmanager
def google_bucket() -> Iterator[str]:
    """A server with one empty bucket; how to reach it is in the environment meanwhile.

    Yields
    ------
    str
        The bucket's URL, `gs://...`.
    """
    account = {"disable_oauth": True, "client_email": "", "private_key": "", "private_key_id": ""}
    with contextlib.ExitStack() as stack:
        url = stack.enter_context(_running(_handler(_GoogleHandler, server_log=Server(""), objects=_Objects())))
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="ogive-"))
        key = Path(folder, "account.json")
        key.write_text(json.dumps(account | {"gcs_base_url": url}), encoding="utf-8")
        settings = {"GOOGLE_SERVICE_ACCOUNT": str(key), "GOOGLE_ALLOW_HTTP": "true"}
        stack.enter_context(mock.patch.dict(os.environ, settings))
        yield "gs://glaciers"
