"""Distinguish a container's crash from an operator's stop, and from the end of a job.

An *instance* is one run of a container. Its state shows only the latest one, so earlier exits and
stop requests are read from the engine's recent events.
"""

from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta

from evictd.core.errors import PeerError
from evictd.core.workload_rules.outages import ExitKind, ExitStatus
from evictd.core.workloads.identity import FULL_ID
from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.container_to_pod import container_uid
from evictd.runtimes.docker.models.containers import ContainerDetails
from evictd.runtimes.docker.models.engine import EngineEvent, parse_timestamp
from evictd.runtimes.docker.naming import WorkloadName
from evictd.runtimes.docker.start import find_by_name
from evictd.runtimes.interface import KILLED_EXIT_CODE

NORMAL_EXIT_CODES = frozenset({"0", "143"})
"""Success, and an unhandled SIGTERM."""
RELOAD_SIGNALS = frozenset({"1", "10", "12"})
"""SIGHUP, SIGUSR1 and SIGUSR2, which `docker kill` sends without meaning to stop a container."""
OOM_EXIT_NANOSECONDS = 2 * 10**9
"""An exit this close to an OOM kill in the container is attributed to that kill."""
RESTART_DELAY_MAX = timedelta(seconds=70)
"""A restart policy starts the next instance within about a minute."""
BRIEF_RUN_TIME = timedelta(seconds=10)
"""Docker doubles its delay after each run that is shorter than this, whatever the exit code."""


async def read_exit(engine: Engine, name: WorkloadName, container_id: str) -> ExitStatus | None:
    """Return what has become of a container, or None if that is unknown."""
    if FULL_ID.fullmatch(container_id) is None:
        return None  # The ID belongs to another runtime.
    try:
        if (container := await engine.inspect(container_id)) is None:
            is_replaced = await find_by_name(engine, name) is not None
            return ExitStatus(kind=ExitKind.REPLACED if is_replaced else ExitKind.REMOVED)
    except PeerError:
        return None
    events: Sequence[EngineEvent] = ()
    started = parse_timestamp(container.state.started_at)
    if started is not None and not container.state.has_never_run:
        since = started - RESTART_DELAY_MAX if container.state.running else started
        with suppress(PeerError):
            events = await engine.past_exits(
                container_id, since, ("start", "die", "kill", "oom", "stop")
            )

    # A start resets the exit code, so only the events have that of the previous instance.
    state = container.state
    is_alive = state.running and not state.restarting
    codes = (event.actor.exit_code for event in reversed(events) if event.action == "die")
    last_code = next(codes, "") if is_alive else str(state.exit_code)

    kind = classify_exit(container, events)
    was_killed = kind is ExitKind.FAILED and state.exit_code == KILLED_EXIT_CODE
    was_oom_killed = was_killed and state.oom_killed
    return ExitStatus(
        kind=kind,
        uid=container_uid(container),
        is_presumed=kind is ExitKind.STOPPED and not any(map(is_stop_request, events)),
        follows_clean_exit=state.running and last_code == "0",
        follows_brief_run=state.running and _was_last_run_brief(container, events),
        exited_normally=not is_alive and last_code in NORMAL_EXIT_CODES,
        follows_normal_exit=is_alive and last_code in NORMAL_EXIT_CODES,
        was_oom_killed=was_oom_killed,
        is_oom_uncertain=was_oom_killed and not is_oom_exit(events),
        exit_time=None if state.running else parse_timestamp(state.finished_at),
    )


def classify_exit(container: ContainerDetails, events: Sequence[EngineEvent]) -> ExitKind:
    """Classify the latest instance, given its events.

    The engine keeps only its last 256 events, and none across its own restart. Without them, the
    restart policy and the exit code decide.
    """
    state = container.state
    if state.running:
        return ExitKind.RUNNING
    if any(map(is_stop_request, events)):
        return ExitKind.STOPPED
    if state.error:
        return ExitKind.FAILED

    has_died = any(event.action == "die" for event in events)
    if container.host_config.always_restarts:
        # Any `docker kill`, even for a reload, can suspend this policy until the next start.
        return ExitKind.FAILED if has_died else ExitKind.STOPPED
    # A SIGKILL without an OOM kill or any event is no evidence of a crash.
    if state.exit_code == KILLED_EXIT_CODE and not (state.oom_killed or has_died):
        return ExitKind.ENDED
    return ExitKind.ENDED if str(state.exit_code) in NORMAL_EXIT_CODES else ExitKind.FAILED


def _was_last_run_brief(container: ContainerDetails, events: Sequence[EngineEvent]) -> bool:
    """Whether a start shortly preceded the last exit. Only the events show an earlier start."""
    exited = parse_timestamp(container.state.finished_at)
    starts = (
        parse_timestamp(container.state.started_at),
        *(datetime.fromtimestamp(e.time_nano / 1e9, UTC) for e in events if e.action == "start"),
    )
    return any(exited and start and start <= exited < start + BRIEF_RUN_TIME for start in starts)


def is_oom_exit(events: Sequence[EngineEvent]) -> bool:
    """Return whether the first exit among a container's events came with an OOM kill."""
    exited = min((event.time_nano for event in events if event.action == "die"), default=None)
    return exited is not None and any(
        event.action == "oom" and abs(event.time_nano - exited) < OOM_EXIT_NANOSECONDS
        for event in events
    )


def is_stop_request(event: EngineEvent) -> bool:
    signal = str((event.actor.attributes or {}).get("signal", ""))
    return event.action == "stop" or (event.action == "kill" and signal not in RELOAD_SIGNALS)
