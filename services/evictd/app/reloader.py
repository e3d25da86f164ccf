"""Read the configuration file again and apply it to a running process.

The live configuration is the one that the workers use. Some settings cannot be reloaded, and the
status lists those as needing a restart.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import structlog

from evictd.app import config_files
from evictd.app.config_files import ConfigText
from evictd.app.credentials import state_directory_of
from evictd.app.live_configuration import LiveConfiguration
from evictd.app.reference_fallback import UsableConfig, check_tls_files, load_with_substitutes
from evictd.app.saved_references import save_references
from evictd.config.keep_lists import describe_suspensions
from evictd.config.reloading import apply_reloadable, describe_changes, list_pending_keys
from evictd.core import structs
from evictd.core.errors import EvictdError, InputError
from evictd.core.text.redaction import redact
from evictd.system.concurrency import in_thread
from evictd_schemas import ConfigurationStatus, ReloadRequest

CHANGES_MAX = 100
ERROR_CHARACTERS_MAX = 2000

log = structlog.get_logger(__name__)


@dataclass(frozen=True, kw_only=True)
class StartupConfig:
    """What a process started with: its file, if any, and the flags that override it.

    `error` is set if the file was unusable, so that the process runs with other settings.
    `contents` are those of the files that it refers to, and `reference_error` names unusable ones.
    """

    text: ConfigText | None = None
    flags: Mapping[str, str | None]
    error: str = ""
    contents: Mapping[str, str] = field(default_factory=dict, repr=False)
    reference_error: str = ""


class ConfigReloader:
    """Replaces the live configuration with a valid file, and keeps it if the file is invalid."""

    def __init__(self, live: LiveConfiguration, startup: StartupConfig, worker: str) -> None:
        self._worker = worker
        self._live = live
        self._flags = startup.flags
        self._contents = startup.contents
        self._text = text = startup.text
        self.status = ConfigurationStatus(
            file="" if text is None else text.absolute_file,
            file_version="" if text is None else text.version,
            error=_format_error(startup.error),
            reference_error=_format_error(startup.reference_error),
            suspended=self._report_suspensions(),
        )

    async def save(self) -> None:
        """Keep the files that are in use as the last valid ones."""
        if self.status.error:
            return
        directory = state_directory_of(self._live.current)
        contents = self._contents if config_files.keeps_last_valid() else {}
        await in_thread(partial(save_references, directory, self._worker, contents))
        if self._text is not None:
            await in_thread(
                partial(config_files.save_last_valid, directory, self._worker, self._text)
            )

    async def reload(self, request: ReloadRequest) -> None:
        """Apply the file's reloadable settings, and record the result in `status`."""
        running = self._live.current
        try:
            text, usable = await in_thread(partial(self._load, request.file_version))
            loaded = usable.loaded.configuration
            updated = apply_reloadable(running, loaded)
        except EvictdError as error:
            problem = _format_error(str(error))
            log.warning("failed to reload the configuration", problem=problem)
            self.status = structs.replace(
                self.status, reload_uid=request.uid, error=problem, changes=()
            )
            return
        remarks = self._live.replace(updated)
        self._text, self._contents = text, usable.contents
        changes = [*describe_changes(running, updated)]
        if len(changes) > CHANGES_MAX:
            changes[CHANGES_MAX:] = [f"and {len(changes) - CHANGES_MAX} more"]
        changes += remarks
        pending = list_pending_keys(updated, loaded)
        log.info("reloaded the configuration", changes=changes, needs_restart=pending)
        self.status = ConfigurationStatus(
            file=text.absolute_file,
            file_version=text.version,
            reload_uid=request.uid,
            changes=tuple(changes),
            needs_restart=pending,
            reference_error=_format_error(usable.describe_errors()),
            suspended=self._report_suspensions(),
        )
        await self.save()

    def _report_suspensions(self) -> str:
        """Log and return why reclaim steps are suspended, if any are."""
        if problem := _format_error(describe_suspensions(self._live.current.reclaim)):
            log.warning("check the configuration", problem=problem)
        return problem

    def _load(self, validated_version: str) -> tuple[ConfigText, UsableConfig]:
        if not self.status.file:
            raise InputError("evictd was started without a file; restart it with --config FILE")
        text = config_files.read_config_again(Path(self.status.file), validated_version)
        config_files.refuse_blank(text)
        usable = load_with_substitutes(text, self._flags, self._contents, is_reload=True)
        if usable.errors:
            raise usable.errors[0]
        if config_files.keeps_last_valid():
            usable = check_tls_files(usable, self._contents)
        for warning in usable.loaded.warnings:
            log.warning("check the configuration", problem=redact(str(warning)))
        return text, usable


def _format_error(message: str) -> str:
    return redact(message)[:ERROR_CHARACTERS_MAX]
