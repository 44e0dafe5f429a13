"""Object stores on 127.0.0.1 for tests: a real S3 API (moto), to read scenes from and to write stores to."""

import contextlib
import logging
import os
import threading
import urllib.request
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from unittest import mock
from urllib.parse import urlsplit


@contextlib.contextmanager
def s3_server(folder: str | Path, bucket: str) -> Iterator[str]:
    """An object store (moto) on 127.0.0.1 that holds the files of a folder.

    Parameters
    ----------
    folder : str or Path
    bucket : str

    Yields
    ------
    str
        Its endpoint.
    """
    import boto3

    access = {"aws_access_key_id": "test", "aws_secret_access_key": "test", "region_name": "us-east-1"}
    with _moto() as endpoint:
        client = boto3.client("s3", endpoint_url=endpoint, **access)
        client.create_bucket(Bucket=bucket)
        for path in Path(folder).iterdir():
            client.put_object(Bucket=bucket, Key=path.name, Body=path.read_bytes())
        client.close()
        yield endpoint


@contextlib.contextmanager
def bucket_server() -> Iterator[str]:
    """A real S3 API (moto) with one empty bucket; endpoint and credentials are in the environment meanwhile.

    Yields
    ------
    str
        The bucket's URL, `s3://...`.
    """
    with _moto() as endpoint, use_endpoint(endpoint) as url:
        yield url


@contextlib.contextmanager
def use_endpoint(endpoint: str) -> Iterator[str]:
    """Put a local S3 server and dummy keys into the environment, make a bucket there, and yield its URL."""
    settings = {
        "AWS_ENDPOINT_URL": endpoint,
        "AWS_ALLOW_HTTP": "true",
        "AWS_ACCESS_KEY_ID": "test-key",
        "AWS_SECRET_ACCESS_KEY": "planted-secret-of-the-bucket",
        "AWS_REGION": "us-east-1",
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    with mock.patch.dict(os.environ, settings):
        made = urllib.request.Request(f"{endpoint}/glaciers", method="PUT")
        with urllib.request.urlopen(made, timeout=30):
            yield "s3://glaciers"


@dataclass
class Front:
    """A server in front of a bucket.

    Attributes
    ----------
    url : str
    refuse : callable
        It gets each request, and returns a status and a body to answer with, or None to pass the request on.
    """

    url: str = ""
    refuse: Callable[[BaseHTTPRequestHandler], tuple[int, bytes] | None] = lambda _: None


@contextlib.contextmanager
def bucket_front() -> Iterator[Front]:
    """Put a server in front of that of `bucket_server`; it is the endpoint in the environment meanwhile."""
    front, behind = Front(), urlsplit(os.environ["AWS_ENDPOINT_URL"]).netloc

    class Handler(BaseHTTPRequestHandler):
        def log_message(self, *_: object) -> None:
            pass

        def forward(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
            headers: dict[str, str] = {}
            if refusal := front.refuse(self):
                status, data = refusal
            else:
                with contextlib.closing(HTTPConnection(behind)) as connection:
                    connection.request(self.command, self.path, body, dict(self.headers))
                    response = connection.getresponse()
                    status, headers, data = response.status, dict(response.getheaders()), response.read()
            with contextlib.suppress(ConnectionError):  # the client was killed
                self.send_response_only(status)
                for name, value in ({"Content-Length": str(len(data)), "Connection": "close"} | headers).items():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(data)

        do_GET = do_PUT = do_POST = do_DELETE = do_HEAD = forward

    class Server(ThreadingHTTPServer):
        request_queue_size = 128

    with Server(("127.0.0.1", 0), Handler) as server:
        front.url = f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            with mock.patch.dict(os.environ, AWS_ENDPOINT_URL=front.url, AWS_METADATA_ENDPOINT=front.url):
                yield front
        finally:
            server.shutdown()


@contextlib.contextmanager
def _moto() -> Iterator[str]:
    from moto.server import ThreadedMotoServer

    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    server = ThreadedMotoServer(ip_address="127.0.0.1", port=0, verbose=False)
    server.start()
    try:
        host, port = server.get_host_and_port()
        yield f"http://{host}:{port}"
    finally:
        server.stop()
