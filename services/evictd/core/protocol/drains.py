"""Recognize the requests of a drain, and describe the workloads that it has left stopped.

A *drain* stops a node's workloads on an operator's request, as for maintenance. Its requests are
marked by the annotation `drain_boot_id`.
"""

import shlex
from collections.abc import Mapping

from evictd.core.protocol.annotations import read_annotations
from evictd.core.text.formatting import format_names, sanitize_text
from evictd_schemas import Reason, Stopped
from evictd_schemas.orders import DrainRecord

REASON_LENGTH_MAX = 200


def record_drain(reason: Reason | None) -> DrainRecord | None:
    """Return the drain that an eviction with this reason belongs to, if any."""
    if reason is None or (boot_id := read_annotations(reason).drain_boot_id) is None:
        return None
    text = sanitize_text(reason.message[:REASON_LENGTH_MAX])
    return DrainRecord(reason=text, boot_id=boot_id[:REASON_LENGTH_MAX])


def format_restore_command(node: str) -> str:
    return f"evictd restore --all --node {shlex.quote(node)}"


def describe_drain(records: Mapping[str, Stopped]) -> str:
    """Name the drained workloads among the stopped ones, and the reason; empty without any."""
    drains = {name: record.drain for name, record in records.items() if record.drain}
    if not drains:
        return ""
    reasons = format_names(f'"{drain.reason}"' for drain in drains.values())
    return f"{format_names(drains)} {'is' if len(drains) == 1 else 'are'} stopped for {reasons}"
