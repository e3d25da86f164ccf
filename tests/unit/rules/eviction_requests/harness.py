"""Drive `reconcile` for one target on a simulated clock."""

from datetime import UTC, datetime, timedelta
from typing import Any

from msgspec import structs

from evictd.core.compiled_config import ControllerRules
from evictd.core.effects import ControllerEffect, Emit, Tick, WakeAt
from evictd.core.protocol.constants import PRESSURE_REQUESTERS
from evictd.core.time import Now
from evictd.rules.eviction_requests.reconcile import reconcile
from evictd.rules.eviction_requests.state import (
    ControllerInput,
    EvictionsRecovered,
    PodObserved,
    ReceivedRequest,
    RegistrationUpdate,
    ReportUpdate,
    RequestDeleted,
    RequestUpdate,
    TargetState,
)
from evictd.workers.controller.demo import select_responder
from evictd_schemas import (
    DeclaredResponder,
    Eviction,
    EvictionRequest,
    EvictionRequestSpec,
    Moment,
    Pod,
    PodTarget,
    Registration,
    Report,
    ResponderStatus,
    Target,
)
from evictd_schemas.values.decision import Mode

START = datetime(2026, 1, 1, tzinfo=UTC)
UID = "0d9f6a52-3a52-4f0e-9a43-1c8f6f2f2a11"
DRAIN, COPY = "acme.io/drain", "acme.io/copy"
MOVER = "acme.io/mover"
FIRST, SECOND = "pod-1-web", "pod-2-web"
WEB = Pod(
    namespace="shop",
    name="web",
    uid=UID,
    eviction_responders=(
        DeclaredResponder(name=DRAIN, priority=10000),
        DeclaredResponder(name=COPY, priority=5000),
    ),
)


class TargetHarness:
    """One target on a node in `act` mode. Change `wall_seconds` to simulate a clock jump."""

    def __init__(self, pod: Pod | None = WEB) -> None:
        self.state = TargetState()
        self.rules = ControllerRules(
            node="edge",
            mode=Mode.ACT,
            boot_id="first",
            era="first",
            hard_requesters=PRESSURE_REQUESTERS,
        )
        self.boot_seconds = 1000.0
        self.wall_seconds = 0.0
        self.pod = pod
        self.reasons: list[str] = []
        self.messages: dict[str, str] = {}
        """The message of the latest event with each reason."""
        self._wake_at: float | None = None

    def time(self, seconds: float = 0) -> datetime:
        """Return the wall clock time `seconds` from now."""
        return START + timedelta(seconds=self.boot_seconds + self.wall_seconds + seconds)

    def feed(self, update: ControllerInput) -> tuple[ControllerEffect, ...]:
        now = Now(boot_seconds=self.boot_seconds, utc=self.time())
        self.state, effects = reconcile(
            self.rules, self.state, update, now, select_responder(self.rules)
        )
        self._wake_at = None
        for effect in effects:
            if isinstance(effect, WakeAt):
                self._wake_at = effect.boot_seconds
            elif isinstance(effect, Emit):
                self.reasons.append(effect.event.data["reason"])
                self.messages[self.reasons[-1]] = effect.event.data["message"]
        return effects

    def advance(self, seconds: float) -> None:
        """Advance the clock, firing every timer that becomes due."""
        end = self.boot_seconds + seconds
        while self._wake_at is not None and self._wake_at <= end:
            self.boot_seconds = self._wake_at
            self.feed(Tick())
        self.boot_seconds = end

    def configure(self, **rules: Any) -> None:
        """Change the controller's settings and reconcile."""
        self.rules = structs.replace(self.rules, **rules)
        self.feed(Tick())

    def reboot(self) -> None:
        """Reset the boot clock while the wall clock continues."""
        self.wall_seconds += self.boot_seconds - 50
        self.boot_seconds = 50.0
        self.configure(boot_id="second", era="second")

    def request(
        self, name: str = "move", requester: str = MOVER, *, observed: bool = True, **spec: Any
    ) -> None:
        fields = {"intent": "Eviction", "requester": requester, **spec}
        target = Target(pod=PodTarget(name="web", uid=UID))
        request = EvictionRequest(spec=EvictionRequestSpec(target=target, **fields))
        self.feed(
            RequestUpdate(
                requester=requester,
                namespace="shop",
                name=name,
                request=request,
                observed=self._observation(live=False) if observed else None,
            )
        )

    def withdraw(self, name: str = "move", requester: str = MOVER) -> None:
        self.feed(RequestDeleted(requester=requester, namespace="shop", name=name))

    def observe(self, pod: Pod | None) -> None:
        """Deliver a live, complete observation with this pod under the target's name."""
        self.pod = pod
        self.feed(self._observation(live=True))

    def report(self, responder: str = DRAIN, name: str = FIRST, **report: Any) -> None:
        uid = self.eviction(name).metadata.uid
        message = Report(eviction_uid=uid, **report)
        self.feed(ReportUpdate(namespace="shop", name=name, responder=responder, report=message))

    def register(self, responder: str, status: str | None, **registration: Any) -> None:
        message = None if status is None else Registration(status=status, **registration)
        self.feed(RegistrationUpdate(responder=responder, registration=message))

    def lose_journal(self, *, observed: bool = True, **rules: Any) -> None:
        """Discard the state and recover it from what the controller had published."""
        requests = tuple(self._as_retained(tracked) for tracked in self.state.requests)
        recovered = EvictionsRecovered(
            evictions=self.state.evictions,
            requests=requests,
            observed=self._observation(live=False) if observed else None,
        )
        self.state = TargetState()
        self.rules = structs.replace(self.rules, **rules)
        self.feed(recovered)

    def eviction(self, name: str = FIRST) -> Eviction:
        matching = [item for item in self.state.evictions if item.metadata.name == name]
        assert matching, f"no {name}"
        return matching[0]

    def states(self, name: str = FIRST) -> tuple[str, ...]:
        """Return the responder states in chain order: drain, copy, built-in."""
        return tuple(item.state for item in self.eviction(name).status.target_responders)

    def entry(self, responder: str = DRAIN, name: str = FIRST) -> ResponderStatus:
        entries = self.eviction(name).status.responders
        return next(item for item in entries if item.name == responder)

    def eviction_result(self, name: str = FIRST) -> tuple[str, str]:
        """Return the reason and message of the Eviction's Failed condition."""
        failed = self.eviction(name).status.conditions[0]
        return failed.reason, failed.message

    def request_result(self, name: str = "move") -> tuple[str, str]:
        """Return the reason and message of the request's Failed condition."""
        tracked = next(item for item in self.state.requests if item.topic_levels[2] == name)
        failed = tracked.status.conditions[0]
        return failed.reason, failed.message

    def _observation(self, *, live: bool) -> PodObserved:
        moment = Moment(
            time=self.time(), boot_id=self.rules.boot_id, uptime_seconds=self.boot_seconds
        )
        return PodObserved(pod=self.pod, moment=moment, live=live, complete=True)

    def _as_retained(self, tracked: ReceivedRequest) -> RequestUpdate:
        requester, namespace, name = tracked.topic_levels
        return RequestUpdate(
            requester=requester,
            namespace=namespace,
            name=name,
            request=EvictionRequest(spec=tracked.request.spec),
            status=tracked.status,
        )
