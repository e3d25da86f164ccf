"""Add up the bytes and inodes below a path, in a walk that can pause and needs bounded memory."""

import errno
import os
import stat
from collections.abc import Callable, Container, Generator, Iterator
from pathlib import Path

BLOCK_BYTES = 512
"""The unit of `st_blocks`."""
OPEN_DIRECTORIES_MAX = 24
"""Deeper directories are postponed, because each level holds a file descriptor."""
POSTPONED_MAX = 50_000
LINKS_MAX = 50_000
"""Number of hard-linked files that are remembered. Beyond it, each of n links counts as 1/n."""


class TreeWalk:
    """One walk of a directory tree or file, without the `excluded` paths. All calls block.

    With `stays_on_device`, it also skips directories that were mounted after it began. That is not
    the default, since each btrfs subvolume has its own device number.
    """

    def __init__(
        self, path: Path, excluded: Container[str] = (), *, stays_on_device: bool = False
    ) -> None:
        self._excluded = excluded
        self._stays_on_device = stays_on_device
        self._bytes = self._inodes = 0.0
        self._links: dict[int, int] = {}
        """By inode, how many links of a file have not been seen yet."""
        self.mounts: Container[str] = ()
        """Further paths to skip. A paused walk gets the mount points that have appeared."""
        self.linked_bytes = 0
        """The size of the files that also have a hard link outside the tree."""
        self.is_partial = False
        """Whether an error, such as a path that is too long, has hidden part of the tree."""
        self._steps = self._walk(path)

    @property
    def used_bytes(self) -> int:
        return round(self._bytes)

    @property
    def inodes_used(self) -> int:
        return round(self._inodes)

    def advance(self, should_pause: Callable[[], bool]) -> bool:
        """Continue until `should_pause`, and return whether the walk is complete.

        Raises `OSError` if the path is missing or any part of it may not be read, because a partial
        total would hide growth. Raises `ValueError` for an invalid path.
        """
        # `_steps` yields after each entry, and keeps its position when this stops early.
        return not any(should_pause() for _ in self._steps)

    def close(self) -> None:
        """Release the open directories of an unfinished walk."""
        self._steps.close()

    def _walk(self, path: Path) -> Generator[None]:
        top = path.stat()
        if not stat.S_ISDIR(top.st_mode):
            self._count(top)
            return
        postponed = [os.fspath(path)]
        while postponed:
            yield from self._walk_directory(postponed.pop(), 1, top.st_dev, postponed)
            if len(postponed) > POSTPONED_MAX:
                raise OSError(errno.ELOOP, "too many deeply nested directories")

    def _walk_directory(
        self, directory: str, depth: int, device: int, postponed: list[str]
    ) -> Iterator[None]:
        for path, stats in self._list(directory):
            is_directory = stat.S_ISDIR(stats.st_mode)
            if is_directory and self._stays_on_device and stats.st_dev != device:
                continue
            self._count(stats)
            if is_directory and depth < OPEN_DIRECTORIES_MAX:
                yield from self._walk_directory(path, depth + 1, device, postponed)
            elif is_directory and len(postponed) <= POSTPONED_MAX + 1:
                postponed.append(path)
            yield

    def _list(self, directory: str) -> Iterator[tuple[str, os.stat_result]]:
        try:
            with os.scandir(directory) as entries:
                for entry in entries:
                    if entry.path in self._excluded or entry.path in self.mounts:
                        continue
                    try:
                        yield entry.path, entry.stat(follow_symlinks=False)
                    except OSError as error:
                        self._skip(error)
        except OSError as error:
            self._skip(error)

    def _skip(self, error: OSError) -> None:
        if isinstance(error, PermissionError):
            raise error
        was_removed = isinstance(error, FileNotFoundError | NotADirectoryError)
        self.is_partial |= not was_removed

    def _count(self, stats: os.stat_result) -> None:
        """Add one entry to the totals. A file with several hard links counts only once."""
        share = 1.0
        used_bytes = stats.st_blocks * BLOCK_BYTES
        if stats.st_nlink > 1 and not stat.S_ISDIR(stats.st_mode):
            if stats.st_ino in self._links:
                self._links[stats.st_ino] -= 1
                if self._links[stats.st_ino] == 0:  # All of its links are inside the tree.
                    self.linked_bytes -= used_bytes
                return
            if len(self._links) < LINKS_MAX:
                self._links[stats.st_ino] = stats.st_nlink - 1
                self.linked_bytes += used_bytes
            else:
                share /= stats.st_nlink

        self._inodes += share
        self._bytes += share * used_bytes
