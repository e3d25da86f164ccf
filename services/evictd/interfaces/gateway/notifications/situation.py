"""The queries that check a queued notification against the nodes' present state.

A message may be sent long after its event, and must not say what is no longer true. A `stopped`
argument maps the names of workloads to the UIDs of their stopped instances.
"""

from datetime import datetime
from typing import Protocol

from evictd.interfaces.problems import Problem


class Situation(Protocol):
    """The present state of the nodes. What is unknown counts as unchanged."""

    @property
    def now(self) -> datetime:
        """The time, in the zone in which messages give it."""

    def is_known(self, node: str) -> bool:
        """Whether the node has been sampled since the gateway's start."""

    def is_running_again(self, node: str, stopped: dict[str, str]) -> bool:
        """Whether each of the workloads runs, with another UID than the given one."""

    def is_unready(self, node: str, name: str) -> bool:
        """Whether a workload that evictd has started is not ready yet, or has exited again."""

    def explain_wait(self, node: str, stopped: dict[str, str]) -> str:
        """Say which operator's action keeps one of these instances stopped; empty if none does."""

    def has_pressure_ended(self, node: str, signal: str) -> bool:
        """Whether the signal has a threshold, and none for its resource is met."""

    def find_alarm(self, node: str, topic: str) -> Problem | None:
        """Return the problem that has been notified for a topic, or None once its end has been.

        A topic is what a notification concerns, such as a workload.
        """


def format_time(time: datetime, now: datetime) -> str:
    """Give a time in the zone of `now`, with its date if that is not obvious."""
    local = time.astimezone(now.tzinfo)
    is_near = abs((time - now).total_seconds()) < 12 * 3_600
    return f"{local:%H:%M %Z}" if is_near else f"{local:%Y-%m-%d %H:%M %Z}"
