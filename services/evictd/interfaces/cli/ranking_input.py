"""Gather a node's settings, workloads and pressure, so that the CLI can rank its workloads.

The data comes from the broker's retained messages or from a single host observation.
"""

import asyncio
from pathlib import Path
from typing import Any

import click

from evictd.app.host_discovery import local_node_name
from evictd.app.node_settings_lookup import rules_for_observation, rules_on_bus
from evictd.client import Cache
from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.errors import InputError, NotFoundError
from evictd.core.protocol.constants import CENTRAL_NODE
from evictd.core.text.formatting import abbreviate
from evictd.core.time import Now
from evictd.interfaces.cli.config_loading import load_active_config
from evictd.interfaces.cli.connection import BusOptions
from evictd.interfaces.cli.options import active_config_option
from evictd.interfaces.cli.output import print_notice
from evictd.interfaces.cli.parameter_types import Command, Duration
from evictd.interfaces.views.health.node_health import explain_unreachable
from evictd.interfaces.views.predictions.node_snapshot import (
    recover_snapshot,
    with_published_candidates,
)
from evictd.interfaces.views.resources.demo_nodes import get_current_observation
from evictd.messages.observations import observation_problems
from evictd.messages.validation.decoding import decode
from evictd.rules.eviction_manager.evaluation.state import EvaluatorState, ObservationUpdate
from evictd.rules.eviction_manager.inputs import PressureUpdate
from evictd.rules.host.selection.explanation import NodeSnapshot
from evictd.rules.host.state import EvictorState
from evictd.runtimes.settings import apply_settings, build_settings_lookup, find_settings
from evictd.system.clock import SystemClock
from evictd.workers.evaluator.step import evaluate
from evictd_schemas import Observation, Pod, Pressure, topics
from evictd_schemas.configuration import Configuration
from evictd_schemas.topics import Role

DEFAULT_FILE_NODE = "demo-1"
"""The node of an observation file that names none."""
OTHER_NODES_MAX = 20
"""The number of other nodes that a command names, before it only counts the rest."""
OBSERVATION_BYTES_MAX = 8 * topics.PAYLOAD_BYTES_MAX
"""Allows for the indentation of the largest message that a worker accepts."""
SNAPSHOT_TIMEOUT_SECONDS = 3.0
"""Time allowed to receive the retained messages. Short, because the user is waiting."""


def snapshot_options(command: Command) -> Command:
    """Add the options that select the node, data source and signal for a ranking."""
    for option in (
        click.option(
            "--signal",
            help="A signal name, or memory, disk, inodes or pids. "
            "Default: the signal under pressure, else memory.",
        ),
        click.option(
            "--observation",
            type=click.Path(dir_okay=False, path_type=Path),
            help="Read the observation from this file instead of the broker.",
        ),
        click.option(
            "--timeout",
            type=Duration(),
            default=SNAPSHOT_TIMEOUT_SECONDS,
            help="Time to wait for the broker. Default: 3s.",
        ),
        click.option("--broker", help="Broker URL. Default: the configured broker."),
        click.option(
            "--node",
            help="Node to rank. Default: the local node. With --observation, the file's node, "
            f"or else {DEFAULT_FILE_NODE}.",
        ),
        active_config_option,
    ):
        command = option(command)
    return command


def load_snapshot(
    file: Path | None,
    node: str | None,
    broker: str | None,
    observation: Path | None,
    timeout: float = SNAPSHOT_TIMEOUT_SECONDS,
    *,
    before_stops: bool = False,
) -> NodeSnapshot:
    """Load the settings, workloads and resource pressure needed to rank a node's workloads.

    Reads the `observation` file if given, and otherwise the broker's retained messages. Raises
    `NotFoundError` if the node has no observation, and `PeerError` if the broker is unreachable.
    `before_stops` includes the pods of a demo node whose stop was simulated.
    """
    configuration = load_active_config(file, broker)
    if observation is not None:
        return build_snapshot(configuration, read_observation(observation, node), node)
    node = local_node_name(configuration) if node is None else node
    return asyncio.run(_fetch_snapshot(configuration, node, timeout, before_stops=before_stops))


def read_observation(file: Path, node: str | None = None) -> Observation:
    """Read a JSON file of host and workload statistics, validating it as an Observation message.

    Raises `InputError` listing all errors.
    """
    try:
        with file.open("rb") as stream:
            payload = stream.read(OBSERVATION_BYTES_MAX + 1)
    except OSError as error:
        raise InputError(f"{file}: cannot be read: {error.strerror}") from error
    if len(payload) > OBSERVATION_BYTES_MAX:
        raise InputError(
            f"{file}: is larger than {OBSERVATION_BYTES_MAX >> 20} MiB; give a file with one "
            "observation, or use `evictd replay` for a recording"
        )
    decoded = decode(Observation, payload, node or DEFAULT_FILE_NODE, SystemClock().now().utc)
    observation: Observation | None = decoded.message
    errors = list(decoded.problems)
    if observation is not None:
        errors += (
            problem
            for problem in observation_problems(observation.node, observation, None)
            if not decoded.is_placeholder(problem.field)
        )
    if observation is None or errors:
        reasons = "; ".join(
            f"{problem.field}: {problem.reason}".removeprefix(": ") for problem in errors
        )
        raise InputError(f"{file}: invalid observation: {reasons}")
    return observation


def build_snapshot(
    configuration: Configuration, observation: Observation, node: str | None = None
) -> NodeSnapshot:
    """Build the input for ranking workloads from one host sample, without a broker."""
    rules = rules_for_observation(configuration, observation, node)
    observation = apply_workload_settings(configuration, observation)
    now = Now(boot_seconds=observation.uptime_seconds or 0.0, utc=observation.time)
    pressure = evaluate_once(rules, observation, now)
    update = PressureUpdate(pressure=pressure, observation=observation)
    return NodeSnapshot(rules=rules, state=EvictorState(), update=update, now=now)


def apply_workload_settings(configuration: Configuration, observation: Observation) -> Observation:
    """Apply the configured `workloads:` settings, such as priority, to each observed workload.

    The collector that made the observation may have used a different configuration.
    """
    settings_for = build_settings_lookup(configuration)

    def configure(pod: Pod) -> Pod:
        changed = apply_settings(pod, find_settings(settings_for, pod))
        protected = pod.protected or changed.protected  # Keep protection set by the runtime.
        return structs.replace(changed, protected=protected)

    pods = None if observation.pods is None else tuple(configure(pod) for pod in observation.pods)
    return structs.replace(observation, pods=pods)


def evaluate_once(rules: Rules, observation: Observation, now: Now) -> Pressure:
    """Compare one host observation with the eviction thresholds and return the node's pressure.

    The result has no conditions or thresholds if the filesystem layout is unknown.
    """
    _, effects = evaluate(rules, EvaluatorState(), ObservationUpdate(observation=observation), now)
    for effect in effects:
        message: Any = getattr(effect, "message", None)
        if isinstance(message, Pressure):
            return message
    return Pressure(node=rules.node, time=now.utc, sequence=0, conditions=(), thresholds=())


async def _fetch_snapshot(
    configuration: Configuration, node: str, seconds: float, *, before_stops: bool
) -> NodeSnapshot:
    bus = BusOptions(file=None, broker=None, node=node, timeout=seconds, loaded=configuration)
    # The other nodes are needed only to list them in the error for an unknown node.
    async with bus.connect(
        seconds, is_sufficient=lambda cache: cache.get(topics.OBSERVATION, node) is not None
    ) as cache:
        observation = (
            cache.get(topics.OBSERVATION, node)
            if before_stops
            else get_current_observation(cache, node)
        )
        pressure = cache.get(topics.PRESSURE, node)
    if observation is None:
        raise NotFoundError(describe_unknown_node(cache, node))

    now = SystemClock().now()
    if reason := explain_unreachable(cache, node, now.utc):
        print_notice(
            f"warning: this uses the last observation of {node}, which is Unknown: {reason}"
        )
    if cache.find_custom_worker(node, Role.EVICTOR):
        print_notice(f"warning: this is the built-in order, but {node} has a custom evictor")

    rules = rules_on_bus(cache, configuration, node)
    if configuration.node == CENTRAL_NODE and not (configuration.candidates or configuration.nodes):
        rules = with_published_candidates(cache, rules)
    observation = apply_workload_settings(configuration, observation)
    update = PressureUpdate(
        pressure=evaluate_once(rules, observation, now) if pressure is None else pressure,
        observation=observation,
    )
    return recover_snapshot(cache, rules, update, now)


def describe_unknown_node(cache: Cache, node: str) -> str:
    """Return the error message for a node without an observation, listing the known nodes."""
    others = sorted({entry.parsed_topic.node for entry in cache.objects(topics.OBSERVATION)})
    known = f"; known nodes: {abbreviate(others, OTHER_NODES_MAX)}" if others else ""
    return f"no observation for node {node}{known}"
