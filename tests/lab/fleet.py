"""A central Mosquitto and bridged `evictd up` nodes, each in its own network namespace.

The namespaces are unnamed and have no route to the host, so they vanish with their processes.
Workloads are real processes in a fake cgroup tree.
"""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml
from tests.integration.fake_cgroups import FakeCgroups, create_cgroups

from evictd.bus.broker import owned_address
from evictd.interfaces.fleet.directory import FleetDirectory
from evictd.interfaces.fleet.logins import Login, LoginRole
from lab.worker_processes import TIMEOUT_SECONDS, WorkerProcesses, until

HOST, PORT = "192.0.2.1", 8883
EVICTD = (sys.executable, "-m", "evictd")
LONG_TIMEOUT = ("--timeout", "30s")
"""For commands that must get an answer. Their defaults of 3 to 5 s are too short on a busy host."""
SETTINGS = {
    "mode": "act",
    "lastResort": "none",
    "candidates": "all",
    "evictionHard": {"memory.available": "100Mi"},
}


def wait(description: str, condition: Callable[[], object]) -> None:
    """Poll slowly, for a condition that starts a process."""
    until(description, condition, poll_seconds=0.3)


@dataclass(frozen=True)
class Network:
    """The network namespace of a process."""

    pid: int

    @property
    def prefix(self) -> tuple[str, ...]:
        """Runs a command in the namespace, without an intermediate process."""
        return ("nsenter", f"--net=/proc/{self.pid}/ns/net")

    def run(self, *command: str, **options: Any) -> subprocess.CompletedProcess[str]:
        """Run a program that may fail."""
        return subprocess.run(
            [*self.prefix, *command],
            capture_output=True,
            text=True,
            check=False,
            timeout=TIMEOUT_SECONDS,
            **options,
        )

    def ip(self, *commands: str) -> None:
        result = self.run("ip", "-batch", "-", input="\n".join(commands))
        assert result.returncode == 0, result.stderr


@contextmanager
def create_network() -> Iterator[Network]:
    """Yield a new namespace that has only a loopback interface."""
    command = ("unshare", "--net", "sh", "-c", "ip link set lo up && echo ready && exec cat")
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout is not None
        assert holder.stdout.readline() == b"ready\n"
        yield Network(holder.pid)


@dataclass(frozen=True)
class Client:
    """Runs the Mosquitto clients with one login."""

    network: Network
    options: tuple[str, ...]

    @property
    def subscribe_command(self) -> tuple[str, ...]:
        """The command for a `MosquittoSubscriber`, without topic filters."""
        return (*self.network.prefix, "mosquitto_sub", *self.options)

    def publish(self, topic: str, content: Any, *, retain: bool = True) -> bool:
        """Publish JSON, or delete the topic for None. Return whether the broker accepted it."""
        payload = ("-n",) if content is None else ("-m", json.dumps(content))
        flags = ("-r",) if retain else ()
        result = self.network.run(
            "mosquitto_pub", *self.options, *flags, "-q", "1", "-t", topic, *payload
        )
        return result.returncode == 0 and not result.stderr

    def retained(self, topic_filter: str) -> dict[str, Any]:
        """Return the decoded retained messages by topic, or none if the broker is down.

        The broker sends them before it acknowledges the UNSUBSCRIBE that follows the SUBSCRIBE.
        Only the debug output shows that acknowledgement, and it is not flushed without `stdbuf`.
        """
        command = (
            *("stdbuf", "-oL", *self.subscribe_command, "-d", "-W", f"{TIMEOUT_SECONDS:.0f}"),
            *("--retained-only", "-F", "message %t %p", "-t", topic_filter, "-U", "unused"),
        )
        messages = {}
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            assert process.stdout is not None
            try:
                for line in process.stdout:
                    if line.startswith("message "):
                        _, topic, payload = line.split(" ", 2)
                        messages[topic] = json.loads(payload)
                    elif line.endswith(" received UNSUBACK\n"):
                        break
            finally:
                process.kill()
        return messages


@dataclass(kw_only=True)
class FleetNode(WorkerProcesses):
    """One node. `switch_port` is the central end of its network cable."""

    network: Network
    switch_port: str
    cgroups: FakeCgroups

    @property
    def client(self) -> Client:
        """The operator on the node's own broker."""
        address = owned_address(self.directory / "state", "operator")
        options = f"-V 5 -h 127.0.0.1 -p {address.port} -u operator -P {address.password}"
        return Client(self.network, tuple(options.split()))

    @property
    def broker_pid(self) -> int:
        """The node's Mosquitto, which evictd restarts if it is killed."""
        return int(json.loads((self.directory / "state/broker-record.json").read_text())["pid"])

    def ends(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return self.network.run(*EVICTD, *arguments, env=self.environment)


@dataclass(kw_only=True)
class Fleet:
    """The central broker and its nodes."""

    directory: FleetDirectory
    network: Network
    host: str = HOST
    nodes: dict[str, FleetNode] = field(default_factory=dict)
    broker: subprocess.Popen[bytes] = field(init=False)

    def login(self, file: str = "operator.yaml") -> Client:
        """Return a client of the central broker with the login in a generated file."""
        settings = yaml.safe_load((self.directory.path / file).read_text())
        user = settings.get("brokerUser") or settings["bridge"]["user"]
        password = settings.get("brokerPassword") or settings["bridge"]["password"]
        options = f"-V 5 -h {self.host} -p {PORT} -u {user} -P {password} --cafile".split()
        return Client(self.network, (*options, str(self.directory.path / "ca.crt")))

    def environment(self, file: str = "operator.yaml") -> dict[str, str]:
        """Return the environment of an evictd command at the center."""
        home = self.directory.path.parent
        return {
            "PATH": os.environ["PATH"],
            "HOME": str(home),
            "RUNTIME_DIRECTORY": str(home / "run"),
            "EVICTD_STATEFOLDER": str(home / "state"),
            "EVICTD_CONFIG": str(self.directory.path / file),
        }

    def evictd(
        self, *arguments: str, file: str = "operator.yaml"
    ) -> subprocess.CompletedProcess[str]:
        """Run a command at the center, without checking its exit code."""
        return self.network.run(*EVICTD, *arguments, env=self.environment(file), cwd="/")

    def start_broker(self) -> None:
        command = (*self.network.prefix, "mosquitto", "-c", self.directory.configuration)
        with (self.directory.path / "mosquitto.log").open("ab") as log:
            self.broker = subprocess.Popen(command, stdout=log, stderr=log)
        until("the central broker is up", lambda: self.login().publish("evictd/v1/probe", None))

    def stop_broker(self, number: int = signal.SIGTERM) -> None:
        self.broker.send_signal(number)
        self.broker.wait(TIMEOUT_SECONDS)

    def partition(self, name: str) -> None:
        """Silently drop a node's packets. Its interface stays up."""
        self.network.ip(f"link set {self.nodes[name].switch_port} nomaster")

    def heal(self, name: str) -> None:
        self.network.ip(f"link set {self.nodes[name].switch_port} master switch")

    def await_bridge(self, name: str, *, connected: bool = True) -> None:
        """Wait until the central broker reports this state of a node's bridge."""
        topic = f"evictd/v1/{name}/bridge"
        wait(
            f"{topic} is {connected:d}", lambda: self.login().retained(topic) == {topic: connected}
        )


@contextmanager
def run_center(directory: Path, network: Network, host: str = HOST) -> Iterator[Fleet]:
    """Create a fleet without nodes, and run its broker."""
    fleet = Fleet(directory=FleetDirectory(directory / "fleet"), network=network, host=host)
    fleet.directory.create(host, PORT)
    try:
        fleet.start_broker()
        yield fleet
    finally:
        fleet.stop_broker(signal.SIGKILL)


@contextmanager
def run_fleet(
    directory: Path,
    names: Sequence[str] = ("a", "b", "c"),
    workloads: Sequence[str] = (),
    settings: dict[str, Any] | None = None,
) -> Iterator[Fleet]:
    """Start a fleet with `workloads` on each node, and wait until every node reports centrally."""
    with ExitStack() as stack:
        center = stack.enter_context(create_network())
        center.ip(
            "link add switch up address 02:00:00:00:00:01 type bridge",
            f"address add {HOST}/24 dev switch",
        )
        fleet = stack.enter_context(run_center(directory, center))
        for number, name in enumerate(names, start=2):
            network, port = stack.enter_context(create_network()), f"port{number}"
            center.ip(f"link add {port} up master switch type veth peer eth0 netns {network.pid}")
            network.ip(f"address add 192.0.2.{number}/24 dev eth0", "link set eth0 up")
            cgroups = stack.enter_context(create_cgroups(directory / name))
            for workload in workloads:
                cgroups.start(workload)
            file = fleet.directory.add(Login(name=name, role=LoginRole.NODE))
            assert fleet.directory.reload_broker()
            generated = yaml.safe_load(file.read_text())
            node = fleet.nodes[name] = FleetNode(
                directory=directory / name,
                settings={**generated, **SETTINGS, "sources": cgroups.sources, **(settings or {})},
                node=name,
                beside=network.prefix,
                network=network,
                switch_port=port,
                cgroups=cgroups,
            )
            (node.directory / "evictd.yaml").write_text(json.dumps(node.settings))
            stack.enter_context(node._attach_logs_on_failure())
            stack.callback(node.end)
            node.start("up")
        expected = {
            f"{node.root}/{kind}"
            for node in fleet.nodes.values()
            for kind in ("observation", "decision")
        }
        wait(
            "every node reports to the center",
            lambda: fleet.login().retained("evictd/v1/+/+").keys() >= expected,
        )
        yield fleet
