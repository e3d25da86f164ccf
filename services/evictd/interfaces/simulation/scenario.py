"""The scenario file format, its parsed form, and conversions from the kubelet's Summary API.

The `*Form` structs describe the file. `loader` turns them into a `Scenario`, which `runner` runs.
Pods and signal values persist until a later step changes them.
"""

from collections.abc import Iterator, Mapping
from datetime import datetime, timedelta
from typing import Any

import msgspec
from msgspec import Struct, field

from evictd.config import ConfigProblem, SourceLocation
from evictd.core.compiled_config import Rules
from evictd.core.signals.kubelet_summary import NodeSummary, Summary, notifier_usage_bytes, readings
from evictd.core.signals.names import ALLOCATABLE_MEMORY_AVAILABLE, MEMORY_AVAILABLE
from evictd.core.signals.thresholds import ThresholdComparator
from evictd.runtimes.settings import SettingsFor
from evictd_schemas import (
    Layout,
    Number,
    OperatorCommand,
    Pod,
    PodStatistics,
    Resources,
    SignalReading,
)
from evictd_schemas.common import Timestamp
from evictd_schemas.section import Section

DEFAULT_NODE = "simulated"
"""The node name used if neither the scenario nor its configuration sets one."""
STEPS_MAX = 100_000
"""Step limit per scenario, including repetitions: enough for a day at one step per second."""
type PodEntry = dict[str, Any]
"""The explicitly set keys of a `PodForm`. Later entries override earlier ones."""

MEMORY_SIGNALS = (MEMORY_AVAILABLE, ALLOCATABLE_MEMORY_AVAILABLE)


class SignalForm(Section, frozen=True, kw_only=True):
    """A signal's value in a scenario file.

    A scalar is shorthand for `available`: `1Gi`, `1Gi of 4Gi` or, if the capacity is known, `25%`.
    """

    available: str
    capacity: str | None = None
    """Defaults to the scenario's `capacities` entry, or to 100 for a PSI signal."""
    views: dict[str, str] = field(default_factory=dict)
    age: Number = 0
    """The reading's age in seconds at the time of the observation, to simulate a lagging source."""
    time: Timestamp | None = None
    """A fixed sample time, to repeat the same reading in several observations."""


class UsesForm(Section, frozen=True, kw_only=True):
    """A pod's resource usage. A scalar sets `memory`; an empty mapping means no statistics."""

    memory: Number | None = None
    anonymous: Number | None = None
    shared: Number | None = None
    swap: Number | None = None
    starved: float | None = None
    """The percentage of time for which it is starved. This sets `psi.workload.starved`."""
    processes: int | None = None
    layer: Number | None = None
    """The size of the pod's writable layer in bytes."""
    logs: Number | None = None
    inodes: int | None = None


class PodForm(
    Pod,
    frozen=True,
    kw_only=True,
    rename="camel",
    omit_defaults=True,
    forbid_unknown_fields=True,
):
    """A pod in a scenario file: an Observation's Pod with additional shorthand fields.

    A step lists only the fields that change. Listing a new or stopped pod starts a new instance.
    """

    namespace: str = "default"
    uid: str = ""
    """Defaults to a UID derived from the pod's name and instance number."""
    uses: UsesForm | None = None
    asks: Resources | None = None
    """`asks: 1Gi` is short for `requests: {memory: 1Gi}`."""
    stop_seconds: float = 0
    """Time that the pod takes to exit. It is killed earlier if its grace period expires."""
    stop_fails: bool = False
    """If true, the pod survives every attempt to stop it."""


class PodKey(Section, frozen=True, kw_only=True):
    """The `podRef` that identifies a pod in a kubelet Summary."""

    namespace: str = "default"
    name: str
    uid: str = ""


class SummaryPod(PodStatistics, frozen=True, kw_only=True, rename="camel"):
    """One pod's statistics in a kubelet Summary."""

    pod_ref: PodKey


class SummaryForm(Struct, frozen=True, kw_only=True, rename="camel"):
    """A kubelet Summary API response. Unknown fields are ignored."""

    node: NodeSummary
    pods: tuple[SummaryPod, ...] = ()


class ObservationForm(Struct, frozen=True, kw_only=True, rename="camel"):
    """The signals, pods and layout of a recorded Observation, replayed at the step's time."""

    signals: dict[str, SignalReading]
    time: Timestamp | None = None
    layout: Layout | None = None
    pods: tuple[PodForm, ...] | None = None
    pods_complete: bool = True


class ReclaimForm(Section, frozen=True, kw_only=True):
    """The scripted result of a disk reclaim during a step. By default, nothing is freed."""

    signals: dict[str, SignalForm] = field(default_factory=dict)
    error: str | None = None
    silent: bool = False
    """If true, the reclaim order never receives a status."""


class StepForm(Section, frozen=True, kw_only=True):
    """One step of a scenario file: a time and the changes that occur at that time."""

    after: Number | str = 0
    """Time since the previous step."""
    at: Number | str | None = None
    """Time since the start of the scenario. Overrides `after`."""
    times: int = 1
    note: str = ""
    observe: bool = True
    """If false, time advances without an observation."""
    signals: dict[str, SignalForm] = field(default_factory=dict)
    without: tuple[str, ...] = ()
    """Signals that are unavailable from this step onward."""
    proc: dict[str, str] = field(default_factory=dict)
    """File contents by path under `/proc`, such as `meminfo`, `pressure/memory` or `loadavg`."""
    proc_directory: str | None = field(name="procFolder", default=None)
    """A directory containing a `/proc` snapshot, relative to the scenario file."""
    summary: SummaryForm | None = None
    summary_file: str | None = None
    observation: ObservationForm | None = None
    observation_file: str | None = None
    layout: Layout | None = None
    pods: tuple[PodForm, ...] = ()
    gone: tuple[str, ...] = ()
    """Pods to remove, as `namespace/name` or `name`."""
    pods_complete: bool = True
    reclaim: ReclaimForm | None = None
    commands: dict[str, OperatorCommand | None] = field(default_factory=dict, name="wishes")
    reboot: bool = False
    wall_clock: Number | str = 0
    """How far to move the wall clock forward. The boot clock is unaffected."""


class ScenarioForm(Section, frozen=True, kw_only=True):
    """The top level of a scenario file, except `configuration`, which is loaded separately."""

    title: str = ""
    node: str | None = None
    """Selects the `nodes:` override. Defaults to the configuration's `node`, then `simulated`."""
    capacities: dict[str, str] = field(default_factory=dict)
    interval_seconds: float | None = None
    """The collector's sampling interval. If None, observations never become stale."""
    layout: Layout | None = None
    pods: tuple[PodForm, ...] = ()
    admission_pods: tuple[PodForm, ...] = ()
    """Pods to test against the kubelet's admission rules after each step."""
    steps: tuple[StepForm, ...]


class SignalValue(Struct, frozen=True, kw_only=True):
    """The available amount and capacity of a resource, such as memory, in a scenario step.

    If `time` is None, the reading is dated `age_seconds` before the observation that reports it.
    """

    available: Number
    capacity: Number
    views: dict[str, Number] = {}
    age_seconds: float = 0
    time: datetime | None = None
    time_unknown: bool = False

    def reading(self, now: datetime) -> SignalReading:
        """Convert this scripted value to the `SignalReading` of a host sample taken at `now`."""
        taken = self.time
        if taken is None and self.age_seconds:
            taken = now - timedelta(seconds=self.age_seconds)
        return SignalReading(
            available=self.available,
            capacity=self.capacity,
            time=taken,
            time_unknown=self.time_unknown,
            views=self.views,
        )


class Step(Struct, frozen=True, kw_only=True):
    """A validated scenario step, with its location in the file.

    `signals` and `pods` are merged into the current state, unless `replaces_signals` or
    `replaces_pods` is set. `reclaimed` contains the signal values that apply after a reclaim.
    """

    form: StepForm
    location: SourceLocation
    after_seconds: float = 0
    at_seconds: float | None = None
    wall_seconds: float = 0
    signals: dict[str, SignalValue] = {}
    replaces_signals: bool = False
    layout: Layout | None = None
    pods: tuple[PodEntry, ...] = ()
    replaces_pods: bool = False
    pods_complete: bool = True
    summary: SummaryForm | None = None
    reclaimed: dict[str, SignalValue] = {}


class Scenario(Struct, frozen=True, kw_only=True):
    """A validated scenario, ready to run."""

    title: str
    rules: Rules
    settings_for: SettingsFor
    layout: Layout | None
    interval_seconds: float | None
    pods: tuple[PodEntry, ...]
    admission_pods: tuple[PodEntry, ...]
    steps: tuple[Step, ...]
    warnings: tuple[ConfigProblem, ...] = ()
    """Warnings from loading the scenario's configuration."""


def signals_from_readings(by_name: Mapping[str, SignalReading]) -> dict[str, SignalValue]:
    """Convert readings to scenario signal values, keeping their sample times."""
    return {
        name: SignalValue(
            available=reading.available,
            capacity=reading.capacity,
            views=reading.views,
            time=reading.time,
            time_unknown=reading.time_unknown,
        )
        for name, reading in by_name.items()
    }


def signals_from_summary(form: SummaryForm) -> dict[str, SignalValue]:
    """Extract the signals for which a kubelet Summary has complete statistics."""
    return signals_from_readings(readings(Summary(node=form.node)))


def pods_from_summary(
    form: SummaryForm, known: Mapping[tuple[str, str], PodEntry]
) -> list[PodEntry]:
    """Convert a Summary's pod statistics to pod updates, matching by UID and then by name.

    Unknown pods are added. If a pod appears twice, the later entry wins, as in the kubelet.
    """
    names = {entry["uid"]: name for name, entry in known.items() if entry.get("uid")}
    entries: list[PodEntry] = []
    for pod in form.pods:
        key = pod.pod_ref
        namespace, name = names.get(key.uid, (key.namespace, key.name))
        statistics = msgspec.to_builtins(pod)
        del statistics["podRef"]
        entry = {"namespace": namespace, "name": name, "stats": statistics}
        if key.uid and (namespace, name) not in known:
            entry["uid"] = key.uid
        entries.append(entry)
    return entries


def notifier_levels(rules: Rules, form: SummaryForm) -> Iterator[tuple[str, int | None]]:
    """Yield the usage in bytes at which each memory threshold triggers a cgroup v1 notification.

    The usage is None if the Summary lacks a required statistic.
    """
    comparator = ThresholdComparator(single_precision=rules.profile.single_precision_percentages)
    summary = Summary(node=form.node)
    for threshold in rules.thresholds:
        if threshold.signal in MEMORY_SIGNALS:
            kind = "hard" if threshold.hard else "soft"
            name = f"{threshold.signal}/{kind}"
            yield name, notifier_usage_bytes(threshold, summary, comparator)
