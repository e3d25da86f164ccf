"""Reconstruct the evictor's view of a node from retained messages, to rank its workloads."""

from evictd.client import Cache
from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.errors import InputError
from evictd.core.protocol.constants import PRESSURE_REQUESTERS
from evictd.core.signals.names import SIGNALS, resource_of
from evictd.core.text.spelling import did_you_mean
from evictd.core.time import Now
from evictd.interfaces.views.resources.holds import list_all_holds
from evictd.rules.eviction_manager.inputs import EvictionUpdate, PressureUpdate, RetainedRequest
from evictd.rules.host.selection.explanation import NodeSnapshot
from evictd.rules.host.state import EvictorState
from evictd.workers.evictor.inputs import CommandUpdate, EvictorInput, RecoveredState, StoppedUpdate
from evictd.workers.evictor.step import decide
from evictd_schemas import topics
from evictd_schemas.values.decision import Candidates

SIGNAL_ALIASES = {
    "memory": "memory.available",
    "disk": "nodefs.available",
    "inodes": "nodefs.inodesFree",
    "pid": "pid.available",
    "pids": "pid.available",
}


def parse_signal(signal: str | None) -> str | None:
    """Resolve a `--signal` value. Raises `InputError` unless the signal can trigger evictions."""
    supported = [name for name in SIGNALS if resource_of(name) is not None]
    if signal is not None:
        spellings = {**SIGNAL_ALIASES, **{name.casefold(): name for name in supported}}
        signal = spellings.get(signal.casefold(), signal)
    if signal is not None and resource_of(signal) is None:
        hint = did_you_mean(signal, supported) or "; try memory, disk, inodes or pids"
        raise InputError(f"{signal!r} is not an eviction signal{hint}")
    return signal


def with_published_candidates(cache: Cache, rules: Rules) -> Rules:
    """Copy the settings `candidates` and `evictProcesses` from the node's Decision into `rules`.

    A client on another host does not have the node's configuration file.
    """
    decision = cache.get(topics.DECISION, rules.node)
    published = None if decision is None else decision.candidates
    candidates = next((value for value in Candidates if value == published), rules.candidates)
    evict_processes = rules.evict_processes if decision is None else decision.evict_processes
    return structs.replace(rules, candidates=candidates, evict_processes=evict_processes)


def recover_snapshot(cache: Cache, rules: Rules, update: PressureUpdate, now: Now) -> NodeSnapshot:
    """Combine a node's latest sample with the state that a restarted evictor would recover."""
    state = EvictorState()
    for recovered in _build_recovery_inputs(cache, rules.node):
        state, _ = decide(rules, state, recovered, now)
    state = state.with_holds(list_all_holds(cache, rules.node, now.utc))
    return NodeSnapshot(
        rules=rules, state=state.with_published_growth(state.decision), update=update, now=now
    )


def _build_recovery_inputs(cache: Cache, node: str) -> list[EvictorInput]:
    """Convert a node's retained messages to the inputs that a restarted evictor would receive."""
    requests = tuple(
        RetainedRequest(topic=entry.topic, request=entry.message)
        for entry in cache.objects(topics.REQUEST, node)
        if entry.parsed_topic.participant in PRESSURE_REQUESTERS
    )
    return [
        RecoveredState(decision=cache.get(topics.DECISION, node), requests=requests),
        *(
            EvictionUpdate(
                namespace=entry.parsed_topic.names["namespace"],
                name=entry.parsed_topic.names["name"],
                eviction=entry.message,
            )
            for entry in cache.objects(topics.EVICTION, node)
        ),
        *(
            StoppedUpdate(
                namespace=entry.parsed_topic.names["namespace"],
                name=entry.parsed_topic.names["name"],
                stopped=entry.message,
            )
            for entry in cache.objects(topics.STOPPED, node)
        ),
        *(
            CommandUpdate(topic=entry.topic, command=entry.message)
            for entry in cache.objects(topics.OPERATOR_COMMAND, node)
        ),
    ]
