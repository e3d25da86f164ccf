"""Find the configuration file of the last start, for commands that are given none."""

from pathlib import Path

from evictd.app import config_files
from evictd.app.host_discovery import CONFIG_PATH_FILE, last_config_path
from evictd.infra import storage


def find_last_used_file() -> Path | None:
    """Return the file that evictd last started with on this host, or None.

    A file that has become unreadable counts only if its last valid content can stand in for it.
    """
    directory = config_files.locate_state_directory()
    if (readable := last_config_path(directory)) is not None:
        return readable
    try:
        record = storage.locate(directory / CONFIG_PATH_FILE)
        file = Path(record.read_text(errors="replace").rstrip("\n"))
    except OSError:
        return None
    return file if config_files.find_saved(file) else None
