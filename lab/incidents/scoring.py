"""Score a policy's stops by rerunning the incident with other sets of workloads stopped.

Nothing here depends on evictd. "Restored" counts workloads, "healthy stop" counts stops, and the
other terms count incidents.

- Exhausted: memory, PIDs or disk space reach zero, or a memory shortage stalls the host more than
  half of the time for 60 s.
- Healthy: the host is never exhausted if nothing is stopped. This includes spikes that fit.
- Relievable: the host is not healthy, and is never exhausted if all candidates are stopped.
- Relieved: the incident is relievable, and the host was never exhausted under the policy.
- Avoidable: the host is healthy, or a victim neither caused the incident nor was required for the
  victims together to end it.
- Needless: an avoidable stop that also postponed exhaustion by less than 60 s, given the earlier
  victims. The two differ because a policy cannot know when growth will end, and because priorities
  ask for some workloads to yield.
- Healthy stop: any stop of a workload that has no part in the incident's growth. It is *blamed* if
  the policy named that workload as the cause.
- Protected loss: a host with a protected workload was exhausted. The model does not say what the
  kernel then kills, so it assumes the worst.
- Restored: a victim runs again within two hours after the cause is gone. Stops for disk pressure
  are not counted.
- Lower priority, by the rule: the first victim has a lower priority than the leaker, or that is
  protected. If the leaker is a candidate, the victim also holds its growth above its earlier peak,
  and 60 s more of it. In a boot storm, the victim has the lowest priority.
- Warned: a leak needs over 12 hours to its first hard threshold or eviction, and `LeakSuspected`
  names the leaker at least an hour before that.
- False warning: `LeakSuspected` names a consumer in which no incident's growth has begun.
"""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import StrEnum
from math import inf

from lab.incidents.generator import SYSTEM, Incident
from lab.incidents.host import Host
from lab.incidents.notifications import Delivery
from lab.incidents.patterns import DAY, HOUR

USEFUL_DELAY_SECONDS = 60.0
"""A stop that postpones exhaustion by this long is useful even if it does not prevent it."""
YIELD_HORIZON_SECONDS = 60.0
"""A lower priority goes before a leaker if it frees the growth and this much more of it."""
SLOW_LEAK_SECONDS = 12 * HOUR
NOTICE_SECONDS = HOUR
NOTIFICATIONS_MAX = 3
BLAMED_STOPS_MAX = 3


@dataclass
class Outcome:
    """What a policy did besides stopping workloads.

    - `restorable`: the victims that it is to restore automatically.
    - `blamed`: how often it stopped each workload as the cause.
    - `warnings`: the time and workload of each leak warning.
    - `breached_at`: when it first found a hard threshold met, from the onset on.
    - `notifications`: the title and body of each message to the operator.
    """

    restorable: set[str] = field(default_factory=set)
    blamed: Counter[str] = field(default_factory=Counter)
    warnings: list[tuple[float, str]] = field(default_factory=list)
    breached_at: float = inf
    notifications: list[Delivery] = field(default_factory=list)


class FirstVictim(StrEnum):
    """How the first victim relates to the leaker."""

    LEAKER = "The leaker"
    YIELDING = "Lower priority, by the rule"
    OTHER = "Another workload"
    NONE = "None"


@dataclass(frozen=True, kw_only=True)
class Score:
    """The outcome of one incident under one policy. The module docstring defines the terms."""

    incident: Incident
    healthy: bool
    relievable: bool
    exhausted: bool
    victims: list[str]
    needless: list[str]
    avoidable: list[str]
    restorable: list[str]
    unrestored: list[str]
    first_victim: FirstVictim | None
    """None unless a leak or a boot storm would exhaust the host."""
    warned: bool | None
    """Whether a slow leak was reported in time. None for any other incident."""
    false_warnings: list[str]
    healthy_days: float
    notifications: int
    healthy_stops: Counter[str]
    blamed_stops: Counter[str]
    healthy_stopped_seconds: float

    @property
    def has_protected_loss(self) -> bool:
        return self.exhausted and any(item.is_protected for item in self.incident.consumers)

    @property
    def misses(self) -> list[str]:
        """Describe each way in which the outcome counts against the policy."""
        is_evictable = self.incident.cause != "exempt-leak"
        wrong = (FirstVictim.OTHER, FirstVictim.NONE) if is_evictable else (FirstVictim.OTHER,)
        return [
            *(["wrong first victim"] if self.first_victim in wrong else []),
            *(["no warning in time"] if self.warned is False else []),
            *(f"false warning about {name}" for name in self.false_warnings),
            *(["not relieved"] if self.relievable and self.exhausted else []),
            *(["eviction on a healthy host"] if self.healthy and self.victims else []),
            *(f"{name} stopped needlessly" for name in self.needless),
            *(
                f"the healthy {name} stopped {count} times as the cause"
                for name, count in self.blamed_stops.items()
                if count > BLAMED_STOPS_MAX
            ),
            *(f"{name} not restored" for name in self.unrestored),
            *([f"{self.notifications} notifications"] * (self.notifications > NOTIFICATIONS_MAX)),
        ]


class GroundTruth:
    """Answers what would have happened in an incident without any policy."""

    def __init__(self, incident: Incident) -> None:
        self._incident = incident
        self._times: dict[frozenset[str], float] = {}

    def exhaustion_time(self, stopped: Iterable[str]) -> float:
        """Return when the host is exhausted if these workloads never run; infinity for never."""
        names = frozenset(stopped)
        if names not in self._times:
            host = Host(self._incident)
            for name in names:
                host.omit(name)
            while host.has_cause and host.exhausted_at == inf:
                host.advance(host.seconds + host.pace_seconds)
            self._times[names] = host.exhausted_at
        return self._times[names]

    def survives(self, stopped: Iterable[str]) -> bool:
        return self.exhaustion_time(stopped) == inf

    def score(self, host: Host, outcome: Outcome) -> Score:
        """Score a finished run."""
        victims = list(dict.fromkeys(stop.name for stop in host.stops))
        healthy = self.survives(())
        avoidable = [name for name in victims if healthy or not self._is_needed(name, victims)]
        expected = sorted(outcome.restorable)
        healthy_until = {
            consumer.name: consumer.growth.start if consumer.growth else host.seconds
            for consumer in self._incident.consumers
        }
        workloads = healthy_until.keys() - {SYSTEM}
        bystanders = [item.name for item in self._incident.candidates if item.growth is None]
        return Score(
            incident=self._incident,
            healthy=healthy,
            relievable=not healthy and self.survives(c.name for c in self._incident.candidates),
            exhausted=host.exhausted_at < inf,
            victims=victims,
            needless=[name for name in avoidable if not self._buys_time(name, victims)],
            avoidable=avoidable,
            restorable=expected,
            unrestored=[name for name in expected if host.usages[name].stopped_at is not None],
            first_victim=None if healthy else _classify_first_victim(host),
            warned=_was_warned(host, outcome),
            false_warnings=[name for at, name in outcome.warnings if at <= healthy_until[name]],
            notifications=len(outcome.notifications),
            healthy_days=sum(healthy_until[name] for name in workloads) / DAY,
            healthy_stops=Counter(stop.name for stop in host.stops if stop.name in bystanders),
            blamed_stops=Counter({name: outcome.blamed[name] for name in bystanders}),
            healthy_stopped_seconds=sum(host.usages[name].stopped_seconds for name in bystanders),
        )

    def _is_needed(self, name: str, victims: list[str]) -> bool:
        """Whether a victim caused the incident, or the victims suffice only together with it."""
        if any(c.growth for c in self._incident.candidates if c.name == name):
            return True
        return self.survives(victims) and not self.survives(set(victims) - {name})

    def _buys_time(self, name: str, victims: list[str]) -> bool:
        earlier = victims[: victims.index(name)]
        if self.survives(earlier):
            return False
        delay = self.exhaustion_time([*earlier, name]) - self.exhaustion_time(earlier)
        return delay >= USEFUL_DELAY_SECONDS


def _classify_first_victim(host: Host) -> FirstVictim | None:
    """Apply the rules of docs/operating/choosing-the-victim.md to the model's true usage."""
    leaker = host.incident.leaker
    if leaker is None and host.incident.cause != "boot-storm":
        return None
    if not host.stops:
        return FirstVictim.NONE
    stop = host.stops[0]
    if leaker is None or leaker.growth is None:
        lowest = min(consumer.priority for consumer in host.incident.candidates)
        is_lowest = host.usages[stop.name].consumer.priority == lowest
        return FirstVictim.YIELDING if is_lowest else FirstVictim.OTHER
    if stop.name == leaker.name:
        return FirstVictim.LEAKER
    growth = stop.memory[leaker.name] - host.usages[leaker.name].earlier_peak
    needed = growth + leaker.growth.mean_rate * YIELD_HORIZON_SECONDS if leaker.evictable else 0
    is_lower = leaker.is_protected or host.usages[stop.name].consumer.priority < leaker.priority
    is_yielding = is_lower and stop.memory[stop.name] >= needed
    return FirstVictim.YIELDING if is_yielding else FirstVictim.OTHER


def _was_warned(host: Host, outcome: Outcome) -> bool | None:
    """Whether a slow leak was named an hour before the first hard threshold, stop or exhaustion."""
    leaker, onset = host.incident.leaker, host.incident.onset
    due = min(outcome.breached_at, host.exhausted_at, *(stop.seconds for stop in host.stops))
    if leaker is None or not SLOW_LEAK_SECONDS < due - onset < inf:
        return None
    return any(
        name == leaker.name and onset < at <= due - NOTICE_SECONDS for at, name in outcome.warnings
    )
