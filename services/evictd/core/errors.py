"""The exception hierarchy.

    EvictdError
    ├── InputError    invalid configuration or command line
    ├── PeerError     the broker or engine is unreachable or violates its protocol
    ├── HostError     an OS operation failed (permissions, missing filesystem, full disk)
    └── Bug           an internal invariant was violated

Expected absence, such as a container that has just exited, is a return value, not an exception.
"""

from typing import ClassVar, Self


class EvictdError(Exception):
    """Base class of evictd's exceptions. The CLI exits with `exit_code`."""

    exit_code: ClassVar[int] = 1


class InputError(EvictdError):
    """Invalid user input. The message gives the location and, if possible, a correction."""

    exit_code = 3


class PeerError(EvictdError):
    """The broker, an engine or another program is unreachable or violated its protocol."""

    exit_code = 5
    diagnosis: tuple[str, str] | None = None
    """The cause and the remedy, if a remedy is known."""

    def with_remedy(self, remedy: str) -> Self:
        """Append advice to the message, and keep it for reports that show it separately."""
        self.diagnosis = (str(self), remedy)
        self.args = (f"{self}; {remedy}",)
        return self


class HostError(EvictdError):
    """An operating system call that evictd depends on failed."""

    exit_code = 1


class Bug(EvictdError):
    """An internal invariant was violated. Please report the message as a bug."""

    exit_code = 1


class NotFoundError(InputError):
    """The requested object does not exist."""

    exit_code: ClassVar[int] = 4
