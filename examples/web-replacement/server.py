"""A web server that answers with its name. It starts slowly, and stops gracefully on SIGTERM."""

import signal
import sys
import threading
import time
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

PORT = 8000
STARTUP_SECONDS = 2


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        body = sys.argv[1].encode()
        self.send_response(HTTPStatus.OK)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def main() -> None:
    time.sleep(STARTUP_SECONDS)  # stands in for loading an application
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    with ThreadingHTTPServer(("", PORT), Handler) as server:
        server.daemon_threads = False  # closing the server then waits for running requests
        threading.Thread(target=server.serve_forever, daemon=True).start()
        signal.sigwait([signal.SIGTERM])
        server.shutdown()


if __name__ == "__main__":
    main()
