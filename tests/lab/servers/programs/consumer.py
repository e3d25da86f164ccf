"""Run a job for each file `NAME.job`, and then remove the file: `consumer.py main|child|pool`.

The jobs run in the main process, in a child that nothing supervises, or in a pool.
"""

import multiprocessing
import signal
import sys
import time
from pathlib import Path

from growth import run_job
from metrics import serve_metrics


def consume(run) -> None:
    while True:
        for job in Path().glob("*.job"):
            run(job.stem)
            job.unlink()
        time.sleep(0.2)


if __name__ == "__main__":
    serve_metrics()
    multiprocessing.set_start_method("fork")
    if sys.argv[1] == "pool":
        pool = multiprocessing.Pool(2)
        consume(lambda name: pool.apply(run_job, [name]))
    elif sys.argv[1] == "child":
        multiprocessing.Process(target=consume, args=[run_job]).start()
        signal.pause()
    else:
        consume(run_job)
