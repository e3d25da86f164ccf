"""Print where `evictd up` keeps its state, and how to publish a first message."""

import os
import re
import shlex
import sys
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase
from pathlib import Path

import structlog

from evictd.app.credentials import state_directory_of
from evictd.app.single_container import is_single_container
from evictd.bus import Delivery, RetainedSnapshot
from evictd.config import served_patterns
from evictd.system.runtime_directory import runtime_directory
from evictd_schemas import topics
from evictd_schemas.configuration import Configuration

DEMO_NODE = "demo-7"
"""The same node as in the README, so that the commands of both can be mixed."""
EXAMPLE_FILE = Path("examples/messages/memory-pressure.json")
EXAMPLE_PAYLOAD = (
    '{"signals": {"memory.available": {"available": "400Mi", "capacity": "4Gi"}},'
    ' "pods": [{"namespace": "shop", "name": "web"}]}'
)
"""Used outside a checkout, which lacks the file."""

log = structlog.get_logger(__name__)


class NextSteps:
    """A bus listener that logs the steps once, when they can be followed.

    That needs both the first Decision and the connection to the broker. The workers of one process
    can decide without the broker, but the user's MQTT clients need it. A process that leaves out a
    worker may never see a Decision, and turns off `awaits_decision`.
    """

    def __init__(self, node: str, steps: Sequence[str], *, awaits_decision: bool = True) -> None:
        self.filters: Sequence[str] = (topics.DECISION.at(node),)
        self._steps = steps
        self._is_evaluated = not awaits_decision
        self._is_connected = False

    def deliver(self, delivery: Delivery) -> None:
        """Note a Decision, unless it is a retained one from an earlier run."""
        if delivery.payload and not delivery.is_retained:
            self._is_evaluated = True
            self._log_if_ready()

    def on_snapshot(self, listing: RetainedSnapshot) -> None:  # noqa: ARG002 - required by Listener
        self._is_connected = True
        self._log_if_ready()

    def _log_if_ready(self) -> None:
        if self._is_evaluated and self._is_connected:
            for step in self._steps:
                log.info(step)
            self._steps = ()


def list_steps(
    configuration: Configuration, file: Path | None, broker: str | None
) -> Iterator[str]:
    """Yield a sentence for each step. `file` and `broker` are the options of `evictd up`."""
    directories = f"{state_directory_of(configuration)} and {runtime_directory()}"
    yield f"evictd is ready, and keeps its state in {directories}"

    serves_demo = any(fnmatchcase(DEMO_NODE, item) for item in served_patterns(configuration))
    if not serves_demo or configuration.sources.runtimes.kubernetes.enabled:
        return

    events = f"{topics.ROOT}/{DEMO_NODE}/events/#"
    payload = f"-f {EXAMPLE_FILE}" if EXAMPLE_FILE.exists() else f"-m '{EXAMPLE_PAYLOAD}'"
    # Commands find the file by themselves, but only through the default state directory.
    connect = _format_connect_command(file if configuration.state_directory else None, broker)
    publish = f"{_format_client('pub')} -t {topics.OBSERVATION.at(DEMO_NODE)} {payload}"
    yield f"to connect the MQTT clients, run: {connect}"
    yield f"to subscribe to a demo node, run: {_format_client('sub')} -t '{events}' -F %t"
    yield f"to simulate an eviction on it, run: {publish}"


def _format_client(name: str) -> str:
    """Return the checkout's wrapper around a Mosquitto client, or else what that wrapper runs."""
    if Path(name).is_file():
        return f"./{name}"
    return f"XDG_CONFIG_HOME=${{XDG_CONFIG_HOME:-~/.config}}/evictd mosquitto_{name}"


def _format_connect_command(file: Path | None, broker: str | None) -> str:
    """Return the `client-config` command, with placeholders for a login in the broker's URL."""
    if is_single_container():
        return "docker exec evictd evictd client-config -o script | sh"
    if "NOTIFY_SOCKET" in os.environ:  # a systemd service, whose state only root can read
        return "sudo evictd client-config -o script | sh"

    is_script = Path(sys.argv[0]).name == "evictd"
    words = [sys.argv[0]] if is_script else [sys.executable, "-m", "evictd"]
    words.append("client-config")
    if file is not None:
        words += ["--config", str(file)]
    if broker is None:
        return shlex.join(words)

    # Every user of the host can read a command's arguments, but not its environment.
    url = re.sub(r"(?s)^(\w+://)?.*@", r"\1USER:PASSWORD@", broker)
    return f"EVICTD_BROKER={shlex.quote(url)} {shlex.join(words)}"
