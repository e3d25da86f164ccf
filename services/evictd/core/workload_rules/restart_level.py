"""Parse a workload's `restartAbove`, and compare the workload's memory with that level.

evictd restarts a workload that stays above its *level*, which is a size or a percentage of its
cgroup's memory *limit*.
"""

import math
import re
from functools import lru_cache

from msgspec import Struct

from evictd.core.errors import InputError
from evictd.core.signals.names import MEMORY_AVAILABLE, RESTART_SIGNAL
from evictd.core.signals.quantities import MIB, QuantityError, parse_quantity
from evictd.core.workloads.pods import (
    MEMORY,
    PROTECTED_ANNOTATION,
    has_built_in_protection,
    huge_pages_bytes,
    is_active,
    is_critical,
    process_count,
    usage_of,
)
from evictd_schemas import Pod, PodStatistics

LEAK_BYTES_PER_SECOND = 200 * MIB
"""A workload with a limit is measured before a leak at this rate would reach that limit."""
POLL_SECONDS_MIN = 1.0
APPROACH_SECONDS = 30.0
"""Growth that would reach the limit in this time is sampled, so that its trend is known in time."""

_NUMBER = r"([0-9]{1,20}(?:\.[0-9]{1,20})?)"


class RestartLevelError(InputError):
    """A `restartAbove` value is invalid. The message names the remedy, but not the location."""


class RestartLevel(Struct, frozen=True):
    """A size in bytes, or a percentage of the workload's memory limit."""

    amount: float
    is_percent: bool = False


class MemoryUse(Struct, frozen=True, kw_only=True):
    """A workload's memory without reclaimable cache, and its restart level, in bytes.

    `headroom` is what is left below its memory limit, toward which swap does not count. It is None
    without a limit. `swap_headroom` is what swap adds to that before the kernel kills the workload.
    """

    usage: int
    level: int
    headroom: int | None
    swap_headroom: int = 0

    @property
    def kill_headroom(self) -> int | None:
        """How much the workload can grow before the kernel kills it; None without a limit."""
        return None if self.headroom is None else self.headroom + self.swap_headroom

    @property
    def safe_seconds(self) -> float:
        """How long the workload can go unmeasured; infinite without a limit."""
        return math.inf if self.headroom is None else self.headroom / LEAK_BYTES_PER_SECOND

    def needs_sample(self, per_second: float) -> bool:
        """Whether it is above its level, or will soon reach its limit at this rate of growth."""
        is_approaching = (
            self.headroom is not None and self.headroom <= per_second * APPROACH_SECONDS
        )
        return self.usage > self.level or is_approaching


@lru_cache(maxsize=256)
def parse_restart_level(text: str) -> RestartLevel | None:
    """Parse `500Mi` or `80%`; `0%` turns the setting off and gives None.

    Raises `RestartLevelError`.
    """
    if match := re.fullmatch(f"{_NUMBER}%", text):
        if (percent := float(match[1])) >= 100:
            raise RestartLevelError(f"{text!r} is not below the limit; use a value such as 80%")
        return RestartLevel(percent, is_percent=True) if percent else None
    try:
        amount = parse_quantity(text).value or 0  # None if it overflows
    except QuantityError:
        amount = 0
    if amount < MIB:
        problem = "is neither a size of at least 1Mi nor a percentage"
        raise RestartLevelError(f"{text[:80]!r} {problem}; {_suggest_value(text)}")
    return RestartLevel(amount)


def normalize_level(text: str) -> str:
    """Rewrite a level that is spelled like a size in Compose, such as `500m` or `1.5 GB`.

    Those units are binary, as in Docker. A text that is valid as it is, such as the decimal `500M`,
    keeps its meaning. One that cannot be made valid is returned unchanged.
    """
    match = re.fullmatch(rf"{_NUMBER}\s*(%|b|([kmgt])i?b?)", text.lower())
    if match is None or _is_valid(text):
        return text
    number, suffix, unit = match.groups()
    normalized = number + (f"{unit.upper()}i" if unit else suffix.removesuffix("b"))
    return normalized if _is_valid(normalized) else text


def _is_valid(text: str) -> bool:
    try:
        parse_restart_level(text)
    except RestartLevelError:
        return False
    return True


def _suggest_value(text: str) -> str:
    match = re.fullmatch(rf"{_NUMBER}\s*(%|[mg]?)i?b?", text.strip().lower())
    if match is None or float(match[1]) < (0.01 if match[2] else 1):
        return "use a value such as 500Mi or 80%, or 0% for none"
    number, unit = match.groups()
    if unit:
        return f"did you mean {number}{unit if unit == '%' else unit.upper() + 'i'}?"
    return f"did you mean {number}{'%' if float(number) < 100 else 'Mi'}?"


def describe_stop_signal(signal: str) -> str:
    """Say in a few words why a workload was stopped for this signal."""
    return "above its restartAbove" if signal == RESTART_SIGNAL else f"low {signal}"


def is_stop_forbidden(pod: Pod) -> bool:
    """Whether protection rules out every stop, even a restart.

    The operator can allow a restart with `restartAbove` or `protect: unless-cause`, but cannot lift
    built-in protection.
    """
    allows_restart = pod.restarts_as_cause or has_restart_setting(pod)
    return has_built_in_protection(pod) or (pod.protected and not allows_restart)


def describe_ignored_level(pod: Pod) -> str | None:
    """Explain why the workload's `restartAbove` cannot take effect; None if it can or is unset."""
    if (setting := _find_setting(pod)) is None:
        return None
    if is_critical(pod):
        return "the workload is critical"
    if is_stop_forbidden(pod):
        reason = pod.protected_reason or pod.annotations.get(PROTECTED_ANNOTATION)
        return f"evictd never stops it: {reason or f'managed by {pod.managed_by}'}"

    limit = pod.limits.get(MEMORY)
    if setting.is_percent and not limit:
        return "it has no memory limit; set one, or use a size such as 500Mi"
    if limit and not setting.is_percent and setting.amount >= limit:
        return "that is not below its memory limit; use a value such as 80%"
    return None if pod.stats is None else _describe_overestimate(pod.stats)


def _describe_overestimate(statistics: PodStatistics) -> str | None:
    """Explain why the measured memory may be far above the real usage; None if it is not."""
    if (memory := statistics.memory) is None:
        return None
    if memory.includes_cache:
        return "its usage includes file cache; let evictd read the host's cgroups"
    processes = memory.summed_processes
    if processes is None:
        processes = process_count(statistics)
    if memory.estimated and processes > 1:
        return (
            "its usage is a sum over several processes, which counts shared pages repeatedly; "
            "enable the memory cgroup controller for it, and let evictd read the host's cgroups"
        )
    return None


def has_restart_setting(pod: Pod) -> bool:
    """Whether the workload has a valid `restartAbove`, even one that cannot take effect."""
    return _find_setting(pod) is not None


def has_restart_level(pod: Pod) -> bool:
    """Whether the workload has a `restartAbove` that can take effect."""
    return has_restart_setting(pod) and describe_ignored_level(pod) is None


def measure_memory_use(pod: Pod) -> MemoryUse | None:
    """Return None unless the workload runs, is measured and has a `restartAbove` in effect."""
    setting = _find_setting(pod)
    if setting is None or not is_active(pod) or describe_ignored_level(pod):
        return None
    usage = usage_of(pod, MEMORY_AVAILABLE)
    limit = int(pod.limits.get(MEMORY, 0))
    if usage is None or pod.stats is None or pod.stats.memory is None:
        return None
    usage += huge_pages_bytes(pod)

    swapped = pod.stats.memory.swap_bytes or 0
    swap_limit = pod.stats.swap_limit_bytes
    swap_left = 0 if swap_limit is None else swap_limit - swapped
    # On cgroup v1, swap beyond its allowance counts toward the memory limit.
    charged = usage - swapped + max(0, -swap_left)
    return MemoryUse(
        usage=usage,
        level=int(limit * setting.amount / 100 if setting.is_percent else setting.amount),
        headroom=max(0, limit - charged) if limit else None,
        swap_headroom=max(0, swap_left),
    )


def _find_setting(pod: Pod) -> RestartLevel | None:
    try:
        return parse_restart_level(pod.restart_above) if pod.restart_above else None
    except RestartLevelError:  # only in an observation that no collector published
        return None
