"""A withdrawal cannot cancel the eviction of a pod that is already terminating."""

import pytest
from msgspec import structs
from tests.controller.harness import WEB, TargetHarness


@pytest.mark.parametrize("is_committed", [False, True])
def test_terminating_pod_is_reported_as_evicted(is_committed: bool) -> None:
    harness = TargetHarness()
    harness.request()
    harness.report(point_of_no_return=is_committed)
    terminating = structs.replace(WEB, deletion_time=harness.time(300))
    harness.observe(terminating)
    harness.request(intent="Withdrawn")
    harness.report(point_of_no_return=is_committed, completion_time=harness.time())
    harness.advance(100)
    harness.observe(terminating)
    assert harness.request_result()[0] == "AwaitingEviction"
    assert harness.states()[1:] == ("Inactive", "Inactive")
    harness.observe(None)
    assert harness.request_result()[0] == "Succeeded"
    assert "EvictionCanceled" not in harness.reasons
