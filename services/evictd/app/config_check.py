"""Decide whether a configuration file can be used, and choose a fallback if it cannot.

A file is rejected if it is invalid or unreadable. It is also rejected if it is blank or missing
although the workers last ran with settings from it, because using the defaults instead would
silently end the protection. The fallback is the last valid content, which the workers have saved.
All functions block.
"""

import os
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from evictd.app import config_files
from evictd.app.config_files import ConfigText
from evictd.app.reference_fallback import (
    UNUSABLE,
    UsableConfig,
    check_tls_files,
    load_with_substitutes,
)
from evictd.app.saved_references import read_references
from evictd.config import ConfigProblem, ConfigurationError
from evictd.config.errors import SourceLocation
from evictd.config.overrides import list_value_files
from evictd.core.errors import EvictdError

BLANK_WARNING = "is empty, so the defaults apply; write {} in it if that is intended"
BLANK_ERROR = (
    "is empty, but had settings when evictd last used it; restore them, or write {} in it to use "
    "the defaults"
)


@dataclass(frozen=True, kw_only=True)
class AcceptedConfig(UsableConfig):
    """A configuration without errors. `text` is None if there is no file."""

    @property
    def file_warnings(self) -> tuple[str, ...]:
        """The warning about a blank file, for commands that print no other warnings."""
        return tuple(str(item) for item in self.loaded.warnings if item.text == BLANK_WARNING)


@dataclass(frozen=True, kw_only=True)
class RejectedConfig:
    """An unusable file, and the settings to use instead, if any.

    `text` is None if the file is unreadable. With `is_reference`, the fault is only in a file that
    the configuration refers to, such as a password file.
    """

    text: ConfigText | None
    error: EvictdError
    fallback: UsableConfig | None
    is_reference: bool = False


def check_config_file(
    file: Path | None,
    flags: Mapping[str, str | None],
    *,
    kubelet: bool = False,
    reads_tls: bool = True,
    is_reload: bool = False,
) -> AcceptedConfig | RejectedConfig:
    """Read and validate a file. Without one, an invalid variable or flag is raised."""
    text = None
    load = partial(_load, flags=flags, kubelet=kubelet, reads_tls=reads_tls, is_reload=is_reload)
    try:
        text = None if file is None else config_files.read_config(file)
        usable = load(text)
        if text is not None:
            _refuse_loss(text)
    except UNUSABLE as error:
        if file is None:
            raise
        saved, fallback = config_files.find_saved(file, text.text if text else ""), None
        with suppress(*UNUSABLE):
            fallback = None if saved is None else load(saved)
        return RejectedConfig(text=text, error=error, fallback=fallback)
    if usable.errors:
        return RejectedConfig(text=text, error=usable.errors[0], fallback=usable, is_reference=True)
    loaded = usable.loaded
    if file is not None and text is not None and text.is_blank:
        loaded = replace(loaded, warnings=(_locate(file, BLANK_WARNING), *loaded.warnings))
    return AcceptedConfig(text=text, loaded=loaded, contents=usable.contents)


def _load(
    text: ConfigText | None,
    *,
    flags: Mapping[str, str | None],
    kubelet: bool,
    reads_tls: bool,
    is_reload: bool,
) -> UsableConfig:
    may_have_copies = text or list_value_files(os.environ) or config_files.keeps_last_valid()
    saved = read_references(text.text if text else "") if may_have_copies else {}
    usable = load_with_substitutes(text, flags, saved, kubelet=kubelet, is_reload=is_reload)
    # Saved copies count even without the variable that enables them: a systemd unit sets that for
    # the workers only, and a command must connect to the broker with the same files as they do.
    has_fallback = config_files.keeps_last_valid() or bool(saved)
    return check_tls_files(usable, saved) if reads_tls and has_fallback else usable


def _refuse_loss(text: ConfigText) -> None:
    """Raise `ConfigurationError` if the file with the saved settings is now blank or gone."""
    file = Path(text.file)
    missing = config_files.find_missing_local_file(file)
    saved = config_files.find_saved(file) if text.is_blank or missing else None
    if saved is not None and Path(saved.file) == missing:
        remedy = "restore it, or run `evictd reload` to return to the default file"
        problem = _locate(Path(saved.file), f"is missing, but evictd last used it; {remedy}")
        raise ConfigurationError([problem])
    if saved is not None and text.is_blank:
        raise ConfigurationError([_locate(file, BLANK_ERROR)])


def _locate(file: Path, text: str) -> ConfigProblem:
    return ConfigProblem(location=SourceLocation(source=str(file)), path=(), text=text)
