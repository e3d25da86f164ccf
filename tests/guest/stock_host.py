"""A shipped Compose file in the guest, beside a protected database and healthy bystanders."""

import json
import os
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from tests.guest import machine
from tests.guest.machine import MEMORY_USER, PROC, run
from tests.guest.units import systemctl

from lab.compose_stack import FULL, TOPICS, WORKERS
from lab.paths import PROGRAMS, ROOT
from lab.worker_processes import MosquittoSubscriber, ReceivedMessage, until

NODE = "guest"
IMAGE = "python:3.15-slim"
LEAKER = PROGRAMS / "leaker.py"
BROKER_PROFILE = Path(__file__).with_name("mosquitto.apparmor")
IMAGE_DISK = "/dev/vdc"
DATA_ROOT = Path("/var/lib/docker")
PINNED = Path("/run/pinned")
ENGINE_PROGRAMS = ("docker", "dockerd", "containerd", "containerd-shim-runc-v2", "runc")
CONNECT = "docker compose run --rm -T cli client-config -o script | sh"
CANDIDATE = "--label=evictd.enable=true"
HEADROOM_MIB = 280
"""What the database leaves available. The default soft level is 200 MiB, and the hard one 100."""
BYSTANDER_MIB = 20
WAIT_SECONDS = 480
"""The emulated kernel can stall for minutes before its OOM killer acts."""
POLL_SECONDS = 0.5
STATUS_SECONDS = 3


@dataclass(kw_only=True)
class StockHost:
    """The running stack. It prints events and memory readings, which a failure then shows."""

    checkout: Path
    subscriber: MosquittoSubscriber = field(init=False)
    neighbors: dict[str, int] = field(default_factory=dict)
    """The PIDs of the database and the bystanders."""
    services: dict[str, int] = field(default_factory=dict)
    """The PIDs of the stack's containers."""
    _printed_messages: int = 0
    _printed_seconds: float = 0.0

    def shell(self, script: str) -> str:
        return run("sh", "-ec", script, directory=self.checkout)

    def start(self) -> None:
        """Start evictd in act mode, and save its login for the MQTT clients."""
        for directory in ("deploy", "examples"):
            shutil.copytree(ROOT / directory, self.checkout / directory)
        for name in (FULL[0], "pub", "sub"):
            shutil.copy(ROOT / name, self.checkout)
        self.configure()
        self.shell(f"docker compose up -d; {CONNECT}")

    def logs(self) -> str:
        return self.shell("docker compose logs --no-color --tail=40")

    def configure(self, *lines: str) -> None:
        """Write the shipped configuration with `mode: act` and further lines."""
        shipped = (ROOT / "deploy/evictd.yaml").read_text()
        (self.checkout / "deploy/evictd.yaml").write_text("\n".join((shipped, "mode: act", *lines)))

    def restart_workers(self) -> None:
        self.forget_messages()
        self.shell(f"docker compose restart {' '.join(WORKERS)}")
        self.wait_until_ready()

    def wait_until_ready(self) -> None:
        """Wait for the workers, a decision and the OOM guard, and record the services' PIDs."""

        def ready_workers() -> set[str]:
            statuses = {m.topic: m.content for m in self.messages("workers/")}
            ready = (
                topic for topic, body in statuses.items() if body and body["status"] == "ready"
            )
            return {topic.rpartition("/")[2] for topic in ready}

        self.until("the workers are ready", lambda: ready_workers() >= set(WORKERS))
        template = '{{index .Config.Labels "com.docker.compose.service"}} {{.State.Pid}}'
        listing = self.shell(f"docker inspect --format '{template}' $(docker compose ps --quiet)")
        self.services = {name: int(pid) for name, pid in map(str.split, listing.splitlines())}
        self.until(
            "the services have OOM protection",
            lambda: {machine.oom_score_adj(pid) for pid in self.services.values()} == {-900},
        )
        self.until("the evictor has decided", lambda: self.messages("decision"))

    def forget_messages(self) -> None:
        """Drop the recorded messages, which would otherwise make this process a leak."""
        self.subscriber.messages.clear()
        self._printed_messages = 0

    def messages(self, prefix: str) -> list[ReceivedMessage]:
        """Return this node's messages below a topic prefix since `forget_messages`."""
        start = f"{TOPICS}/{NODE}/{prefix}"
        return [message for message in self.subscriber.messages if message.topic.startswith(start)]

    def events(self, reason: str) -> list[dict[str, Any]]:
        return [m.content for m in self.messages("events/") if m.topic.endswith(f"/{reason}")]

    def is_listed(self, name: str) -> bool:
        """Return whether the latest observation has this workload."""
        latest = self.messages("observation")[-1:]
        return any(pod["name"] == name for m in latest for pod in m.content.get("pods", ()))

    def until(self, description: str, condition: Callable[[], object]) -> None:
        def poll() -> object:
            self._print_progress()
            return condition()

        try:
            until(description, poll, WAIT_SECONDS, POLL_SECONDS)
        except AssertionError as failure:
            failure.add_note(self.logs())
            raise
        _report(f"reached: {description}")

    def wait_for_observations(self, count: int) -> None:
        seen = len(self.messages("observation"))
        self.until("new observations", lambda: len(self.messages("observation")) >= seen + count)

    def _print_progress(self) -> None:
        for message in self.subscriber.messages[self._printed_messages :]:
            self._printed_messages += 1
            if f"/{NODE}/events/" in message.topic:
                reason, event = message.topic.rpartition("/")[2], message.content
                text = f"{reason} {event.get('subject', '')}: {event['data'].get('message')}"
                _report(text, message.boot_seconds)
        if time.monotonic() >= self._printed_seconds + STATUS_SECONDS:
            self._printed_seconds = time.monotonic()
            some, full = re.findall(r"avg10=(\S+)", (PROC / "pressure/memory").read_text())
            _report(
                f"available {machine.available_mib()} MiB,"
                f" free swap {machine.read_mib(PROC / 'meminfo', 'SwapFree')} MiB,"
                f" stalls {some}% some, {full}% full,"
                f" {len(self.messages('observation'))} observations"
            )


class SingleContainerHost(StockHost):
    """The same host with `deploy/compose.single.yml`, in a directory that holds nothing else.

    Like Ubuntu 26.04, it enforces an AppArmor profile for /usr/sbin/mosquitto.
    """

    def install(self) -> None:
        """Start the container without a configuration, as the first-host guide does."""
        run("apparmor_parser", "--replace", BROKER_PROFILE)
        shutil.copy(ROOT / "deploy/compose.single.yml", self.checkout / "compose.yml")
        self.shell("docker compose up -d")
        until(
            "evictd has started", lambda: "connected" in self.logs(), WAIT_SECONDS, STATUS_SECONDS
        )

    def start(self) -> None:
        self.install()
        self.configure()
        self.shell("docker exec evictd evictd reload")
        self.shell("docker exec evictd evictd client-config -o script | sh")

    def configure(self, *lines: str) -> None:
        (self.checkout / "evictd-config/evictd.yaml").write_text("\n".join(("mode: act", *lines)))

    def wait_until_ready(self) -> None:
        self.until("the evictor has decided", lambda: self.messages("decision"))
        rows = run("docker", "top", "evictd", "-o", "pid,comm").splitlines()[1:]
        pids = {row.split()[1]: int(row.split()[0]) for row in rows}  # may include a health check
        self.services = {name: pids[name] for name in ("evictd", "mosquitto")}


def _report(text: str, boot_seconds: float | None = None) -> None:
    print(f"{boot_seconds or time.clock_gettime(time.CLOCK_BOOTTIME):6.1f} {text}")  # noqa: T201


def start_container(
    name: str, program: str, mebibytes: int, *options: str, script: Path = MEMORY_USER
) -> int:
    """Run a program of `script` in a container, and return its PID.

    `mebibytes` is a size for `MEMORY_USER`, and the growth per second for `LEAKER`.
    """
    run(
        *("docker", "run", "--detach", "--network=none", f"--name={name}", *options),
        *(f"--volume={script}:/{script.name}:ro", IMAGE),
        *("python3", "-I", "-S", f"/{script.name}", program, str(mebibytes)),
    )
    return int(run("docker", "inspect", "--format={{.State.Pid}}", name))


@contextmanager
def container(
    host: StockHost,
    name: str,
    program: str,
    mebibytes: int,
    *options: str,
    script: Path = MEMORY_USER,
) -> Iterator[int]:
    """Like `start_container`, but remove it on exit.

    The program waits until evictd lists it. The emulated engine can take longer to report a start
    than the program takes to fill the machine, and evictd never touches an unknown container.
    """
    try:
        pid = start_container(
            name, program, mebibytes, "--env=START_FILE=/start", *options, script=script
        )
        host.until(f"{name} is listed", lambda: host.is_listed(name))
        (PROC / f"{pid}/root/start").touch()
        yield pid
    finally:
        run("docker", "rm", "--force", name)


@contextmanager
def leaking_build(host: StockHost, context: Path, mib_per_second: int) -> Iterator[int]:
    """Run a BuildKit build whose step grows in several processes, and yield their parent's PID.

    Compose has its own BuildKit client, so the guest needs no Buildx plugin.
    """
    step = f"python3 -I -S /{LEAKER.name} compile {mib_per_second}"
    shutil.copy(LEAKER, context)
    (context / "Dockerfile").write_text(f"FROM {IMAGE}\nCOPY {LEAKER.name} /\nRUN {step}\n")
    project = {"name": "shop", "services": {"app": {"build": {"context": ".", "network": "none"}}}}
    (context / "compose.yml").write_text(json.dumps(project))
    with subprocess.Popen(
        ["docker", "compose", "--progress=plain", "build"],
        cwd=context,
        env={**os.environ, "DOCKER_BUILDKIT": "1"},
        stdin=subprocess.DEVNULL,
        stderr=subprocess.STDOUT,
        process_group=0,
    ) as client:
        try:
            host.until(
                "the step has started",
                lambda: machine.find_oldest_process(step) or client.poll() is not None,
            )
            pid = machine.find_oldest_process(step)
            assert pid is not None, "the build ended before its step"
            yield pid
            host.until("the build has failed", client.poll)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(client.pid, signal.SIGKILL)  # the engine cancels the build


@contextmanager
def run_stock_host(host: StockHost) -> Iterator[StockHost]:
    """Start Docker, the stack and its neighbors. Containers run until the guest powers off."""
    _start_docker()
    _report("Docker is running")
    with ExitStack() as stack:
        host.start()
        _report("the stack is up")
        command = (str(ROOT / "sub"), "-t", f"{TOPICS}/{NODE}/#")
        host.subscriber = stack.enter_context(
            closing(MosquittoSubscriber(command, dict(os.environ)))
        )
        host.neighbors = {
            "web": start_container("web", "serve", BYSTANDER_MIB, CANDIDATE),
            "unlisted": start_container("unlisted", "serve", BYSTANDER_MIB),
            "daemon": stack.enter_context(machine.host_process("daemon", "serve", BYSTANDER_MIB)),
        }
        host.wait_until_ready()
        size = machine.available_mib() - HEADROOM_MIB
        database = start_container("db", "serve", size, "--label=evictd.protect=true")
        host.neighbors["db"] = database
        host.until("the database is full", lambda: machine.size_mib(database) >= size)
        yield host


def _start_docker() -> None:
    """Start AppArmor and Docker with Debian's settings, on the disk that holds the images."""
    run("hostname", NODE)
    DATA_ROOT.mkdir(exist_ok=True)
    run("mount", IMAGE_DISK, DATA_ROOT)
    _pin_programs()
    systemctl("start", "apparmor", "docker")


def _pin_programs() -> None:
    """Keep the code of the engine, the tests and the host's leaks in memory.

    QEMU translates code again whenever it is read back from disk, which would slow these programs
    down far more than on a real host.
    """
    machine.lock_own_code()
    PINNED.mkdir()
    run("mount", "-t", "ramfs", "pinned", PINNED)
    for name in ENGINE_PROGRAMS:
        program = shutil.which(name)
        assert program is not None, name
        run("mount", "--bind", shutil.copy(program, PINNED), program)
