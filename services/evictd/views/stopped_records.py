"""Read the workloads that evictd has stopped from the responder's journal, without a broker."""

from contextlib import closing, suppress

import msgspec

from evictd.app.credentials import state_directory_of
from evictd.core.identity import identify_stopped
from evictd.infra.journal.integrity import SQLITE_ERRORS, connect_read_only, scan
from evictd.views.history import find_journal, is_readable
from evictd_schemas import Pod, Stopped, topics
from evictd_schemas.configuration import Configuration
from evictd_schemas.topics import Role


def read_stopped_pods(configuration: Configuration) -> list[Pod]:
    """Return this host's stopped workloads. Damage is left for `evictd doctor` to report."""
    journal = find_journal(state_directory_of(configuration), Role.RESPONDER)
    pods: list[Pod] = []
    if not is_readable(journal):
        return pods
    with suppress(OSError, *SQLITE_ERRORS), closing(connect_read_only(journal)) as connection:
        for topic, message in scan(connection, "records", lambda _problem: None):
            if (place := topics.parse(topic)) is not None and place.kind is topics.STOPPED:
                with suppress(msgspec.DecodeError, UnicodeDecodeError):
                    record = msgspec.json.decode(message, type=Stopped)
                    pods.append(identify_stopped(place.namespaced_name, record))
    return pods
