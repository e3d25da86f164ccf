"""A queue worker with a webhook responder, which delays an eviction until the job is finished.

See docs/guides/writing-a-responder.md#webhooks for the notices and their responses.
"""

import json
import threading
import time
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from jobs import Job, Queue

PORT = 8000
IDLE_SECONDS = 0.2
NOTICE_BYTES_MAX = 1 << 20


class Worker:
    """Runs one job at a time. Other threads may call `pause` and `resume`, also repeatedly."""

    def __init__(self, queue: Queue) -> None:
        self._queue = queue
        # Without the lock, a job could start just after `pause` has reported that none runs.
        self._lock = threading.Lock()
        self._is_paused = False
        self._progress: str | None = None

    def pause(self) -> str | None:
        """Take no further jobs. Return the progress of the running job, or None without one."""
        with self._lock:
            self._is_paused = True
            return self._progress

    def resume(self) -> None:
        with self._lock:
            self._is_paused = False

    def run(self) -> None:
        while True:
            with self._lock:
                job = None if self._is_paused else self._queue.take()
                self._progress = None if job is None else f"job {job.id}: starting"
            if job is None:
                time.sleep(IDLE_SECONDS)
            else:
                self._process(job)
                self._queue.acknowledge(job)

    def _process(self, job: Job) -> None:
        for step in range(1, job.seconds + 1):
            self._progress = f"job {job.id}: step {step} of {job.seconds}"
            print(self._progress, flush=True)
            time.sleep(1)  # replace with the real work


class EvictionWebhook(BaseHTTPRequestHandler):
    """Answers evictd's notices. It has no authentication, so do not publish its port."""

    worker: Worker

    def do_POST(self) -> None:
        state = self._read_state()
        if state == "Canceled":
            self.worker.resume()
            self._reply(HTTPStatus.OK, "taking jobs again")
        elif state != "Active":
            self._reply(HTTPStatus.BAD_REQUEST, "expected JSON with the state Active or Canceled")
        elif progress := self.worker.pause():
            # Only a new text counts as a heartbeat, so a job that hangs sends none.
            self._reply(HTTPStatus.ACCEPTED, progress)
        else:
            self._reply(HTTPStatus.OK, "no job is running")

    def _read_state(self) -> str | None:
        """Return the notice's state, or None if the request is not a notice."""
        try:
            length = int(self.headers["Content-Length"])
            body = self.rfile.read(length) if 0 < length <= NOTICE_BYTES_MAX else b""
            return str(json.loads(body)["state"])
        except KeyError, TypeError, ValueError:
            return None

    def _reply(self, status: HTTPStatus, text: str) -> None:
        self.send_response(status)
        if status is HTTPStatus.ACCEPTED:
            self.send_header("Retry-After", "1")
        self.end_headers()
        self.wfile.write(text.encode())


def main() -> None:
    EvictionWebhook.worker = worker = Worker(Queue())
    server = ThreadingHTTPServer(("", PORT), EvictionWebhook)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    worker.run()


if __name__ == "__main__":
    main()
