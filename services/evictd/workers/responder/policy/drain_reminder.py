"""Remind the operator, once after each reboot, of the workloads that a drain has left stopped.

A drain stops all of a node's workloads for maintenance. Each keeps a `Stopped` record, whose
`drain` has the ID of the boot in which it was stopped or last reminded of.
"""

from collections.abc import Iterator, Mapping

from evictd.core import structs
from evictd.core.effects import Emit, Publish
from evictd.core.protocol.drains import describe_drain, format_restore_command
from evictd.messages.events import emit
from evictd_schemas import Observation, Stopped, topics
from evictd_schemas.events.restores import StillDrained

REMINDER_DELAY_SECONDS = 30.0
"""Time after evictd's start for the gateway to connect, and for restart policies to take effect."""


def remind_of_drain(
    node: str, records: Mapping[str, Stopped], observation: Observation
) -> Iterator[Emit | Publish]:
    """Yield `StillDrained` if it is due, and the records that keep it from being repeated."""
    if not (boot_id := observation.boot_id):
        return

    # A drain is due for a reminder if its record still has the ID of an earlier boot.
    due = {
        name: structs.replace(record, drain=structs.replace(record.drain, boot_id=boot_id))
        for name, record in records.items()
        if record.drain and record.drain.boot_id not in ("", boot_id)
    }
    if not due:
        return

    message = f"After the reboot, {describe_drain(due)}; run `{format_restore_command(node)}`"
    yield emit(
        StillDrained(message=message, workloads=tuple(sorted(due))),
        node=node,
        worker=topics.Role.RESPONDER,
        time=observation.time,
        about=node,
        transition=boot_id,
    )

    for qualified, record in due.items():
        namespace, _, name = qualified.partition("/")
        yield Publish(topic=topics.STOPPED.at(node, namespace=namespace, name=name), message=record)
