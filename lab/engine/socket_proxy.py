"""A stand-in for wollomatic/socket-proxy that accepts the flags used by the Compose file.

Forwards a request if its whole path matches the pattern for its method, and returns 403 otherwise.
Keep-alive is disabled, because only the first request of a connection is checked.
"""

import re
import signal
import socket
import sys
import threading
from contextlib import suppress
from pathlib import Path

ENGINE = "/var/run/docker.sock"
PORT = 2375
HEAD_BYTES_MAX = 65_536
REFUSED = b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"


def main() -> None:
    """Serve until SIGTERM, which PID 1 ignores unless it installs a handler."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    flags = dict(word.lstrip("-").partition("=")[::2] for word in sys.argv[1:])
    allowed = {
        name.removeprefix("allow"): re.compile(expression)
        for name, expression in flags.items()
        if name.removeprefix("allow").isupper()
    }
    with socket.create_server((flags["listenip"], PORT)) as server:
        while True:
            client, _ = server.accept()
            threading.Thread(target=serve, args=(client, allowed, ENGINE), daemon=True).start()


def serve(client: socket.socket, allowed: dict[str, re.Pattern[str]], upstream: str) -> None:
    """Answer one connection."""
    with client, socket.socket(socket.AF_UNIX) as engine:
        head, body = read_head(client)
        method, target, _ = head.split("\r\n", 1)[0].split(" ")
        path = target.split("?", 1)[0]
        if method not in allowed or not allowed[method].fullmatch(path):
            sys.stdout.write(f"refused: {method} {target}\n")
            sys.stdout.flush()
            client.sendall(REFUSED)
            return
        engine.connect(upstream)
        kept = [line for line in head.split("\r\n") if not line.lower().startswith("connection:")]
        engine.sendall("\r\n".join([*kept, "Connection: close", "", ""]).encode() + body)
        threading.Thread(target=forward, args=(client, engine), daemon=True).start()
        forward(engine, client)


def read_head(client: socket.socket) -> tuple[str, bytes]:
    """Return the request head and any body bytes read with it."""
    data = b""
    while b"\r\n\r\n" not in data and len(data) < HEAD_BYTES_MAX:
        part = client.recv(HEAD_BYTES_MAX)
        if not part:
            break
        data += part
    head, _, body = data.partition(b"\r\n\r\n")
    return head.decode(), body


def forward(source: socket.socket, sink: socket.socket) -> None:
    """Copy until either side closes, then shut down the sink."""
    with suppress(OSError):
        while data := source.recv(HEAD_BYTES_MAX):
            sink.sendall(data)
    with suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)


if __name__ == "__main__":
    if not Path(ENGINE).is_socket():
        sys.exit(f"{ENGINE} is not a socket")
    main()
