"""Events about stopped workloads, their restores, and the addresses that they get then.

A *restore* starts a workload that evictd has stopped. Its container may then get another IP
address, while a proxy keeps using the old one. A *drain* stops a node's workloads on request. A
class with a `title` is one event, and its other class variables select where that is shown (see
`definition`). An `IfSet` field is omitted while it has its default.
"""

from msgspec import field

from evictd_schemas import AddressChange, PodReference
from evictd_schemas.events.definition import EventData, IfSet, Level, ReportRole, SignalEvent
from evictd_schemas.integrations import NotificationKind

RESTART_SECONDS_MAX = 60.0
"""A victim that evictd restores within this time counts as restarted."""


class StoppedEvent(SignalEvent, frozen=True, kw_only=True):
    """An event about a workload that evictd has stopped, for `signal` or on request."""

    pod: str = ""
    """Its `namespace/name`."""


class Restored(StoppedEvent, frozen=True, kw_only=True):
    """A workload that evictd had stopped runs again."""

    title = "Restored"
    restart_title = "Restarted"
    notification = "restored"
    is_always_news = True
    report_role = ReportRole.OUTCOME
    in_home_assistant = True
    ends_stop = True

    seconds: float = 0
    """The time since its stop."""
    ordered: bool = False
    """evictd itself has started it."""
    address_changes: IfSet[tuple[AddressChange, ...]] = ()
    """The IP addresses that differ from those before its stop."""
    drain: IfSet[str | None] = None
    """The reason of the drain that had stopped it."""

    @property
    def is_restart(self) -> bool:
        return self.ordered and self.signal is not None and self.seconds <= RESTART_SECONDS_MAX


class StillStopped(StoppedEvent, frozen=True, kw_only=True):
    """A workload that evictd stopped has not been restored for a long time."""

    title = "Still stopped"
    severity = Level.WARNING
    in_home_assistant = True

    seconds: float = 0
    """The time since its stop."""
    why: str = ""
    """What blocks its restore, in words."""
    start_error: IfSet[str] = ""
    """Set if a start after a requested stop has failed, which is reported at once."""
    unstartable: IfSet[bool] = False
    """The runtime refuses to start it, so `evictd restore` does not help."""


class Forgotten(StoppedEvent, frozen=True, kw_only=True):
    """The workload will not be restored."""

    title = "Restore canceled"
    report_role = ReportRole.OUTCOME
    ends_stop = True

    by_operator: bool = field(name="wished", default=False)
    """An operator has asked for that. Otherwise the workload was removed."""


class StillDrained(EventData, frozen=True, kw_only=True):
    """After a reboot, a drain still leaves workloads stopped."""

    title = "Still drained"
    severity = Level.WARNING
    notification = "evicted"
    is_always_news = True

    workloads: tuple[str, ...] = ()
    """Their names, as `namespace/name`."""


class AddressChanged(EventData, frozen=True, kw_only=True):
    """A workload has returned with other IP addresses."""

    title = "Address changed"
    severity = Level.WARNING
    notification = "address"
    is_always_news = True

    pod: PodReference | None = None
    """The instance that has the new addresses."""
    address_changes: IfSet[tuple[AddressChange, ...]] = ()
    """One entry for each network on which its address differs."""
    proxies: tuple[str, ...] = ()
    """The workloads whose `reloadCommand` is run for it."""
    stale_proxies: IfSet[tuple[str, ...]] = ()
    """The proxies without one that the responder's status now lists."""
    is_harmless: IfSet[bool] = False
    """No running workload can have cached the former address, so it is not notified."""

    @property
    def notification_kind(self) -> NotificationKind | None:
        return None if self.is_harmless else self.notification

    @property
    def mirrors_problem(self) -> bool:
        return bool(self.stale_proxies)


class ProxyReloaded(EventData, frozen=True, kw_only=True):
    """A proxy's `reloadCommand` has succeeded."""

    title = "Proxy reloaded"

    pod: PodReference | None = None
    """The proxy's instance."""
    recovered: bool = False
    """An earlier run had failed."""


class ProxyReloadFailed(EventData, frozen=True, kw_only=True):
    """A proxy's `reloadCommand` has failed. The open problem of this name is what is notified."""

    title = "Proxy reload failed"
    severity = Level.ERROR

    pod: PodReference | None = None
    """The proxy's instance."""
    problem: str = ""
    """How the command has failed, in words."""
    repeated: bool = False
    """It has failed before, and will be tried again."""
