"""`evictd status`, the default command: summarize a node on one screen.

`views.status` builds the model, and this module fetches the messages and prints it. `CENTRAL_NODE`
is the name under which a command runs at a fleet's central broker, where it lists all nodes.
"""

import sys
from collections.abc import Iterable, Iterator
from dataclasses import replace
from datetime import datetime
from typing import Any

import click

from evictd.app.config_check import AcceptedConfig, RejectedConfig, check_config_file
from evictd.app.credentials import state_directory_of
from evictd.app.host_discovery import local_node_name, node_name_for_checks
from evictd.app.node_settings_lookup import rules_on_bus
from evictd.client import Cache
from evictd.core import structs
from evictd.core.errors import HostError, NotFoundError, PeerError
from evictd.core.protocol.constants import CENTRAL_NODE
from evictd.core.signals.data_disks import describe_file_system
from evictd.core.signals.names import IMAGEFS_AVAILABLE, MEMORY_AVAILABLE, NODEFS_AVAILABLE
from evictd.core.text.causes import describe_cause, describe_leak
from evictd.core.text.formatting import sanitize_text
from evictd.core.text.plain_words import name_participant
from evictd.core.workload_rules.restart_level import describe_stop_signal
from evictd.core.workloads.identity import identify_stopped
from evictd.interfaces.cli.config_loading import select_running_config
from evictd.interfaces.cli.connection import BusOptions, bus_options, run_async, utc_now
from evictd.interfaces.cli.offline_status import describe_stalled_workers, read_offline_status
from evictd.interfaces.cli.output import output_option, print_notice, print_result
from evictd.interfaces.cli.ranking_input import (
    OTHER_NODES_MAX,
    SNAPSHOT_TIMEOUT_SECONDS,
    describe_unknown_node,
)
from evictd.interfaces.problems import Code, Health, NodeState, assess_health, find_all_problems
from evictd.interfaces.views.configuration.running_configuration import (
    describe_file_state,
    describe_inactive_settings,
    describe_missed_workloads,
    describe_unapplied_changes,
)
from evictd.interfaces.views.disk.inventory import format_excerpt
from evictd.interfaces.views.health.gateway_health import GATEWAY_MISSING, is_gateway_missing
from evictd.interfaces.views.health.node_health import (
    BridgeState,
    is_self_sufficient,
    rule_out_clock_skew,
)
from evictd.interfaces.views.health.problems import read_node_state
from evictd.interfaces.views.predictions.freed_resources import format_relief
from evictd.interfaces.views.reports.eviction_counts import (
    LAST_DAY,
    EvictionCounts,
    EvictionKind,
    count_evictions,
    describe_counts,
)
from evictd.interfaces.views.reports.history import find_controller_journal, try_read_evictions
from evictd.interfaces.views.resources import workloads
from evictd.interfaces.views.resources.holds import summarize_holds
from evictd.interfaces.views.resources.responders import responder_warnings
from evictd.interfaces.views.status import (
    NodeStatus,
    OtherNode,
    RecentEviction,
    RunningEviction,
    build_status,
    list_serving_nodes,
)
from evictd.interfaces.views.text.formatting import (
    STRUCTURED,
    Output,
    fit_to_terminal,
    format_age,
    format_deadline,
    format_list,
    format_optional_reading,
)
from evictd.rules.host.mode import format_mode
from evictd.system.runtime_directory import runtime_directory
from evictd_schemas import topics
from evictd_schemas.configuration import Configuration
from evictd_schemas.topics import ALL, Role
from evictd_schemas.values.decision import Mode
from evictd_schemas.values.eviction import DEFAULT_RESPONDER, ConditionStatus

LABEL_WIDTH = 13
DISK_NAMES = {NODEFS_AVAILABLE: "disk", IMAGEFS_AVAILABLE: "image disk"}
REQUEST_NOTES: dict[EvictionKind | None, str] = {
    EvictionKind.REQUESTED_STOP: " (stop on request)",
    EvictionKind.REQUESTED_RESTART: " (restart on request)",
}

DROPPED_MESSAGES = "the broker has not delivered all retained messages"

NODE_TOPICS: tuple[topics.Topic[Any], ...] = (topics.OBSERVATION, topics.PRESSURE, topics.DECISION)
"""A node is unknown unless it has a message on one of these topics."""


def format_status(status: NodeStatus, now: datetime) -> Iterator[str]:
    """Yield the lines of `evictd status`, most urgent first."""
    observed = "never" if status.observed is None else f"{format_age(status.observed, now)} ago"
    mode = format_mode(status.mode, status.configured_mode)
    yield f"{status.node}: mode {mode}, observed {observed}"
    yield from _format_problems(status, now)
    yield from _format_stops(status, now)
    for item in status.forecasts:
        yield f"forecast:    {sanitize_text(item.summary)}"
        yield f"             {sanitize_text(item.detail)}"
    yield from _format_conditions(status, now)
    yield from _format_resources(status)
    for excerpt in status.disk:
        head, *rows = format_excerpt(excerpt, LABEL_WIDTH)
        yield f"disk:        {head}"
        yield from rows
    yield from format_relief(status.signal, status.shortfall, status.reliefs, now)
    yield from (f"leak:        {describe_leak(leak, now)}" for leak in status.leaks)
    for cause in status.steered:
        growth = sanitize_text(describe_cause(MEMORY_AVAILABLE, cause))
        yield f"steered:     {growth}; the kernel kills it first if memory runs out"
    for kill in reversed(status.oom_kills):
        times = f" ({kill.times} times)" if kill.times > 1 else ""
        yield f"killed:      {format_age(kill.time, now)} ago: {sanitize_text(kill.message)}{times}"
    source = "" if status.source == "bus" else " (from the journal)"
    yield from (_format_running_eviction(entry, now) + source for entry in status.running_evictions)
    yield from (f"stopped:     {name} (simulated)" for name in status.simulated_stops)
    if not (status.stopped_workloads or status.simulated_stops):
        yield "stopped:     none"
    yield from (f"held:        {text}" for text in status.holds)
    if not status.forecasts:
        yield _format_next_victim(status)
    yield from _format_recent_evictions(status, now)
    yield f"workers:     {_summarize_workers(status)}"
    if status.bridge is not None:
        hint = ", as last reported" if status.unreachable else ""
        if status.bridge is BridgeState.DISCONNECTED:
            hint = "; run `evictd doctor` on the node"
        yield f"bridge:      {status.bridge}{hint}"
    yield from (f"note:        {sanitize_text(text)}" for text in status.notes)
    yield from format_other_nodes(status.others)


def _format_conditions(status: NodeStatus, now: datetime) -> Iterator[str]:
    if status.unreachable:
        yield f"conditions:  {ConditionStatus.UNKNOWN}: {status.unreachable}"
        return
    current = [entry for entry in status.conditions if not entry.clearing]
    active = [entry.type for entry in current if entry.status == ConditionStatus.TRUE]
    fallback = "no pressure" if status.known else ConditionStatus.UNKNOWN
    yield f"conditions:  {', '.join(active) or fallback}"
    for entry in status.conditions:
        since = "" if entry.since is None else f" for {format_age(entry.since, now)}"
        state = "has ended" if entry.clearing else f"{entry.status}{since}"
        yield f"             {entry.type} {state}: {entry.message}"


def _format_resources(status: NodeStatus) -> Iterator[str]:
    amounts = [
        f"{DISK_NAMES.get(item.signal) or describe_file_system(item.signal)} "
        f"{format_optional_reading(item.signal, item.available)} of "
        f"{format_optional_reading(item.signal, item.capacity)}"
        for item in status.resources
    ]
    if amounts and not status.unreachable:
        yield f"available:   {', '.join(amounts)}"


def _format_running_eviction(entry: RunningEviction, now: datetime) -> str:
    responder = entry.responder and name_participant(entry.responder)
    activity = f"{responder} is active" if responder else "no active responder"
    dry = " (dry run)" if entry.dry_run else ""
    text = f"evicting:    {entry.namespace}/{entry.name}{dry}: {activity}"
    until = None if entry.responder == DEFAULT_RESPONDER else entry.deadline_time
    deadline = "" if until is None else f", deadline {format_deadline(until, now)}"
    report = f": {sanitize_text(entry.message)}" if entry.message else ""
    return f"{text}{deadline}{report}"


def _format_problems(status: NodeStatus, now: datetime) -> Iterator[str]:
    """Yield each problem. A routine one gets one line, since its details follow further down."""
    if not status.problems:
        yield "problems:    none"
    for problem in status.problems:
        age = f" (for {format_age(problem.since, now)})" if problem.since else ""
        yield f"{problem.severity + ':':{LABEL_WIDTH}}{sanitize_text(problem.message)}{age}"
        is_detailed = problem.is_urgent or problem.code is Code.DRAINED
        for text in filter(None, (problem.detail, problem.remedy)) if is_detailed else ():
            yield " " * LABEL_WIDTH + sanitize_text(text)


def _format_stops(status: NodeStatus, now: datetime) -> Iterator[str]:
    for entry in status.stopped_workloads:
        cause = f", {describe_stop_signal(entry.signal)}" if entry.signal else ""
        yield (
            f"stopped:     {entry.namespace}/{entry.name} "
            f"for {format_age(entry.since, now)}{cause}; will be restored {entry.returns}"
        )


def _format_next_victim(status: NodeStatus) -> str:
    if Role.EVICTOR in status.custom_workers:
        return "next:        unknown, because a custom evictor chooses"
    if status.next is None:
        if status.shortfall and status.shortfall.evictable:
            return "next:        no further eviction would help; see `evictd rank`"
        if status.only_as_cause:
            return "next:        only a workload that causes the pressure; see `evictd rank`"
        other = " other" if status.running_evictions else ""
        return f"next:        no{other} evictable workload; see `evictd rank`"
    acts = status.mode == Mode.ACT
    word = "" if acts else f" (nothing is stopped in mode {status.mode})"
    return f"next:        {status.next.namespace}/{status.next.name}{word}: {status.next.why}"


def _format_recent_evictions(status: NodeStatus, now: datetime) -> Iterator[str]:
    if status.last_day is not None and status.last_day != EvictionCounts():
        yield f"last 24h:    {', '.join(describe_counts(status.last_day))}"
    if status.journal:
        yield f"journal:     {status.journal}"
    elif status.source == "machine" and not status.evicted:
        yield "evicted:     nothing in the last day"
    for entry in status.evicted:
        yield _format_recent_eviction(entry, now)


def _format_recent_eviction(entry: RecentEviction, now: datetime) -> str:
    age = format_age(entry.time, now)
    text = f"evicted:     {entry.namespace}/{entry.name} on {entry.node}, {age} ago"
    text += REQUEST_NOTES.get(entry.kind, "")
    return f"{text}: {entry.why}" if entry.why else text


def _summarize_workers(status: NodeStatus) -> str:
    on_bus = status.source == "bus"
    hosts = format_list(status.served_by)
    if status.workers:
        names = _list_worker_names(status)
        if status.served_by:
            names += f"; the others run on node {hosts}"
        if status.unreachable:
            return f"{names} (as last reported)"
        return names if on_bus else f"{names} (alive)"
    if status.served_by:
        return f"managed by evictd on node {hosts}"
    offline = f"none running on this host (no heartbeat in {runtime_directory()})"
    return "none is ready" if on_bus else offline


def _list_worker_names(status: NodeStatus) -> str:
    if status.workers == (ALL,):
        return f"all in one process{', with the gateway' if status.runs_gateway else ''}"
    custom = status.custom_workers
    return ", ".join(f"{name} (custom)" if name in custom else name for name in status.workers)


def format_other_nodes(others: tuple[OtherNode, ...]) -> Iterator[str]:
    """Yield one line for each other node on the bus, with its health."""
    for entry in others[:OTHER_NODES_MAX]:
        yield f"also:        {_describe_other_node(entry)}"
    if len(others) > OTHER_NODES_MAX:
        yield f"also:        {len(others) - OTHER_NODES_MAX} more; see `evictd get nodes`"


def format_fleet(nodes: tuple[OtherNode, ...]) -> Iterator[str]:
    """Yield the status at a central broker: its nodes, starting with those that need attention."""
    yield f"nodes:       {len(nodes)}; see `evictd get nodes` or `evictd status --node NAME`"
    ordered = sorted(nodes, key=lambda entry: entry.displayed_health == Health.HEALTHY)
    for entry in ordered[:OTHER_NODES_MAX]:
        yield f"             {_describe_other_node(entry)}"


def _describe_other_node(entry: OtherNode) -> str:
    urgent = f"; urgent: {', '.join(entry.urgent)}" if entry.urgent else ""
    return f"{entry.node}: {entry.displayed_health}{urgent}"


@click.command("status")
@click.option(
    "--check",
    is_flag=True,
    help="Exit with 0 only if evictd answers and no urgent problem is open.",
)
@output_option(Output.TABLE, *STRUCTURED)
@bus_options(node="the local node", timeout="for the broker. Default: 3s")
def status_command(bus: BusOptions, output: str, *, check: bool) -> None:
    """Show a node's open problems, pressure, stopped workloads, next victim and workers.

    If the broker is unreachable, reports on the local host from its journal, its liveness files and
    a fresh sample, and exits with code 5. A silent or disconnected node is Unknown, also with
    code 5.

    With --check, a stalled worker or a broker that drops messages also gives code 5, and an urgent
    problem gives code 1. At a fleet's center, every node is checked.
    """
    file = bus.file
    checked = check_config_file(file, {"broker": bus.broker})
    configuration = select_running_config(file, checked, bus.broker)
    node = bus.node or local_node_name(configuration)
    try:
        cache = run_async(_fetch_messages(bus, configuration, node))
    except PeerError as error:
        if configuration.node == CENTRAL_NODE:
            raise
        print_notice(f"evictd: {error}")
        local_node = node if bus.node is None else node_name_for_checks(configuration)
        offline = read_offline_status(
            configuration, local_node, find_controller_journal(configuration), utc_now()
        )
        offline = structs.replace(offline, notes=(*offline.notes, *describe_file_state(checked)))
        _print(offline, output)
        sys.exit(error.exit_code)

    is_local = bus.node is None or node == node_name_for_checks(configuration)
    present = _read_present_state(cache, node, configuration, checked if is_local else None)
    status = build_status(cache, rules_on_bus(cache, configuration, node), present, utc_now())
    assessment = assess_health(find_all_problems(present))
    exit_code = assessment.exit_code
    if bus.node:
        status = structs.replace(status, others=())

    if node == CENTRAL_NODE:
        own = _format_problems(status, utc_now()) if status.problems else ()
        print_result(output, status, *_fit((*own, *format_fleet(status.others))))
        if any(item.urgent for item in status.others):
            exit_code = exit_code or HostError.exit_code
        sys.exit(exit_code if check else 0)

    if is_local:
        notes = (*status.notes, *_list_local_notes(cache, node, configuration, checked))
        in_file = workloads.read_file_holds(state_directory_of(configuration), utc_now())
        holds = summarize_holds(cache, node, utc_now(), in_file)
        status = structs.replace(status, notes=notes, holds=holds)
    evictions = try_read_evictions(find_controller_journal(configuration))
    if any(item.status.node == node for item in evictions):
        counts = count_evictions(evictions, node, utc_now() - LAST_DAY)
        status = structs.replace(status, last_day=counts)

    _print(status, output)
    if check and exit_code and not (status.problems or status.unreachable):
        print_notice(sanitize_text(assessment.reason))  # A demo node lists no problems.
    sys.exit(exit_code if check or status.unreachable else 0)


async def _fetch_messages(bus: BusOptions, configuration: Configuration, node: str) -> Cache:
    def is_sufficient(cache: Cache) -> bool:
        """Without its own workers, the node may be misspelled or served by another node."""
        return cache.get(topics.OBSERVATION, node) is not None and is_self_sufficient(cache, node)

    seconds = SNAPSHOT_TIMEOUT_SECONDS if bus.timeout is None else bus.timeout
    connection = replace(bus, loaded=configuration).connect(seconds, is_sufficient=is_sufficient)
    async with connection as cache:
        known = {
            message.parsed_topic.node for kind in NODE_TOPICS for message in cache.objects(kind)
        }
        if bus.node is not None and node not in known:
            raise NotFoundError(describe_unknown_node(cache, node))

        await rule_out_clock_skew(cache, node, seconds)
        return cache


def _read_present_state(
    cache: Cache,
    node: str,
    configuration: Configuration,
    checked: AcceptedConfig | RejectedConfig | None,
) -> NodeState:
    """Read the node's state, and add the faults that only this command can detect.

    Those are dropped messages and stalled local workers. `checked` is None for another host's node.
    """
    local = checked.loaded.configuration if isinstance(checked, AcceptedConfig) else None
    present = read_node_state(cache, node, utc_now(), local)

    # The cache is `authoritative` unless the broker has dropped some retained messages.
    faults = [] if cache.authoritative else [DROPPED_MESSAGES]
    if checked is not None or _is_served_locally(cache, node, configuration):
        faults += describe_stalled_workers()
    return structs.replace(present, local_faults=tuple(faults))


def _is_served_locally(cache: Cache, node: str, configuration: Configuration) -> bool:
    """Return whether a node depends on the workers of this host."""
    if is_self_sufficient(cache, node):
        return False
    return node_name_for_checks(configuration) in list_serving_nodes(cache, node)


def _list_local_notes(
    cache: Cache, node: str, configuration: Configuration, checked: AcceptedConfig | RejectedConfig
) -> Iterator[str]:
    """Compare this host's configuration file with what runs on it."""
    yield from describe_unapplied_changes(cache, node, checked)

    workers = [entry.message for entry in cache.objects(topics.WORKER, node)]
    if configuration.gateway.enabled and is_gateway_missing(workers):
        yield str(GATEWAY_MISSING)
    yield from map(str, responder_warnings(cache, configuration, node))

    observation = cache.get(topics.OBSERVATION, node)
    stopped = [
        identify_stopped(entry.parsed_topic.namespaced_name, entry.message)
        for entry in cache.objects(topics.STOPPED, node)
    ]
    yield from describe_missed_workloads(configuration, observation, stopped)
    yield from describe_inactive_settings(configuration, observation)


def _print(status: NodeStatus, output: str) -> None:
    print_result(output, status, *_fit(format_status(status, utc_now())))


def _fit(lines: Iterable[str]) -> Iterator[str]:
    return (fit_to_terminal(line, LABEL_WIDTH) for line in lines)
