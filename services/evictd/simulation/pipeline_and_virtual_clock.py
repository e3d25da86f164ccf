"""The building blocks of a simulation: pods, a virtual clock and the decision pipeline.

The pipeline connects the production evaluator and evictor through JSON-encoded messages, without a
bus. The caller supplies the time and receives each effect synchronously, in order.
"""

from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, TypeVar
from uuid import UUID, uuid5

import msgspec

from evictd.core.compiled_config import Rules
from evictd.core.effects import BusEffect, Publish, Tick
from evictd.core.name_and_threshold_formatting import qualified_name
from evictd.core.observations import merge_observation, sequence_of
from evictd.core.time import Now
from evictd.evaluator.state import EvaluatorInput, EvaluatorState, ObservationUpdate, ReclaimUpdate
from evictd.evaluator.step import evaluate
from evictd.evictor.inputs import EvictorInput, PressureUpdate
from evictd.evictor.state import EvictorState
from evictd.evictor.step import decide
from evictd.runtimes.settings import SettingsFor, apply_settings
from evictd.simulation.scenario import PodEntry, PodForm
from evictd_schemas import Moment, Observation, OrderStatus, Pod, PodReference, Pressure
from evictd_schemas.topics import Role

UID_NAMESPACE = UUID("3f6f5f0a-6c1f-5d1e-8f0b-b5a2a3c0d917")
"""Namespace for deterministic pod UIDs, so that a scenario gives the same output on every run."""
SHORT_FORMS = ("uses", "asks", "stopSeconds", "stopFails")
MERGED_KEYS = ("uses", "asks", "requests", "limits", "labels", "annotations")
"""Pod keys whose mappings are merged on update instead of replaced."""

Name = tuple[str, str]

M = TypeVar("M")
EffectHandler = Callable[[Role, BusEffect, Now], None]
"""Handles one effect. It may feed input back into the same pipeline before returning."""
EPOCH = 1
"""The publisher epoch is constant because the simulated workers never restart."""
START = datetime(2026, 1, 1, tzinfo=UTC)
BOOT_SECONDS = 1000.0
"""The simulated host's uptime at the start of a scenario."""


class PodRegistry:
    """The running pods of a scenario, in order of creation."""

    def __init__(self, settings_for: SettingsFor) -> None:
        self.entries: dict[Name, PodEntry] = {}
        self._settings_for = settings_for
        self._instances: dict[Name, int] = {}
        self._stopped: dict[Name, PodEntry] = {}
        """The last entry of each stopped pod, kept for restoring it."""

    def upsert(self, entry: PodEntry) -> None:
        """Add a pod, or merge the entry's fields into the existing pod with that name.

        A stopped pod starts again as a new instance with its previous settings.
        """
        name = _name(entry)
        existing = self.entries.get(name)
        if existing is None:
            self._instances[name] = self._instances.get(name, 0) + 1
            existing = self._stopped.pop(name, {})
            existing.pop("uid", None)
        changed = {
            key: {**existing.get(key, {}), **value} if key in MERGED_KEYS and value else value
            for key, value in entry.items()
        }
        self.entries[name] = {**existing, **changed}

    def replace(self, entries: tuple[PodEntry, ...]) -> None:
        """Add or update the listed pods and remove all others."""
        listed = {_name(entry) for entry in entries}
        self.entries = {name: existing for name, existing in self.entries.items() if name in listed}
        for entry in entries:
            self.upsert(entry)

    def find(self, text: str) -> Name | None:
        """Find a pod by `namespace/name` or `name`."""
        for name in self.entries:
            if text in ("/".join(name), name[1]):
                return name
        return None

    def stop(self, pod: PodReference) -> bool:
        """Stop the pod instance. Return False if it was no longer running."""
        name = (pod.namespace, pod.name)
        if name not in self.entries or self.pod(name).uid != pod.uid:
            return False
        self._stopped[name] = self.entries.pop(name)
        return True

    def restore(self, pod: PodReference) -> bool:
        """Restart a stopped pod with a new UID. Return False if it is not currently stopped."""
        name = (pod.namespace, pod.name)
        if name not in self._stopped or name in self.entries:
            return False
        self.upsert({"namespace": pod.namespace, "name": pod.name})
        return True

    def find_pod(self, pod: PodReference) -> Pod | None:
        """Return the running pod with this name and UID, or None."""
        name = (pod.namespace, pod.name)
        current = self.pod(name) if name in self.entries else None
        return None if current is None or current.uid != pod.uid else current

    def form(self, pod: PodReference) -> PodForm | None:
        """Return the pod's scenario definition, including shorthand fields; None if not running."""
        entry = self.entries.get((pod.namespace, pod.name))
        return None if entry is None else msgspec.convert(entry, PodForm)

    def pods(self) -> tuple[Pod, ...]:
        """Return all running pods in Observation format."""
        return tuple(self.pod(name) for name in self.entries)

    def pod(self, name: Name) -> Pod:
        """Return a running pod with its configured workload settings applied."""
        pod = build_pod(self.entries[name], self._instances[name])
        return apply_settings(pod, self._settings_for(pod.namespace, pod.name))


def _name(entry: PodEntry) -> Name:
    return entry.get("namespace", "default"), entry["name"]


def build_pod(entry: PodEntry, instance: int = 1) -> Pod:
    """Convert a scenario entry to a Pod, deriving a missing UID from its name and
    instance number.
    """
    values: dict[str, Any] = {key: value for key, value in entry.items() if key not in SHORT_FORMS}
    values.setdefault("namespace", "default")
    if not values.get("uid"):
        values["uid"] = str(
            uuid5(UID_NAMESPACE, f"{values['namespace']}/{values['name']}/{instance}")
        )
    if (uses := entry.get("uses")) is not None:
        values["stats"] = _build_statistics(values["name"], uses) if uses else None
    if (asks := entry.get("asks")) is not None:
        values["requests"] = {**asks, **values.get("requests", {})}
    return msgspec.convert(values, Pod)


def display_name(pod: Pod | PodReference) -> str:
    """Return `namespace/name`, or only the name in the default namespace."""
    return pod.name if pod.namespace == "default" else qualified_name(pod)


def _build_statistics(name: str, uses: dict[str, Any]) -> dict[str, Any]:
    """Convert the `uses` shorthand to kubelet Summary API statistics."""
    layer, logs, inodes = (uses.get(key) for key in ("layer", "logs", "inodes"))
    statistics: dict[str, Any] = {
        "memory": _omit_none(
            workingSetBytes=uses.get("memory"),
            rssBytes=uses.get("anonymous"),
            shmemBytes=uses.get("shared"),
            swapBytes=uses.get("swap"),
        )
    }
    if "processes" in uses:
        statistics["process_stats"] = {"process_count": uses["processes"]}
    if layer is not None or logs is not None or inodes is not None:
        root = _omit_none(usedBytes=layer, inodesUsed=inodes)
        statistics["containers"] = [
            {"name": name, "rootfs": root, "logs": _omit_none(usedBytes=logs)}
        ]
        total = (layer or 0) + (logs or 0)
        statistics["ephemeral-storage"] = _omit_none(usedBytes=total, inodesUsed=inodes)
    return statistics


def _omit_none(**fields: Any) -> dict[str, Any]:
    return {key: value for key, value in fields.items() if value is not None}


class DecisionPipeline:
    """Runs one simulated node's threshold evaluation and eviction decisions without a broker.

    `view` is the merged observation so far, and `pressure` the last published Pressure message.
    """

    def __init__(self, rules: Rules, perform: EffectHandler) -> None:
        self.rules = rules
        self.evaluator_state, self.evictor_state = EvaluatorState(), EvictorState()
        self.view: Observation | None = None
        self.pressure: Pressure | None = None
        self._perform = perform
        self._rev = 0

    def observe(self, observation: Observation, now: Now) -> None:
        """Check a simulated host sample against the thresholds, then decide whether to evict."""
        received = round_trip(observation)
        self.view = merge_observation(self.view, received)
        self.evaluate(ObservationUpdate(observation=received), now)

    def apply_order_status(self, status: OrderStatus, now: Now) -> None:
        """Report the result of a simulated action, such as a disk cleanup, to the threshold
        evaluator.
        """
        self.evaluate(ReclaimUpdate(status=round_trip(status)), now)

    def evaluate(self, update: EvaluatorInput, now: Now) -> None:
        """Feed one input to the threshold evaluator, and pass any pressure update to the
        evictor.
        """
        self.evaluator_state, effects = evaluate(self.rules, self.evaluator_state, update, now)
        for effect in effects:
            if isinstance(effect, Publish) and isinstance(effect.message, Pressure):
                self._publish_pressure(effect.topic, effect.message, now)
            else:
                self._perform(Role.EVALUATOR, effect, now)

    def decide(self, update: EvictorInput | Tick, now: Now) -> None:
        """Feed one input to the eviction logic, and dispatch the messages and timers it
        produces.
        """
        self.evictor_state, effects = decide(self.rules, self.evictor_state, update, now)
        for effect in effects:
            self._perform(Role.EVICTOR, effect, now)

    def _publish_pressure(self, topic: str, pressure: Pressure, now: Now) -> None:
        """Publish the node's pressure with the next revision number, then decide whether to evict.

        The decision is skipped if the latest host observation is older than the pressure update.
        """
        self._rev += 1
        self.pressure = round_trip(msgspec.structs.replace(pressure, epoch=EPOCH, rev=self._rev))
        self._perform(Role.EVALUATOR, Publish(topic=topic, message=self.pressure), now)
        if self.view is not None and sequence_of(self.view) >= self.pressure.sequence:
            self.decide(PressureUpdate(pressure=self.pressure, observation=self.view), now)


def round_trip(message: M) -> M:
    """Encode and decode a message as JSON, as sending it over the bus would."""
    return msgspec.json.decode(msgspec.json.encode(message), type=type(message))


@dataclass
class VirtualTime:
    """Seconds since the start of a scenario, with simulated wall clock changes and reboots."""

    seconds: float = 0.0
    _wall_seconds: float = 0.0
    _boots: int = 1
    _booted_at_seconds: float = -BOOT_SECONDS

    @property
    def now(self) -> Now:
        """The current time on the workers' clock, which simulated reboots do not reset."""
        utc = START + timedelta(seconds=self.seconds + self._wall_seconds)
        return Now(boot_seconds=BOOT_SECONDS + self.seconds, utc=utc)

    @property
    def moment(self) -> Moment:
        """The current time, boot ID and uptime, as reported in observations."""
        return Moment(
            time=self.now.utc,
            boot_id=f"boot-{self._boots}",
            uptime_seconds=self.seconds - self._booted_at_seconds,
        )

    def advance(self, seconds: float) -> None:
        """Advance to `seconds` since the start, unless that time has already passed."""
        self.seconds = max(self.seconds, seconds)

    def set_wall_clock(self, forward_seconds: float) -> None:
        """Shift the wall clock without affecting elapsed time."""
        self._wall_seconds += forward_seconds

    def reboot(self) -> None:
        """Change the boot ID and reset the uptime."""
        self._boots += 1
        self._booted_at_seconds = self.seconds

    @staticmethod
    def seconds_of(boot_seconds: float) -> float:
        """Convert the workers' boot clock time to seconds since the start of the scenario."""
        return boot_seconds - BOOT_SECONDS
