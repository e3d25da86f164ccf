"""Say in plain words what will follow an operator's action, before it is confirmed.

A *hold* is an operator's pause of evictions and restores, for one workload or service (its
`target`) or for the whole node. A *restore* starts a workload that evictd has stopped.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime

from msgspec import Struct

from evictd.app.hold_file import matches_target
from evictd.bus.broker.acl import GATEWAY
from evictd.client import Cache
from evictd.core.compiled_config import Rules
from evictd.core.protocol.holds import find_hold, is_covered
from evictd.core.text.formatting import format_period, join_names
from evictd.core.text.restore_outlook import UNSTARTABLE_RUNTIMES
from evictd.core.workload_rules.classification import classify
from evictd.core.workloads.identity import identify_stopped, service_key
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import KUBERNETES_RUNTIME, is_active
from evictd.core.workloads.policy import is_auto_restorable
from evictd.interfaces.views.operator_actions.actions import explain_passive_mode, explain_refusal
from evictd.interfaces.views.operator_actions.restore_holds import (
    describe_remaining_time,
    explain_restore_holds,
)
from evictd.interfaces.views.predictions.eviction_plan import build_plan, list_node_workloads
from evictd.interfaces.views.resources.holds import list_active_holds, list_file_holds, list_holds
from evictd.interfaces.views.resources.workloads import is_restored_manually
from evictd_schemas import OperatorCommand, Pod, Stopped, topics
from evictd_schemas.values.observation import EvictionAction, Kind, RestorePolicy
from evictd_schemas.values.orders import CommandVerb

STAYS_STOPPED = "It stays stopped until you restore it."


class Preview(Struct, frozen=True, kw_only=True, rename="camel"):
    """What an action would lead to, most important first, or else why it would be refused.

    `uid` is the instance that a restart or an eviction would stop.
    """

    consequences: tuple[str, ...] = ()
    refusal: str = ""
    uid: str | None = None


@dataclass(frozen=True)
class Previewer:
    """Previews the actions on the node of `rules`. `cache` must list that node's workloads."""

    cache: Cache
    rules: Rules
    now: datetime

    def preview_request(self, pod: Pod, *, restart: bool) -> Preview:
        """Preview the restart or the eviction of a running workload."""
        if refusal := explain_refusal(self.cache, self.rules.node, pod, self.now, restart=restart):
            return Preview(refusal=refusal)
        name = qualified_name(pod)
        if restart:
            outcome = f"evictd stops {name} and starts it again at once."
        else:
            outcome = _describe_eviction(pod)
        if self.rules.simulated:
            outcome = f"This is a demo node, so evictd only simulates the stop of {name}."
        details = (*self._describe_delays(pod), *self._describe_stop(pod, restart=restart))
        holds = (
            f"A hold delays the stop {describe_remaining_time(hold, self.now)}; {release}."
            for hold, release in list_active_holds(self.cache, self.rules.node, self.now)
            if find_hold([hold], pod, hard=False, utc=self.now)
        )
        return Preview(consequences=(*holds, outcome, *details), uid=pod.uid)

    def preview_hold(self, target: str | None) -> Preview:
        """Preview a hold on a workload or service, or with None on the whole node."""
        hold = OperatorCommand(verb=CommandVerb.HOLD, target=target)
        running = list_node_workloads(self.cache, self.rules.node).pods
        covered = [pod for pod in running if is_covered(hold, pod)]
        consequences = [
            *dict.fromkeys(self._describe_hard_pressure(pod, target) for pod in covered),
            (
                f"During the hold, evictd does not stop {target or 'any workload'} for a soft "
                "threshold, restartAbove or a soft request, and does not restore it, "
                "even if you ask."
            ),
        ]

        held = [name for name, _ in self._list_automatic_restores() if self._is_held(name, [hold])]
        if held:
            consequences.append(f"The hold delays the restore of {join_names(held)}.")
        for earlier in list_holds(self.cache, self.rules.node, self.now):
            if earlier.sender == GATEWAY and earlier.message.target == target:
                rest = describe_remaining_time(earlier.message, self.now)
                consequences.insert(0, f"This replaces the present hold, which lasts {rest}.")
        if mode := explain_passive_mode(self.cache, self.rules.node):
            consequences.insert(0, f"{mode} The following applies in act mode.")
        return Preview(consequences=tuple(consequences))

    def preview_restore(self, name: str) -> Preview:
        """Preview the restore of the stopped workload `namespace/name`."""
        if refusal := explain_passive_mode(self.cache, self.rules.node) or self._explain_held(name):
            return Preview(refusal=refusal)
        stopped = dict(self._list_stopped())
        record = stopped[name]
        consequences = [f"evictd starts {name} now, unless a hard threshold is met."]
        if is_auto_restorable(record.signal):
            consequences.append("It does not wait for room, so it can bring the pressure back.")
        if needed := [other for other in record.depends_on if other in stopped]:
            consequences.append(f"This does not start {join_names(needed)}, on which it depends.")
        if record.start_error:
            consequences.append(f"Its last start failed: {record.start_error}")
        return Preview(consequences=tuple(consequences))

    def preview_end_of_holds(self, target: str | None) -> Preview:
        """Preview the end of the gateway's hold on a target, or with None of all its holds."""
        own: list[OperatorCommand] = []
        others: list[OperatorCommand] = []
        for hold in list_holds(self.cache, self.rules.node, self.now):
            is_selected = target is None or matches_target(hold.message, target)
            (own if hold.sender == GATEWAY and is_selected else others).append(hold.message)
        if not own:
            return Preview(refusal="No hold was set on the dashboard or through the API.")

        others += list_file_holds(self.cache, self.rules.node, self.now)
        targets = join_names(sorted({hold.target or "the whole node" for hold in own}))
        consequences = [f"The hold on {targets} ends now."]
        if not others:
            consequences.append("evictd evicts and restores as usual again.")
        if released := [
            name
            for name, _ in self._list_automatic_restores()
            if self._is_held(name, own) and not self._is_held(name, others)
        ]:
            consequences.append(f"It starts {join_names(released)} again once there is room.")
        if others:
            remaining = join_names(sorted({hold.target or "the whole node" for hold in others}))
            consequences.append(f"Another hold on {remaining} stays in force.")
        return Preview(consequences=tuple(consequences))

    def _describe_hard_pressure(self, pod: Pod, target: str | None) -> str:
        """Say what a hard threshold does to a held workload. `target` is that of the hold."""
        classification = classify(self.rules, pod)
        if classification.is_only_cause:
            subject = target or "a workload that is evicted only as the cause"
            return f"evictd does not stop or restart {subject}, even if it causes a hard shortage."
        if not classification.is_candidate:
            return f"No threshold stops {target or 'an exempt workload'} in any case."
        if pod.action == EvictionAction.RESTART:
            return (
                f"A hard threshold still restarts {target or 'a workload with `action: restart`'}. "
                "If evictd has to stop it instead, it stays stopped until the hold ends."
            )
        return (
            f"A hard threshold still stops {target or 'a candidate'}. "
            "It then stays stopped until the hold ends."
        )

    def _describe_delays(self, pod: Pod) -> Iterator[str]:
        plan = build_plan(self.cache, self.rules.node, pod, self.rules.budgets)
        if refusal := next((refusal for _, refusal in plan.budgets if refusal), None):
            yield f"The stop waits until a disruption budget allows it: {refusal}."
        if responders := [item.name for item in plan.chain.responders if not item.builtin]:
            yield f"Before the stop, evictd waits for {join_names(responders)}."

    def _describe_stop(self, pod: Pod, *, restart: bool) -> Iterator[str]:
        if pod.action == EvictionAction.WEBHOOK or self.rules.simulated:
            return
        workloads = list_node_workloads(self.cache, self.rules.node).pods
        others = [item for item in workloads if item.uid != pod.uid and is_active(item)]
        replicas = [item for item in others if item.ready and service_key(item) == service_key(pod)]
        if replicas:
            yield f"Its service keeps running in {join_names([*map(qualified_name, replicas)])}."
        elif restart:
            yield "It is unavailable until it has started."
        if seconds := pod.termination_grace_period_seconds:
            yield f"It is killed if it does not exit within {format_period(seconds)}."
        elif seconds == 0:
            yield "It is killed at once, since it has no grace period."

    def _explain_held(self, name: str) -> str:
        return next(explain_restore_holds(self.cache, self.rules.node, name, self.now), "")

    def _is_held(self, name: str, holds: list[OperatorCommand]) -> bool:
        namespace, _, own_name = name.partition("/")
        record = self.cache.get(topics.STOPPED, self.rules.node, namespace=namespace, name=own_name)
        workload = name if record is None else identify_stopped(name, record)
        return find_hold(holds, workload, hard=False, utc=self.now) is not None

    def _list_stopped(self) -> Iterator[tuple[str, Stopped]]:
        for entry in self.cache.objects(topics.STOPPED, self.rules.node):
            yield entry.parsed_topic.namespaced_name, entry.message

    def _list_automatic_restores(self) -> Iterator[tuple[str, Stopped]]:
        for name, record in self._list_stopped():
            if not is_restored_manually(record):
                yield name, record


def _describe_eviction(pod: Pod) -> str:
    """Say what a requested eviction does, and whether the workload returns."""
    name = qualified_name(pod)
    if pod.action == EvictionAction.WEBHOOK:
        return f"evictd asks a webhook to stop {name}, and does not start it again."
    if pod.runtime == KUBERNETES_RUNTIME:
        successor = f"{pod.owner} replaces it" if pod.owner else "Nothing replaces it"
        return f"Kubernetes deletes {name}. {successor}."
    if pod.kind == Kind.SWARM_TASK:
        return f"evictd stops {name}. Swarm replaces the task, as its restart policy says."
    if pod.kind == Kind.BUILD or pod.runtime in UNSTARTABLE_RUNTIMES:
        return f"evictd stops {name}, and cannot start it again."
    if pod.restore == RestorePolicy.NEVER:
        return (
            f"evictd stops {name}. {STAYS_STOPPED} A `--rm` container or a transient unit is "
            "removed instead, and cannot be restored."
        )
    return f"evictd stops {name}. {STAYS_STOPPED}"
