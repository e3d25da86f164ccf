"""Choose and read the configuration file, and keep the copies that stand in for it.

- `EVICTD_LOCAL_CONFIG` names an untracked file that replaces `EVICTD_CONFIG` once it exists.
- `EVICTD_CONFIG_COPY` names a copy for the containers that may not read a private file.
- The state directory holds the last valid file, for when the current one has an error.

All functions block.
"""

import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

import msgspec
import structlog
from msgspec import Struct, structs

from evictd.app.credentials import state_directory_of
from evictd.config import ConfigurationError, Loaded, load
from evictd.config.loader import load_valid_sections
from evictd.config.parser import read_file
from evictd.core.errors import HostError, InputError
from evictd.infra.concurrency import DECODE_ERRORS
from evictd.infra.files import write_atomically

LAST_VALID_SUFFIX = ".last-valid-configuration.json"
"""Follows the worker's name, because several processes may share a state directory."""
COPY_MODE = 0o444
"""The workers run as different users. The volume is private to evictd's containers."""
COMPOSE_RELOAD = "docker compose run --rm cli reload"

log = structlog.get_logger(__name__)


class ConfigText(Struct, frozen=True, kw_only=True):
    """The content of a configuration file. `version` is its size and modification time."""

    file: str
    text: str
    version: str

    @property
    def absolute_file(self) -> str:
        return str(Path(self.file).absolute())

    def parse(self, flags: Mapping[str, str | None], *, kubelet: bool = False) -> Loaded:
        """Validate the text with this process's environment. Raises `ConfigurationError`."""
        file = Path(self.file)
        return load(file, text=self.text, variables=os.environ, flags=flags, kubelet=kubelet)


def _get_path(variable: str) -> Path | None:
    return Path(value).absolute() if (value := os.environ.get(variable)) else None


def list_alternatives(file: Path) -> tuple[Path, ...]:
    """Return the files of which the first that exists is used in place of `file`."""
    local, default = _get_path("EVICTD_LOCAL_CONFIG"), _get_path("EVICTD_CONFIG")
    if local is not None and default is not None and file.absolute() in (local, default):
        return local, default
    return (file,)


def select_file(file: Path) -> Path:
    """Return the local file if it stands in for `file` and exists, or else the default one."""
    *preferred, default = list_alternatives(file)
    return next(filter(os.path.lexists, preferred), default)


def read_version(file: Path) -> str:
    """Return a file's size and modification time, or "" if it cannot be examined.

    Whole seconds are used, because not every `touch -r` copies more.
    """
    try:
        status = file.stat()
    except OSError:
        return ""
    return f"{status.st_size}-{int(status.st_mtime)}"


def read_config(file: Path) -> ConfigText:
    """Read a file or, if it is private, its copy. Raises `InputError`."""
    copy, version = _find_copy(file), read_version(file)
    if copy is not None and any(_is_hidden(other) for other in list_alternatives(file)):
        return _read(file, copy)
    if copy is None or not version or os.access(file, os.R_OK):
        return _read(file, file)
    if read_version(copy) != version:  # It could still say `mode: act`.
        raise InputError(
            f"{file} is not readable and has changed since it was copied; run "
            f"`docker compose up -d` and `{COMPOSE_RELOAD}`, or make the file world-readable"
        )
    return _read(file, copy)


def read_config_again(file: Path, validated_version: str) -> ConfigText:
    """Read the file for a reload, preferring a copy of the version that the requester validated.

    A container keeps seeing the old content of a mounted file that an editor has replaced.
    """
    file = select_file(file)
    copy = _find_copy(file)
    if copy is not None and validated_version and read_version(copy) == validated_version:
        return _read(file, copy)
    with suppress(OSError):
        if file.exists() and not file.is_file():
            raise InputError(f"{file} is not a regular file, so it can be read only once")
        if copy is not None and file.stat().st_nlink == 0:
            raise InputError(f"{file} was replaced after it was mounted; run `{COMPOSE_RELOAD}`")
    return read_config(file)


def _read(file: Path, source: Path) -> ConfigText:
    version = read_version(source)  # first, so that a concurrent edit counts as a later version
    return ConfigText(file=str(file), text=read_file(source), version=version)


def _find_copy(file: Path) -> Path | None:
    copy = _get_path("EVICTD_CONFIG_COPY")
    is_copied = _get_path("EVICTD_CONFIG") in [path.absolute() for path in list_alternatives(file)]
    return copy if copy is not None and is_copied and os.access(copy, os.R_OK) else None


def _is_hidden(file: Path) -> bool:
    """Return whether the file's directory is private, so that even its existence is unknown."""
    return os.path.lexists(file.parent) and not os.access(file.parent, os.X_OK)


def update_copy(file: Path) -> None:
    """Replace the copy of a file, if it has one. Raises `HostError`."""
    if (copy := _find_copy(file)) is None:
        return
    try:
        modified = file.stat().st_mtime
        write_atomically(copy, file.read_bytes(), COPY_MODE)
        os.utime(copy, (modified, modified))
    except OSError as error:
        raise HostError(f"cannot copy {file} to {copy}: {error.strerror}") from error


def save_last_valid(directory: Path, worker: str, config: ConfigText) -> None:
    """Keep a file that the workers run with. A full disk must not keep them from starting."""
    path = directory / f"{worker}{LAST_VALID_SUFFIX}"
    content = msgspec.json.encode(structs.replace(config, file=config.absolute_file))
    with suppress(OSError):
        if path.read_bytes() == content:
            return
    try:
        write_atomically(path, content)
    except OSError as error:
        log.warning("failed to save the configuration", path=str(path), problem=error.strerror)
        with suppress(OSError):
            path.unlink()  # An older one could evict what this one protects.


def find_last_valid(invalid: ConfigText, error: ConfigurationError) -> ConfigText | None:
    """Return the content with which the workers last used a file that is now invalid, if any."""
    with suppress(InputError, OSError, ValueError, *DECODE_ERRORS):
        try:
            located = load_valid_sections(invalid.text, error, os.environ, {})
        except ConfigurationError:  # Only the environment can name the state directory.
            located = load(None, variables=os.environ)
        directory = state_directory_of(located.configuration)
        newest = max(directory.glob(f"*{LAST_VALID_SUFFIX}"), key=os.path.getmtime)
        saved = msgspec.json.decode(newest.read_bytes(), type=ConfigText)
        if Path(saved.file) in map(Path.absolute, list_alternatives(Path(invalid.file))):
            return saved
    return None
