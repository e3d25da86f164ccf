"""Probe the MQTT broker and the state that running workers publish on it."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

from evictd.app.credentials import broker_address, state_directory_of
from evictd.bus.address import Address
from evictd.bus.broker import apparmor
from evictd.bus.broker.directory import BrokerDirectory
from evictd.client import connect
from evictd.config import is_owned, rules_of
from evictd.core import structs
from evictd.core.errors import EvictdError
from evictd.interfaces.doctor.checks.broker import BrokerFacts
from evictd.interfaces.doctor.checks.running_workers import StackFacts
from evictd.interfaces.doctor.probes import processes
from evictd.interfaces.doctor.probes.broker_connection import probe_broker
from evictd.interfaces.doctor.probes.broker_features import probe_features
from evictd.interfaces.doctor.probes.processes import Process, read_regular_file
from evictd.interfaces.problems import find_problems
from evictd.interfaces.problems.coverage import list_unlisted_services
from evictd.interfaces.views.health.problems import read_node_state
from evictd.interfaces.views.resources.responders import responder_warnings
from evictd.system.concurrency import in_thread
from evictd_schemas import topics
from evictd_schemas.configuration import Configuration


async def gather_broker_facts(
    configuration: Configuration, all_processes: Sequence[Process]
) -> BrokerFacts:
    """Connect to the broker with and without credentials, recording failures in the result."""
    owned = is_owned(configuration.broker)
    separate, running = (
        processes.has_separate_workers(all_processes),
        processes.has_running_workers(all_processes),
    )
    remedy = await in_thread(lambda: _find_apparmor_remedy(configuration)) if owned else None
    try:
        address = await in_thread(lambda: broker_address(configuration))
    except EvictdError as error:
        return BrokerFacts(owned=owned, missing=str(error), apparmor_remedy=remedy)
    probe = await probe_broker(address)
    facts = BrokerFacts(
        url=address.url,
        owned=owned,
        here=_is_local(address),
        tls=address.tls,
        login=address.username,
        trial=probe,
        features=await probe_features(address) if probe.came_back else {},
        separate=separate,
        running=running,
        apparmor_remedy=remedy,
    )
    if address.username is None or probe.failure is not None:
        return facts
    anonymous = await probe_broker(replace(address, username=None, password=None))
    return structs.replace(facts, anonymous=anonymous)


def _find_apparmor_remedy(configuration: Configuration) -> str | None:
    return apparmor.find_remedy(BrokerDirectory(state_directory_of(configuration)).path)


def _is_local(address: Address) -> bool | None:
    """Return whether the broker is local; None for a dotless name, such as a Compose service."""
    if address.loopback:
        return True
    return None if "." not in address.host and ":" not in address.host else False


def read_broker_config(
    configuration: Configuration, explicit_path: Path | None, brokers: Iterable[Process]
) -> tuple[str, str] | None:
    """Return the text and path of a Mosquitto configuration, or None if none is readable.

    Tries `explicit_path` first, then the file of the managed broker or of one of `brokers`, the
    processes that run the configured one.
    """
    paths = [explicit_path]
    if is_owned(configuration.broker):
        paths.append(BrokerDirectory(state_directory_of(configuration)).configuration)
    else:
        files = (Path(process.option("-c")) for process in brokers if not process.container)
        paths += [file for file in files if file.is_absolute()]
    for path in paths:
        if path is not None and (text := read_regular_file(path)) is not None:
            return text, str(path)
    return None


async def read_stack(
    configuration: Configuration, node: str, configured_mode: str | None
) -> StackFacts | None:
    """Read a node's worker statuses, mode and workloads from the broker; None if that fails."""
    try:
        address = await in_thread(lambda: broker_address(configuration))
        async with connect(address) as cache:
            decision = cache.get(topics.DECISION, node)
            observation = cache.get(topics.OBSERVATION, node)
            present = read_node_state(cache, node, datetime.now(UTC))
            return StackFacts(
                node=node,
                problems=find_problems(present),
                unlisted=list_unlisted_services(present),
                workers=tuple(item.message for item in cache.objects(topics.WORKER, node)),
                is_gateway_enabled=configuration.gateway.enabled,
                running_mode=None if decision is None else decision.mode_setting,
                configured_mode=configured_mode,
                responders=tuple(entry.name for entry in configuration.responders),
                responder_warnings=responder_warnings(cache, configuration, node),
                budgets=rules_of(configuration, node).budgets,
                pods=() if observation is None else observation.pods or (),
            )
    except EvictdError:
        return None
