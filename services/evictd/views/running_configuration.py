"""Compare a node's configuration file with what its workers run with."""

from collections.abc import Iterator
from pathlib import Path

from evictd.app.config_files import read_version, select_file
from evictd.client import Cache
from evictd.core.protocol.constants import ONLINE_STATUSES
from evictd_schemas import topics


def describe_unapplied_changes(cache: Cache, node: str) -> Iterator[str]:
    """Yield a warning for edits to the local node's file that are not in effect. Blocks."""
    workers = (entry.message for entry in cache.objects(topics.WORKER, node))
    statuses = [
        worker.configuration
        for worker in workers
        if worker.status in ONLINE_STATUSES and worker.configuration and worker.configuration.file
    ]
    versions = {(select_file(Path(status.file)), status.file_version) for status in statuses}
    for file in sorted({file for file, old in versions if read_version(file) not in ("", old)}):
        yield f"{file} has changed since the workers read it; run `evictd reload`"
    if keys := sorted({key for status in statuses for key in status.needs_restart}):
        yield f"restart evictd to apply the changes to {', '.join(keys)}"
