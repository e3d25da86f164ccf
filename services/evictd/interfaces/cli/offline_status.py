"""Build the local node's status while the broker is unreachable.

Uses the journals, the liveness files and one sample from the collector's sources, including the
container engine. Pressure conditions therefore reflect only the current instant.

A *journal* is a worker's state file, and a *liveness file* has the time of its last heartbeat. A
*hold* is an operator's pause of evictions and restores. An *outage* is a workload that should run
but is down.
"""

import time
from collections.abc import Iterable, Iterator
from datetime import datetime
from pathlib import Path

from evictd.app.credentials import state_directory_of
from evictd.app.host_sample import HostSample, sample_host
from evictd.app.liveness_files import has_exited, liveness_files
from evictd.config import rules_of
from evictd.core import structs
from evictd.core.errors import HostError
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_active
from evictd.interfaces.cli.health import is_alive, read_heartbeat
from evictd.interfaces.cli.ranking_input import build_snapshot
from evictd.interfaces.problems import NodeState, Problem, assess_health, find_problems
from evictd.interfaces.views.health.outages import read_outage_state
from evictd.interfaces.views.predictions.eligibility import list_ignored_settings
from evictd.interfaces.views.reports import history
from evictd.interfaces.views.reports.eviction_counts import (
    LAST_DAY,
    classify_eviction,
    count_evictions,
)
from evictd.interfaces.views.reports.stopped_records import read_stopped_records
from evictd.interfaces.views.resources import workloads
from evictd.interfaces.views.resources.evictions import end_time, target_name
from evictd.interfaces.views.resources.holds import describe_file_holds
from evictd.interfaces.views.status import (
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
    summarize_stops,
)
from evictd.rules.host.operator_commands import describe_hold
from evictd.rules.host.selection.explanation import explain_ranking
from evictd.system.runtime_directory import runtime_directory
from evictd.system.storage.stored_holds import read_stored_holds
from evictd.workers.responder.policy import outages
from evictd_schemas import Eviction, Observation
from evictd_schemas.configuration import Configuration
from evictd_schemas.outages import Outage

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
    """Describe the local workers that were killed, or whose heartbeat is stale or unreadable."""
    if killed := [file.stem for file in liveness_files() if has_exited(file)]:
        verb = "has" if len(killed) == 1 else "have"
        yield f"{', '.join(killed)} {verb} exited without shutting down"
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
    in_file = workloads.read_file_holds(directory, now)
    state = snapshot.state.with_holds((*stored.values(), *in_file))
    order = explain_ranking(structs.replace(snapshot, state=state))
    failing = (f"{source}: {reason}" for source, reason in sorted(sample.failures.items()))
    running, ended, problem = _read_journal(journal, observation.node)
    holds = [
        f"{describe_hold(hold)}, by {name.rpartition('/')[0]}" for name, hold in stored.items()
    ]
    workers = tuple(list_live_workers())
    stored_outages = outages.list_outages(read_outage_state(directory))
    problems = _list_problems(observation, stored_outages, is_running=bool(workers))
    return NodeStatus(
        node=observation.node,
        source="machine",
        mode=rules_of(configuration, observation.node).mode,
        observed=observation.time,
        known=is_pressure_known(snapshot.update.pressure),
        conditions=tuple(list_notable_conditions(snapshot.update.pressure)),
        running_evictions=running,
        problems=problems,
        health=assess_health(problems).health,
        notes=(*failing, *sample.silent, *list_ignored_settings(observation)),
        stopped_workloads=tuple(_list_stops(directory, observation, now, is_running=bool(workers))),
        last_day=None if problem else count_evictions(ended, observation.node, now - LAST_DAY),
        holds=(*holds, *describe_file_holds(in_file, stored.values())),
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
    """Return the problem that evictd is unreachable, and each outage that the sample confirms."""
    pods = filter(is_active, observation.pods or ())
    ready = {qualified_name(pod) for pod in pods if pod.ready and not pod.restarting}
    unready = tuple(item for item in stored if qualified_name(item.pod) not in ready)
    silence = (
        "evictd runs, but this command cannot connect to its broker"
        if is_running
        else "evictd does not answer"
    )
    faults = (silence, *describe_stalled_workers())
    return find_problems(
        NodeState(
            node=observation.node, time=observation.time, outages=unready, local_faults=faults
        )
    )


def _list_stops(
    directory: Path, observation: Observation, now: datetime, *, is_running: bool
) -> Iterator[StoppedWorkload]:
    """Yield the responder's recorded stops that the sample does not contradict."""
    running = {qualified_name(pod) for pod in filter(is_active, observation.pods or ())}
    records = read_stopped_records(directory) or {}
    stopped = {name: record for name, record in records.items() if name not in running}

    condition = "" if is_running else ", if evictd runs again and it still exists"
    for stop in summarize_stops(NodeState(node=observation.node, time=now, stopped=stopped), now):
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
        ended = [item for item in finished if item.status.node == node and classify_eviction(item)]
    except HostError as error:
        return (), [], str(error)
    return tuple(item for item in running if item is not None)[:EVICTIONS_SHOWN_MAX], ended, ""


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
