"""Tests that ranking explanations match the Decision and that suggested settings work."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.unit.workers.evictor.harnesses.evictor import EvictorHarness, pod_of, rules_of, uid_of
from tests.unit.workers.evictor.harnesses.explanations import MEMORY, snapshot_of

from evictd.rules.host.selection.explanation import NodeSnapshot, explain_ranking, suggest_changes
from evictd_schemas.values.decision import Candidates, Mode

POD = st.fixed_dictionaries(
    {
        "uses": st.sampled_from([None, "0", "100Mi", "200Mi", "1Gi"]),
        "asks": st.sampled_from([None, "100Mi", "500Mi"]),
        "priority": st.sampled_from([None, -5, 0, 0, 7]),
        "critical": st.booleans(),
        "protected": st.booleans(),
        "labelled": st.booleans(),
        "group": st.sampled_from([None, None, "app"]),
        "depends_on": st.sampled_from([(), (), ("shop/pod-0",), ("shop/pod-1",)]),
    }
)


@given(st.lists(POD, min_size=1, max_size=6), st.booleans(), st.sampled_from(list(Candidates)))
def test_explained_ranking_matches_decision(
    specs: list[dict[str, object]], kubelet: bool, candidates: Candidates
) -> None:
    harness = EvictorHarness(
        rules_of(MEMORY, kubelet=kubelet, mode=Mode.OBSERVE, candidates=candidates)
    )
    harness.pods = [pod_of(f"pod-{index}", **spec) for index, spec in enumerate(specs)]
    update = harness.evaluate("900Mi")
    assert update is not None
    snapshot = NodeSnapshot(
        rules=harness.rules, state=harness.state, update=update, now=harness.now
    )
    decision = harness.deliver(update).decision
    assert decision is not None
    explanation = explain_ranking(snapshot)
    assert explanation.ranking == decision.ranking
    assert len(explanation.between) == len(specs) - 1


@given(st.lists(POD, min_size=1, max_size=5), st.booleans())
def test_suggested_priority_has_stated_effect(
    specs: list[dict[str, object]], kubelet: bool
) -> None:
    pods = [pod_of(f"pod-{index}", **spec) for index, spec in enumerate(specs)]
    snapshot = snapshot_of(*pods, kubelet=kubelet)
    explanation = explain_ranking(snapshot)
    for row in explanation.ranking:
        for change in suggest_changes(snapshot, explanation, row.pod.uid):
            if not change.setting.startswith("priority: "):
                continue
            value = int(change.setting.removeprefix("priority: "))
            pod = next(pod for pod in pods if pod.uid == row.pod.uid)
            changed = pod_of(pod.name, **{**specs[pods.index(pod)], "priority": value})
            again = explain_ranking(snapshot.with_pod(changed))
            victim = next((item for item in again.ranking if item.verdict == "Victim"), None)
            is_first = victim is not None and victim.pod.uid == pod.uid
            assert is_first is (change.outcome == "it is the first to be evicted")


def suggest_priorities(name, *pods):
    snapshot = snapshot_of(*pods, kubelet=False)
    changes = suggest_changes(snapshot, explain_ranking(snapshot), uid_of(name))
    return {item.setting: item.outcome for item in changes if item.setting.startswith("priority")}


def test_suggestion_names_the_dependent_that_stops_first() -> None:
    pods = (
        pod_of("batch", uses=None),
        pod_of("db", uses=None),
        pod_of("web", uses="0", depends_on=("shop/db",)),
    )
    assert suggest_priorities("db", *pods) == {
        "priority: -1": "it is selected first, but shop/web stops before it"
    }


def test_suggested_priority_spares_the_pod_instead_of_reordering_its_group() -> None:
    group = [pod_of(name, uses=None, group="app") for name in ("api", "web")]
    assert suggest_priorities("api", *group, pod_of("db", uses=None, priority=7)) == {
        "priority: 8": "shop/db is evicted before it"
    }


@pytest.mark.parametrize(
    ("kubelet", "first", "second", "sentence"),
    [
        (True, {"uses": "2Gi", "asks": "1Gi"}, {"uses": "1Gi", "asks": "1Gi"},
         "shop/a exceeds its 1Gi request, shop/b is within its own"),
        (True, {"uses": "2Gi", "priority": 1}, {"uses": "3Gi", "priority": 2},
         "priority 1 of shop/a is lower than 2 of shop/b"),
        (True, {"uses": "2Gi"}, {"uses": "1Gi"},
         "usage above request: shop/a 2Gi, shop/b 1Gi"),
        (True, {"uses": "1Gi", "asks": "2Gi"}, {"uses": "1Gi", "asks": "3Gi"},
         "usage above request: shop/a -1Gi, shop/b -2Gi"),
        (True, {"uses": None}, {"uses": "1Gi"}, "shop/a has no statistics"),
        (False, {"uses": "1Gi"}, {"uses": None}, "shop/a is measured, shop/b is not"),
        (False, {"uses": "2Gi"}, {"uses": "1Gi"},
         "stopping shop/a would free 2Gi, shop/b 1Gi"),
        (False, {}, {}, "shop/a and shop/b rank equally, so the listing order decides"),
    ],
)  # fmt: skip
def test_explanation_names_deciding_comparison(
    kubelet: bool, first: dict[str, object], second: dict[str, object], sentence: str
) -> None:
    explanation = explain_ranking(
        snapshot_of(pod_of("a", **first), pod_of("b", **second), kubelet=kubelet)
    )
    assert explanation.between == (sentence,)


def test_suggestions_for_sparing_victim() -> None:
    snapshot = snapshot_of(
        pod_of("web", uses="900Mi", asks="1Gi"), pod_of("batch", uses="800Mi", asks="256Mi")
    )
    explanation = explain_ranking(snapshot)
    found = suggest_changes(snapshot, explanation, uid_of("batch"))
    assert [(change.setting, change.outcome) for change in found] == [
        ("priority: 1", "shop/web is evicted before it"),
        ("request: {memory: 800Mi}", "shop/web is evicted before it"),
        ("protect: true", "it is never evicted"),
    ]


def test_suggestions_for_becoming_candidate() -> None:
    snapshot = snapshot_of(
        pod_of("web"), pod_of("db", protected=True), candidates=Candidates.LABELLED
    )
    explanation = explain_ranking(snapshot)
    settings = {
        name: [change.setting for change in suggest_changes(snapshot, explanation, uid_of(name))]
        for name in ("web", "db")
    }
    assert settings == {
        "web": ["a label, or an entry under `workloads:`"],
        "db": ["protect: false"],
    }


def test_signal_without_threshold_can_be_explained() -> None:
    explanation = explain_ranking(snapshot_of(pod_of("web")), "pid.available")
    assert (explanation.signal, len(explanation.ranking)) == ("pid.available", 1)


def test_critical_pod_gets_no_suggestions() -> None:
    snapshot = snapshot_of(pod_of("proxy", critical=True))
    assert suggest_changes(snapshot, explain_ranking(snapshot), uid_of("proxy")) == ()


def test_pod_with_protected_dependent_is_told_how_to_detach_it() -> None:
    web = pod_of("web", protected=True, depends_on=("shop/db",))
    snapshot = snapshot_of(pod_of("db", uses="2Gi"), web)
    explanation = explain_ranking(snapshot)
    assert explanation.ranking[0].why.startswith(
        "shop/web depends on it and cannot be evicted (Protected)"
    )
    (change,) = suggest_changes(snapshot, explanation, uid_of("db"))
    assert change.setting == "set `dependsOn: []` for shop/web"
