"""A metrics port in a parent process, which its forked workers inherit."""

import os
import threading
from wsgiref.simple_server import demo_app, make_server


def serve_metrics() -> None:
    """Listen on `METRICS_PORT` if that is set, in a thread, as Prometheus's client does."""
    if port := os.environ.get("METRICS_PORT"):
        server = make_server("127.0.0.1", int(port), demo_app)
        threading.Thread(target=server.serve_forever, daemon=True).start()
