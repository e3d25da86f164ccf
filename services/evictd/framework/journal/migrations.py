"""Bring what earlier releases stored in a journal into the current form.

Those releases stated some facts only in sentences. The texts here are copies of what they wrote,
so do not update them when a message is reworded.

A follower is a workload that was evicted together with another. An outside request is one from any
requester but the evictor.
"""

from collections.abc import Container, Iterable, Iterator

from evictd.bus.retained_loss_detection import is_outside_request
from evictd.core import structs
from evictd.core.workload_rules.classification import CONTAINER_RUNTIMES
from evictd.core.workloads.identity import FULL_ID
from evictd.core.workloads.label_hashes import hash_labels
from evictd_schemas import Eviction, EvictionRequest, Reason, ResponderStatus, Stopped
from evictd_schemas.values.eviction import Intent, MessageKind

PRESSURE_PREFIX = "The node was low on resource: "
FOLLOWER_PREFIX = "Evicted together with "
FAILURE_PREFIX = "failed: "
SIMULATED_STOP = "simulated stop on a demo node; no process was signalled"


def migrate_eviction(eviction: Eviction) -> Eviction:
    """Return an Eviction with the fields that its sentences imply."""
    status = eviction.status
    reason = None if status.reason is None else _add_message_kind(status.reason)
    responders = tuple(map(_migrate_report, status.responders))

    status = structs.replace(status, reason=reason, responders=responders)
    return structs.replace(eviction, status=status)


def migrate_stopped(record: Stopped) -> Stopped:
    """Hash the container labels that releases before 0.10.0 stored in clear text."""
    if record.runtime not in CONTAINER_RUNTIMES and not FULL_ID.fullmatch(record.runtime_id):
        return record
    return structs.replace(record, labels=hash_labels(record.labels, record.runtime_id))


def list_unrecorded_withdrawals(
    requests: Iterable[tuple[str, EvictionRequest]], recorded_topics: Container[str]
) -> Iterator[tuple[str, EvictionRequest]]:
    """Yield those of a target's requests, with their topics, that need a record of withdrawal.

    Releases before 0.7.0 kept a withdrawal only in the target's state.
    """
    for topic, request in requests:
        is_deleted = request.metadata.deletion_timestamp is not None
        is_withdrawn = is_deleted or request.spec.intent != Intent.EVICTION
        if is_withdrawn and is_outside_request(topic) and topic not in recorded_topics:
            yield topic, request


def _add_message_kind(reason: Reason) -> Reason:
    """Releases before 0.8.0 have no `messageKind`."""
    if reason.message_kind:
        return reason

    message = reason.message.strip()
    if message.startswith(PRESSURE_PREFIX):
        return structs.replace(reason, message_kind=MessageKind.PRESSURE)
    if message.startswith(FOLLOWER_PREFIX):
        return structs.replace(reason, message_kind=MessageKind.FOLLOWER)
    return reason


def _migrate_report(entry: ResponderStatus) -> ResponderStatus:
    """Releases before 0.8.0 have no `simulated`, and those before 0.10.0 prefix each error."""
    if entry.failed:
        return structs.replace(entry, message=entry.message.removeprefix(FAILURE_PREFIX))
    if entry.message == SIMULATED_STOP:
        return structs.replace(entry, simulated=True)
    return entry
