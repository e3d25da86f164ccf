"""Word the events about disks that fill, and about the data that evictd deletes from them.

`describe` returns the parts of a notification, or None for any other event. The `subject` is the
workload that the event is about, and has no name if the writer is unknown.
"""

from evictd.core.signals.data_disks import describe_mount_point
from evictd.core.signals.names import NODEFS_AVAILABLE, resource_of
from evictd.core.signals.quantities import format_with_unit
from evictd.core.text.formatting import abbreviate, format_period
from evictd.core.text.log_advice import ROTATION_ADVICE, TRUNCATION_EFFECTS
from evictd.core.text.reclaim_descriptions import describe_taken, unit_of
from evictd.interfaces.gateway.notifications.notices import TEXT_LENGTH_MAX, Role, Wording
from evictd.interfaces.gateway.notifications.wording.sentences import (
    Subject,
    describe_low_resource,
    join_sentences,
    quote_message,
)
from evictd.interfaces.problems import Code
from evictd.interfaces.problems.resources import name_resource
from evictd_schemas.events.cleanups import CleanupEvent
from evictd_schemas.events.definition import EventData
from evictd_schemas.events.warnings import DiskFilling
from evictd_schemas.values.decision import Boundary
from evictd_schemas.values.orders import TRUNCATE_LOGS
from evictd_schemas.values.pressure import Resource


def describe(data: EventData, subject: Subject) -> Wording | None:
    match data:
        case DiskFilling():
            return _describe_forecast(data, subject)
        case CleanupEvent():
            return _describe_cleanup(data)
    return None


def _describe_forecast(data: DiskFilling, subject: Subject) -> Wording:
    signal = data.signal or ""
    location = describe_mount_point(signal)
    is_inodes = resource_of(signal) is Resource.INODES
    title = (
        f"inodes are running out{location}" if is_inodes else f"the disk{location} is filling up"
    )
    cause = f"something other than a measured workload adds {data.rate}"
    if subject.name:
        title = (
            f"{subject} is {'using up the inodes' if is_inodes else 'filling the disk'}{location}"
        )
        cause = f"it adds {data.rate}{' to its log' if data.logging else ''}"
    end = ""
    if data.full_time is not None and data.boundary == Boundary.THRESHOLD:
        seconds = (data.full_time - subject.time).total_seconds()
        result = "no inode is left" if is_inodes else "the disk is full"
        end = f"At this rate, {result} in about {format_period(seconds)}"
    return Wording(
        title=title,
        cause=quote_message(data, cause if data.rate else ""),
        state=join_sentences(data.outlook, end),
        advice=data.remedy,
        role=Role.FORECAST,
        is_urgent=data.urgent,
        announces=(Code.DISK_FILLING, name_resource(signal[:TEXT_LENGTH_MAX])),
    )


def _describe_cleanup(data: CleanupEvent) -> Wording:
    signal = data.signal or NODEFS_AVAILABLE
    steps = [step for step in data.steps if step.taken]
    logs = [*step.taken for step in steps if step.step == TRUNCATE_LOGS]
    others = [describe_taken(step) for step in steps if step.step != TRUNCATE_LOGS]
    result = f"evictd freed {format_with_unit(signal, sum(map(unit_of(signal), data.steps)))}"
    if data.enough is not None:
        result += f", which is {'' if data.enough else 'not '}enough"
    cause = join_sentences(
        ", and ".join(filter(None, (describe_low_resource(signal), result))),
        "The logged lines are lost" if logs else "",
        *(f"It {text}" for text in others),
        *(f"A step failed: {error}" for error in data.errors or ()),
    )
    outcome = ", but space is still low" if data.enough is False else ""
    if not logs:
        return Wording(title=f"disk cleaned up{outcome}", cause=cause[:TEXT_LENGTH_MAX])
    return Wording(
        title=f"log of {abbreviate(logs, 1)} truncated{outcome}",
        cause=cause[:TEXT_LENGTH_MAX],
        advice=join_sentences(
            f"The logs are those of {abbreviate(logs)}" if len(logs) > 1 else "",
            f"To rotate a log instead, {ROTATION_ADVICE}",
            f"Truncation {TRUNCATION_EFFECTS}",
        ),
    )
