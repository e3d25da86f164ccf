"""How each kind of urgent problem is notified. Routine problems are left to their events."""

from typing import NamedTuple

from evictd.interfaces.problems import Code
from evictd_schemas.integrations import NotificationKind


class Topic(NamedTuple):
    """Problems that end together. In the `key` and the `resolution` title, `{}` is the subject.

    The key is also the topic of the related events, so that they can share a message.
    """

    key: str
    resolution: str


WORKLOAD = Topic("{}", "{} is running again")
LIMIT = Topic("limit of {}", "{} is no longer stuck")
PROXY = Topic("reload of {}", "{} no longer needs a reload")
DRAIN = Topic("drain", "host is back from a drain")
RESOURCE = Topic("lack of {}", "no longer running out of {}")
FORECAST = Topic("forecast of {}", "")
"""It has no all-clear, since nothing has broken, and a growth that ends may only have paused."""
CANDIDATES = Topic("candidates", "evictd no longer lacks a service to stop")
STORE = Topic("protection of {}", "{} is no longer exposed")
PROTECTION = Topic("protection", "protection works again")
WORKER = Topic("worker {}", "the {} works again")
BRIDGE = Topic("bridge", "the bridge is connected again")
DELIVERY = Topic("delivery to {}", "deliveries to {} no longer fail")

RESTART_SECONDS = 20.0
"""Restarting a worker, the broker or the engine takes less, and so notifies no one."""


class Rule(NamedTuple):
    """A problem is sent once it has been urgent for `delay_seconds`, if its `kind` is wanted."""

    kind: NotificationKind
    topic: Topic
    delay_seconds: float = 0

    @property
    def resolution_kind(self) -> NotificationKind:
        return "restored" if self.topic in (WORKLOAD, PROXY, DRAIN) else self.kind


RULES = {
    Code.START_FAILED: Rule("unrelieved", WORKLOAD),
    Code.CRASH_LOOP: Rule("unrelieved", WORKLOAD),
    Code.KILLED: Rule("oomKill", WORKLOAD),
    Code.REMOVED: Rule("evicted", WORKLOAD),
    Code.STUCK: Rule("unrelieved", LIMIT),
    Code.STALE_PROXY: Rule("address", PROXY),
    Code.RELOAD_FAILED: Rule("degraded", PROXY),
    Code.UNRELIEVED: Rule("unrelieved", RESOURCE),
    Code.DISK_FULL: Rule("unrelieved", RESOURCE),
    Code.NO_CANDIDATES: Rule("degraded", CANDIDATES),
    Code.EXPOSED_STORE: Rule("degraded", STORE),
    Code.NOTIFICATIONS_FAILING: Rule("degraded", DELIVERY),
    Code.SILENT: Rule("degraded", PROTECTION, RESTART_SECONDS),
    Code.WORKER_FAULT: Rule("degraded", PROTECTION, RESTART_SECONDS),
    Code.WORKER_OFFLINE: Rule("degraded", WORKER, RESTART_SECONDS),
    Code.GATEWAY_FAULT: Rule("degraded", WORKER, RESTART_SECONDS),
    Code.BRIDGE_DOWN: Rule("degraded", BRIDGE, RESTART_SECONDS),
    # These wait for the event that usually announces them, and that knows more about the cause.
    Code.STOPPED: Rule("evicted", WORKLOAD, 4),
    Code.DISK_FILLING: Rule("disk", FORECAST, 4),
    Code.DRAINED: Rule("evicted", DRAIN, 60),
    # These are never urgent, but they delay the all-clear.
    Code.PRESSURE: Rule("unrelieved", RESOURCE),
    Code.STARTING: Rule("evicted", WORKLOAD),
}


def find_topic(code: Code, subject: str) -> str:
    return RULES[code].topic.key.format(subject)
