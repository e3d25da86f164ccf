"""A Celery application with `acks_late`. As a program, it submits a job: `tasks.py NAME`."""

import socket
import sys

from celery import Celery
from growth import run_job
from metrics import serve_metrics

app = Celery(broker="redis+socket:///broker/redis.sock")
app.conf.update(
    task_acks_late=True,
    worker_enable_remote_control=False,
    # A worker that starts takes over the jobs that have been unacknowledged for this long.
    broker_transport_options={"visibility_timeout": 2, "global_keyprefix": socket.gethostname()},
)
task = app.task(name="job")(run_job)

if __name__ == "__main__":
    task.delay(sys.argv[1])
else:
    serve_metrics()
