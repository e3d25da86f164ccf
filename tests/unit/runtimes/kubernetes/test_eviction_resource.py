"""The status that kubectl shows for an Eviction."""

from datetime import UTC, datetime

import pytest
from msgspec import structs
from tests.unit.workers.evictor.harnesses.default_host import DefaultHost, flat, leak
from tests.unit.workers.responder.policy.driver import eviction

from evictd.workers.kubernetes_adapter.pod_events import build_events
from evictd.workers.kubernetes_adapter.resources import build_eviction_status, confine_reason
from evictd_schemas import ResponderStatus, RetryableFailure
from evictd_schemas.values.eviction import DEFAULT_RESPONDER


@pytest.mark.parametrize("state", ["Active", "Canceled", "Interrupted", "Completed"])
def test_only_an_active_responder_is_shown_as_blocked(state: str) -> None:
    retryable_failure = RetryableFailure(
        cause="DisruptionBudget", attempts=1, next_try_time=datetime.now(UTC)
    )
    entry, plain = (
        ResponderStatus(name=DEFAULT_RESPONDER, retryable_failure=retryable_failure),
        eviction(state),
    )
    blocked = structs.replace(plain, status=structs.replace(plain.status, responders=(entry,)))
    (written,) = build_eviction_status({"status": {}}, blocked)["responders"]
    assert ("setback" in written) == (state == "Active")


CAUSE = {"namespace": "bank", "protected": True}
LEAK = leak(50, 100, 60, 10)


def publish(reason):
    """Return everything that Kubernetes gets of an Eviction in `shop` with this reason."""
    plain, now = eviction("Active"), datetime.now(UTC)
    explained = structs.replace(
        plain,
        metadata=structs.replace(plain.metadata, namespace="shop", creation_timestamp=now),
        status=structs.replace(plain.status, reason=reason),
    )
    confined = confine_reason(explained)
    return str(
        [build_eviction_status({"status": {}}, confined), *build_events(confined, now, None)]
    )


@pytest.mark.parametrize(
    ("curves", "fields"),
    [
        ({"web": flat(6_000), "ledger": LEAK}, {"ledger": CAUSE}),
        (
            {"web": flat(9_000), "ledger": LEAK},
            {"web": {"priority": -1000}, "ledger": {"namespace": "bank"}},
        ),
        (
            {"web": flat(50), "ledger": LEAK},
            {"web": {"depends_on": ("bank/ledger",)}, "ledger": {"namespace": "bank"}},
        ),
        (
            {"web": LEAK, "ledger": flat(50)},
            {"ledger": {"namespace": "bank", "depends_on": ("shop/web",)}},
        ),
    ],
    ids=["protected cause", "higher priority", "dependent", "follower"],
)
def test_reason_names_no_pod_of_another_namespace(curves, fields) -> None:
    host = DefaultHost(3_000, curves, fields)
    while "web" not in host.victims and host.harness.seconds < 340:
        host.run(340, 5)
    reason = host.requests[-1].spec.reason

    assert host.victims[-1] == "web"
    assert "ledger" in reason.message
    assert "ledger" not in publish(reason)
    assert "memory.available" in publish(reason)


def test_reason_keeps_the_growth_of_the_target_itself() -> None:
    host = DefaultHost(3_000, {"web": LEAK})
    host.run(340, 5)
    assert "shop/web grew from" in publish(host.requests[0].spec.reason)
