"""The preview of a responder chain and its worst-case duration."""

from datetime import UTC, datetime

from evictd.core.compiled_config import ControllerRules
from evictd.core.time import Now
from evictd.rules.eviction_requests.reconcile import reconcile
from evictd.rules.eviction_requests.responder_chain_preview import preview_chain
from evictd.rules.eviction_requests.state import PodObserved, RequestUpdate, TargetState
from evictd_schemas import (
    DeclaredResponder,
    EvictionRequest,
    EvictionRequestSpec,
    LabelSelector,
    Moment,
    Pod,
    PodTarget,
    Registration,
    Target,
)
from evictd_schemas.values.decision import Mode
from evictd_schemas.values.eviction import DEFAULT_RESPONDER

NOW = datetime(2026, 1, 1, tzinfo=UTC)
UID = "0d9f6a52-3a52-4f0e-9a43-1c8f6f2f2a11"
POD = Pod(
    namespace="shop",
    name="web",
    uid=UID,
    labels={"app": "web"},
    termination_grace_period_seconds=30,
    eviction_responders=(
        DeclaredResponder(name="acme.io/drain", priority=10000, start_deadline_seconds=60),
    ),
)
REGISTRATIONS = {
    "acme.io/copy": Registration(
        status="ready",
        priority=20000,
        selector=LabelSelector(match_labels={"app": "web"}),
        heartbeat_deadline_seconds=30,
    ),
    "acme.io/other": Registration(status="ready", namespaces=("bank",)),
    "acme.io/drain": Registration(status="lost", start_deadline_seconds=5),
}


def test_preview_matches_controllers_chain() -> None:
    request = EvictionRequest(
        spec=EvictionRequestSpec(
            target=Target(pod=PodTarget(name="web", uid=UID)),
            requester="acme.io/mover",
            intent="Eviction",
        )
    )
    observed = PodObserved(pod=POD, moment=Moment(time=NOW), live=True, complete=True)
    update = RequestUpdate(
        requester="acme.io/mover", namespace="shop", name="m", request=request, observed=observed
    )
    rules = ControllerRules(node="edge", mode=Mode.ACT, registrations=REGISTRATIONS)
    state, _ = reconcile(rules, TargetState(), update, Now(boot_seconds=0, utc=NOW))
    (eviction,) = state.evictions
    actual = [(item.name, item.priority) for item in eviction.status.target_responders]
    preview = preview_chain(POD, REGISTRATIONS)
    assert [(responder.name, responder.priority) for responder in preview.responders] == actual
    assert {
        responder.name: responder.deadlines for responder in preview.responders
    } == state.run.terms


def test_worst_case_sums_custom_responder_deadlines() -> None:
    online = REGISTRATIONS | {"acme.io/drain": Registration(status="ready")}
    preview = preview_chain(POD, online)
    assert [responder.seconds_max for responder in preview.responders] == [
        1200 + 30,
        60 + 1200,
        2400,
    ]
    assert preview.unanswered_seconds == 1200 + 60
    assert preview.handover_seconds_max == 1230 + 1260
    assert preview.grace_seconds == 30


def test_preview_shows_registration_status() -> None:
    preview = preview_chain(POD, REGISTRATIONS)
    assert [
        (responder.status, responder.declared, responder.builtin)
        for responder in preview.responders
    ] == [
        ("ready", False, False),
        ("lost", True, False),
        (None, False, True),
    ]
    assert preview.responders[-1].name == DEFAULT_RESPONDER


def test_stop_begins_immediately_without_custom_responders() -> None:
    preview = preview_chain(Pod(namespace="shop", name="web", uid=UID), {})
    assert [responder.name for responder in preview.responders] == [DEFAULT_RESPONDER]
    assert (preview.handover_seconds_max, preview.grace_seconds) == (0, None)


def test_lost_responders_share_one_short_wait() -> None:
    lost = dict.fromkeys(("acme.io/drain", "acme.io/copy"), Registration(status="lost"))
    preview = preview_chain(POD, lost)
    assert len(preview.responders) == 3
    assert (preview.unanswered_seconds, preview.handover_seconds_max) == (10, 10)
