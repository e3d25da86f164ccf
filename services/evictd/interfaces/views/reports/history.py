"""Read past evictions and events from the local journals and event log.

Needs neither a broker nor a running worker.

A *journal* is the file in which a worker stores its state. The controller's journal also has the
finished Evictions, and the event log is in the same directory.
"""

import os
import sys
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import datetime
from pathlib import Path

import msgspec

from evictd.app.credentials import state_directory_of
from evictd.app.event_log import read_events
from evictd.core.errors import HostError, NotFoundError
from evictd.core.protocol.annotations import read_annotations
from evictd.core.protocol.constants import CENTRAL_NODE
from evictd.core.text.plain_words import describe_reason, name_participant, name_participants
from evictd.core.time import format_time
from evictd.core.workload_rules.processes import find_process_workload
from evictd.framework.journal.store import read_events as read_journal_events
from evictd.framework.journal.store import read_history, read_states
from evictd.interfaces.views.reports.eviction_counts import classify_eviction
from evictd.interfaces.views.reports.restart_outcomes import (
    PastStop,
    StartReport,
    attribute_starts,
    read_start,
)
from evictd.interfaces.views.resources.evictions import (
    RESTARTED,
    describe_outcome,
    end_time,
    format_state,
    format_target,
)
from evictd.interfaces.views.text.formatting import EMPTY_CELL, Item, format_duration
from evictd.rules.eviction_requests.events import last_started_responder
from evictd.rules.eviction_requests.outcomes import is_restarting, summarize_warnings
from evictd.rules.eviction_requests.state import TargetState
from evictd.system.files import find_quarantined
from evictd.system.storage import locate_worker_state
from evictd_schemas import Event, Eviction, topics
from evictd_schemas.configuration import Configuration
from evictd_schemas.events import read_data
from evictd_schemas.events.definition import event_title
from evictd_schemas.events.evictions import EvictionResult, ProcessEvicted, ResponderEvent
from evictd_schemas.topics import ParsedTopic, Role
from evictd_schemas.values.eviction import Intent

EVENT_COLUMNS = ("TIME", "NODE", "WORKER", "EVENT", "MESSAGE")
EVENT_WIDE_COLUMNS = ("REASON", "SUBJECT", "ID")

HISTORY_COLUMNS = ("ENDED", "NODE", "WORKLOAD", "OUTCOME", "REQUESTERS", "RESPONDER", "TOOK", "WHY")
HISTORY_WIDE_COLUMNS = ("TYPE", "FORCED BY", "ROUND", "EVICTION", "UID")


def build_event_item(topic: str, parsed_topic: ParsedTopic[Event], event: Event) -> Item:
    """Build the row for one event."""
    return Item(
        name=parsed_topic.names["reason"],
        cells=(
            format_time(event.time),
            parsed_topic.node,
            parsed_topic.names["worker"],
            event_title(parsed_topic.names["reason"], is_restart=read_data(event).is_restart),
            read_data(event).message or EMPTY_CELL,
        ),
        wide=(parsed_topic.names["reason"], event.subject or EMPTY_CELL, event.id),
        document={"node": parsed_topic.node, "topic": topic, **msgspec.to_builtins(event)},
    )


def read_event_items(directory: Path, node: str | None) -> list[Item]:
    """Read the event log in `directory`, for `node` or for all nodes. Blocking."""
    return [
        build_event_item(entry.topic, parsed_topic, entry.event)
        for entry in read_events(directory)
        if (parsed_topic := topics.parse(entry.topic)) is not None
        and parsed_topic.kind is topics.EVENT
        and node in (None, parsed_topic.node)
    ]


def find_controller_journal(configuration: Configuration) -> Path:
    """Return the path of the local controller's journal, which may not exist."""
    return find_journal(state_directory_of(configuration), Role.CONTROLLER)


def find_node_journal(configuration: Configuration, node: str | None) -> Path:
    """Return the controller's journal for a command that reports on the past of `node`.

    Raises `NotFoundError` at a fleet's center, where a local journal does not cover the fleet.
    """
    if configuration.node == CENTRAL_NODE:
        raise NotFoundError(
            f"each node of a fleet keeps its own records; run this command on {node or 'the node'} "
            "with its configuration, or see recent evictions in the central gateway's dashboard"
        )
    return find_controller_journal(configuration)


def find_journal(state_directory: Path, role: Role) -> Path:
    """Return the path of a worker's journal, which may not exist."""
    return locate_worker_state(state_directory, role) / f"{role}.journal"


def is_readable(journal: Path) -> bool:
    """Return whether the journal exists and the current user can read it."""
    return os.access(journal, os.R_OK)


def read_finished_evictions(journal: Path) -> list[Eviction]:
    """Read finished Evictions, oldest first, warning on stderr if records were lost.

    Raises `NotFoundError` if the journal does not exist and `HostError` if it is unreadable.
    """
    try:
        journal.stat()
    except FileNotFoundError:
        raise NotFoundError(f"no history yet: {journal} does not exist") from None
    except OSError as error:
        raise HostError(f"{journal} cannot be read: {error.strerror}; try sudo") from error
    problems: list[str] = []
    evictions = read_history(journal, problems.append)[::-1]
    if problems:
        sys.stderr.write(f"warning: skipped damaged records in {journal}: {problems[0]}\n")
    if copies := find_quarantined(journal.parent, journal.name):
        sys.stderr.write(f"warning: history may be incomplete; {copies[-1]} was quarantined\n")
    return evictions


def try_read_evictions(journal: Path) -> list[Eviction]:
    """Return the finished Evictions that can be read. `evictd doctor` reports any damage."""
    with suppress(HostError):
        return read_history(journal, lambda _problem: None) if is_readable(journal) else []
    return []


def read_restarts(journal: Path, evictions: Sequence[Eviction]) -> dict[str, str]:
    """Return how each restart ended, by Eviction UID: the failure, or "" after a success.

    Restarts that are older than the event log are missing.
    """
    failures: dict[str, str] = {}
    with suppress(HostError):
        reports: dict[str, list[StartReport]] = defaultdict(list)
        for entry in read_events(journal.parent):
            if (parsed := topics.parse(entry.topic)) and (report := read_start(entry.event)):
                reports[parsed.node].append(report)
        for node, found in reports.items():
            stops = [
                PastStop(
                    item.metadata.uid, qualified_target(item), time, is_restarting(item.status)
                )
                for item in evictions
                if item.status.node == node and classify_eviction(item)
                if (time := end_time(item.status))
            ]
            failures |= attribute_starts(stops, found)
    return failures


def read_running_evictions(journal: Path) -> Iterator[Eviction]:
    """Yield the Evictions that were running when the controller last wrote its journal."""
    for state in read_states(journal, TargetState).values():
        yield from (item for item in state.evictions if end_time(item.status) is None)


def read_eviction_events(journal: Path, name: str, node: str) -> list[Event]:
    """Return an Eviction's stored events, or an empty list if the journal is unreadable."""
    if not is_readable(journal):
        return []
    return [
        event
        for event in read_journal_events(journal)
        if isinstance(data := read_data(event), ResponderEvent | EvictionResult | ProcessEvicted)
        and (data.eviction, data.node) == (name, node)
    ]


def qualified_target(eviction: Eviction) -> str:
    """Return the `namespace/name` of an Eviction's target workload."""
    return format_target(eviction.metadata.namespace, eviction)


def list_target_names(eviction: Eviction) -> tuple[str, ...]:
    """Return the target's `namespace/name`, and for a process those of its workload and service."""
    name, workload = qualified_target(eviction), find_process_workload(eviction)
    if workload is None or (reason := eviction.status.reason) is None:
        return (name,)
    return name, workload, read_annotations(reason).process_service or workload


def format_outcome(eviction: Eviction) -> str:
    """Summarize a finished Eviction for programs, such as `Failed: NoFurtherResponder`."""
    return format_state(eviction.status.conditions, dry_run=eviction.status.dry_run)


def list_requesters(eviction: Eviction) -> tuple[str, ...]:
    """Return the clients that still request an Eviction, or all its requesters if all withdrew."""
    active = tuple(
        item.name for item in eviction.status.requesters if item.intent == Intent.EVICTION
    )
    return active or tuple(item.name for item in eviction.status.requesters)


def format_reason(eviction: Eviction) -> str:
    """Say why a workload was evicted; empty if no reason was given."""
    return describe_reason(eviction.status.reason)


def duration_seconds(eviction: Eviction) -> float | None:
    """Return the time from an Eviction's creation to its end, or None if either is unknown."""
    created, ended = eviction.metadata.creation_timestamp, end_time(eviction.status)
    return None if created is None or ended is None else max(0.0, (ended - created).total_seconds())


def filter_ended_since(evictions: list[Eviction], since: datetime) -> list[Eviction]:
    """Return the Evictions that finished at or after `since`."""
    return [
        item for item in evictions if (time := end_time(item.status)) is not None and time >= since
    ]


def build_history_item(eviction: Eviction, restart_failure: str | None = None) -> Item:
    """Build the `evictd history` row for a finished Eviction.

    `restart_failure` is empty after a successful restart, and None without a report of one.
    """
    status, metadata = eviction.status, eviction.metadata
    ended, seconds = end_time(status), duration_seconds(eviction)
    is_simulated = any(item.simulated for item in status.responders)
    if restart_failure is None:
        outcome = describe_outcome(eviction)
    else:
        outcome = f"Restart failed: {restart_failure}" if restart_failure else RESTARTED

    return Item(
        name=f"{metadata.namespace}/{metadata.name}",
        cells=(
            EMPTY_CELL if ended is None else format_time(ended),
            status.node or EMPTY_CELL,
            qualified_target(eviction),
            outcome + summarize_warnings(status) + (" (simulated)" if is_simulated else ""),
            name_participants(list_requesters(eviction)) or EMPTY_CELL,
            name_participant(last_started_responder(eviction) or EMPTY_CELL),
            EMPTY_CELL if seconds is None else format_duration(seconds),
            format_reason(eviction) or EMPTY_CELL,
        ),
        wide=(
            status.type,
            EMPTY_CELL if status.forced is None else status.forced.by,
            str(status.round + 1),
            f"{metadata.namespace}/{metadata.name}",
            metadata.uid,
        ),
        document=msgspec.to_builtins(eviction)
        | ({"restartFailure": restart_failure} if restart_failure else {}),
    )
