"""Compute exponential back-off."""

USEFUL_SECONDS = 10.0
"""A workload that ran for less than this backs off, as under Docker's restart policies."""
BACK_OFF_SECONDS = 60.0
"""The delay before a workload is first started or evicted again."""
BACK_OFF_SECONDS_MAX = 3_600.0
"""The longest delay for a workload, so that added capacity is noticed within an hour."""

CONNECTION_INITIAL_SECONDS = 0.5
"""The first delay before reconnecting; usually long enough for a broker to restart."""
CONNECTION_SECONDS_MAX = 30.0
"""The longest delay before reconnecting, so that evictd resumes soon after an outage."""

_DOUBLINGS_MAX = 64
"""Keeps the power finite. Every delay has reached its maximum by then."""


def doubled_seconds(initial: float, maximum: float, doublings: int) -> float:
    """Return `initial * 2**doublings`, capped at `maximum`. A negative count is taken as 0."""
    return min(initial * 2.0 ** min(max(0, doublings), _DOUBLINGS_MAX), maximum)


def back_off_seconds(tries: int) -> float:
    """Return a workload's back-off after `tries` failed attempts, or 0 after none."""
    if tries <= 0:
        return 0.0
    return doubled_seconds(BACK_OFF_SECONDS, BACK_OFF_SECONDS_MAX, tries - 1)


class BackOff:
    """The growing delay between attempts. The defaults suit a connection or a child process."""

    def __init__(
        self, initial: float = CONNECTION_INITIAL_SECONDS, maximum: float = CONNECTION_SECONDS_MAX
    ) -> None:
        self._initial = initial
        self._maximum = maximum
        self._failures = 0

    def pause_seconds(self, uptime_seconds: float = 0.0) -> float:
        """Return the delay before the next attempt.

        An attempt that stayed up for longer than the maximum delay resets the back-off.
        """
        if uptime_seconds > self._maximum:
            self._failures = 0
        self._failures += 1
        return doubled_seconds(self._initial, self._maximum, self._failures - 1)
