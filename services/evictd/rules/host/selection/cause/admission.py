"""Decide whether a workload that is normally left running may be evicted for causing pressure.

A *candidate* may be evicted by any rule, and every other workload is *exempt*. An exempt workload
with `Coverage.ONLY_AS_CAUSE` may still stop if it is the *cause*, whose growth explains the
pressure, or shares a Linux namespace with the cause. For one ranking, it is then *admitted* as a
candidate, so that the rules choose the same victim as if it had opted in.

A cause's *unit* is the workloads that must stop with it. A *traffic carrier*, which is a proxy, DNS
server or VPN, is admitted only if it can restart at once. A *hold* is an operator's command that
pauses a workload's eviction and restore.
"""

from collections.abc import Collection, Mapping, Sequence
from functools import cached_property

from evictd.core import structs
from evictd.core.backoff import USEFUL_SECONDS
from evictd.core.signals.names import PSI_STARVED
from evictd.core.text.formatting import format_names
from evictd.core.workload_rules.address_conflicts import AddressConflict, find_address_conflicts
from evictd.core.workload_rules.addresses import list_resolving_networks
from evictd.core.workload_rules.classification import classify
from evictd.core.workload_rules.roles import keeps_addresses
from evictd.core.workloads.host_processes import is_host_process
from evictd.core.workloads.identity import identify_stopped, service_key
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.releases import find_application
from evictd.rules.eviction_manager.eligibility import find_exemption
from evictd.rules.eviction_manager.inputs import PassContext
from evictd.rules.host.requests.loops import LOOP_EVICTIONS
from evictd.rules.host.selection.groups import ONLY_AS_CAUSE, SMALL_UNIT_MAX, describe_relation
from evictd.rules.host.selection.inferred_dependencies import detach_inferred
from evictd.rules.host.selection.policy_helpers import Subject
from evictd.rules.host.selection.relations import EvictionUnit, Relations, find_relations
from evictd.rules.host.state import EvictorState
from evictd_schemas import Pod, RankedPod, Stopped
from evictd_schemas.values.decision import Verdict, VerdictCode
from evictd_schemas.values.observation import EvictionAction, RestorePolicy

CARRIES_TRAFFIC = "`protect: unless-cause` lets it restart if it has grown most"


def is_held(context: PassContext, state: EvictorState, pod: Pod) -> bool:
    """Return whether a hold keeps a workload that is no candidate from being admitted.

    Any hold covers an unlisted workload. A host process needs one that includes hard evictions.
    """
    return state.hold(pod, hard=is_host_process(pod), now=context.now) is not None


def omit_sidecars(unit: EvictionUnit) -> EvictionUnit:
    """Leave out the traffic carriers in the network of another member.

    The responder restarts them as soon as that member runs again. An eviction would restart them
    earlier, when they have no network to join.
    """
    names = set(map(qualified_name, unit))
    return tuple(
        pod for pod in unit if not pod.restarts_as_cause or names.isdisjoint(pod.attached_to)
    )


def _mark_blocked(row: RankedPod, obstacle: str) -> RankedPod:
    why = f"{obstacle}; {row.why}"
    return structs.replace(row, code=VerdictCode.BLOCKED, obstacle=obstacle, why=why)


class Admission:
    """Finds what may stop with a cause of one threshold's pressure, and what prevents that."""

    def __init__(self, subject: Subject) -> None:
        self._context = subject.context
        self._rules = subject.context.rules
        self._state = subject.state
        self._signal = subject.threshold.signal

    def admit(self, cause_uids: Collection[str]) -> dict[str, Pod]:
        """Return the causes and their dependents that are to count as candidates, by UID."""
        pods = (*self._context.active_pods, *self._context.host_processes)
        admitted: dict[str, Pod] = {}
        for cause in (pod for pod in pods if pod.uid in cause_uids):
            unit = self._relations.unit(cause)
            exempt = [pod for pod in unit if not classify(self._rules, pod).is_candidate]
            is_stoppable = classify(self._rules, cause).is_stoppable
            if exempt and is_stoppable and not self.find_obstacle(cause):
                admitted |= {pod.uid: pod for pod in exempt}
        return admitted

    def annotate(self, rows: Sequence[RankedPod], pods: Mapping[str, Pod]) -> list[RankedPod]:
        """Say in the rows of the exempt workloads whether they would be stopped as the cause."""
        return [
            self._annotate_row(row, pods[row.pod.uid]) if row.verdict == Verdict.PROTECTED else row
            for row in rows
        ]

    def find_obstacle(self, cause: Pod) -> str | None:
        """Say what keeps a stoppable cause and its unit from being admitted; None if nothing."""
        unit = self._relations.unit(cause)
        for member in unit:
            if obstacle := self._check_member(cause, member):
                return obstacle

        for carrier in (pod for pod in unit if pod.restarts_as_cause):
            obstacle = self._check_restart(carrier, cause) or self._check_restart(cause, cause)
            if obstacle and carrier.uid != cause.uid:
                relation = describe_relation(cause, carrier)
                return f"{relation}, and both must start again at once, but {obstacle}"
            if obstacle:
                return obstacle
        return None

    @cached_property
    def _relations(self) -> Relations:
        if not self._rules.profile.evicts_groups:
            return Relations()
        return find_relations(detach_inferred(self._context.active_pods))

    def _annotate_row(self, row: RankedPod, pod: Pod) -> RankedPod:
        if pod.restarts_as_cause and pod.restore != RestorePolicy.AUTO:
            return _mark_blocked(row, f"`restore: {pod.restore}` keeps evictd from restarting it")

        classification = classify(self._rules, pod)
        is_small = self._relations.count_members(pod.uid) <= SMALL_UNIT_MAX
        if not classification.is_stoppable or (classification.is_candidate and not is_small):
            return row

        obstacle = self.find_obstacle(pod)
        if obstacle and classification.is_only_cause:
            return _mark_blocked(row, obstacle)
        if obstacle:  # The row may name another dependent, which would restart with it.
            why = row.why.replace(row.obstacle, obstacle, 1)
            return structs.replace(row, code="", obstacle=obstacle, why=why)
        if row.code:
            return row
        reason = CARRIES_TRAFFIC if pod.restarts_as_cause else row.obstacle
        why = f"{ONLY_AS_CAUSE}: {row.why}"
        return structs.replace(row, code=VerdictCode.ONLY_AS_CAUSE, obstacle=reason, why=why)

    def _check_member(self, cause: Pod, member: Pod) -> str | None:
        """Say why a member of the cause's unit may not stop; None if it may."""
        classification = classify(self._rules, member)
        if classification.is_candidate:
            return None  # The ranking applies its holds and failures.
        is_held_back = is_held(self._context, self._state, member)
        if member.uid == cause.uid:
            return "it is held" if is_held_back else None

        # A traffic carrier gets its network back only if the owner itself restarts at once.
        if member.restarts_as_cause:
            is_attached = qualified_name(cause) in member.attached_to
        else:
            is_attached = bool(member.attached_to)
        if classification.is_only_cause and is_attached and not is_held_back:
            return None

        if classification.is_only_cause and is_held_back:
            verdict = Verdict.HELD
        else:
            verdict, _ = find_exemption(self._rules, member) or (Verdict.PROTECTED, "")
        return f"{describe_relation(cause, member)} and cannot be evicted ({verdict})"

    def _check_restart(self, pod: Pod, cause: Pod) -> str | None:
        """Say why a member of the cause's unit would not run again at once; None if it would."""
        unit = self._relations.unit(cause)
        name = "it" if len(unit) == 1 else qualified_name(pod)

        if pod.restarts_as_cause and self._signal == PSI_STARVED:
            return f"{name} is not restarted for a starved workload"
        if pod.action != EvictionAction.RESTART or pod.restore != RestorePolicy.AUTO:
            return f"evictd does not restart {name}"
        if self._must_back_off(pod):
            return f"{name} has only just been started, and would have to back off"
        if self._has_other_release(pod):
            return f"{name} is not started while another release of it runs"
        if upstreams := self._list_stopped_upstreams(pod, unit):
            return f"{name} may fail to start without {format_names(upstreams)}"
        if conflicts := self._find_address_conflicts(pod):
            return f"{name} would take the address of the stopped {conflicts[0].owner}"
        return None

    def _find_address_conflicts(self, pod: Pod) -> list[AddressConflict]:
        records = {name: item.stopped for name, item in self._state.restores.stopped.items()}
        own = Stopped(
            uid=pod.uid,
            time=self._context.now.utc,
            runtime=pod.runtime,
            service=pod.service,
            addresses=pod.addresses,
        )
        return find_address_conflicts(qualified_name(pod), own, records, self._context.active_pods)

    def _must_back_off(self, pod: Pod) -> bool:
        now = self._context.now
        if not self._rules.restores_early(self._signal):
            evictions = self._state.restores.record_of(qualified_name(pod)).list_evictions(now)
            return len(evictions) >= LOOP_EVICTIONS - 1
        if pod.start_time is None:
            return False
        return 0 <= (now.utc - pod.start_time).total_seconds() < USEFUL_SECONDS

    def _has_other_release(self, pod: Pod) -> bool:
        application = find_application(pod.labels, pod.runtime_name)
        return application is not None and any(
            find_application(other.labels, other.runtime_name) == application
            for other in self._context.active_pods
            if other.uid != pod.uid and other.namespace == pod.namespace
        )

    def _list_stopped_upstreams(self, proxy: Pod, unit: EvictionUnit) -> list[str]:
        """Name the workloads on the proxy's networks that are stopped, or are about to be."""
        if not keeps_addresses(proxy):
            return []
        networks = list_resolving_networks(proxy, self._context.active_pods)

        # The owner of the proxy's network starts before the proxy does.
        requests = self._state.evictions.requests
        stopping = {pod.uid for pod in unit if qualified_name(pod) not in proxy.attached_to}
        stopping |= {request.pod.uid for request in requests if not request.withdrawn}
        stopping.discard(proxy.uid)

        # The name of a service still resolves while one of its replicas runs.
        neighbors = [
            pod
            for pod in self._context.active_pods
            if not networks.isdisjoint((*pod.addresses, *pod.static_networks))
        ]
        running = {service_key(pod) for pod in neighbors if pod.uid not in stopping}
        stopped = {service_key(pod) for pod in neighbors if pod.uid in stopping}
        for name, workload in self._state.restores.stopped.items():
            if not networks.isdisjoint(workload.stopped.addresses):
                stopped.add(service_key(identify_stopped(name, workload.stopped)))
        return sorted((stopped - running).union(proxy.stopped_upstreams))
