"""A demo node's stop says in a field that it is simulated."""

from tests.unit.rules.eviction_requests.harness import WEB, TargetHarness

from evictd.core import structs
from evictd_schemas.values.eviction import DEFAULT_RESPONDER


def test_stop_is_marked_as_simulated() -> None:
    harness = TargetHarness(structs.replace(WEB, eviction_responders=()))
    harness.configure(simulated=True)
    harness.request()
    assert harness.request_result()[0] == "Succeeded"
    assert harness.entry(DEFAULT_RESPONDER).simulated
