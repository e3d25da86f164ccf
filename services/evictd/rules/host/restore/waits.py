"""The restore rule: how long an evicted workload waits before it starts again.

A *cause*, which was evicted for its own growth, does not wait, unless its last run was too short to
be useful or harmed other workloads. If it starved another workload of memory, it also waits for
that one to recover. A victim that *yielded*, by stopping in a cause's place, starts as soon as the
cause has released its memory. Any other victim starts once it has fitted for a short while. A wait
doubles with each repetition, and is forgotten once the workload has run for `HEALTHY_SECONDS`.
"""

from msgspec import Struct

from evictd.core.backoff import USEFUL_SECONDS
from evictd.core.text.formatting import format_period
from evictd.core.workload_rules.classification import Lifetime, find_lifetime
from evictd_schemas import Pod

HEALTHY_SECONDS = 600.0
"""As in the kubelet's back-off for a container that keeps crashing."""


class Wait(Struct, frozen=True):
    """A wait that starts at `first_seconds`, and doubles up to `longest_seconds`."""

    first_seconds: float
    longest_seconds: float

    def after(self, previous_seconds: float | None) -> float:
        """Return the wait that follows the previous one."""
        return min(self.longest_seconds, max(self.first_seconds, 2 * (previous_seconds or 0)))


NO_WAIT = Wait(0, 0)
USELESS_RUN = Wait(10, 300)
CRASH_LOOP = Wait(0.1, USELESS_RUN.longest_seconds)
"""Replaces `USELESS_RUN` for a container. Docker's restart policies start with the same wait."""
HARMFUL_RUN = Wait(120, 1_800)
FULL_HOST = Wait(30, 1_800)
DISK_WRITER = Wait(300, 1_800)
"""How long free space must be steady, since an operator may be moving the workload's files."""
YIELDED = Wait(10, 10)
"""The wait while the cause keeps its memory. It never doubles, since the cause is at fault."""


def is_restarted_by_engine(pod: Pod) -> bool:
    """Whether a crash would be followed by a container engine's wait, and not by systemd's."""
    is_service = find_lifetime(pod) is Lifetime.SERVICE
    return is_service and pod.runtime != "systemd" and pod.managed_by is None


def choose_back_off(
    cause: Pod, uptime_seconds: float, harm: str | None, *, is_repeat: bool, follows_engine: bool
) -> tuple[Wait, str]:
    """Return a cause's back-off with its reason. `harm` says what others suffered, if anything."""
    if harm is not None:
        return HARMFUL_RUN, harm
    if uptime_seconds < USEFUL_SECONDS:
        wait = CRASH_LOOP if follows_engine else USELESS_RUN
        return wait, f"it ran for only {format_period(uptime_seconds)}"
    if is_repeat and find_lifetime(cause) is not Lifetime.SERVICE:
        return USELESS_RUN, "it has no restart policy and was evicted again"
    return NO_WAIT, ""
