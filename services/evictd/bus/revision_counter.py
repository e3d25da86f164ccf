"""Counters that order retained messages across process restarts.

Messages are ordered by `(epoch, rev)`. Each process uses a higher epoch than the previous writers
of its topics, and increments `rev` for every change it publishes.
"""

from collections.abc import Callable

EPOCH_MAX = 1 << 62
"""Larger epochs are invalid: no clock reaches them, and incrementing must not overflow 64 bits."""


class Epoch:
    """The version counters that let subscribers order a process's retained messages.

    `epoch` increases with each process restart, and `rev` with each published change.
    """

    def __init__(self, start: int) -> None:
        self.epoch = start
        self.rev = 0
        self._callbacks: list[Callable[[], None]] = []

    def next_rev(self) -> int:
        """Increment the revision counter and return it."""
        self.rev += 1
        return self.rev

    def on_raise(self, republish: Callable[[], None]) -> None:
        """Register a callback for when this process's epoch increases.

        Workers use it to republish their retained messages with the new number.
        """
        self._callbacks.append(republish)

    def raise_above(self, epoch: int) -> None:
        """Raise this process's epoch above `epoch`, so that its messages count as newer.

        Values above `EPOCH_MAX` are ignored.
        """
        if not self.epoch <= epoch <= EPOCH_MAX:
            return
        self.epoch = epoch + 1
        for republish in self._callbacks:
            republish()


def first_epoch(wall_milliseconds: int, *previous: int) -> int:
    """Choose a starting process's epoch, which must exceed those of earlier runs.

    This is the current time in milliseconds, or the highest previous number plus one if greater.
    """
    return max(wall_milliseconds, *(epoch + 1 for epoch in previous), 1)
