"""Find the running services that the settings of a host in `act` mode do not cover.

Each gap becomes a *concern*, a lasting problem that the evictor publishes. A service is *unlisted*
if no entry under `workloads`, label or automatic rule applies to it.
"""

from collections.abc import Iterator, Sequence

from evictd.core.compiled_config import Rules
from evictd.core.text.formatting import format_names
from evictd.core.workload_rules.classification import Lifetime, classify
from evictd.core.workload_rules.restart_level import has_restart_level
from evictd.core.workload_rules.roles import is_data_store
from evictd.core.workloads.identity import (
    identify_stopped,
    is_container_name,
    is_deployment_name,
    matches_workload,
    name_entry,
)
from evictd.core.workloads.pods import KUBERNETES_RUNTIME, has_built_in_protection, is_critical
from evictd.rules.eviction_manager.inputs import PassContext
from evictd.rules.host.mode import has_opt_in_reclaim, has_opted_in
from evictd.rules.host.state import EvictorState
from evictd_schemas import Pod
from evictd_schemas.concerns import Concern
from evictd_schemas.values.decision import ConcernKind

COVERAGE_KINDS = (ConcernKind.NO_CANDIDATES, ConcernKind.EXPOSED_STORE, ConcernKind.UNLISTED)


def list_coverage_gaps(context: PassContext, state: EvictorState) -> Iterator[Concern]:
    """Yield the concerns of `COVERAGE_KINDS`. The list of workloads must be complete."""
    if not state.last_pass.is_configured_to_act:
        return
    rules = context.rules
    now = context.now.utc

    services = [pod for pod in context.active_pods if _could_have_entry(rules, pod)]
    unlisted = [pod for pod in services if not _is_covered(rules, pod)]
    if services and not state.restores.stopped and _lacks_candidates(context, unlisted):
        yield Concern(kind=ConcernKind.NO_CANDIDATES, since=now)

    # A data store without an entry may have been meant by a protection that matches nothing.
    stores = [
        name_entry(pod)
        for pod in unlisted
        if classify(rules, pod).is_stoppable and is_data_store(pod)
    ]
    if stores and (entries := format_names(_list_unmatched_protections(context, state))):
        detail = f"it has no entry, and the protection of {entries} matches nothing"
        for name in stores:
            yield Concern(kind=ConcernKind.EXPOSED_STORE, subject=name, since=now, detail=detail)

    for name in sorted(map(name_entry, unlisted)):
        yield Concern(kind=ConcernKind.UNLISTED, subject=name, since=now)


def _is_covered(rules: Rules, pod: Pod) -> bool:
    return classify(rules, pod).is_covered or has_opted_in(rules, pod)


def _could_have_entry(rules: Rules, pod: Pod) -> bool:
    """Return whether a workload is one that the settings should list.

    What runs on a Kubernetes node is up to chance, so its pods need no entry.
    """
    is_exempt = has_built_in_protection(pod) or is_critical(pod)
    is_one_off = classify(rules, pod).lifetime is Lifetime.ONE_OFF_JOB
    return not (is_exempt or is_one_off or pod.runtime == KUBERNETES_RUNTIME)


def _lacks_candidates(context: PassContext, unlisted: Sequence[Pod]) -> bool:
    """Return whether nothing can be stopped, unless that is on purpose.

    A host may protect every service, and only end processes or reclaim space.
    """
    rules = context.rules
    pods = context.active_pods
    if any(_can_stop(rules, pod) for pod in pods):
        return False
    has_other_purpose = has_opt_in_reclaim(rules) or any(has_opted_in(rules, pod) for pod in pods)
    return bool(unlisted) or not has_other_purpose


def _can_stop(rules: Rules, pod: Pod) -> bool:
    return classify(rules, pod).is_stoppable or has_restart_level(pod)


def _list_unmatched_protections(context: PassContext, state: EvictorState) -> Iterator[str]:
    stopped = (
        identify_stopped(name, item.stopped) for name, item in state.restores.stopped.items()
    )
    pods = (*context.active_pods, *stopped)
    for entry in context.rules.protecting_entries:
        matchers = (matches_workload, is_container_name, is_deployment_name)
        if not any(matches(entry, pod) for matches in matchers for pod in pods):
            yield entry
