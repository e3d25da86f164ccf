"""Replay a recording through the evaluator and evictor, and compare the results.

Each Pressure and Decision message is recomputed from the preceding messages and compared with the
recorded one, ignoring revisions and wording. Inputs that the original worker skipped in favor of
newer ones are skipped here too. Durations come from the recording's boot clock, and timestamps from
the recorded messages.

A *view* is the merge of all observations so far, which is what the evictor decides on. A worker's
`epoch` rises with each restart, and its `rev` with each message.
"""

from collections.abc import Callable, Iterable, Iterator
from datetime import datetime
from typing import Any

import msgspec
from msgspec import Struct

from evictd.bus.presence import read_status
from evictd.config import rules_of
from evictd.core import structs
from evictd.core.bounded import drop_oldest
from evictd.core.compiled_config import Rules
from evictd.core.effects import BusEffect, Publish, Tick, without_revision
from evictd.core.protocol.constants import PRESSURE_REQUESTERS
from evictd.core.time import Now
from evictd.core.workloads.names import qualified_name
from evictd.interfaces.simulation.causal_order import restore_causal_order
from evictd.interfaces.simulation.command_order import order_commands
from evictd.interfaces.simulation.lost_statuses import LostStatuses
from evictd.interfaces.simulation.recording import RULES_REVISION, RecordedMessage, Recording
from evictd.messages.demo_detection import NodeKind, classify_by_workers
from evictd.messages.observations import merge_observation, observation_problems, sequence_of
from evictd.rules.eviction_manager.evaluation.state import (
    EvaluatorInput,
    EvaluatorState,
    ObservationUpdate,
    ReclaimUpdate,
    RecoveredPressure,
)
from evictd.rules.eviction_manager.inputs import OrderStatusUpdate, PressureUpdate
from evictd.rules.host.state import EvictorState
from evictd.system.concurrency import DECODE_ERRORS
from evictd.workers.evaluator.step import evaluate
from evictd.workers.evictor.inputs import EvictorInput
from evictd.workers.evictor.service import Recovery, is_status_update, to_input
from evictd.workers.evictor.step import decide
from evictd_schemas import Decision, Observation, Pressure, topics
from evictd_schemas.configuration import Configuration
from evictd_schemas.topics import ParsedTopic

OBSERVATIONS_MAX = 100
"""Observations kept per node. A healthy worker never lags further behind than this."""
IGNORED_FIELDS = frozenset(
    {"epoch", "rev", "losses", "reason", "restorePlans", "beneficiaries", "nextObservationSeconds"}
)
"""Top-level fields that replay ignores. A Decision's `reason` is a sentence. The others may depend
on samples from before the recording; the decisions based on them are still compared."""
PROSE_FIELDS = frozenset({"message", "why", "error", "unhelpful", "obstacle"})
"""Human-readable fields at any depth. Their wording may change between releases."""
DELAY_SECONDS_MAX = 60.0
"""A larger gap between a message's timestamp and its receipt indicates a different clock."""


class Difference(Struct, frozen=True, kw_only=True):
    """A recorded message that replay did not reproduce. `what` describes the differing fields."""

    line: int
    topic: str
    sequence: int
    what: tuple[str, ...]


class Report(Struct, frozen=True, kw_only=True):
    """The differences between the recorded and the recomputed decisions in `evictd replay`.

    `compared` counts the compared messages by topic. `other_rules` explains how the configuration
    or the version of the eviction logic differs from the recording's; None if both match.
    """

    compared: dict[str, int]
    differences: tuple[Difference, ...]
    other_rules: str | None = None


def _kind_of(recording: Recording, node: str) -> NodeKind:
    """Return whether a recorded node is a real host or a demo, from its worker statuses."""
    workers = topics.WORKER.everywhere(node)
    statuses = (
        read_status(line.content) for line in recording.lines if topics.matches(workers, line.topic)
    )
    return classify_by_workers(node, filter(None, statuses))


def replay(recording: Recording, configuration: Configuration | None = None) -> Report:
    """Recompute all decisions using `configuration`, or the recorded configuration if None."""
    effective = recording.header.configuration if configuration is None else configuration
    nodes: dict[str, _NodeReplay] = {}
    for number, line in order_commands(restore_causal_order(enumerate(recording.lines, start=2))):
        parsed = topics.parse(line.topic)
        if parsed is not None:
            if parsed.node not in nodes:
                nodes[parsed.node] = _NodeReplay(
                    rules_of(effective, parsed.node, _kind_of(recording, parsed.node))
                )
            nodes[parsed.node].process(number, line, parsed)
    compared: dict[str, int] = {}
    for node in nodes.values():
        compared |= node.compared
    differences = [*node.differences for node in nodes.values()]
    return Report(
        compared=compared,
        differences=tuple(sorted(differences, key=lambda item: item.line)),
        other_rules=_describe_other_rules(recording, effective, nodes),
    )


def _describe_other_rules(
    recording: Recording, configuration: Configuration, nodes: Iterable[str]
) -> str | None:
    header = recording.header
    if header.rules_revision != RULES_REVISION:
        return f"revision {header.rules_revision}, replayed with revision {RULES_REVISION}"
    for node in nodes:
        kind = _kind_of(recording, node)
        if rules_of(header.configuration, node, kind) != rules_of(configuration, node, kind):
            return f"the configuration of {node} differs"
    return None


class _NodeReplay:
    """Replays one node's recorded messages through its evaluator and evictor."""

    def __init__(self, rules: Rules) -> None:
        self.compared: dict[str, int] = {}
        self.differences: list[Difference] = []
        self._rules = rules
        self._evaluator_state, self._evictor_state = EvaluatorState(), EvictorState()
        self._view: Observation | None = None
        self._observations: dict[int, tuple[Observation, Observation]] = {}
        """By sequence number, each recent observation and the view after it."""
        self._recorded_pressure: Pressure | None = None
        self._pressure: Pressure | None = None
        """The evictor's input: the recomputed Pressure if there is one, else the recorded one."""
        self._processed_revision: tuple[int, int] = (-1, -1)
        self._decision: Decision | None = None
        self._pending_decisions: list[Decision] = []
        self._requests: dict[str, Any] = {}
        self._lost_statuses = LostStatuses()
        self._recovery: Recovery | None = Recovery()
        self._handlers: dict[str, Callable[[int, RecordedMessage, ParsedTopic[Any], Any], None]] = {
            topics.OBSERVATION.path: self._on_observation,
            topics.PRESSURE.path: self._on_pressure,
            topics.DECISION.path: self._on_decision,
            topics.REQUEST.path: self._on_request,
        }

    def process(self, number: int, line: RecordedMessage, parsed: ParsedTopic[Any]) -> None:
        """Process a recorded message, ignoring undecodable payloads as the workers did."""
        message = None
        if line.content:
            try:
                message = msgspec.json.decode(line.content, type=parsed.kind.message)
            except DECODE_ERRORS:
                return
        if not line.is_retained:
            self._recover(_receipt_time(line))
        handler = self._handlers.get(parsed.kind.path)
        if handler is not None:
            handler(number, line, parsed, message)
        else:
            self._on_other_message(line, parsed, message)

    def _recover(self, now: Now) -> None:
        """Rebuild the evictor's state from the retained messages, once, as at startup."""
        recovery, self._recovery = self._recovery, None
        if recovery is not None:
            for _, update in recovery.complete():
                self._step(update, now)

    def _on_observation(
        self, _number: int, line: RecordedMessage, parsed: ParsedTopic[Any], message: Any
    ) -> None:
        if message is None or observation_problems(parsed.node, message, self._view):
            return
        self._view = merge_observation(self._view, message)
        self._observations[sequence_of(message)] = (message, self._view)
        drop_oldest(self._observations, OBSERVATIONS_MAX)
        if line.is_retained:
            self._evaluate(
                ObservationUpdate(observation=message, is_retained=True), _receipt_time(line)
            )

    def _on_pressure(
        self, number: int, line: RecordedMessage, _parsed: ParsedTopic[Any], message: Any
    ) -> None:
        if not isinstance(message, Pressure):
            return
        previous, self._recorded_pressure = self._recorded_pressure, message
        if line.is_retained:
            self._pressure = message
            self._evaluate(RecoveredPressure(pressure=message), _receipt_time(line))
            return
        if previous is not None and without_revision(previous) == without_revision(message):
            current = self._pressure or message  # republished after a worker or broker restart
            self._pressure = structs.replace(current, epoch=message.epoch, rev=message.rev)
            return
        if previous is not None and message.epoch > previous.epoch:
            self._evaluator_state = EvaluatorState()
            self._evaluate(RecoveredPressure(pressure=previous), _receipt_time(line))
        now = _creation_time(line, message.time)
        replayed = self._recompute_pressure(message, previous, now)
        self._compare(number, line, message, replayed)
        self._pressure = structs.replace(replayed or message, epoch=message.epoch, rev=message.rev)
        if self._evictor_state.reclaims.pending is not None:
            self._apply_pressure(self._pressure, now)

    def _recompute_pressure(
        self, recorded: Pressure, previous: Pressure | None, now: Now
    ) -> Pressure | None:
        """Recompute a recorded Pressure from the same observation.

        If there is no new sample, simulate the evaluator's timer instead.
        """
        is_new = previous is None or recorded.sequence > previous.sequence
        sample = self._observations.get(recorded.sequence)
        if not is_new or sample is None:
            return self._evaluate(Tick(), now)
        return self._evaluate(ObservationUpdate(observation=sample[0]), now)

    def _on_decision(
        self, number: int, line: RecordedMessage, _parsed: ParsedTopic[Any], message: Any
    ) -> None:
        if not isinstance(message, Decision):
            return
        previous, self._decision = self._decision, message
        if line.is_retained:
            if self._recovery is not None:
                self._recovery.add_decision(message)
            return
        if previous is not None and _is_same_pass(previous, message):
            return
        now = _creation_time(line, message.time)
        if previous is not None and message.epoch > previous.epoch:
            self._restart(previous, now)
        self._adopt_normal_usage(message)
        self._compare(number, line, message, self._recompute_decision(line, now))

    def _adopt_normal_usage(self, recorded: Decision) -> None:
        """Copy what restores are based on from a recorded Decision.

        That is the normal usages, the restore plans, and the beneficiaries (the workloads for whose
        sake others were stopped). Replay cannot recompute them, because they may have been measured
        before the recording began.
        """
        restores = self._evictor_state.restores
        for entry in recorded.stop_histories:
            stops = restores.record_of(name := qualified_name(entry.pod)).stops
            if stops is not None and stops.published.pod == entry.pod:
                restores = restores.with_history(name, normal_usage=entry.normal_usage)
        records = {
            key: structs.replace(item, plan=None, beneficiary=None)
            for key, item in restores.records.items()
        }
        restores = structs.replace(restores, records=records)
        for plan in recorded.restore_plans:
            restores = restores.with_parts(qualified_name(plan.pod), plan=plan)
        for key, beneficiary in recorded.beneficiaries.items():
            restores = restores.with_parts(key, beneficiary=beneficiary)
        self._evictor_state = structs.replace(self._evictor_state, restores=restores)

    def _recompute_decision(self, recorded: RecordedMessage, now: Now) -> Decision | None:
        """Return the replayed eviction decision to compare with the next recorded one, or None.

        If none is queued, run the evictor on any new pressure update, and failing that on a timer
        tick.
        """
        if self._pending_decisions:
            return self._pending_decisions.pop(0)
        pressure = self._pressure
        if pressure is not None and self._is_unprocessed(pressure):
            self._apply_pressure(pressure, now, recorded)
        if not self._pending_decisions:
            self._step(Tick(), now)
        return self._pending_decisions.pop(0) if self._pending_decisions else None

    def _is_unprocessed(self, pressure: Pressure) -> bool:
        return (pressure.epoch, pressure.rev) > self._processed_revision

    def _apply_pressure(
        self, pressure: Pressure, now: Now, recorded: RecordedMessage | None = None
    ) -> None:
        """Run the evictor on a Pressure message and the observation with the same sequence number.

        The original evictor may already have had a later observation, so those are tried in turn
        until one reproduces the recorded Decision.
        """
        self._processed_revision = (pressure.epoch, pressure.rev)
        views = [
            view
            for sequence, (_, view) in self._observations.items()
            if sequence >= pressure.sequence
        ]
        state = self._evictor_state
        for view in views:
            update = PressureUpdate(pressure=pressure, observation=view)
            self._evictor_state, effects = decide(self._rules, state, update, now)
            decisions = list(_decisions(effects))
            if recorded is None or view is views[-1] or _matches_recorded(decisions, recorded):
                self._pending_decisions += decisions
                return

    def _restart(self, previous: Decision, now: Now) -> None:
        """Simulate an evictor restart, recovering from its retained Decision and requests."""
        self._evictor_state, self._pending_decisions = EvictorState(), []
        recovery = Recovery()
        recovery.add_decision(previous)
        for topic, request in self._requests.items():
            recovery.add_request(topic, request)
        for _, update in recovery.complete():
            self._step(update, now)

    def _on_request(
        self, _number: int, line: RecordedMessage, parsed: ParsedTopic[Any], message: Any
    ) -> None:
        """Remember the evictor's recorded eviction requests, to reload them at a simulated restart.

        They are the evictor's outputs, so they trigger no decision.
        """
        if parsed.participant not in PRESSURE_REQUESTERS:
            return
        if message is None:
            self._requests.pop(line.topic, None)
        else:
            self._requests[line.topic] = message
            if line.is_retained and self._recovery is not None:
                self._recovery.add_request(line.topic, message)

    def _on_other_message(
        self, line: RecordedMessage, parsed: ParsedTopic[Any], message: Any
    ) -> None:
        """Feed a recorded message, such as a status or operator command, to the replayed evictor.

        Retained statuses are deferred until the requests that they refer to have been loaded.
        """
        update = to_input(line.topic, parsed, message)
        if update is None:
            return
        if isinstance(update, OrderStatusUpdate) and update.status is not None:
            self._evaluate(ReclaimUpdate(status=update.status), _receipt_time(line))
        if line.is_retained and is_status_update(update) and self._recovery is not None:
            self._recovery.add_status(line.topic, update)
        else:
            self._step(update, _receipt_time(line))
            for inferred in self._lost_statuses.infer(
                update, self._evictor_state.evictions.requests
            ):
                self._step(inferred, _receipt_time(line))

    def _evaluate(self, update: EvaluatorInput, now: Now) -> Pressure | None:
        self._evaluator_state, effects = evaluate(self._rules, self._evaluator_state, update, now)
        for effect in effects:
            if isinstance(effect, Publish) and isinstance(effect.message, Pressure):
                return effect.message
        return None

    def _step(self, update: EvictorInput | Tick, now: Now) -> None:
        self._evictor_state, effects = decide(self._rules, self._evictor_state, update, now)
        self._pending_decisions += _decisions(effects)

    def _compare(
        self,
        number: int,
        line: RecordedMessage,
        recorded: Pressure | Decision,
        replayed: Pressure | Decision | None,
    ) -> None:
        topic = line.topic
        self.compared[topic] = self.compared.get(topic, 0) + 1
        details = (
            ("replay produced no corresponding message",)
            if replayed is None
            else tuple(_describe_differences(line, replayed))
        )
        if details:
            self.differences.append(
                Difference(line=number, topic=topic, sequence=recorded.sequence, what=details)
            )


def _receipt_time(line: RecordedMessage) -> Now:
    return Now(boot_seconds=line.boot_seconds, utc=line.time)


def _creation_time(line: RecordedMessage, time: datetime) -> Now:
    """Return the time at which a worker created a message, on the recording's boot clock."""
    delay_seconds = (line.time - time).total_seconds()
    if not 0 <= delay_seconds <= DELAY_SECONDS_MAX:
        delay_seconds = 0.0
    return Now(boot_seconds=line.boot_seconds - delay_seconds, utc=time)


def _is_same_pass(previous: Decision, decision: Decision) -> bool:
    """Return whether a Decision was only published again, as it is after a hold has changed."""
    updated = structs.replace(previous, commands=decision.commands)
    return without_revision(updated) == without_revision(decision)


def _decisions(effects: tuple[BusEffect, ...]) -> Iterator[Decision]:
    for effect in effects:
        if isinstance(effect, Publish) and isinstance(effect.message, Decision):
            yield effect.message


def _matches_recorded(decisions: list[Decision], recorded: RecordedMessage) -> bool:
    return bool(decisions) and not any(_describe_differences(recorded, decisions[0]))


def _describe_differences(line: RecordedMessage, recomputed: Struct) -> Iterator[str]:
    """Describe each recorded field in which the recomputed message differs, ignoring wording."""
    payload = msgspec.json.decode(line.content)
    original = msgspec.json.decode(line.content, type=type(recomputed))
    recorded, replayed = (_comparable(item, payload) for item in (original, recomputed))
    for name in recorded | replayed:
        if name not in IGNORED_FIELDS and recorded.get(name) != replayed.get(name):
            live, replay = map(msgspec.json.encode, (recorded.get(name), replayed.get(name)))
            yield f"{name}: live {live.decode()}, replayed {replay.decode()}"


def _comparable(value: Any, payload: Any) -> Any:
    """Convert a message to JSON values for comparing its recorded and replayed versions.

    Drops human-readable text and fields newer than the recording. `payload` is the recorded JSON at
    the same position, if any. Workers write every field, even a null one, so a field that `payload`
    lacks did not exist yet. A missing map key is a real difference.
    """
    known = payload if isinstance(payload, dict) else {}
    if isinstance(value, Struct):
        return {
            key: _comparable(getattr(value, name), known.get(key))
            for name, key in zip(
                value.__struct_fields__, value.__struct_encode_fields__, strict=True
            )
            if key not in PROSE_FIELDS and (key in known or not known)
        }
    if isinstance(value, dict):
        return {key: _comparable(item, known.get(key)) for key, item in value.items()}
    if isinstance(value, tuple):
        items = iter(payload if isinstance(payload, list) else ())
        return [_comparable(item, next(items, None)) for item in value]
    return msgspec.to_builtins(value)
