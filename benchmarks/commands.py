"""Time the everyday commands and every HTTP route: `python -m benchmarks.commands`, as root.

Each row has the median of this checkout and of the baseline, which take turns. A command is also
compared with a process that only imports the libraries. In a fleet, a second client keeps calling
`/healthz`, and its longest wait shows how long a route blocks the gateway.
"""

import argparse
import asyncio
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from statistics import median
from typing import Any, NamedTuple

import anyio
from aiohttp import ClientError, ClientSession

from benchmarks.comparison import BASELINE, CURRENT, ORDER, prepare_baseline, select_checkout
from benchmarks.dashboards import HEADERS, TOKEN
from benchmarks.deployment import NODE, build_parser, run_evictd
from benchmarks.fleet import Center, run_center
from benchmarks.sandbox import enter_sandbox
from benchmarks.workloads import CgroupLauncher
from lab.ports import free_port
from lab.worker_processes import WorkerProcesses, until

MEMORY_MIB = 4096
FLEET_WORKLOADS = 20
GATEWAY_START_SECONDS = 120
NODE_POLL_SECONDS = 5
PROBE_PAUSE_SECONDS = 0.01
ROUTE_PAUSE_SECONDS = 0.2
"""Keeps the calls within the gateway's share of CPU time, beyond which it delays them."""
LIBRARIES = "import aiomqtt, anyio, asyncio, click, msgspec, structlog, yaml"
WORKLOAD = "idle-0"
VICTIM = "victim"
NODE_COMMANDS = (
    "status",
    "get workloads",
    "get evictions",
    "rank",
    f"explain {WORKLOAD}",
    f"describe workload {WORKLOAD}",
    f"plan {WORKLOAD}",
    "admit",
    "hold 1m",
    "hold --end",
    f"request {VICTIM} --wait",
    "history",
    "report",
    "reload",
    "config check",
)
FLEET_COMMANDS = ("status", "get nodes", "status --node node-0", "get workloads --node node-0")

type Timings = Mapping[str, Mapping[str, Sequence[float]]]
"""By command or route, and then by checkout, the seconds that each call took."""


class Request(NamedTuple):
    method: str
    path: str
    body: dict[str, Any] | None = None
    may_be_refused: bool = False

    @property
    def label(self) -> str:
        return f"{self.method} {self.path.partition('?')[0]}"


def list_reads(node: str) -> list[Request]:
    shared = ("/", "/healthz", "/readyz", "/metrics", "/openapi.json")
    in_api = ("/signals", "/session", "/stream", "/nodes", f"/nodes/{node}")
    of_node = ("ranking", "disk", "evictions", "signals", "history", "events", "usage")
    return [
        *(Request("GET", path) for path in shared),
        *(Request("GET", f"/api/v1{path}") for path in in_api),
        *(Request("GET", f"/api/v1/nodes/{node}/{name}") for name in of_node),
        Request("GET", f"/api/v1/nodes/{node}/preview?action=Hold"),
    ]


def list_writes(node: str) -> list[Request]:
    """Return calls that leave the node as it was.

    The dry run has usually ended before its withdrawal, and nothing is stopped to be restored.
    """
    path = f"/api/v1/nodes/{node}"
    return [
        Request("POST", f"{path}/holds", {"seconds": 60}),
        Request("DELETE", f"{path}/holds"),
        Request("POST", f"{path}/requests", {"workload": WORKLOAD, "dryRun": True}),
        Request("DELETE", f"{path}/requests/jobs/{WORKLOAD}", may_be_refused=True),
        Request("POST", f"{path}/restores", {"workload": WORKLOAD}, may_be_refused=True),
        Request("POST", "/api/v1/demo", {"example": "memory-pressure"}),
        Request("POST", "/api/v1/session"),
        Request("DELETE", "/api/v1/session"),
    ]


def time_process(evictd: WorkerProcesses, *arguments: str) -> float:
    start = time.perf_counter()
    command = (*evictd.beside, sys.executable, *arguments)
    result = subprocess.run(command, env=evictd.environment, capture_output=True, check=False)
    if result.returncode:
        sys.exit(f"{' '.join(arguments)} failed: {result.stderr.decode()}")
    return time.perf_counter() - start


async def time_request(session: ClientSession, request: Request) -> float:
    """Return the time to a response's end, or to the end of a stream's first event."""
    start = time.perf_counter()
    async with session.request(request.method, request.path, json=request.body) as response:
        if not response.ok and not request.may_be_refused:
            sys.exit(f"{request.label} failed: {await response.text()}")
        if response.content_type == "text/event-stream":
            await response.content.readuntil(b"\n\n")
        else:
            await response.read()
    return time.perf_counter() - start


def open_session(evictd: WorkerProcesses) -> ClientSession:
    url = f"http://{evictd.settings['gateway']['listen']}"
    return ClientSession(url, headers=HEADERS, read_bufsize=1 << 24)


def print_timings(title: str, timings: Timings, import_seconds: float | None = None) -> None:
    print(f"\n{title:48}{'now':>10}{BASELINE:>12}   ratio", "  to imports" * bool(import_seconds))
    for label, by_checkout in timings.items():
        now = median(by_checkout[CURRENT])
        before = median(by_checkout[BASELINE])
        row = f"  {label:46}{now * 1000:7.0f} ms{before * 1000:9.0f} ms{now / before:8.2f}"
        print(f"{row}{now / import_seconds:13.2f}" if import_seconds else row, flush=True)


def create_timings() -> defaultdict[str, defaultdict[str, list[float]]]:
    return defaultdict(lambda: defaultdict(list))


def take_turns(rounds: int) -> Iterator[str]:
    for _ in range(rounds):
        yield from ORDER


def wait_until_listed(instances: Mapping[str, WorkerProcesses], *, is_listed: bool) -> None:
    def is_current(evictd: WorkerProcesses) -> bool:
        return (VICTIM in evictd.call("rank").stdout) == is_listed

    until("the victim's change is seen", lambda: all(map(is_current, instances.values())))


def measure_node(launcher: CgroupLauncher, options: argparse.Namespace, title: str) -> None:
    """Run each checkout's `evictd up` beside the same workloads, and call them in turn."""
    with ExitStack() as stack:
        instances = {}
        for name in (BASELINE, CURRENT):
            gateway = {"listen": f"127.0.0.1:{free_port()}", "token": TOKEN, "allowWrites": True}
            evictd = run_evictd(
                launcher,
                options,
                is_baseline=name == BASELINE,
                broker=f"owned:{free_port()}",
                gateway=gateway,
                workloads={"idle-*": {"priority": 0}, VICTIM: {"priority": 0, "restore": "never"}},
            )
            instances[name] = stack.enter_context(evictd)

        commands = create_timings()
        imports = []
        for name in take_turns(options.rounds):
            launcher.start(VICTIM)
            wait_until_listed(instances, is_listed=True)
            imports.append(time_process(instances[CURRENT], "-c", LIBRARIES))
            for command in NODE_COMMANDS:
                seconds = time_process(instances[name], "-m", "evictd", *command.split())
                commands[command][name].append(seconds)
            launcher.remove(VICTIM)
            wait_until_listed(instances, is_listed=False)

        print_timings(f"Commands, {title}", commands, median(imports))
        print_timings(f"Routes, {title}", asyncio.run(time_routes(instances, options.rounds)))


async def time_routes(instances: Mapping[str, WorkerProcesses], rounds: int) -> Timings:
    routes = create_timings()
    for name in take_turns(rounds):
        async with open_session(instances[name]) as session:
            for request in (*list_reads(NODE), *list_writes(NODE)):
                await asyncio.sleep(ROUTE_PAUSE_SECONDS)
                routes[request.label][name].append(await time_request(session, request))
    return routes


async def time_with_probe(session: ClientSession, request: Request) -> tuple[float, float]:
    """Return a request's time, and the longest wait for a health check meanwhile."""
    response = asyncio.create_task(time_request(session, request))
    longest_seconds = 0.0
    while not response.done():
        seconds = await time_request(session, Request("GET", "/healthz"))
        longest_seconds = max(longest_seconds, seconds)
        await asyncio.sleep(PROBE_PAUSE_SECONDS)
    return response.result(), longest_seconds


async def wait_for_nodes(session: ClientSession, count: int) -> None:
    with anyio.fail_after(GATEWAY_START_SECONDS):
        while True:
            await asyncio.sleep(NODE_POLL_SECONDS)
            with suppress(ClientError):
                async with session.get("/api/v1/nodes") as response:
                    nodes = await response.json()
                if nodes["connected"] and len(nodes["items"]) >= count:
                    return


async def measure_fleet(center: Center, options: argparse.Namespace) -> None:
    """Time one checkout after the other, since a second gateway would replace the first."""
    evictd = center.evictd
    commands = create_timings()
    routes = create_timings()
    blocks = create_timings()
    async with anyio.create_task_group() as nodes:
        center.start_nodes(nodes)
        for name in (BASELINE, CURRENT):
            evictd.beside = select_checkout(options.baseline) if name == BASELINE else ()
            with evictd.started("gateway"):
                async with open_session(evictd) as session:
                    await wait_for_nodes(session, len(center.logins))
                    for request in list_reads("node-0") * options.rounds:
                        seconds, blocked_seconds = await time_with_probe(session, request)
                        routes[request.label][name].append(seconds)
                        blocks[request.label][name].append(blocked_seconds)

                for command in FLEET_COMMANDS * options.rounds:
                    arguments = ("-m", "evictd", *command.split())
                    seconds = await asyncio.to_thread(time_process, evictd, *arguments)
                    commands[command][name].append(seconds)
        import_seconds = await asyncio.to_thread(time_process, evictd, "-c", LIBRARIES)
        nodes.cancel_scope.cancel()

    title = f"{len(center.logins)} nodes"
    longest = {label: {name: [max(row[name])] for name in row} for label, row in blocks.items()}
    print_timings(f"Commands, {title}", commands, import_seconds)
    print_timings(f"Routes, {title}", routes)
    print_timings(f"Longest block of the gateway, {title}", longest)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--baseline", type=prepare_baseline, default="8e86fd39", help="default: release 0.9.0")
    add("--sizes", type=int, nargs="*", default=[20, 500], help="workloads (default 20 500)")
    add("--nodes", type=int, default=3000, help="of the fleet; 0 omits it (default 3000)")
    add("--rounds", type=int, default=3, help="default 3")
    options = parser.parse_args(namespace=build_parser(None).parse_args([]))

    launcher = CgroupLauncher(enter_sandbox(MEMORY_MIB))
    started = 0
    for size in sorted(options.sizes):
        for number in range(started, size):
            launcher.start(f"idle-{number}")
        started = size
        measure_node(launcher, options, f"{size} workloads")

    if options.nodes:
        with run_center(options.nodes, FLEET_WORKLOADS) as center:
            asyncio.run(measure_fleet(center, options))


if __name__ == "__main__":
    main()
