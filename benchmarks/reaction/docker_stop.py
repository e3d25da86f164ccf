"""Time Docker's own stop, from the API request to SIGTERM, without evictd.

Run `python -m benchmarks.reaction.docker_stop` as root.
"""

import socket
import subprocess
import sys
import time
from statistics import median

from benchmarks.reaction.measurement import HOG, PYTHON
from benchmarks.sandbox import enter_sandbox
from benchmarks.workloads import DockerLauncher

RUNS = 9


def measure_stop_ms(launcher: DockerLauncher, name: str) -> float:
    python = (PYTHON, "-Sc", HOG.read_text(), "200", "800")
    command = (*launcher.prefix(name), *python)
    with (
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as hog,
        socket.socket(socket.AF_UNIX) as engine,
    ):
        if not (hog.stdin and hog.stdout and hog.stdout.readline()):
            sys.exit("the workload did not start")
        hog.stdin.write(b"\n")
        engine.connect(launcher.settings["docker"]["socket"])
        time.sleep(1)
        start = time.monotonic()
        engine.sendall(f"POST /containers/{name}/stop HTTP/1.0\r\n\r\n".encode())
        return 1000 * (float(hog.stdout.readline()) - start)


def main() -> None:
    launcher = DockerLauncher(enter_sandbox(1024))
    times = [measure_stop_ms(launcher, f"hog-{number}") for number in range(RUNS)]
    print(f"median {median(times):.1f} ms of", *(f"{ms:.0f}" for ms in times))


if __name__ == "__main__":
    main()
