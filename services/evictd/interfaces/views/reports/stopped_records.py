"""Read the workloads that evictd has stopped from the responder's journal, without a broker."""

from contextlib import closing, suppress
from pathlib import Path

import msgspec

from evictd.app.credentials import state_directory_of
from evictd.core.workloads.identity import identify_stopped
from evictd.framework.journal.integrity import SQLITE_ERRORS, connect_read_only, scan
from evictd.interfaces.views.reports.history import find_journal, is_readable
from evictd_schemas import Pod, Stopped, topics
from evictd_schemas.configuration import Configuration
from evictd_schemas.topics import Role


def read_stopped_pods(configuration: Configuration) -> list[Pod]:
    """Return this host's stopped workloads."""
    records = read_stopped_records(state_directory_of(configuration)) or {}
    return [identify_stopped(name, record) for name, record in records.items()]


def read_stopped_records(state_directory: Path) -> dict[str, Stopped] | None:
    """Return the records by name, or None if the journal cannot be read."""
    journal = find_journal(state_directory, Role.RESPONDER)
    if not is_readable(journal):
        return None
    records: dict[str, Stopped] = {}
    damage: list[object] = []
    with suppress(OSError, *SQLITE_ERRORS), closing(connect_read_only(journal)) as connection:
        for topic, message in scan(connection, "records", damage.append):
            if (parsed := topics.parse(topic)) is not None and parsed.kind is topics.STOPPED:
                with suppress(msgspec.DecodeError, UnicodeDecodeError):
                    records[parsed.namespaced_name] = msgspec.json.decode(message, type=Stopped)
        # If the journal is damaged, an empty result does not prove that nothing is stopped.
        return records if records or not damage else None
    return None
