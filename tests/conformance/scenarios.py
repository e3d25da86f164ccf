"""Run the kubelet's `synchronize` scenarios against the eviction manager, or against its workers.

Its two halves exchange only encoded messages, as they do in production. A fake node kills pods,
reclaims disk space and injects failures as the scenario specifies.
"""

from collections import Counter
from collections.abc import Mapping
from datetime import timedelta
from typing import Any
from uuid import uuid4

from tests.conformance.comparison import is_equal
from tests.conformance.manager_pipeline import ManagerPipeline, round_trip
from tests.conformance.pods import parse_pod, parse_statistics
from tests.conformance.signals_operations import (
    START,
    parse_layout,
    parse_summary,
    parse_thresholds,
)

from evictd.core.compiled_config import KUBELET, Rules
from evictd.core.effects import BusEffect, Emit, Publish, Tick
from evictd.core.protocol.constants import NODE_PRESSURE
from evictd.core.signals.kubelet_summary import readings
from evictd.core.time import Now
from evictd.rules.eviction_manager.admission import is_admitted
from evictd.rules.eviction_manager.inputs import OrderStatusUpdate, RequestStatusUpdate
from evictd.rules.eviction_manager.reclaim import RECHECK_SECONDS
from evictd_schemas import (
    Condition,
    EvictionRequest,
    Layout,
    Moment,
    Observation,
    Order,
    OrderStatus,
    Pressure,
    RequestStatus,
    StepOutcome,
)
from evictd_schemas.topics import Role
from evictd_schemas.values.decision import Candidates, Mode
from evictd_schemas.values.pressure import ConditionType

BOOT_SECONDS = 1000.0
"""The node's uptime at the start of a scenario."""
NODE = "vectors"
GC_CALLS = {"containers": "delete_all_unused_containers", "images": "delete_unused_images"}
EVENTS = frozenset({"EvictionThresholdMet"})
"""Event reasons that both the evictor and the kubelet emit. The controller emits `Evicted`."""
DETECTION_FAILED = "image_fs_detection_failed"
UNSUPPORTED = "split_filesystem_without_feature"


def run_scenario(given: Mapping[str, Any], pipeline: type = ManagerPipeline) -> dict[str, Any]:
    node = FakeNode(given, pipeline)
    return {"steps": [node.step(step) for step in given["steps"]]}


def assert_same_steps(expected: Any, actual: Any) -> None:
    """Compare the results of each step, checking only the fields that the vector specifies."""
    assert len(expected["steps"]) == len(actual["steps"])
    for index, (expected_fields, result) in enumerate(
        zip(expected["steps"], actual["steps"], strict=True), start=1
    ):
        for key, value in expected_fields.items():
            actual_value = _select_fields(value, result[key]) if key == "evicted" else result[key]
            assert is_equal(value, actual_value), (
                f"step {index}: {key} is {actual_value!r}, not {value!r}"
            )


def parse_rules(config: Mapping[str, Any]) -> Rules:
    return Rules(
        node=NODE,
        mode=Mode.ACT,
        profile=KUBELET,
        candidates=Candidates.ALL,
        thresholds=parse_thresholds(config["thresholds"]),
        transition_seconds=config["pressure_transition_period_s"],
        maximum_pod_grace_seconds=config["max_pod_grace_period_s"],
        local_storage_capacity_isolation=config["local_storage_capacity_isolation"],
        separate_disk_gc=config.get("separate_disk_gc_enabled", True),
    )


class FakeNode:
    """A node whose pods, statistics and clock are driven by a scenario."""

    def __init__(self, given: Mapping[str, Any], pipeline: type) -> None:
        self.rules = parse_rules(given["config"])
        self.summaries = given["summaries"]
        self.layout = parse_layout(given["filesystems"])
        self.all_pods = given["pods"]
        self.admission_pods = [
            parse_pod(_with_namespace(pod)) for pod in given.get("admission_pods", ())
        ]
        self.summary: Mapping[str, Any] = {}
        self.active: set[str] | None = None
        self.summary_unavailable = False
        self.seconds = 0.0
        self.waited_seconds = 0.0
        """Time added only to the workers' clock, to make the wait for a sample time out."""
        self.sequence = 0
        self.workers = pipeline(self.rules, self._perform)
        self.recorder: PassRecorder | None = None

    @property
    def now(self) -> Now:
        utc = START + timedelta(seconds=self.seconds)
        return Now(boot_seconds=BOOT_SECONDS + self.seconds, utc=utc)

    def step(self, step: Mapping[str, Any]) -> dict[str, Any]:
        """Run one eviction pass and return its results in vector format."""
        self.seconds += step["advance_s"]
        self._apply_step(step)
        self.recorder = result = PassRecorder(self, step)
        detected = self.workers.evaluator_state.layout is not None
        self.summary_unavailable = bool(step.get("summary_error"))
        # The kubelet detects the filesystem layout before it fetches statistics.
        if not (self.summary_unavailable and detected):
            failing = bool(step.get("image_fs_detection_error")) and not detected
            self.publish_sample(Layout(error="detection failed") if failing else self.layout)
            result.error = self._classify_error(result, failing=failing, detected=detected)
        self.summary_unavailable = False
        return {
            **result.encode(),
            "conditions": self.conditions,
            "thresholds_met": self._list_due_thresholds(),
        } | {"admission": {pod.name: self._is_admitted(pod) for pod in self.admission_pods}}

    @property
    def clock(self) -> Now:
        """The scenario time plus any simulated timeouts, as seen by the workers."""
        boot_seconds = self.now.boot_seconds + self.waited_seconds
        return Now(boot_seconds=boot_seconds, utc=self.now.utc)

    def publish_sample(self, layout: Layout) -> None:
        """Pass a new observation through the evaluator and then the evictor."""
        self.sequence += 1
        self.workers.observe(self._build_observation(layout), self.clock)

    def _perform(self, _role: Role, effect: BusEffect, _now: Now) -> None:
        assert self.recorder is not None
        self.recorder.execute(effect)

    @property
    def conditions(self) -> list[str]:
        pressure = self.workers.pressure
        current = () if pressure is None else pressure.conditions
        return sorted(condition.type for condition in current if condition.status == "True")

    def _apply_step(self, step: Mapping[str, Any]) -> None:
        if step.get("summary") is not None:
            self.summary = self.summaries[step["summary"]]
        if "replace_pods" in step:
            self.all_pods = step["replace_pods"]
            self.active = None
        if "active_pods" in step:
            self.active = set(step["active_pods"])

    def _build_observation(self, layout: Layout) -> Observation:
        statistics = parse_statistics(self.summary.get("pods"))
        return Observation(
            node=NODE,
            time=self.now.utc,
            sequence=self.sequence,
            boot_id="vectors",
            uptime_seconds=self.now.boot_seconds,
            layout=layout,
            signals={} if self.summary_unavailable else readings(parse_summary(self.summary)),
            pods=tuple(
                parse_pod(_with_namespace(pod), statistics)
                for pod in self.all_pods
                if (self.active is None or pod["name"] in self.active)
                and not self.summary_unavailable
            ),
        )

    def _classify_error(self, result: PassRecorder, *, failing: bool, detected: bool) -> str | None:
        disabled = not (self.rules.thresholds or self.rules.local_storage_capacity_isolation)
        if result.evaluated or detected or disabled:
            return None
        return DETECTION_FAILED if failing else UNSUPPORTED

    def _list_due_thresholds(self) -> list[str]:
        pressure = self.workers.pressure
        thresholds = () if pressure is None else pressure.thresholds
        return sorted(
            f"{item.signal}/{'soft' if item.grace_period_seconds else 'hard'}"
            for item in thresholds
            if item.due
        )

    def _is_admitted(self, pod: Any) -> bool:
        current = [ConditionType(name) for name in self.conditions]
        return is_admitted(current, pod)


class PassRecorder:
    """Executes and records the effects of one eviction pass."""

    def __init__(self, node: FakeNode, step: Mapping[str, Any]) -> None:
        self.node = node
        self.step = step
        self.evaluated = False
        self.error: str | None = None
        self.evicted: list[dict[str, Any]] = []
        self.calls: list[str] = []
        self.events: list[str] = []
        self.counted: Counter[str] = Counter()

    def encode(self) -> dict[str, Any]:
        """Return the recorded effects in vector format."""
        return {
            "evicted": self.evicted,
            "gc_calls": self.calls,
            "returned_pods": [entry["pod"] for entry in self.evicted],
            "evictions_counted": dict(self.counted),
            "events": self.events,
            "error": self.error,
        }

    def execute(self, effect: BusEffect) -> None:
        """Record an effect, completing eviction requests and reclaim orders immediately."""
        match effect:
            case Publish(message=Pressure()):
                self.evaluated = True
            case Emit(event=event) if event.data["reason"] in EVENTS:
                self.events.append(event.data["reason"])
            case Publish(topic=topic, message=EvictionRequest() as request):
                self._kill(topic, round_trip(request))
            case Publish(message=Order() as order):
                self._reclaim(round_trip(order))

    def _kill(self, topic: str, request: EvictionRequest) -> None:
        spec = request.spec
        assert spec.target.pod is not None
        assert spec.reason is not None
        pressure = spec.requester == NODE_PRESSURE
        self.events.append("Evicted")
        self.counted[spec.reason.signal or ""] += 1
        self.evicted.append(
            {
                "pod": spec.target.pod.name,
                "grace_period_s": spec.grace_period_seconds,
                "disruption_target": pressure,
                "phase": "Failed",
                "reason": "Evicted",
                "message": spec.reason.message,
                "condition_reason": "TerminationByKubelet" if pressure else None,
            }
        )
        status = _build_final_status(failed=bool(self.step.get("kill_error")), now=self.node.now)
        self.node.workers.decide(
            RequestStatusUpdate(topic=topic, status=round_trip(status)), self.node.clock
        )

    def _reclaim(self, order: Order) -> None:
        self.calls += [GC_CALLS[step] for step in order.steps]
        if self.step.get("summary_after_gc") is not None:
            self.node.summary = self.node.summaries[self.step["summary_after_gc"]]
        error = "failed" if self.step.get("gc_error") else None
        now = self.node.now
        status = OrderStatus(
            order_uid=order.uid,
            state="Finished",
            steps=tuple(StepOutcome(step=step, error=error) for step in order.steps),
            finished=Moment(time=now.utc, boot_id="vectors", uptime_seconds=now.boot_seconds),
        )
        self.node.workers.decide(OrderStatusUpdate(name="reclaim", status=status), self.node.clock)
        if self.step.get("summary_error_after_gc"):
            self.node.waited_seconds += RECHECK_SECONDS
            self.node.workers.decide(Tick(), self.node.clock)
        else:
            self.node.workers.apply_order_status(status, self.node.clock)
            self.node.publish_sample(self.node.layout)


def _build_final_status(*, failed: bool, now: Now) -> RequestStatus:
    """Build the controller's final request status. A failed kill still counts as an eviction."""
    condition = (
        Condition(type="Failed", status="True", reason="NoFurtherResponder")
        if failed
        else Condition(type="TargetEvicted", status="True", reason="PodDeleted")
    )
    return RequestStatus(
        uid=str(uuid4()), generation=1, creation_timestamp=now.utc, conditions=(condition,)
    )


def _with_namespace(pod: Mapping[str, Any]) -> dict[str, Any]:
    """Default the pod's namespace, because MQTT topics require one."""
    return {**pod, "namespace": pod.get("namespace") or "default"}


def _select_fields(expected_fields: Any, result: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Reduce each recorded eviction to the fields that the vector specifies."""
    expected_keys = [set(entry) for entry in expected_fields]
    if len(expected_keys) != len(result):
        return result
    return [
        {key: entry[key] for key in keys if key in entry}
        for keys, entry in zip(expected_keys, result, strict=True)
    ]
