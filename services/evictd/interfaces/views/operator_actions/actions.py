"""Decide which of an operator's actions a node would accept, and which a forecast offers.

A *forecast* predicts that a growing workload will reach a threshold or a limit, and the dashboard
shows buttons for actions beside it. A *hold* pauses evictions and restores, and a *restore* starts
a workload that evictd has stopped.
"""

from collections.abc import Iterable, Iterator
from datetime import datetime
from enum import StrEnum

from msgspec import Struct

from evictd.bus.broker.acl import GATEWAY
from evictd.client import Cache
from evictd.core.protocol.constants import EVICTD
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_active
from evictd.core.workloads.policy import is_freed_by_stop
from evictd.interfaces.views.health.node_health import explain_unreachable, list_protecting_workers
from evictd.interfaces.views.predictions.forecasts import list_current_forecasts
from evictd.rules.eviction_requests.request_sync import check_request_target, check_request_terms
from evictd_schemas import EvictionRequestSpec, Pod, PodReference, PodTarget, Target, topics
from evictd_schemas.values.decision import Mode
from evictd_schemas.values.eviction import Intent


class Action(StrEnum):
    """Something that an operator can ask of a node."""

    RESTART = "Restart"
    EVICT = "Evict"
    HOLD = "Hold"
    RESTORE = "Restore"
    END_HOLDS = "EndHolds"


class ForecastActions(Struct, frozen=True, kw_only=True, rename="camel"):
    """The actions to offer beside the forecast for this `pod` and `signal`.

    `restartRefusal` says why a restart, which would help, is not among them.
    """

    pod: PodReference
    signal: str
    actions: tuple[Action, ...]
    restart_refusal: str = ""


def explain_missing_restart_support(cache: Cache, node: str) -> str:
    """Say why a node cannot restart anything; empty if it can."""
    if list_protecting_workers(cache, node):
        return ""
    return f"{node} has no workers of its own that could start a workload"


def explain_restart_obstacle(cache: Cache, node: str, now: datetime) -> str:
    """Say why no restart may be sent to a node now; empty if one may."""
    unreachable = explain_unreachable(cache, node, now)
    if unsupported := explain_missing_restart_support(cache, node):
        return unsupported
    return f"{node} is unreachable: {unreachable}" if unreachable else ""


def explain_passive_mode(cache: Cache, node: str) -> str:
    """Say that a node's mode keeps it from stopping and starting workloads; else empty."""
    decision = cache.get(topics.DECISION, node)
    mode = Mode.ACT if decision is None else decision.mode_setting
    return "" if mode == Mode.ACT else f"evictd stops and starts nothing in {mode} mode."


def explain_refusal(cache: Cache, node: str, pod: Pod, now: datetime, *, restart: bool) -> str:
    """Say why `evictd request` would fail for a running workload; empty if it would be accepted."""
    if restart and (obstacle := explain_restart_obstacle(cache, node, now)):
        return f"{qualified_name(pod)} cannot be restarted, because {obstacle}."
    return _explain_workload_refusal(cache, node, pod, restart=restart)


def _explain_workload_refusal(cache: Cache, node: str, pod: Pod, *, restart: bool) -> str:
    target = Target(pod=PodTarget(name=pod.name, uid=pod.uid))
    spec = EvictionRequestSpec(
        target=target, requester=GATEWAY, intent=Intent.EVICTION, restart=restart
    )
    return (
        check_request_target(target, pod, has_evictions=False)
        or check_request_terms(EVICTD, pod, spec, hard_requesters=())
        or explain_passive_mode(cache, node)
    )


def list_accepted_requests(
    cache: Cache, node: str, pods: Iterable[Pod], now: datetime
) -> dict[str, tuple[Action, ...]]:
    """Return, by UID, those of a restart and an eviction that the node would accept."""
    can_restart = not explain_restart_obstacle(cache, node, now)
    possible = (Action.RESTART, Action.EVICT) if can_restart else (Action.EVICT,)
    return {
        pod.uid: tuple(
            action
            for action in possible
            if not _explain_workload_refusal(cache, node, pod, restart=action is Action.RESTART)
        )
        for pod in pods
    }


def list_forecast_actions(cache: Cache, node: str, now: datetime) -> Iterator[ForecastActions]:
    """Yield the actions for each forecast about a workload.

    For a leak, offer only a restart, since an eviction or a hold would keep the workload down for
    longer. Offer an eviction and a hold if evictd cannot restart the workload, or if the workload
    fills a disk, since a restart frees no disk space.
    """
    observation = cache.get(topics.OBSERVATION, node)
    pods = {pod.uid: pod for pod in (observation and observation.pods) or () if is_active(pod)}
    for forecast in list_current_forecasts(cache, node, now):
        if (pod := pods.get(forecast.pod.uid)) is None:
            continue
        is_leak = is_freed_by_stop(forecast.signal)
        refusal = explain_refusal(cache, node, pod, now, restart=True) if is_leak else ""
        actions: tuple[Action, ...] = ()
        if is_leak and not refusal:
            actions = (Action.RESTART,)
        elif not explain_refusal(cache, node, pod, now, restart=False):
            actions = (Action.EVICT, Action.HOLD)
        yield ForecastActions(
            pod=forecast.pod, signal=forecast.signal, actions=actions, restart_refusal=refusal
        )
