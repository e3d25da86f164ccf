"""Run the Compose files on the lab's Docker Engine."""

import json
import re
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from lab.docker_engine import ENGINE_SCRIPT, PREPARATION_SECONDS, DockerEngine, run_builder
from lab.observations import NODE
from lab.paths import ROOT
from lab.worker_processes import until

BROKER_IMAGE = re.compile(r"eclipse-mosquitto:\S+")
IMAGE = "evictd:local"
FULL = ("docker-compose.yml",)
WITH_PROXY = (*FULL, "deploy/compose.socket-proxy.yml")
BUILD_OVERRIDE = "lab/engine/compose.build.yml"
WORKERS = ("collector", "evaluator", "evictor", "controller", "responder", "gateway")
ONE_SHOT = ("bus-acl", "bus-init", "config-check", "node-name", "startup-check")
COMPOSE = {"Compose v2": ("docker", "compose"), "docker-compose 1.29": ("docker-compose",)}
HEALTH_SECONDS = 20
ATTEMPT_SECONDS = 120  # starting everything on two busy cores
ENGINE_FAULT = "failed to create shim task"
# Under load, the engine occasionally loses a network namespace while starting a container. The
# harness then retries `up` once.
TOPICS = "evictd/v1"


@dataclass(frozen=True, kw_only=True)
class ComposeStack:
    """A Compose project and the Compose command that manages it."""

    engine: Any
    variables: dict[str, str]
    tool: tuple[str, ...] = COMPOSE["Compose v2"]
    files: tuple[str, ...] = FULL
    project: str = "evictd-lab"
    checkout: Path = ROOT
    workers: tuple[str, ...] = WORKERS
    """The services that run evictd."""

    @property
    def command(self) -> tuple[str, ...]:
        """The Compose command with its project and file options."""
        files = (word for file in self.files for word in ("--file", file))
        return (*self.tool, "--project-name", self.project, *files)

    @contextmanager
    def up(self) -> Iterator[ComposeStack]:
        """Start the stack, wait until it is healthy, and remove it on exit."""
        try:
            with self._logs_on_failure():
                self.start()
            self.wait_until_healthy()
            with self._logs_on_failure(subprocess.TimeoutExpired):
                yield self
        finally:
            self._remove()

    def _remove(self) -> None:
        """Remove the project. If that fails, show what is left and what uses its network."""
        try:
            self.compose("down", "--remove-orphans", "--volumes", "--timeout", "20")
        except AssertionError as failure:
            for query in (("ps", "--all"), ("network", "inspect", f"{self.project}_default")):
                failure.add_note(self.attempt("docker", *query).stdout)
            raise

    def wait_until_healthy(self) -> None:
        for service in ("bus", *self.workers):
            self.until(f"{service} is healthy", partial(self.is_healthy, service))

    def start(self) -> None:
        started = self.attempt(*self.command, "up", "-d", "--no-build")
        if started.returncode:
            assert ENGINE_FAULT in started.stderr, started.stderr
            self.compose("up", "-d", "--no-build")

    def compose(self, *arguments: str, seconds: float = 120) -> str:
        """Run the Compose tool on these files."""
        command = (*self.command, *arguments)
        output: str = self.engine.run(
            *command, directory=self.checkout, seconds=seconds, variables=self.variables
        )
        return output

    def until(self, what: str, condition: Callable[[], object], seconds: float = 60.0) -> None:
        """Wait for the condition, or fail with the container logs attached."""
        with self._logs_on_failure():
            until(what, condition, seconds, poll_seconds=0.2)  # each poll starts subprocesses

    @contextmanager
    def _logs_on_failure(self, kind: type[Exception] = AssertionError) -> Iterator[None]:
        """Attach the containers' logs and states to a failure before teardown deletes them."""
        try:
            yield
        except kind as failure:
            failure.add_note(self.compose("logs", "--no-color", "--tail=30"))
            identities = [status.split()[-1] for status in self.containers().values()]
            state = "--format={{.Name}} {{.State.Status}} {{.State.ExitCode}} {{.State.Error}}"
            failure.add_note(self.attempt("docker", "inspect", state, *identities).stdout)
            raise

    def containers(self) -> dict[str, str]:
        """Map each service to its container's status and ID, such as `Up 3 seconds 1f0c`."""
        listing = self.engine.docker(
            "ps",
            "--all",
            f"--filter=label=com.docker.compose.project={self.project}",
            '--format={{.Label "com.docker.compose.service"}}\t{{.Status}}\t{{.ID}}',
        )
        rows = [line.split("\t") for line in listing.splitlines()]
        return {service: f"{status} {identity}" for service, status, identity in rows}

    def inspect(self, service: str) -> dict[str, Any]:
        """Return the `docker inspect` output for a service's container."""
        identity = self.containers()[service].split()[-1]
        described = json.loads(self.engine.docker("inspect", identity))
        return dict(described[0])

    def is_healthy(self, service: str) -> bool:
        """Run the service's health check now, without waiting for its one-minute interval.

        As in the engine, a check that times out has failed. An exec can hang just after a restart.
        """
        described = self.inspect(service)
        kind, *command = described["Config"]["Healthcheck"]["Test"]
        arguments = command if kind == "CMD" else ["sh", "-c", *command]
        check = ("timeout", str(HEALTH_SECONDS), "docker", "exec", described["Id"], *arguments)
        return self.attempt(*check).returncode == 0

    def publish(self, topic: str, message: dict[str, Any]) -> None:
        """Publish a retained message with `mosquitto_pub` in the broker's container."""
        self.compose(
            "exec", "-T", "bus", "mosquitto_pub", "-r", "-q", "1", "-t", topic,
            "-m", json.dumps(message),
        )  # fmt: skip

    def retained(self, topic_filter: str) -> dict[str, Any] | None:
        """The first retained message that matches, or None."""
        command = ("exec", "-T", "bus", "mosquitto_sub", "-C", "1", "-W", "2", "-t", topic_filter)
        result = self.attempt(*self.command, *command)
        return dict(json.loads(result.stdout)) if result.stdout.strip() else None

    @contextmanager
    def subscribe(self, directory: Path) -> Iterator[Callable[[], list[str]]]:
        """Subscribe, and yield a function that returns the event reasons received so far.

        The workers' retained statuses confirm that the subscription is active.
        """
        received = directory / "topics"
        topics = ("-t", f"{TOPICS}/{NODE}/events/#", "-t", f"{TOPICS}/+/workers/#")
        with received.open("wb") as output:
            listener = subprocess.Popen(
                [*self.command, "exec", "-T", "bus", "mosquitto_sub", "-F", "%t", *topics],
                env={**self.engine.environment, **self.variables},
                cwd=self.checkout,
                stdin=subprocess.DEVNULL,
                stdout=output,
            )
        try:
            self.until("the client has subscribed", lambda: "/workers/" in received.read_text())
            yield lambda: [
                topic.rpartition("/")[2]
                for topic in received.read_text().splitlines()
                if "/events/" in topic
            ]
        finally:
            listener.kill()
            listener.wait()

    def attempt(self, *command: str) -> subprocess.CompletedProcess[str]:
        """Run a program that may fail."""
        return subprocess.run(
            command,
            env={**self.engine.environment, **self.variables},
            cwd=self.checkout,
            check=False,
            text=True,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=ATTEMPT_SECONDS,
        )


def build_stack(engine: Any) -> ComposeStack:
    """Give the engine an up-to-date image and return the shipped stack.

    Only the engine's socket is configured.
    """
    with run_builder() as builder:
        engine.docker("load", f"--input={_build_archive(builder)}", seconds=PREPARATION_SECONDS)
    return ComposeStack(engine=engine, variables={"DOCKER_SOCKET": str(engine.socket)})


def load_release(engine: Any, commit: str) -> str:
    """Give the engine the image of an earlier commit, from the Git history. Return its name."""
    image = f"evictd:{commit}"
    with TemporaryDirectory() as directory, run_builder() as builder:
        checkout, archive = Path(directory, "checkout"), Path(directory, "image.tar")
        builder.run("git", "-c", "safe.directory=*", "clone", "--quiet", str(ROOT), str(checkout))
        builder.run("git", "checkout", "--quiet", commit, directory=checkout)
        build_checkout(builder, checkout, image)
        builder.docker("save", f"--output={archive}", image, seconds=PREPARATION_SECONDS)
        builder.docker("image", "rm", image)
        engine.docker("load", f"--input={archive}", seconds=PREPARATION_SECONDS)
        alias_broker_image(engine, checkout)
    return image


def alias_broker_image(engine: DockerEngine, checkout: Path) -> None:
    """Give the engine's broker image the tag that another checkout's Compose file pins."""
    current, pinned = (
        BROKER_IMAGE.findall((root / "docker-compose.yml").read_text())[0]
        for root in (ROOT, checkout)
    )
    engine.docker("tag", current, pinned)


def build_checkout(builder: DockerEngine, checkout: Path, image: str) -> None:
    """Build the image of another checkout under the name `image`."""
    (override,) = checkout.glob(f"**/{BUILD_OVERRIDE}")  # its place differs between releases
    files, variables = (*FULL, str(override)), {"EVICTD_IMAGE": image}
    stack = ComposeStack(engine=builder, variables=variables, files=files, checkout=checkout)
    stack.compose("build", seconds=PREPARATION_SECONDS)


def build_image(builder: DockerEngine) -> None:
    """Build the stand-in images, and evictd's image from the checkout."""
    builder.run(str(ENGINE_SCRIPT), "images", seconds=PREPARATION_SECONDS)
    stack = ComposeStack(engine=builder, variables={}, files=(*FULL, BUILD_OVERRIDE))
    stack.compose("build", seconds=PREPARATION_SECONDS)


def _build_archive(builder: DockerEngine) -> Path:
    """Build the image and return its archive, which is written only when the image changes."""
    build_image(builder)
    digest = builder.docker("image", "inspect", "--format={{.Id}}", IMAGE).strip()
    archive = builder.socket.with_name(f"{digest.removeprefix('sha256:')}.tar")
    if not archive.exists():
        for outdated in archive.parent.glob("*.tar"):
            outdated.unlink()
        builder.docker("image", "prune", "--force")
        builder.docker("builder", "prune", "--force", "--keep-storage=1GB")
        # The client renames the file once it is complete.
        builder.docker("save", f"--output={archive}", IMAGE, seconds=PREPARATION_SECONDS)
    return archive
