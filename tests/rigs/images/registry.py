"""A read-only image registry on loopback, and the file systems of the images that it serves."""

import gzip
import hashlib
import io
import json
import os
import platform
import tarfile
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

OCI = "application/vnd.oci.image"
MANIFEST_TYPE = f"{OCI}.manifest.v1+json"
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}


def generate_payload(size: int) -> bytes:
    """Return unique content that compresses to about a third, as programs do."""
    return os.urandom(size // 3).ljust(size, b"x")


def build_layer(size: int) -> bytes:
    """Return a tar archive with a payload. It runs programs from a mounted /usr."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for link in ("bin", "lib", "lib64"):
            entry = tarfile.TarInfo(link)
            entry.type, entry.linkname = tarfile.SYMTYPE, f"usr/{link}"
            archive.addfile(entry)
        entry = tarfile.TarInfo("payload")
        entry.size, entry.mtime = size, time.time()  # BuildKit detects changes by these
        archive.addfile(entry, io.BytesIO(generate_payload(size)))
    return buffer.getvalue()


def compute_digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


class Registry(ThreadingHTTPServer):
    """Serves manifests and blobs by tag or digest, under any repository name.

    A download whose path contains a key of `gates` stalls halfway until that event is set.
    """

    request_queue_size = 128

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.address = f"127.0.0.1:{self.server_port}"
        self.contents: dict[str, bytes] = {"": b"{}"}
        self.gates: dict[str, threading.Event] = {}
        self.stalled: set[str] = set()

    def publish(self, tag: str, size: int) -> str:
        """Add an image with a payload of `size` bytes, and return its digest."""
        layer = build_layer(size)
        config = {
            "architecture": ARCHITECTURES[platform.machine()],
            "os": "linux",
            "created": "2020-01-01T00:00:00Z",  # the same for all, as in a reproducible build
            "config": {},
            "history": [{"created": "2020-01-01T00:00:00Z"}],
            "rootfs": {"type": "layers", "diff_ids": [compute_digest(layer)]},
        }
        manifest = {
            "schemaVersion": 2,
            "mediaType": MANIFEST_TYPE,
            "config": self._add(f"{OCI}.config.v1+json", json.dumps(config).encode()),
            "layers": [self._add(f"{OCI}.layer.v1.tar+gzip", gzip.compress(layer, 1))],
        }
        self.contents[tag] = json.dumps(manifest).encode()
        return str(self._add(MANIFEST_TYPE, self.contents[tag])["digest"])

    def _add(self, media_type: str, content: bytes) -> dict[str, Any]:
        digest = compute_digest(content)
        self.contents[digest] = content
        return {"mediaType": media_type, "digest": digest, "size": len(content)}


class Handler(BaseHTTPRequestHandler):
    server: Registry
    default_request_version = "HTTP/1.0"  # an HTTP reply to TLS makes Docker fall back

    def do_GET(self) -> None:
        content = self.server.contents.get(self.path.rpartition("/")[2])
        if content is None:
            self.send_error(HTTPStatus.NOT_FOUND)
            return
        self.send_response(HTTPStatus.OK)
        self.send_header("Content-Type", MANIFEST_TYPE)
        self.send_header("Content-Length", str(len(content)))
        self.send_header("Docker-Content-Digest", compute_digest(content))
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(content[: len(content) // 2])
            for key, gate in tuple(self.server.gates.items()):
                if key in self.path:
                    self.server.stalled.add(self.path)
                    gate.wait()
            self.wfile.write(content[len(content) // 2 :])

    do_HEAD = do_GET

    def log_message(self, *_: Any) -> None:
        """Log nothing."""


@contextmanager
def run_registry() -> Iterator[Registry]:
    with Registry() as registry:
        threading.Thread(target=registry.serve_forever, daemon=True).start()
        try:
            yield registry
        finally:
            registry.shutdown()
