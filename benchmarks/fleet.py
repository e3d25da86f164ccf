"""Measure a central broker and gateway that follow simulated nodes: `python -m benchmarks.fleet`.

Each node has its own login and TLS connection on loopback, and publishes at QoS 0 like a bridge.
The messages in `fleet_node.json` were recorded from `evictd up` with default thresholds and a
Compose project. One dashboard follows the stream and one node, and `/metrics` is scraped.
"""

import argparse
import asyncio
import itertools
import json
import math
import re
import resource
import secrets
import ssl
import statistics
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from uuid import uuid4

import anyio
import msgspec
import yaml
from aiohttp import ClientError, ClientSession
from anyio.abc import TaskGroup

from benchmarks.dashboards import HEADERS, TOKEN
from benchmarks.deployment import run_in_background
from benchmarks.process_usage import read_cpu_seconds, read_memory_mib
from evictd.bus.broker.acl import new_password, password_line
from evictd.bus.mqtt import STATUS_SECONDS
from evictd.interfaces.fleet.directory import FleetDirectory
from evictd.interfaces.fleet.logins import Login, LoginRole
from evictd_schemas import topics
from lab.mqtt_packets import encode_publish, with_length
from lab.ports import free_port
from lab.worker_processes import WorkerProcesses, until

HOST = "127.0.0.1"
INTERVAL_SECONDS = 10
SCRAPE_SECONDS = 15
JOINS_PER_INTERVAL = 2_000
"""With more TLS handshakes than this, the load generator itself falls behind."""
PASSWORD = new_password()
SEQUENCE = 1_111_111_111_111
"""Stands for the sequence number and revision in a template."""


def _vary(pod: object, number: int) -> object:
    """Copy a workload with its own name, IDs and sizes, so that copies do not compress away."""
    text = json.dumps(pod).replace("service-0", f"service-{number}")
    text = re.sub(r"[0-9a-f]{64}", lambda _: secrets.token_hex(32), text)
    text = re.sub(r'(?<=Bytes": )[0-9]+', lambda _: str(secrets.randbelow(1 << 30)), text)
    return {**json.loads(text), "uid": str(uuid4())}


class Messages:
    """Builds a node's packets from templates, so that the load generator needs little CPU."""

    def __init__(self, workloads: int) -> None:
        recorded = json.loads(Path(__file__).with_name("fleet_node.json").read_text())
        observation = recorded["observation"]
        observation["pods"] = [_vary(observation["pods"][0], number) for number in range(workloads)]
        self._time = observation["time"].encode()
        self._templates = {}
        for path, fields in recorded.items():
            kind = next(kind for kind in topics.TOPICS if path.startswith(kind.levels[0]))
            fields.update(sequence=SEQUENCE, rev=SEQUENCE, time=observation["time"])
            message = msgspec.convert(fields, kind.message)
            self._templates[path] = msgspec.json.encode(message)

    def build(self, node: str, sample: int, sampled: datetime) -> bytes:
        stamp, packets = msgspec.json.encode(sampled).strip(b'"'), []
        for path, template in self._templates.items():
            if path.startswith("workers/") and sample * INTERVAL_SECONDS % STATUS_SECONDS:
                continue
            payload = (
                template.replace(b'"lab"', b'"%b"' % node.encode())
                .replace(self._time, stamp)
                .replace(b"%d" % SEQUENCE, b"%d" % (SEQUENCE + sample))
            )
            packets.append(encode_publish(f"{topics.ROOT}/{node}/{path}", payload, retain=True))
        return b"".join(packets)


class Load:
    """The nodes and HTTP clients. `seconds` collects their timings by name."""

    def __init__(self, messages: Messages, tls: ssl.SSLContext, port: int) -> None:
        self._messages, self._tls, self._port = messages, tls, port
        self.seconds = defaultdict[str, list[float]](list)
        self.sent_bytes = self.series = 0

    async def run_node(self, login: Login, delay_seconds: float) -> None:
        await asyncio.sleep(delay_seconds)
        start = time.time()
        reader, writer = await asyncio.open_connection(HOST, self._port, ssl=self._tls)
        with closing(writer):
            texts = (login.name, login.user, PASSWORD)
            fields = b"".join(len(text).to_bytes(2) + text.encode() for text in texts)
            writer.write(b"\x10" + with_length(b"\x00\x04MQTT\x05\xc2\x00\x3c\x00" + fields))
            if (await reader.readexactly(4))[3]:
                raise ConnectionError(f"the broker refused the login of {login.name}")
            for sample in itertools.count():
                due = start + sample * INTERVAL_SECONDS  # A late publish counts as lag.
                await asyncio.sleep(due - time.time())
                packets = self._messages.build(login.name, sample, datetime.fromtimestamp(due, UTC))
                self.sent_bytes += len(packets)
                writer.write(packets)
                await writer.drain()

    async def follow_stream(self, session: ClientSession) -> None:
        observed: dict[str, str] = {}
        async with session.get("/api/v1/stream", timeout=None, read_bufsize=1 << 24) as stream:
            async for line in stream.content:
                for item in json.loads(line[5:])["items"] if line.startswith(b"data:") else ():
                    if item["observed"] != observed.get(item["node"]):
                        observed[item["node"]] = item["observed"]
                        sampled = datetime.fromisoformat(item["observed"]).timestamp()
                        self.seconds["sample to dashboard"].append(time.time() - sampled)
        raise ConnectionError("the gateway closed the stream")

    async def poll(self, session: ClientSession, path: str, interval_seconds: float) -> None:
        start = time.monotonic()
        while True:
            await asyncio.sleep(start + interval_seconds - time.monotonic())
            start = time.monotonic()
            async with session.get(path) as response:
                body = await response.read()
            self.seconds[f"GET {path}"].append(time.monotonic() - start)
            self.series = max(self.series, body.count(b"\nevictd_"))


async def measure(center: Center, pids: dict[str, int], seconds: float) -> None:
    evictd = center.evictd
    load = center.load
    url = f"http://{evictd.settings['gateway']['listen']}"
    async with (
        ClientSession(url, headers=HEADERS, raise_for_status=True) as session,
        anyio.create_task_group() as nodes,
    ):
        center.start_nodes(nodes)
        async with anyio.create_task_group() as clients:
            clients.start_soon(load.follow_stream, session)
            clients.start_soon(load.poll, session, "/metrics", SCRAPE_SECONDS)
            clients.start_soon(load.poll, session, "/api/v1/nodes", SCRAPE_SECONDS)
            clients.start_soon(load.poll, session, "/api/v1/nodes/node-0", INTERVAL_SECONDS)
            await asyncio.sleep(center.join_seconds + INTERVAL_SECONDS)
            load.seconds.clear()
            load.sent_bytes = 0
            await _print_usage(pids, seconds)
            clients.cancel_scope.cancel()
        _print_load(load, load.sent_bytes / len(center.logins) / seconds)
        await _print_cold_starts(evictd, session, len(center.logins))
        nodes.cancel_scope.cancel()


async def _print_cold_starts(evictd: WorkerProcesses, session: ClientSession, nodes: int) -> None:
    """Time the clients that must first receive the retained messages of every node."""
    start = time.monotonic()
    result = await asyncio.to_thread(evictd.call, "get", "nodes")
    print(f"  get nodes: {result.stdout.count('node-')} in {time.monotonic() - start:.1f} s")
    evictd.kill("gateway")
    start, pid, healthy = time.monotonic(), evictd.start("gateway").pid, 0
    with anyio.fail_after(120):
        while healthy < nodes:
            await asyncio.sleep(1)
            with suppress(ClientError):
                async with session.get("/api/v1/nodes") as response:
                    healthy = (await response.read()).count(b'"Healthy"')
    print(f"  gateway restart: {time.monotonic() - start:.1f} s, {_read_peak_mib(pid):.0f} MiB")


def _print_load(load: Load, rate: float) -> None:
    for name, values in sorted(load.seconds.items()):
        median = statistics.median(values)
        print(f"  {name}: median {median:.2f} s, maximum {max(values):.2f} s, n={len(values)}")
    print(f"  {load.series} series, {rate:.0f} bytes/s of MQTT per node")


async def _print_usage(pids: dict[str, int], seconds: float) -> None:
    before = {name: read_cpu_seconds(pid) for name, pid in pids.items()}
    sizes = defaultdict[str, list[str]](list)
    for _ in range(4):
        await asyncio.sleep(seconds / 4)
        for name, pid in pids.items():
            sizes[name].append(f"{read_memory_mib(pid)['Rss']:.0f}")
    for name, pid in pids.items():
        share = (read_cpu_seconds(pid) - before[name]) / seconds
        memory = f"RSS by quarter {', '.join(sizes[name])} MiB, peak {_read_peak_mib(pid):.0f}"
        print(f"  {name}: {share:.1%} of a core; {memory}")


def _read_peak_mib(pid: int) -> float:
    return int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) / 1024


@dataclass
class Center:
    """A running central broker, its gateway's settings, and the nodes that can connect to it."""

    evictd: WorkerProcesses
    broker_pid: int
    logins: list[Login]
    load: Load

    @property
    def join_seconds(self) -> float:
        """The time in which all nodes connect. Whole intervals spread their samples evenly."""
        return math.ceil(len(self.logins) / JOINS_PER_INTERVAL) * INTERVAL_SECONDS

    def start_nodes(self, tasks: TaskGroup) -> None:
        for number, login in enumerate(self.logins):
            tasks.start_soon(
                self.load.run_node, login, self.join_seconds * number / len(self.logins)
            )


@contextmanager
def run_center(nodes: int, workloads: int) -> Iterator[Center]:
    """Set up a fleet in a temporary directory, and run its broker."""
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    with tempfile.TemporaryDirectory() as name:
        yield from _run_center(Path(name), nodes, Messages(workloads))


def _run_center(directory: Path, nodes: int, messages: Messages) -> Iterator[Center]:
    directory.chmod(0o711)
    fleet, port, listen = FleetDirectory(directory / "fleet"), free_port(), f"{HOST}:{free_port()}"
    settings = yaml.safe_load(fleet.create(HOST, port).read_text())
    logins = [Login(name=f"node-{number}", role=LoginRole.NODE) for number in range(nodes)]
    # `FleetDirectory.add` would rewrite both files for every node.
    with (fleet.path / "broker/passwd").open("a") as file:
        file.writelines(f"{password_line(login.user, PASSWORD)}\n" for login in logins)
    with (fleet.path / "broker/acl").open("a") as file:
        file.writelines(f"{rule}\n" for login in logins for rule in login.access_rules())
    evictd = WorkerProcesses(
        directory=directory,
        settings={**settings, "gateway": {"listen": listen, "token": TOKEN}},
        broker=settings["broker"],
        node=settings["node"],
    )
    load = Load(messages, ssl.create_default_context(cafile=fleet.path / "ca.crt"), port)
    with (
        (directory / "broker-log").open("wb") as log,
        run_in_background("mosquitto", "-c", str(fleet.configuration), stderr=log) as broker,
    ):
        yield Center(evictd, broker.pid, logins, load)


def run_fleet(center: Center, seconds: float) -> None:
    evictd = center.evictd
    with evictd.started("gateway"):
        until("the gateway listens", lambda: "dashboard is ready" in evictd.log("gateway"))
        pids = {"broker": center.broker_pid, "gateway": evictd.processes["gateway"].pid}
        print(f"{len(center.logins)} nodes; PIDs {pids}", flush=True)
        asyncio.run(measure(center, pids, seconds))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--nodes", type=int, nargs="+", default=[100, 500, 1000], help="default 100 500 1000")
    add("--workloads", type=int, default=20, help="workloads per node (default 20)")
    add("--seconds", type=float, default=60, help="duration after the warm-up (default 60)")
    options = parser.parse_args()
    for nodes in options.nodes:
        with run_center(nodes, options.workloads) as center:
            run_fleet(center, options.seconds)


if __name__ == "__main__":
    main()
