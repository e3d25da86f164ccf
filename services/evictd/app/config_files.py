"""Choose and read the configuration file, and keep the copies that stand in for it.

- `EVICTD_LOCAL_CONFIG` names an untracked file that replaces `EVICTD_CONFIG` once it exists.
- `EVICTD_CONFIG_COPY` names a copy for the containers that may not read a private file.
- The state directory holds the last valid file, for when the current one is unusable.

The default file is unusable too if the settings were saved for `EVICTD_LOCAL_CONFIG` and that file
has vanished; `evictd reload` returns to it on purpose. The saved settings of an empty or missing
file are found only in the default state directory, or in the one that `EVICTD_STATEFOLDER` names.

All functions block.

Below, the "local" file is that of `EVICTD_LOCAL_CONFIG`, and the "default" file that of
`EVICTD_CONFIG`. The two are each other's alternatives. A file's version is its size and
modification time.
"""

import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

import msgspec
import structlog
from msgspec import Struct

from evictd.app.credentials import state_directory_of
from evictd.config import ConfigurationError, Loaded, load
from evictd.config.loader import load_one_key
from evictd.config.parser import is_blank, read_file
from evictd.core import structs
from evictd.core.errors import EvictdError, HostError, InputError
from evictd.system import storage
from evictd.system.concurrency import DECODE_ERRORS
from evictd.system.files import write_atomically

KEEP_LAST_VALID = "EVICTD_KEEP_LAST_VALID_CONFIG"
LAST_VALID_SUFFIX = ".last-valid-configuration.json"
"""Follows the worker's name, because several processes may share a state directory."""
CONFIG_PATH_FILE = "configuration-file"
"""Lists the file of the last start and its alternative, for commands without the variables."""
CONFIG_PATH_MODE = 0o644
LOCAL_MARKER_SUFFIX = ".is-local"
"""Marks a copy of the local file, which the Compose init services keep if that file vanishes."""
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

    @property
    def is_blank(self) -> bool:
        return is_blank(self.text)

    def parse(self, flags: Mapping[str, str | None], *, kubelet: bool = False) -> Loaded:
        """Validate the text with this process's environment. Raises `ConfigurationError`."""
        file = Path(self.file)
        return load(file, text=self.text, variables=os.environ, flags=flags, kubelet=kubelet)


def keeps_last_valid() -> bool:
    """Return whether workers start despite an unusable file."""
    return os.environ.get(KEEP_LAST_VALID) == "true"


def _get_path(variable: str) -> Path | None:
    return Path(value).absolute() if (value := os.environ.get(variable)) else None


def list_alternatives(file: Path) -> tuple[Path, ...]:
    """Return the local and the default file, in that order, if `file` is one of them.

    Otherwise return only `file`. The first that exists is the one to use.
    """
    local, default = _get_path("EVICTD_LOCAL_CONFIG"), _get_path("EVICTD_CONFIG")
    alternatives = (local, default) if local and default else _read_config_paths()
    return alternatives if len(alternatives) > 1 and file.absolute() in alternatives else (file,)


def save_config_path(directory: Path, file: Path | None) -> None:
    """Record the file of this start, or that it has none. A failure is only logged."""
    record = directory / CONFIG_PATH_FILE
    files = () if file is None else list_alternatives(file)
    try:
        if files or storage.locate(record).exists():
            lines = (os.fsencode(path.absolute()) + b"\n" for path in files)
            storage.save(record, b"".join(lines), CONFIG_PATH_MODE)
    except OSError as error:
        log.warning(
            "failed to save the configuration file's path; commands may need --config",
            problem=storage.describe_failure(record, error),
        )


def _read_config_paths() -> tuple[Path, ...]:
    with suppress(EvictdError, OSError):
        record = storage.locate(locate_state_directory() / CONFIG_PATH_FILE)
        return tuple(Path(os.fsdecode(line)) for line in record.read_bytes().splitlines())
    return ()


def find_last_used_file() -> Path | None:
    """Return the file that this host's evictd uses, or would read at its next reload.

    A file that has become unreadable counts only if its last valid content can stand in for it.
    """
    if not (paths := _read_config_paths()):
        return None
    file = select_file(paths[-1])
    is_readable = os.path.isfile(file) and os.access(file, os.R_OK)  # noqa: PTH113 - never raises
    return file if is_readable or find_saved(file) else None


def return_to_default(file: Path) -> bool:
    """Drop the saved settings of a deleted local file. Return whether there were any."""
    missing, saved = find_missing_local_file(file), find_saved(file)
    if saved is None or Path(saved.file) != missing:
        return False
    with suppress(OSError):  # The workers replace them at a reload.
        for path in storage.locate_all(locate_state_directory(), f"*{LAST_VALID_SUFFIX}"):
            path.unlink()
    return True


def is_default(file: Path) -> bool:
    """Return whether the environment names the file or its alternative."""
    return _get_path("EVICTD_CONFIG") in [path.absolute() for path in list_alternatives(file)]


def select_file(file: Path) -> Path:
    """Return the local file if it stands in for `file` and exists, or else the default one."""
    *preferred, default = list_alternatives(file)
    return next(filter(os.path.lexists, preferred), default)


def find_missing_local_file(file: Path) -> Path | None:
    """Return the local file that would stand in for `file`, if it is known not to exist."""
    *preferred, _ = list_alternatives(file)
    return next(
        (path for path in preferred if not (os.path.lexists(path) or _is_hidden(path))), None
    )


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
    if read_version(copy) != version:  # The outdated copy could still say `mode: act`.
        raise InputError(
            f"{file} is not readable and has changed since it was copied; run "
            f"`docker compose up -d` and `{COMPOSE_RELOAD}`, or make the file world-readable"
        )
    return _read(file, copy)


def refuse_blank(config: ConfigText) -> None:
    """Raise `InputError` for a blank file, which must not replace the running settings."""
    if config.is_blank:
        raise InputError(f"{config.file} is empty; to use the defaults, write {{}} in it")


def read_config_again(file: Path, validated_version: str) -> ConfigText:
    """Read the file for a reload, preferring a copy of the version that the requester validated.

    A container keeps seeing the old content of a mounted file that an editor has replaced.
    """
    file = select_file(file)
    copy = _find_copy(file)
    if copy is not None and validated_version and read_version(copy) == validated_version:
        return _read(file, copy)
    if copy is not None and validated_version and any(map(_is_hidden, list_alternatives(file))):
        raise InputError(
            f"the copy of {file} is outdated, and its directory is private; make room on the "
            "engine's disk, or make the file and its directory world-readable"
        )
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
    return copy if copy is not None and is_default(file) and os.access(copy, os.R_OK) else None


def _is_hidden(file: Path) -> bool:
    """Return whether the file's directory is private, so that even its existence is unknown."""
    return os.path.lexists(file.parent) and not os.access(file.parent, os.X_OK)


def update_copy(file: Path) -> str:
    """Replace the copy of a file, if it has one. Raises `HostError`.

    Returns a warning if the disk refuses the copy, which only a private file needs.
    """
    if (copy := _find_copy(file)) is None:
        return ""
    try:
        modified = file.stat().st_mtime
        write_atomically(copy, file.read_bytes(), COPY_MODE)
        os.utime(copy, (modified, modified))
        marker = copy.with_name(f"{copy.name}{LOCAL_MARKER_SUFFIX}")
        if file.absolute() == _get_path("EVICTD_LOCAL_CONFIG"):
            marker.touch()
        else:
            marker.unlink(missing_ok=True)
    except OSError as error:
        problem = f"cannot copy {file} to {copy}: {storage.explain_error(copy, error)}"
        if not storage.is_disk_error(error):
            raise HostError(problem) from error
        return problem
    return ""


def save_last_valid(directory: Path, worker: str, config: ConfigText) -> None:
    """Keep a file that the workers run with, unless it is blank. A failure is only logged."""
    if config.is_blank:
        return
    path = directory / f"{worker}{LAST_VALID_SUFFIX}"
    config = structs.replace(config, file=config.absolute_file)
    try:
        # The power failure that empties the file must not empty this copy too.
        storage.save(path, msgspec.json.encode(config), durable=True)
    except OSError as error:
        log.warning("failed to save the configuration", path=str(path), problem=error.strerror)
    on_disk = _read_saved(path)
    if on_disk is not None and (on_disk.file, on_disk.text) != (config.file, config.text):
        # The disk has refused the new copy. After a reboot, the old one could let evictd stop
        # workloads that the new settings protect.
        with suppress(OSError):
            path.unlink()


def locate_state_directory(text: str = "") -> Path:
    """Return the state directory of a configuration whose other settings may be invalid."""
    with suppress(ConfigurationError):
        return state_directory_of(load_one_key("stateFolder", text, os.environ))
    return state_directory_of(load_one_key("stateFolder", "", os.environ))


def find_saved(file: Path, text: str = "") -> ConfigText | None:
    """Return the content with which the workers last used a file or its alternative, if any.

    Without the file's present `text`, only the environment can name the state directory.
    """
    with suppress(EvictdError, OSError, ValueError):
        paths = storage.locate_all(locate_state_directory(text), f"*{LAST_VALID_SUFFIX}")
        saved = _read_saved(max(paths, key=os.path.getmtime))
        if saved and Path(saved.file) in map(Path.absolute, list_alternatives(file)):
            return saved
    return None


def _read_saved(path: Path) -> ConfigText | None:
    with suppress(OSError, *DECODE_ERRORS):
        saved = msgspec.json.decode(path.read_bytes(), type=ConfigText)
        return None if saved.is_blank else saved  # Release 0.2 also saved blank files.
    return None
