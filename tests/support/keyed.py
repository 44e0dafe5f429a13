"""Files behind a server on 127.0.0.1 that answers as S3 does to whoever has no valid key."""

import contextlib
import re
from collections.abc import Iterator
from pathlib import Path

from .servers import Faults, Server, _handler, _RangeHandler, _running

REFUSAL = "The provided token has expired."


class _KeyedHandler(_RangeHandler):
    keys: set[str]

    def do_GET(self) -> None:
        """A file, for a key that is valid."""
        given = re.search(r"Credential=(\w+)/", self.headers.get("Authorization", ""))
        if given and given[1] in self.keys:
            super().do_GET()
            return
        self.fault = ""
        body = f'<?xml version="1.0"?><Error><Code>ExpiredToken</Code><Message>{REFUSAL}</Message></Error>'.encode()
        self.answer(400, body, {"Content-Type": "application/xml", "Content-Length": str(len(body))})

    do_HEAD = do_GET


@contextlib.contextmanager
def keyed_server(folder: str | Path, keys: set[str]) -> Iterator[Server]:
    """Serve a folder to those who sign with one of some keys; the set may change meanwhile.

    Parameters
    ----------
    folder : str or Path
        Its folders are the buckets.
    keys : set of str
        Access key ids.

    Yields
    ------
    Server
    """
    log = Server("")
    how = {"root": Path(folder).resolve(), "faults": Faults(), "secret": "", "life": 0.0}
    with _running(_handler(_KeyedHandler, server_log=log, keys=keys, **how)) as url:
        log.url = url
        yield log
