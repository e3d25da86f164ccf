"""Build the local node's status while the broker is unreachable.

Uses the journals, the liveness files and one sample from the collector's sources, including the
container engine. Pressure conditions therefore reflect only the current instant.
"""

import time
from collections.abc import Iterable, Iterator
from datetime import datetime, timedelta
from pathlib import Path

from evictd.app.credentials import state_directory_of
from evictd.app.host_sample import HostSample, sample_host
from evictd.app.liveness_files import has_exited, liveness_files
from evictd.app.stored_holds import read_stored_holds
from evictd.cli.health import is_alive, read_heartbeat
from evictd.cli.ranking_input import build_snapshot
from evictd.config import rules_of
from evictd.core import structs
from evictd.core.errors import HostError
from evictd.core.protocol.constants import RequestConditionType
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_active
from evictd.core.workloads.policy import allows_restore
from evictd.eviction_requests.conditions import is_condition_true
from evictd.host.operator_commands import describe_hold
from evictd.host.selection.explanation import explain_ranking
from evictd.infra.runtime_directory import runtime_directory
from evictd.problems import NodeState, Problem, assess_health, find_problems
from evictd.responder.builtin.policy import outages
from evictd.views.health.outages import read_outage_state
from evictd.views.predictions.eligibility import list_ignored_settings
from evictd.views.reports import history
from evictd.views.reports.eviction_counts import LAST_DAY, classify_eviction, count_evictions
from evictd.views.reports.stopped_records import read_stopped_records
from evictd.views.resources import workloads
from evictd.views.resources.evictions import end_time, target_name
from evictd.views.resources.holds import HoldSummary
from evictd.views.status import (
    NodeStatus,
    RecentEviction,
    RunningEviction,
    StoppedWorkload,
    filter_eligible,
    find_next_victim,
    is_pressure_known,
    list_notable_conditions,
    list_only_as_cause,
    list_resources,
    summarize_running_eviction,
)
from evictd_schemas import Eviction, Observation
from evictd_schemas.configuration import Configuration
from evictd_schemas.outages import Outage

STOPPED_WINDOW = timedelta(days=7)
"""Workloads evicted longer ago than this are no longer listed as stopped."""
EVICTIONS_SHOWN_MAX = 10
"""Limit on each of the lists of running and recent evictions."""


def read_heartbeat_ages() -> dict[str, float | None]:
    """Map each running worker to its heartbeat age in seconds, or None if that is unreadable."""
    ages: dict[str, float | None] = {}
    for file in liveness_files():
        if has_exited(file):
            continue
        try:
            ages[file.stem] = time.clock_gettime(time.CLOCK_BOOTTIME) - read_heartbeat(file)
        except HostError:
            if file.exists():  # Otherwise the worker has just exited.
                ages[file.stem] = None
    return ages


def describe_stalled_workers() -> Iterator[str]:
    """Yield a message for each local worker whose heartbeat is stale or unreadable."""
    for file in filter(has_exited, liveness_files()):
        yield f"{file.stem} has exited without shutting down"
    for worker, seconds in read_heartbeat_ages().items():
        if seconds is None:
            yield f"{worker}: {runtime_directory()}/{worker}.alive cannot be read"
        elif not is_alive(seconds):
            yield f"{worker} has written no heartbeat for {seconds:.0f} s"


def list_live_workers() -> Iterator[str]:
    """Yield the local workers that have a recent heartbeat."""
    for worker, seconds in read_heartbeat_ages().items():
        if seconds is not None and is_alive(seconds):
            yield worker


def read_offline_status(
    configuration: Configuration, node: str, journal: Path, now: datetime
) -> NodeStatus:
    """Sample the local host and build its status without a broker."""
    return build_offline_status(
        configuration, sample_host(configuration, node, with_workloads=True), journal, now
    )


def build_offline_status(
    configuration: Configuration, sample: HostSample, journal: Path, now: datetime
) -> NodeStatus:
    """Build a node's status from a host sample, the journals and the liveness files."""
    observation = sample.observation
    directory = state_directory_of(configuration)
    stored = read_stored_holds(directory, observation.node, now)
    snapshot = build_snapshot(configuration, observation)
    state = snapshot.state.with_holds(
        (*stored.values(), *workloads.read_file_holds(directory, now))
    )
    order = explain_ranking(structs.replace(snapshot, state=state))
    failing = (f"{source}: {reason}" for source, reason in sorted(sample.failures.items()))
    running, ended, problem = _read_journal(journal, observation.node)
    manual = _read_manual_restores(journal)
    senders = {name: name.rpartition("/")[0] for name in stored}
    holds = tuple(
        HoldSummary(description=describe_hold(hold), origin=senders[name], sender=senders[name])
        for name, hold in stored.items()
    )
    workers, followed = tuple(list_live_workers()), read_outage_state(directory)
    problems = _list_problems(observation, outages.list_outages(followed), is_running=bool(workers))
    stops = _infer_stopped(ended, manual, observation, now)
    return NodeStatus(
        node=observation.node,
        source="machine",
        mode=rules_of(configuration, observation.node).mode,
        observed=observation.time,
        known=is_pressure_known(snapshot.update.pressure),
        conditions=tuple(list_notable_conditions(snapshot.update.pressure)),
        leaving=running,
        problems=problems,
        health=assess_health(problems).health,
        notes=(*failing, *sample.silent, *list_ignored_settings(observation)),
        down=tuple(_confirm_stops(stops, directory, is_running=bool(workers))),
        last_day=None if problem else count_evictions(ended, observation.node, now - LAST_DAY),
        holds=tuple(map(str, holds)),
        hold_details=holds,
        next=find_next_victim(filter_eligible(order.ranking, spared=order.spared), running),
        only_as_cause=list_only_as_cause(
            snapshot.rules, snapshot.update.observation, order.ranking, order.signal
        ),
        resources=list_resources(snapshot.rules, observation),
        workers=workers,
        evicted=tuple(_summarize_evictions(history.filter_ended_since(ended, now - LAST_DAY)))[
            -EVICTIONS_SHOWN_MAX:
        ],
        journal=problem,
    )


def _list_problems(
    observation: Observation, stored: Iterable[Outage], *, is_running: bool
) -> tuple[Problem, ...]:
    """Return evictd's own absence, and the stored outages that the sample does not contradict."""
    pods = filter(is_active, observation.pods or ())
    ready = {qualified_name(pod) for pod in pods if pod.ready and not pod.restarting}
    down = tuple(item for item in stored if qualified_name(item.pod) not in ready)
    silence = (
        "evictd runs, but this command cannot connect to its broker"
        if is_running
        else "evictd does not answer"
    )
    faults = (silence, *describe_stalled_workers())
    return find_problems(
        NodeState(node=observation.node, time=observation.time, outages=down, local_faults=faults)
    )


def _confirm_stops(
    stops: Iterable[StoppedWorkload], directory: Path, *, is_running: bool
) -> Iterator[StoppedWorkload]:
    """Keep the stops that the responder still records. Only a running evictd ends them."""
    records = read_stopped_records(directory)
    condition = "" if is_running else ", if evictd runs again and it still exists"
    for stop in stops:
        if records is None or f"{stop.namespace}/{stop.name}" in records:
            yield structs.replace(stop, returns=stop.returns + condition)


def _read_journal(
    journal: Path, node: str
) -> tuple[tuple[RunningEviction, ...], list[Eviction], str]:
    """Return the node's running evictions, its successful ones and any read error message."""
    if not history.is_readable(journal):
        return (), [], f"missing or unreadable: {journal}"
    try:
        running = [
            summarize_running_eviction(item, item.metadata.namespace)
            for item in history.read_running_evictions(journal)
            if item.status.node == node
        ]
        finished = history.read_finished_evictions(journal)
        ended = [item for item in _filter_successful(finished) if item.status.node == node]
    except HostError as error:
        return (), [], str(error)
    return tuple(item for item in running if item is not None)[:EVICTIONS_SHOWN_MAX], ended, ""


def _read_manual_restores(journal: Path) -> frozenset[tuple[str, str]]:
    """Return `(namespace, name)` of stopped workloads that need a manual restore.

    An unreadable journal is ignored here; `evictd doctor` reports it.
    """
    try:
        return frozenset((pod.namespace, pod.name) for pod in history.read_manual_restores(journal))
    except HostError:
        return frozenset()


def _filter_successful(ended: Iterable[Eviction]) -> Iterator[Eviction]:
    """Yield the Evictions whose target was evicted."""
    for item in ended:
        if is_condition_true(item.status.conditions, RequestConditionType.TARGET_EVICTED):
            yield item


def _summarize_evictions(ended: Iterable[Eviction]) -> Iterator[RecentEviction]:
    for item in ended:
        yield RecentEviction(
            namespace=item.metadata.namespace,
            name=target_name(item),
            node=item.status.node or "",
            time=end_time(item.status),
            why=history.format_reason(item),
            kind=classify_eviction(item),
        )


def _infer_stopped(
    ended: list[Eviction],
    manual: frozenset[tuple[str, str]],
    observation: Observation,
    now: datetime,
) -> Iterator[StoppedWorkload]:
    """Yield evicted workloads that are not running, or nothing if the pod list is incomplete."""
    if not observation.pods_complete or observation.pods is None:
        return
    running = {(pod.namespace, pod.name) for pod in observation.pods}
    recent = history.filter_ended_since(ended, now - STOPPED_WINDOW)
    last = {(item.metadata.namespace, target_name(item)): item for item in recent}
    for (namespace, name), item in last.items():
        since = end_time(item.status)
        if (namespace, name) in running or since is None:
            continue
        signal = None if item.status.reason is None else item.status.reason.signal
        automatic = allows_restore(item.status.reason) and (namespace, name) not in manual
        yield StoppedWorkload(
            namespace=namespace,
            name=name,
            since=since,
            signal=signal,
            returns=workloads.RESTORE_AUTOMATIC if automatic else workloads.RESTORE_MANUAL,
        )
