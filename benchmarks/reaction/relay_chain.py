"""Time a stop's messages through five bare relays: the least that separate workers can take."""

import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median

from benchmarks.deployment import run_in_background
from benchmarks.process_usage import find_pids
from benchmarks.reaction import cpu_time
from benchmarks.reaction.compose import ComposeDeployment
from benchmarks.reaction.relay import CHAIN
from lab.mosquitto import Mosquitto
from lab.mqtt_packets import CONNECT, encode_publish
from lab.worker_processes import WorkerProcesses

FILTERS = ("observation", "pressure", "evictionrequests/+/+/+/+", "evictions/+/+")
PAUSE_SECONDS = 0.5
"""Before each run, so that the relays have been asleep, as the workers are before a breach."""


@contextmanager
def record_payloads(evictd: WorkerProcesses | ComposeDeployment, directory: Path) -> Iterator[None]:
    """Save the last message of each kind in the block, in a file that is named after the kind."""
    command = [*evictd.subscribe_command, "-F", "%t %x"]
    for name in FILTERS:
        command += ["-t", f"{evictd.root}/{name}"]

    with tempfile.TemporaryFile("w+") as log:
        with run_in_background(*command, stdout=log, env=evictd.environment):
            yield
        log.seek(0)
        lines = [line.split() for line in log if line.endswith("\n")]

    for topic, *payload in lines:
        kind = topic.removeprefix(f"{evictd.root}/").partition("/")[0]
        if payload:
            (directory / kind).write_bytes(bytes.fromhex(payload[0]))


def measure_chain(directory: Path, runs: int) -> None:
    """Print the median time and CPU time of the chain, with the payloads in `directory`."""
    with ExitStack() as stack:
        broker = Mosquitto(Path(stack.enter_context(tempfile.TemporaryDirectory())))
        broker.start()
        stack.callback(broker.kill)
        processes = dict.fromkeys(find_pids("mosquitto"), "mosquitto")

        for role in CHAIN:
            command = ("-m", "benchmarks.reaction.relay", role, str(broker.port), str(directory))
            started = run_in_background(sys.executable, *command, stdout=subprocess.PIPE)
            relay = stack.enter_context(started)
            processes[relay.pid] = role
            if not (relay.stdout and relay.stdout.readline()):
                sys.exit(f"the {role}'s relay did not start")
            arrivals = relay.stdout

        connection = stack.enter_context(socket.create_connection(("127.0.0.1", broker.port)))
        connection.sendall(CONNECT)
        times_ms, cpu_ms = [], []
        for number in range(1, runs + 1):
            time.sleep(PAUSE_SECONDS)
            before = cpu_time.read_cpu_ms(processes)
            start = time.monotonic()
            connection.sendall(encode_publish("breach", b"", number, retain=False))
            times_ms.append(1000 * (float(arrivals.readline()) - start))
            cpu_ms.append(cpu_time.subtract(cpu_time.read_cpu_ms(processes), before))

    print(f"bare relays: median {median(times_ms):.1f} ms")
    cpu_time.print_cpu_time(cpu_ms)
