"""Measure evictd under request bursts and message floods, with real processes and cgroups.

Run `python -m benchmarks.load drain|flood|budget` as root from the repository root.

- `drain`: CPU time to evict 100 and 1,000 workloads that are all requested at once. With
  `--baseline`, an earlier commit takes turns with this checkout.
- `flood`: time for a workload to breach a hard threshold and be stopped, just after a flood.
- `budget`: the controller's peak memory with 150 MB of retained requests, also after a restart.
"""

import argparse
import json
import os
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from uuid import UUID

from benchmarks.comparison import BASELINE, CURRENT, ORDER, format_ratio, prepare_baseline
from lab.cgroups import CappedCgroup, make_capped_cgroup
from lab.mosquitto import Mosquitto
from lab.mqtt_packets import CONNECT, encode_publish
from lab.node import NAME, ROOT, Subscriber, request
from lab.worker_processes import ROLES, WorkerProcesses, until

Message = tuple[str, bytes]
"""A topic relative to the node, and a payload."""

DRAIN_SIZES = (100, 1_000)
FLOOD_MESSAGES = 20_000
HOG = "first = b'x' * (75 << 20); input(); second = b'x' * (50 << 20); input()"
"""Breaches the threshold after reading a line."""


def encode_request(pod: dict[str, Any], **spec: Any) -> Message:
    topic, content = request(pod, **spec)
    return topic, json.dumps(content).encode()


def absent_pod(number: int) -> dict[str, str]:
    return {"namespace": "shop", "name": f"absent-{number}", "uid": str(UUID(int=number + 1))}


FLOODS: dict[str, Callable[[int], Message]] = {
    "malformed-requests": lambda n: (f"evictionrequests/acme.io/x/shop/r{n}", b"{%d" % n),
    "malformed-observations": lambda n: ("observation", b"{%d" % n),
    "malformed-commands": lambda n: (f"wishes/acme.io/x/c{n}", b"{%d" % n),
    "malformed-reports": lambda n: (f"evictions/shop/e{n}/responders/acme.io/x", b"{%d" % n),
    "unknown-topics": lambda n: (f"unknown/{n}", b"{}"),
    "valid-requests": lambda n: encode_request(absent_pod(n)),
    "valid-commands": lambda n: (f"wishes/acme.io/x/c{n}", b'{"verb":"Forget","target":"a/b"}'),
    "valid-registrations": lambda n: (
        f"responders/acme.io/r{n}",
        b'{"status":"ready","priority":10000}',
    ),
}


@dataclass
class Rig:
    """A node with sleeping workloads and its own broker."""

    workers: WorkerProcesses
    broker: Mosquitto
    subscriber: Subscriber
    cgroup: CappedCgroup

    def wait_for_pods(self, count: int) -> Any:
        def pods() -> Any:
            return (self.subscriber.newest("observation") or {}).get("pods", ())

        until("the workloads are observed", lambda: len(pods()) == count, poll_seconds=0.2)
        return pods()

    def publish(self, messages: Iterable[Message]) -> None:
        """Publish retained messages as fast as the broker accepts them, and wait until it has."""
        packets = [
            encode_publish(f"{ROOT}/{topic}", payload, number, retain=True)
            for number, (topic, payload) in enumerate(messages, 1)
        ]
        with socket.create_connection(("127.0.0.1", self.broker.port), timeout=60) as connection:
            connection.sendall(b"".join([CONNECT, *packets]))
            with connection.makefile("rb") as replies:
                for _ in range(1 + len(packets)):
                    replies.read(replies.read(2)[1])

    def cpu_seconds(self) -> float:
        ticks = 0
        for process in self.workers.processes.values():
            fields = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
            ticks += int(fields[11]) + int(fields[12])
        return ticks / os.sysconf("SC_CLK_TCK")

    def read_maximum(self, field: str) -> int:
        """Return the workers' largest value of a field in `/proc/PID/status`."""
        files = (Path(f"/proc/{process.pid}/status") for process in self.workers.processes.values())
        return max(int(file.read_text().partition(f"{field}:")[2].split()[0]) for file in files)


@contextmanager
def run_rig(
    roles: Iterable[str], workloads: int, threshold: str = "1Mi", checkout: Path | None = None
) -> Iterator[Rig]:
    """Start the workers, with the code of another `checkout` if one is given."""
    cgroup = make_capped_cgroup(f"evictd-load-{os.getpid()}")
    runtimes = {"docker": {"enabled": False}, "cgroup": {"parent": f"/{cgroup.name}"}}
    settings = {
        "mode": "act",
        "lastResort": "none",
        "candidates": "all",
        "evictionHard": {"memory.available": threshold},
        "evictionSoft": {},
        "sources": {"memory": {"cgroup": f"/{cgroup.name}"}, "runtimes": runtimes},
    }
    sleepers = []
    with tempfile.TemporaryDirectory() as directory:
        broker = Mosquitto(Path(directory))
        workers = WorkerProcesses(
            directory=Path(directory), settings=settings, broker=broker.url, node=NAME
        )
        if checkout is not None:
            workers.beside = ("env", f"PYTHONPATH={checkout}/services:{checkout}/schemas")
        watched = ("observation", "decision", "workers/+", "events/controller/Evicted")
        command = workers.subscribe_command
        for topic in watched:
            command += ["-t", f"{ROOT}/{topic}"]
        try:
            broker.start()
            for number in range(workloads):
                sleepers.append(subprocess.Popen(["sleep", "600"]))
                cgroup.child(f"idle-{number}").add(sleepers[-1].pid)
            with (
                workers.started(*roles),
                closing(Subscriber(command, workers.environment)) as subscriber,
            ):
                until("the evictor decides", lambda: subscriber.newest("decision"))
                until("all connect", lambda: all('"connected"' in workers.log(r) for r in roles))
                yield Rig(workers, broker, subscriber, cgroup)
        finally:
            broker.kill()
            for sleeper in sleepers:
                sleeper.kill()
                sleeper.wait()
            cgroup.remove()


def measure_drain(roles: Iterable[str], count: int, checkout: Path | None = None) -> float:
    with run_rig(roles, count, checkout=checkout) as rig:
        pods = rig.wait_for_pods(count)
        before = rig.cpu_seconds()
        rig.publish(map(encode_request, pods))
        until("all are evicted", lambda: len(rig.subscriber.all("events")) >= count, 120, 0.05)
        seconds = rig.cpu_seconds() - before
        print(
            f"{count} requests: {seconds:.2f} CPU seconds, {rig.read_maximum('Threads')} threads,"
            f" {rig.read_maximum('VmHWM') >> 10} MiB, {len(rig.cgroup.processes())} still running"
        )
        return seconds


def compare_drains(roles: Iterable[str], count: int, baseline: Path) -> None:
    seconds = dict.fromkeys((BASELINE, CURRENT), 0.0)
    for name in ORDER:
        print(name, end=", ")
        seconds[name] += measure_drain(roles, count, baseline if name == BASELINE else None)
    print(format_ratio(seconds))


def measure_flood(roles: Iterable[str], name: str) -> None:
    with (
        run_rig(roles, 50, "900Mi") as rig,
        subprocess.Popen(["python3", "-c", HOG], stdin=subprocess.PIPE) as hog,
    ):
        assert hog.stdin is not None  # noqa: S101 - narrows the type
        rig.cgroup.child("hog").add(hog.pid)
        rig.wait_for_pods(51)
        if name != "none":
            rig.publish(map(FLOODS[name], range(FLOOD_MESSAGES)))
        start = time.monotonic()
        os.write(hog.stdin.fileno(), b"\n")
        until("the hog exits", lambda: hog.poll() is not None, poll_seconds=0.005)
        print(f"{name}: {time.monotonic() - start:.2f} s, exit code {hog.returncode}", flush=True)


def measure_budget(roles: tuple[str, ...]) -> None:
    controller = "up" if "up" in roles else "controller"
    with run_rig(roles, 302) as rig:
        first, second, *pods = rig.wait_for_pods(302)
        reason = {"message": "x" * 500_000}
        rig.publish(encode_request(pod, reason=reason) for pod in pods)

        def evict(label: str, pod: dict[str, Any]) -> None:
            rig.publish([encode_request(pod)])
            until(
                "a small request succeeds",
                lambda: pod["uid"] in str(rig.subscriber.events("Evicted")),
            )
            print(f"{label}: peak of {rig.read_maximum('VmHWM') >> 10} MiB")

        evict("live", first)
        rig.workers.kill(controller)
        rig.workers.start(controller)
        evict("after a restart", second)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("scenario", choices=("drain", "flood", "budget"))
    parser.add_argument("--separate", action="store_true", help="run one process per worker")
    parser.add_argument("--floods", nargs="+", choices=("none", *FLOODS), default=("none", *FLOODS))
    parser.add_argument(
        "--baseline", type=prepare_baseline, metavar="COMMIT", help="compare `drain` with this"
    )
    options = parser.parse_args()
    roles = ROLES if options.separate else ("up",)
    if options.scenario == "drain" and options.baseline:
        for count in DRAIN_SIZES:
            compare_drains(roles, count, options.baseline)
    elif options.scenario == "drain":
        small, large = (measure_drain(roles, count) for count in DRAIN_SIZES)
        print(f"ratio: {large / small:.1f}")
    elif options.scenario == "flood":
        for name in options.floods:
            measure_flood(roles, name)
    else:
        measure_budget(roles)


if __name__ == "__main__":
    main()
