"""A WSGI and an ASGI application. `/grow` makes the worker grow, and `/convert` its ffmpeg.

As a program, this is a server that exits cleanly when its only worker has ended. With the argument
`alone`, it has no worker, and exits cleanly on SIGTERM.
"""

import os
import signal
import subprocess
import sys
from wsgiref.simple_server import make_server

from growth import grow

REVERSE_VIDEO = (
    "ffmpeg -v error -re -f lavfi -i testsrc2=s=1920x1080:r=20:d=17 -vf reverse -f null -"
)
"""Keeps every frame in memory."""


def wsgi(request, start_response):
    if request["PATH_INFO"] == "/grow":
        grow()
    elif request["PATH_INFO"] == "/convert":
        subprocess.run(REVERSE_VIDEO.split(), check=True)
    start_response("200 OK", [])
    return [b"ok"]


async def asgi(scope, _receive, send):
    if scope["path"] == "/grow":
        grow()
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body", "body": b"ok"})


if __name__ == "__main__":
    server = make_server("127.0.0.1", 8000, wsgi)
    if sys.argv[1:] == ["alone"]:
        signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
        server.serve_forever()
    elif os.fork() == 0:
        server.serve_forever()
    os.wait()
