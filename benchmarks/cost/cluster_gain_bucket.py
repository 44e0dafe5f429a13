"""The bucket of `cluster_gain.py`: S3 on 127.0.0.1 (moto), which logs each request.

It runs in a process of its own, so that its CPU time and memory do not count as the client's.
"""

import logging
import multiprocessing
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import obstore
import pandas as pd

from ogive.core._storage.objects import Bucket
from support.buckets import use_endpoint


class RequestLog:
    """The requests that a bucket has answered, in a file."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._position = 0

    def read_new(self) -> pd.DataFrame:
        """Return the `method`, the `key` and the `bytes` of the response of each request since the last call."""
        with self.path.open("rb") as file:
            file.seek(self._position)
            rows = [line.decode().split("\t") for line in file]
            self._position = file.tell()
        return pd.DataFrame(rows, columns=["method", "key", "bytes"]).astype({"bytes": int})


@contextmanager
def logged_bucket(path: Path) -> Iterator[tuple[str, RequestLog]]:
    """Yield the URL of an empty bucket and its log; endpoint and dummy keys are in the environment meanwhile."""
    path.write_bytes(b"")
    context = multiprocessing.get_context("spawn")
    ports = context.Queue()
    server = context.Process(target=_serve, args=(path, ports), daemon=True)
    server.start()
    try:
        with use_endpoint(f"http://127.0.0.1:{ports.get(timeout=300)}") as url:
            yield url, RequestLog(path)
    finally:
        server.terminate()
        server.join()


def sum_sizes(url: str) -> int:
    """Return the bytes of all objects below a URL."""
    return sum(entry["size"] for page in obstore.list(Bucket(url).store) for entry in page)


def _serve(path: Path, ports: Any) -> None:
    from moto.moto_server.werkzeug_app import create_backend_app
    from werkzeug.serving import make_server

    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    s3 = create_backend_app("s3")
    with path.open("ab", buffering=0) as log:

        def answer(request: dict[str, Any], start_response: Any) -> list[bytes]:
            body = b"".join(s3(request, start_response))
            log.write(f"{request['REQUEST_METHOD']}\t{request['RAW_URI']}\t{len(body)}\n".encode())
            return [body]

        server = make_server("127.0.0.1", 0, answer, threaded=True)
        ports.put(server.port)
        server.serve_forever()
