"""The status that kubectl shows for an Eviction."""

from datetime import UTC, datetime

import pytest
from msgspec import structs
from tests.responder.builtin.policy.driver import eviction

from evictd.core.protocol.constants import DEFAULT_RESPONDER
from evictd.kubernetes_adapter.resources import build_eviction_status
from evictd_schemas import ResponderStatus, RetryableFailure


@pytest.mark.parametrize("state", ["Active", "Canceled", "Interrupted", "Completed"])
def test_only_an_active_responder_is_shown_as_blocked(state: str) -> None:
    setback = RetryableFailure(
        cause="DisruptionBudget", attempts=1, next_try_time=datetime.now(UTC)
    )
    entry, plain = ResponderStatus(name=DEFAULT_RESPONDER, setback=setback), eviction(state)
    blocked = structs.replace(plain, status=structs.replace(plain.status, responders=(entry,)))
    (written,) = build_eviction_status({"status": {}}, blocked)["responders"]
    assert ("setback" in written) == (state == "Active")
