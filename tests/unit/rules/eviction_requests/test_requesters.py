"""Which requesters an Eviction lists and how their withdrawals are announced."""

from datetime import UTC, datetime, timedelta

import pytest
from tests.unit.rules.eviction_requests.harness import MOVER, TargetHarness

from evictd.core.protocol.constants import NODE_PRESSURE
from evictd.rules.eviction_requests.conditions import REQUESTERS_MAX, merge_requesters
from evictd_schemas import EvictionRequest, EvictionRequestSpec, Metadata

FIRST = datetime(2026, 11, 30, 8, tzinfo=UTC)


def request(requester: str, minute: int) -> EvictionRequest:
    return EvictionRequest(
        metadata=Metadata(
            name=f"r{minute}",
            namespace="shop",
            creation_timestamp=FIRST + timedelta(minutes=minute),
        ),
        spec=EvictionRequestSpec(requester=requester, intent="Eviction"),
    )


def test_node_pressure_is_always_listed() -> None:
    """Otherwise disruption budgets would apply to a node-pressure eviction."""
    others = [request(f"acme.io/mover-{number}", number) for number in range(REQUESTERS_MAX + 5)]
    merged, changed = merge_requesters((), (*others, request(NODE_PRESSURE, REQUESTERS_MAX + 9)))
    assert merged[0].name == NODE_PRESSURE
    assert len(merged) == REQUESTERS_MAX
    assert changed


def test_newest_requester_is_dropped_from_full_list() -> None:
    others = [request(f"acme.io/mover-{number}", number) for number in range(4)]
    merged, _ = merge_requesters((), others, limit=3)
    assert [item.name for item in merged] == [f"acme.io/mover-{number}" for number in range(3)]


@pytest.mark.parametrize("is_deleted", [False, True])
def test_withdrawal_is_announced_only_while_another_requester_remains(*, is_deleted: bool) -> None:
    target = TargetHarness()
    target.request()
    target.request("upgrade", "acme.io/upgrader")
    target.reasons.clear()
    if is_deleted:
        target.withdraw()
    else:
        target.request(intent="Withdrawn")
    target.advance(5)
    target.withdraw("upgrade", "acme.io/upgrader")
    assert target.reasons == ["RequesterWithdrew", "EvictionCanceled"]
    assert target.messages["RequesterWithdrew"] == (
        f"{MOVER} no longer requests the eviction of shop/web, which continues for acme.io/upgrader"
    )
