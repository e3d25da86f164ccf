"""Let the real controller report the stops that the simulator carries out."""

from evictd.core.compiled_config import ControllerRules, Rules
from evictd.core.effects import Emit
from evictd.core.time import Now
from evictd.rules.eviction_requests.events import effects_of_change
from evictd.rules.eviction_requests.state import TargetState
from evictd_schemas import (
    Condition,
    Event,
    Eviction,
    EvictionRequestSpec,
    EvictionSpec,
    EvictionStatus,
    Metadata,
    Pod,
    RequesterStatus,
    ResponderStatus,
)
from evictd_schemas.values.eviction import (
    DEFAULT_RESPONDER,
    ConditionStatus,
    Intent,
    RequestConditionType,
)


def report_stop(rules: Rules, spec: EvictionRequestSpec, pod: Pod, now: Now) -> list[Event]:
    """Return the events of an Eviction whose target the built-in responder has just stopped."""
    condition = Condition(
        type=RequestConditionType.TARGET_EVICTED,
        status=ConditionStatus.TRUE,
        last_transition_time=now.utc,
    )
    eviction = Eviction(
        metadata=Metadata(name=pod.name, namespace=pod.namespace, uid=pod.uid),
        spec=EvictionSpec(target=spec.target),
        status=EvictionStatus(
            conditions=(condition,),
            requesters=(RequesterStatus(name=spec.requester, intent=Intent.EVICTION),),
            responders=(ResponderStatus(name=DEFAULT_RESPONDER, start_time=now.utc),),
            reason=spec.reason,
        ),
    )
    settings = ControllerRules(node=rules.node, mode=rules.mode)
    after = TargetState(evictions=(eviction,), departed=pod)
    effects = effects_of_change(settings, TargetState(), after, now)
    return [effect.event for effect in effects if isinstance(effect, Emit)]
