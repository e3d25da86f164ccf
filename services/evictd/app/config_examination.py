"""Decide whether a configuration file can be used, and find the content that stands in for it.

A file is rejected if it is invalid or unreadable, and also if the settings that the workers last
ran with have been lost: using the defaults instead would end the protection. All functions block.
"""

import os
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from evictd.app import config_files
from evictd.app.config_files import ConfigText
from evictd.config import ConfigProblem, ConfigurationError, Loaded, load
from evictd.config.errors import SourceLocation
from evictd.core.errors import InputError

BLANK_WARNING = "is empty, so the defaults apply; write {} in it if that is intended"
BLANK_ERROR = (
    "is empty, but had settings when evictd last used it; restore them, or write {} in it to use "
    "the defaults"
)


@dataclass(frozen=True, kw_only=True)
class AcceptedConfig:
    """A usable configuration. `text` is None if there is no file."""

    text: ConfigText | None
    loaded: Loaded

    @property
    def file_warnings(self) -> tuple[str, ...]:
        """The warning about a blank file, for commands that print no other warnings."""
        return tuple(str(item) for item in self.loaded.warnings if item.text == BLANK_WARNING)


@dataclass(frozen=True, kw_only=True)
class RejectedConfig:
    """An unusable file, and its last valid content, if any. `text` is None if it is unreadable."""

    text: ConfigText | None
    error: InputError
    last_valid: ConfigText | None


def examine_config(
    file: Path | None, flags: Mapping[str, str | None], *, kubelet: bool = False
) -> AcceptedConfig | RejectedConfig:
    """Read and validate a file. Without one, an invalid variable or flag is raised."""
    if file is None:
        loaded = load(None, variables=os.environ, flags=flags, kubelet=kubelet)
        return AcceptedConfig(text=None, loaded=loaded)
    try:
        text = config_files.read_config(file)
    except InputError as error:
        return RejectedConfig(text=None, error=error, last_valid=config_files.find_saved(file))
    try:
        loaded = text.parse(flags, kubelet=kubelet)
    except ConfigurationError as error:
        last_valid = config_files.find_last_valid(text, error)
        return RejectedConfig(text=text, error=error, last_valid=last_valid)
    if (rejected := _detect_loss(text)) is not None:
        return rejected
    if text.is_blank:
        loaded = replace(loaded, warnings=(_locate(file, BLANK_WARNING), *loaded.warnings))
    return AcceptedConfig(text=text, loaded=loaded)


def _detect_loss(text: ConfigText) -> RejectedConfig | None:
    """Reject a valid text if the file with the saved settings is now blank or gone."""
    file = Path(text.file)
    absent = config_files.find_absent_local_file(file)
    saved = config_files.find_saved(file) if text.is_blank or absent else None
    if saved is None:
        return None
    if Path(saved.file) == absent:
        remedy = "restore it, or run `evictd reload` to return to the default file"
        problem = _locate(Path(saved.file), f"is missing, but evictd last used it; {remedy}")
    elif text.is_blank:
        problem = _locate(file, BLANK_ERROR)
    else:
        return None
    return RejectedConfig(text=text, error=ConfigurationError([problem]), last_valid=saved)


def _locate(file: Path, text: str) -> ConfigProblem:
    return ConfigProblem(place=SourceLocation(source=str(file)), path=(), text=text)
