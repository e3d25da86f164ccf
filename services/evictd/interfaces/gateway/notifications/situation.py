"""What holds on the nodes now, so that a message does not say what is no longer true."""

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
        """Return the urgent problem of a topic, from its notice until its all-clear."""


def format_time(time: datetime, now: datetime) -> str:
    """Give a time in the zone of `now`, with its date if that is not obvious."""
    local = time.astimezone(now.tzinfo)
    is_near = abs((time - now).total_seconds()) < 12 * 3_600
    return f"{local:%H:%M %Z}" if is_near else f"{local:%Y-%m-%d %H:%M %Z}"
