"""Compare a node's configuration file with what its workers run with."""

from collections.abc import Iterator
from pathlib import Path

from msgspec import structs

from evictd.app.config_files import read_version, select_file
from evictd.client import Cache
from evictd.core.protocol.constants import ONLINE_STATUSES
from evictd.infra.reload_requests import describe_file_error
from evictd_schemas import ConfigurationStatus, WorkerStatus, topics


def _list_configurations(cache: Cache, node: str) -> list[ConfigurationStatus]:
    workers = (entry.message for entry in cache.objects(topics.WORKER, node))
    return [
        worker.configuration
        for worker in workers
        if worker.status in ONLINE_STATUSES and worker.configuration and worker.configuration.file
    ]


def list_file_errors(cache: Cache, node: str) -> list[str]:
    """Return the distinct reasons why a node's workers do not use their file."""
    return sorted({*map(describe_file_error, _list_configurations(cache, node))} - {""})


def omit_file_error(worker: WorkerStatus) -> WorkerStatus:
    """Remove from a worker's message what `list_file_errors` reports."""
    if not (error := describe_file_error(worker.configuration)):
        return worker
    before, _, after = worker.message.partition(error)
    return structs.replace(worker, message=(before + after.removeprefix("; ")).removesuffix("; "))


def describe_unapplied_changes(cache: Cache, node: str, invalid: Path | None) -> Iterator[str]:
    """Yield a warning for edits to the local node's file that are not in effect. Blocks.

    `invalid` is that file, if the caller has already reported errors in it.
    """
    statuses = _list_configurations(cache, node)
    versions = {(select_file(Path(status.file)), status.file_version) for status in statuses}
    if invalid is not None:
        yield f"{invalid} is invalid and not in effect; correct the errors first, then reload"
    else:
        yield from list_file_errors(cache, node)
        for file in sorted({file for file, old in versions if read_version(file) not in ("", old)}):
            yield f"{file} has changed since the workers read it; run `evictd reload`"
    if keys := sorted({key for status in statuses for key in status.needs_restart}):
        yield f"restart evictd to apply the changes to {', '.join(keys)}"
