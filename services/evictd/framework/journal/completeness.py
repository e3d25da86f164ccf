"""Record whether a journal has every commit, in a way that works on a full disk.

The record is the name of an empty file beside the journal. Renaming it needs neither space nor an
inode. A journal without such a file counts as complete.

A worker goes on when its commits fail, so after a restart it must know whether the journal or the
broker has its later state.
"""

from contextlib import suppress
from pathlib import Path

COMPLETE = "complete"
INCOMPLETE = "incomplete-"


class CompletenessFile:
    """The file `JOURNAL.complete` or `JOURNAL.incomplete-CONNECTION`. Its methods block.

    `CONNECTION` names the last broker connection that received the worker's whole state, and is
    empty if there was none.
    """

    def __init__(self, journal: Path) -> None:
        self._directory = journal.parent
        self._prefix = f"{journal.name}."
        self._suffix = COMPLETE

    @property
    def is_complete(self) -> bool:
        return self._suffix == COMPLETE

    @property
    def connection(self) -> str:
        """The connection that the file of an incomplete journal names."""
        return "" if self.is_complete else self._suffix.removeprefix(INCOMPLETE)

    def open(self) -> None:
        """Read the previous run's record, or create the file while there is space for it."""
        with suppress(OSError):
            for path in self._directory.glob(f"{self._prefix}{INCOMPLETE}*"):
                self._suffix = path.name.removeprefix(self._prefix)
            self._locate(self._suffix).touch(mode=0o600)

    def mark_complete(self) -> None:
        self._rename(COMPLETE)

    def mark_incomplete(self, connection: str) -> None:
        self._rename(INCOMPLETE + connection)

    def _rename(self, suffix: str) -> None:
        if suffix == self._suffix:
            return
        with suppress(OSError):  # A read-only disk cannot record it.
            path = self._locate(self._suffix)
            path.touch(mode=0o600)
            path.rename(self._locate(suffix))
            self._suffix = suffix

    def _locate(self, suffix: str) -> Path:
        return self._directory / f"{self._prefix}{suffix}"
