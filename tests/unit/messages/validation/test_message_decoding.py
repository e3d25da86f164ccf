"""Decoding of hand-written payloads: shorthand, encodings and safety fields."""

import json
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import Any
from unittest.mock import patch

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.unit.messages.validation.documents import NOW, read, report, with_pod

from evictd.messages.validation import decoding
from evictd.messages.validation.decoding import PROBLEMS_MAX, Decoded, decode
from evictd.messages.validation.hand_published_samples import (
    check_time,
    complete,
    describe_unknown_signals,
)
from evictd_schemas import (
    Cause,
    Decision,
    EvictionRequest,
    Observation,
    OperatorCommand,
    Order,
    Registration,
    Report,
    SignalReading,
    topics,
)

ROOT = Path(__file__).parents[4]
EXAMPLES = [
    (group, example)
    for file in sorted((ROOT / "schemas/examples").glob("*.json"))
    for group, examples in json.loads(file.read_text()).items()
    for example in examples
    if "payload" in example
]


def test_published_examples_decode_as_documented() -> None:
    for group, example in EXAMPLES:
        decoded = read(topics.parse(example["topic"]).kind.message, example["payload"])
        if group == "refuses":
            assert example["field"] in [problem.field for problem in decoded.problems], example
        else:
            assert (decoded.problems, decoded.is_shorthand) == ((), group == "shorthand"), example


def test_protocol_reference_lists_every_topic() -> None:
    text = (ROOT / "docs/reference/mqtt-protocol.md").read_text()
    assert [kind.path for kind in topics.TOPICS if f"`{kind.path}`" not in text] == []


def test_protocol_reference_has_a_section_for_every_message() -> None:
    text = (ROOT / "docs/reference/mqtt-protocol.md").read_text()
    names = [kind.message.__name__ for kind in topics.TOPICS if kind is not topics.EVENT]
    assert [name for name in names if f"\n### {name}\n" not in text] == []


@pytest.mark.parametrize(
    ("resource", "text", "amount"),
    [
        ("memory", "400Mi", 400 << 20),
        ("memory", "1.1Ki", 1127),
        ("memory", "2G", 2 * 10**9),
        ("memory", "1024", 1024),
        ("cpu", "500m", 0.5),
    ],
)
def test_quantities_become_numbers(resource: str, text: str, amount: float) -> None:
    decoded = read(Observation, with_pod(requests={resource: text}))
    assert decoded.problems == ()
    assert decoded.message.pods[0].requests == {resource: amount}


@pytest.mark.parametrize("text", ["512m", "400MB", "400 Mi", "Mi", "", "5%", "1e99"])
def test_ambiguous_quantity_is_rejected(text: str) -> None:
    (problem,) = read(Observation, with_pod(requests={"memory": text})).problems
    assert problem.reason.endswith("(in memory)")


def test_duration_is_not_a_quantity() -> None:
    (problem,) = read(Observation, with_pod(terminationGracePeriodSeconds="5M")).problems
    assert problem.field == "$.pods[0].terminationGracePeriodSeconds"


@pytest.mark.parametrize(
    ("message_type", "document", "remedy"),
    [
        *(
            (EvictionRequest, {"spec": {key: True}}, "spec.dryRun")
            for key in ("dry_run", "dryrun", "DryRun", "dry-run", "dyrRun", "dryRn", "dryRuns")
        ),
        (EvictionRequest, {"dryRun": True}, "spec.dryRun"),
        (EvictionRequest, {"metadata": {"dryRun": True}}, "spec.dryRun"),
        (EvictionRequest, {"spec": {"target": {"pod": {"dryRun": True}}}}, "spec.dryRun"),
        *(
            (EvictionRequest, {"spec": {key: 1}}, "spec.expirationTime")
            for key in ("expiration_time", "expirationTme")
        ),
        (EvictionRequest, {"expirationTime": 1}, "spec.expirationTime"),
        (Observation, with_pod(spec={"protected": True}), "pods[].protected"),
        (Observation, with_pod(isCritical=True), "pods[].critical"),
        (Observation, {"signals": {}, "pods_complete": False}, "podsComplete"),
        (Observation, {"signals": {}, "dryRun": True}, "do not support dryRun"),
        (Order, {"uid": "a", "kind": "Reclaim", "dry_run": True}, "dryRun"),
        (Registration, {"status": "ready", "matchLabels": {}}, "selector.matchLabels"),
        (Report, {"evictionUid": "a", "point_of_no_return": True}, "pointOfNoReturn"),
        (OperatorCommand, {"verb": "Hold", "include_hard": True}, "includeHard"),
    ],
)
def test_near_miss_of_safety_field_is_rejected(
    message_type: type, document: Any, remedy: str
) -> None:
    (problem,) = read(message_type, document).problems
    assert remedy in problem.reason


@pytest.mark.parametrize("verb", ["Hold", "Restore"])
@pytest.mark.parametrize(
    "fields",
    [
        *({key: "web"} for key in ("Target", "taget")),
        {"target": None, "workload": "shop/web"},
        {"targets": ["shop/web"]},
        {"what": "shop/web"},
        {"these": ["shop/*"]},
    ],
)
def test_command_with_a_mistyped_target_is_rejected(verb: str, fields: dict[str, Any]) -> None:
    (problem,) = read(OperatorCommand, {"verb": verb, **fields}).problems
    assert problem.reason.endswith("use target")


@pytest.mark.parametrize(
    "fields",
    [
        {"note": "backup/restore", "by": "acme.io/ann", "ticket": 7},
        {"apiVersion": "evictd/v1", "metadata": {"name": "backup"}},
        {"target": "shop/web", "name": "backup"},
    ],
)
def test_command_may_have_descriptive_fields(fields: dict[str, Any]) -> None:
    assert read(OperatorCommand, {"verb": "Hold", **fields}).problems == ()


@pytest.mark.parametrize(
    ("message_type", "document", "intended"),
    [
        *(
            (Report, report(**{key: "x"}), "completionTime")
            for key in ("completion_time", "completedTime", "CompletionTime", "completion")
        ),
        (Report, report(status={"completionTime": "x"}), "completionTime, outside status"),
        (Report, report(mesage="x"), "message"),
        (Report, report(heartbeat="x"), "heartbeatTime"),
        (Observation, with_pod(priorty=1), "priority"),
        (Observation, with_pod(restart_above="1Gi"), "restartAbove"),
        (Observation, with_pod(memory={}), "stats.memory"),
        (Observation, with_pod(resources={"requests": {}}), "requests, outside resources"),
        (Observation, with_pod(stats={"memory": {"workingSet": 1}}), "workingSetBytes"),
        (Observation, with_pod(stats={"processStats": {}}), "process_stats"),
        (EvictionRequest, {"type": "Hard", "spec": {}}, "spec.type"),
        (EvictionRequest, {"spec": {"deadline": 5}}, "deadlineSeconds"),
        (Registration, {"status": "ready", "heartbeatDeadline": 5}, "heartbeatDeadlineSeconds"),
        (OperatorCommand, {"verb": "Hold", "untill": "x"}, "until"),
        (EvictionRequest, {"spec": {"gracePeriod": 600}}, "gracePeriodSeconds"),
    ],
)
def test_near_miss_of_another_field_is_described(
    message_type: type, document: Any, intended: str
) -> None:
    decoded = read(message_type, document)
    assert decoded.problems == ()
    (unknown,) = decoded.unknown_fields
    assert (unknown.advice, unknown.is_near_miss) == (f"did you mean {intended}?", True)


def test_pasted_kubelet_summary_has_no_near_miss() -> None:
    disk = {"availableBytes": 1, "capacityBytes": 2, "inodesFree": 1, "inodes": 2}
    usage = {
        "startTime": "2026-01-01T00:00:00Z",
        "cpu": {"usageNanoCores": 1},
        "memory": {"workingSetBytes": 1, "pageFaults": 1, "majorPageFaults": 0, "psi": {}},
        "swap": {"swapUsageBytes": 0},
        "io": {},
    }
    stats = usage | {
        "podRef": {"name": "web"},
        "network": {"name": "eth0"},
        "containers": [usage | {"userDefinedMetrics": None, "accelerators": []}],
        "volume": [disk | {"pvcRef": {}}],
        "ephemeral-storage": disk,
    }
    assert read(Observation, with_pod(stats=stats)).unknown_fields == ()


def test_near_misses_are_bounded_and_not_repeated_for_each_pod() -> None:
    pods = [{"namespace": "a", "name": f"p{n}", "priorty": 1} for n in range(50)]
    assert len(read(Observation, {"signals": {}, "pods": pods}).unknown_fields) == 1
    spellings = {f"completion{'_' * (n // 40)}time{'_' * (n % 40)}": 1 for n in range(400)}
    assert len(read(Report, report(**spellings)).unknown_fields) == decoding.UNKNOWN_FIELDS_MAX


def test_other_unknown_fields_do_not_prevent_decoding() -> None:
    document = with_pod(
        project="shop",
        protectedBy="ops",
        labels={"protect": "x"},
        alerts={"critical": 3},
        volumes=[{"projected": {}}],
    )
    assert read(Observation, document).problems == ()


@pytest.mark.parametrize(
    ("encoding", "name"),
    [
        ("utf-8-sig", "BOM"),
        ("utf-16", "UTF-16"),
        ("utf-16-be", "UTF-16"),
        ("utf-32", "UTF-32"),
        ("latin-1", "UTF-8"),
    ],
)
def test_wrong_encoding_is_named(encoding: str, name: str) -> None:
    (problem,) = decode(
        OperatorCommand, '{"verb":"Hold","target":"café"}'.encode(encoding), "a"
    ).problems
    assert name in problem.reason


def test_problems_are_bounded() -> None:
    assert len(read(Observation, {"pods": [1] * 10_000}).problems) == PROBLEMS_MAX


@given(st.sampled_from(EXAMPLES), st.data())
def test_decoder_agrees_with_msgspec_unless_shorthand(entry: Any, data: st.DataObject) -> None:
    message_type = topics.parse(entry[1]["topic"]).kind.message
    holder = parent = [json.loads(json.dumps(entry[1]["payload"]))]
    key = 0
    while isinstance(parent[key], dict | list) and parent[key] and data.draw(st.integers(0, 5)):
        parent = parent[key]
        key = data.draw(st.sampled_from(list(parent) if isinstance(parent, dict) else [0]))
    parent[key] = data.draw(st.sampled_from([None, True, -1, 1.5, 10**400, "1Gi", [], [{}], {}]))
    decoded = read(message_type, holder[0])
    try:
        expected = msgspec.json.decode(json.dumps(holder[0]), type=message_type)
    except msgspec.ValidationError:
        assert decoded.problems or decoded.is_shorthand
    else:
        if parent[key] == 10**400 and decoded.problems:  # msgspec accepts integers of any size
            assert all("must not exceed" in problem.reason for problem in decoded.problems)
        else:
            assert {item.path for item in decoded.unknown_fields} <= {"colour"}
            assert replace(decoded, unknown_fields=()) == Decoded(message=expected)


@pytest.mark.parametrize("number", [2**63, -(2**63), 10**30])
@pytest.mark.parametrize("field", ["available", "capacity"])
def test_large_number_in_a_workers_encoding_is_rejected(field: str, number: int) -> None:
    reading = SignalReading(**{"available": 1, "capacity": 1, field: number})
    observation = Observation(node="edge", time=NOW, signals={"memory.available": reading})
    (problem,) = decode(Observation, msgspec.json.encode(observation), "edge").problems
    assert "must not exceed" in problem.reason


def test_digits_in_an_id_do_not_cause_a_walk() -> None:
    observation = Observation(node="edge", time=NOW, signals={}, boot_id="7f" + "1234567890" * 3)
    with patch.object(decoding, "_Walker", side_effect=AssertionError):
        assert decode(Observation, msgspec.json.encode(observation), "edge").message == observation


def test_generated_uid_changes_only_after_the_instance_ends() -> None:
    decoded = read(Observation, with_pod())
    first = complete(decoded, None, (), NOW)
    second = complete(decoded, first, {first.pods[0].uid}, NOW)
    third = complete(decoded, second, (), NOW)
    assert (first.node, first.time) == ("demo-7", NOW)
    assert first.pods[0].uid == second.pods[0].uid != third.pods[0].uid
    assert first.sequence < second.sequence < third.sequence
    assert first.time < second.time < third.time


@pytest.mark.parametrize(
    ("hours", "sequence", "count"), [(-2, None, 1), (2, None, 1), (-0.5, None, 0), (-9000, 1, 0)]
)
def test_distant_time_needs_a_sequence(hours: float, sequence: int | None, count: int) -> None:
    time = NOW + timedelta(hours=hours)
    observation = Observation(node="a", time=time, sequence=sequence, signals={})
    assert len(list(check_time(observation, NOW))) == count


@pytest.mark.parametrize(
    ("names", "count"),
    [
        (["ram"], 1),
        (["memory_available", "pid.available"], 1),
        (["gpu.available", "memory.available"], 0),
    ],
)
def test_only_suspicious_signals_are_reported(names: list[str], count: int) -> None:
    signals = {name: {"available": 1, "capacity": 2} for name in names}
    observation = read(Observation, {"signals": signals}).message
    assert len(list(describe_unknown_signals(observation))) == count


def test_integer_in_a_float_field_does_not_make_a_decision_slow_to_decode() -> None:
    decision = Decision(
        node="edge",
        time=NOW,
        sequence=1,
        mode="act",
        action="None",
        reason="1.0, and more",
        steered=(Cause(pod=None, before=1, usage=2, seconds=3),),
    )
    with patch.object(decoding, "_Walker", side_effect=AssertionError("the slow path ran")):
        assert decode(Decision, msgspec.json.encode(decision), "edge") == Decoded(message=decision)
