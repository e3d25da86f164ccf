"""How each kind of urgent problem is notified. Routine problems are left to their events.

A problem is *urgent* if it needs an operator. Its notification is an *alarm*, and the one that says
that it has ended is the *all-clear*. A *topic* (not an MQTT topic) is what an alarm concerns, such
as one workload. Problems with the same topic share one all-clear.
"""

from typing import NamedTuple

from evictd.interfaces.problems import Code
from evictd_schemas.integrations import NotificationKind


class Topic(NamedTuple):
    """A group of problems that end together. `resolution` is the title of their all-clear.

    In `key` and `resolution`, `{}` stands for the problem's subject. The notices of related events
    use the same key, so that they can share a message with the alarm.
    """

    key: str
    resolution: str


WORKLOAD = Topic("{}", "{} is running again")
LIMIT = Topic("limit of {}", "{} is no longer stuck")
PROXY = Topic("reload of {}", "{} no longer needs a reload")
DRAIN = Topic("drain", "host is back from a drain")
RESOURCE = Topic("lack of {}", "no longer running out of {}")
FORECAST = Topic("forecast of {}", "")
"""A forecast has no all-clear: nothing has broken, and growth that ends may only have paused."""
CANDIDATES = Topic("candidates", "evictd no longer lacks a service to stop")
STORE = Topic("protection of {}", "{} is no longer exposed")
PROTECTION = Topic("protection", "protection works again")
WORKER = Topic("worker {}", "the {} works again")
BRIDGE = Topic("bridge", "the bridge is connected again")
DELIVERY = Topic("delivery to {}", "deliveries to {} no longer fail")

RESTART_SECONDS = 20.0
"""Longer than a restart of a worker, the broker or the engine, which thus causes no alarm."""


class Rule(NamedTuple):
    """A problem is sent once it has been urgent for `delay_seconds`.

    `kind` must be enabled in `notifications.events`, and so must `resolution_kind` for the
    all-clear.
    """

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
    # An event usually reports these with more detail. The delay lets it replace the alarm.
    Code.STOPPED: Rule("evicted", WORKLOAD, 4),
    Code.DISK_FILLING: Rule("disk", FORECAST, 4),
    Code.DRAINED: Rule("evicted", DRAIN, 60),
    # These are never urgent, but they delay the all-clear.
    Code.PRESSURE: Rule("unrelieved", RESOURCE),
    Code.STARTING: Rule("evicted", WORKLOAD),
}


def find_topic(code: Code, subject: str) -> str:
    return RULES[code].topic.key.format(subject)
