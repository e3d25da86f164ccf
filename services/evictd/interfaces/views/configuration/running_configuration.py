"""Compare a node's configuration file with what its workers run with.

The results are warnings for the operator. An *entry* is an item of the file's `workloads:` section,
and a *reference* is another file that the configuration names.
"""

from collections.abc import Iterator, Sequence
from pathlib import Path

from evictd.app.config_check import AcceptedConfig, RejectedConfig
from evictd.app.config_files import read_version, select_file
from evictd.client import Cache
from evictd.config import ConfigurationError
from evictd.config.compile import settings_of
from evictd.config.errors import path_text
from evictd.config.validation.container_names import container_name_warnings
from evictd.config.validation.ineffective import warn_about_missing_disks
from evictd.config.validation.patterns import coverage_warnings, protection_warnings
from evictd.config.validation.reclaim import warn_about_disabled_steps
from evictd.core.protocol.constants import ONLINE_STATUSES
from evictd.core.text.formatting import sanitize_text
from evictd.core.text.redaction import redact
from evictd.framework.reload_requests import describe_file_error
from evictd_schemas import ConfigurationStatus, Observation, Pod, topics
from evictd_schemas.configuration import Configuration


def _list_configurations(cache: Cache, node: str) -> list[ConfigurationStatus]:
    workers = (entry.message for entry in cache.objects(topics.WORKER, node))
    return [
        worker.configuration
        for worker in workers
        if worker.status in ONLINE_STATUSES and worker.configuration
    ]


def list_file_errors(cache: Cache, node: str) -> list[str]:
    """Return the distinct reasons why a node's workers do not use their file."""
    return sorted({*map(describe_file_error, _list_configurations(cache, node))} - {""})


def describe_file_state(checked: AcceptedConfig | RejectedConfig) -> tuple[str, ...]:
    """Return a warning if the local file is blank, or if it or a referenced file is unusable."""
    if isinstance(checked, AcceptedConfig):
        return checked.file_warnings
    references = redact(checked.fallback.describe_errors()) if checked.fallback else ""
    own = "" if checked.is_reference else _describe_rejection(checked)
    return tuple(filter(None, (own, references)))


def _describe_rejection(checked: RejectedConfig) -> str:
    error, text = checked.error, checked.text
    if text and isinstance(error, ConfigurationError) and any(item.path for item in error.problems):
        return f"{text.file} is invalid and not in effect; correct the errors first, then reload"
    return f"the configuration file is not in effect: {redact(str(error)).splitlines()[0]}"


def describe_missed_workloads(
    configuration: Configuration, observation: Observation | None, stopped: Sequence[Pod] = ()
) -> Iterator[str]:
    """Yield a warning for each entry that protects nothing, or misses its intended workload.

    The workloads that evictd has `stopped` count as matches. On Kubernetes, an entry without a
    match is not reported, because its pods may run on other nodes.
    """
    if observation is None or (pods := observation.pods) is None:
        return
    notes = [*coverage_warnings(configuration, pods)]
    if observation.pods_complete and not configuration.sources.runtimes.kubernetes.enabled:
        notes += protection_warnings(configuration, observation, stopped)
        notes += container_name_warnings(configuration, (*pods, *stopped))
    for path, text in notes:
        location = (
            f"the entry {path[-1]!r}" if path[:-1] == ("workloads",) else f"{path_text(path)}:"
        )
        yield sanitize_text(f"{location} {text}")


def describe_inactive_settings(
    configuration: Configuration, observation: Observation | None
) -> Iterator[str]:
    """Yield a warning for each disk threshold or reclaim step that is set up, but cannot act."""
    notes = [*warn_about_disabled_steps(configuration)]
    if observation is not None:
        settings = settings_of(configuration, observation.node)
        notes += warn_about_missing_disks(settings, observation.signals)
    return (sanitize_text(f"{path_text(path)}: {text}") for path, text in notes)


def describe_unapplied_changes(
    cache: Cache, node: str, checked: AcceptedConfig | RejectedConfig
) -> Iterator[str]:
    """Yield a warning for edits to the local node's file that are not in effect.

    Does blocking I/O. A file that the workers have rejected gets no warning here, because
    `evictd status` already lists it as a problem.
    """
    statuses = _list_configurations(cache, node)
    versions = {
        (select_file(Path(status.file)), status.file_version) for status in statuses if status.file
    }
    if isinstance(checked, AcceptedConfig) or not list_file_errors(cache, node):
        yield from describe_file_state(checked)
    if isinstance(checked, AcceptedConfig) or checked.is_reference:
        for file in sorted({file for file, old in versions if read_version(file) not in ("", old)}):
            yield f"{file} has changed since the workers read it; run `evictd reload`"
    if keys := sorted({*status.needs_restart for status in statuses}):
        yield f"restart evictd to apply the changes to {', '.join(keys)}"
