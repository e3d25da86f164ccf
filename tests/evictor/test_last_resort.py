"""Tests that hard pressure retries a failed victim when no other candidate exists."""

import pytest
from msgspec import structs
from tests.evictor.restore_stage import HARD
from tests.evictor.stage import Stage, StepResult, rules_of, uid_of

from evictd.core.pods import pod_reference
from evictd.core.time import BACK_OFF_SECONDS
from evictd.evictor.inputs import CommandUpdate
from evictd.evictor.requests.failures import SKIP_SECONDS, record_failure
from evictd.evictor.requests.progress import HARD_WAIT_SECONDS
from evictd_schemas import Wish

SOFT = "memory.available<2Gi/10"


def why(result: StepResult, name: str) -> str:
    """Return the explanation in a pod's ranking row."""
    assert result.decision is not None
    return next(row.why for row in result.decision.ranking if row.pod.name == name)


def single_candidate(*thresholds: str, **fields: object) -> Stage:
    """Create a node with one candidate and one protected pod."""
    stage = Stage(rules_of(*(thresholds or (HARD,))))
    stage.pod("web", uses="2Gi", **fields)
    stage.pod("vault", uses="1Gi", protected=True)
    return stage


def evict_and_restart(stage: Stage, instance: int, *, seconds: float = 1) -> StepResult:
    """Complete the eviction of `web`, restart it externally and observe the same pressure."""
    stage.gone("web")
    stage.answer("web")
    stage.pod("web", uses="2Gi", uid=uid_of(f"web {instance}"))
    return stage.observe("900Mi", after=seconds)


def test_restarted_victim_is_retried_with_doubling_delay() -> None:
    stage = single_candidate()
    assert stage.observe("900Mi").victims == ["web"]
    result = evict_and_restart(stage, 2)
    assert (result.victims, result.verdicts()["web"]) == ([], "Failed")
    assert stage.observe("900Mi", after=BACK_OFF_SECONDS - 1).victims == []
    result = stage.observe("900Mi", after=1)
    assert result.victims == ["web"]
    assert why(result, "web").startswith(
        "eligible as a last resort, although it was restarted externally within 1 s of its"
    )
    assert evict_and_restart(stage, 3).victims == []
    assert stage.observe("900Mi", after=2 * BACK_OFF_SECONDS - 1).victims == []
    assert stage.observe("900Mi", after=1).victims == ["web"]


def test_restarted_victim_is_skipped_while_other_candidates_exist() -> None:
    stage = single_candidate()
    stage.observe("900Mi")
    stage.pod("other", uses="200Mi")
    assert evict_and_restart(stage, 2).victims == ["other"]


def test_soft_pressure_does_not_retry_restarted_victim() -> None:
    stage = single_candidate(SOFT)
    stage.observe("1536Mi")
    assert stage.observe("1536Mi").victims == ["web"]
    stage.gone("web")
    stage.answer("web")
    stage.pod("web", uses="2Gi", uid=uid_of("web 2"))
    assert stage.observe("1536Mi").verdicts()["web"] == "Failed"
    assert stage.observe("1536Mi", after=SKIP_SECONDS - 1).victims == []


def test_failed_soft_eviction_is_retried_as_hard() -> None:
    stage = single_candidate(HARD, SOFT)
    stage.observe("1536Mi")
    stage.observe("1536Mi")
    stage.answer("web", kind="Failed", reason="NoFurtherResponder")
    result = stage.observe("900Mi")
    assert result.victims == ["web"]
    assert result.requests[0].spec.type == "Hard"


def test_failed_hard_eviction_is_retried_after_delay() -> None:
    stage = single_candidate()
    stage.observe("900Mi")
    stage.answer("web", kind="Failed", reason="NoFurtherResponder")
    assert stage.observe("900Mi", after=HARD_WAIT_SECONDS - 1).verdicts()["web"] == "Failed"
    assert stage.observe("900Mi", after=1).victims == ["web"]


def test_stuck_eviction_is_not_requested_twice() -> None:
    stage = single_candidate()
    stage.observe("900Mi")
    for _ in range(5):
        result = stage.observe("900Mi", after=HARD_WAIT_SECONDS)
        assert (result.victims, result.verdicts()["web"]) == ([], "Failed")


def test_invalid_request_is_not_retried_for_ten_minutes() -> None:
    stage = single_candidate()
    stage.observe("900Mi")
    stage.answer("web", kind="Failed", reason="EvictionInvalid")
    assert stage.observe("900Mi", after=SKIP_SECONDS - 1).victims == []
    assert stage.observe("900Mi", after=1).victims == ["web"]


def test_failed_member_does_not_protect_group_as_last_resort() -> None:
    stage = Stage(rules_of(HARD))
    stage.pod("web", uses="2Gi", group="app", depends_on=("shop/db",))
    stage.pod("db", uses="8Gi", group="app")
    stage.pod("vault", uses="1Gi", protected=True)
    assert stage.observe("900Mi").victims == ["web"]
    assert stage.observe("900Mi", after=HARD_WAIT_SECONDS - 1).victims == []
    result = stage.observe("900Mi", after=1)
    assert result.victims == ["db"]
    assert result.verdicts() == {"db": "Victim", "web": "Failed", "vault": "Protected"}


def test_failed_member_protects_group_while_other_candidates_exist() -> None:
    stage = Stage(rules_of(HARD))
    stage.pod("web", uses="2Gi", group="app")
    stage.pod("db", uses="8Gi", group="app")
    stage.pod("other", uses="200Mi")
    first = stage.observe("900Mi").victims
    assert first == ["db"]
    assert stage.observe("900Mi", after=HARD_WAIT_SECONDS).victims == ["other"]


def test_held_group_is_not_a_last_resort() -> None:
    stage = Stage(rules_of(HARD))
    stage.pod("web", uses="2Gi", group="app")
    stage.pod("db", uses="8Gi", group="app")
    stage.deliver(CommandUpdate(topic="wishes/one", wish=Wish(verb="Hold", include_hard=True)))
    assert stage.observe("900Mi").verdicts() == {"db": "Held", "web": "Held"}


def test_disk_pressure_does_not_retry_failed_victim() -> None:
    rule = "nodefs.available<1Gi"
    stage = Stage(rules_of(rule))
    failed = record_failure(pod_reference(stage.pod("web", uses="2Gi")), stage.now)
    stage.state = structs.replace(stage.state, failed=failed)
    result = stage.observe("8Gi", signals={"nodefs.available": "512Mi"})
    assert result.verdicts() == {"web": "Failed"}


@pytest.mark.parametrize("after", [0.5, HARD_WAIT_SECONDS - 1])
def test_late_soft_failure_does_not_delay_hard_eviction(after: float) -> None:
    """A webhook fails just as its request is escalated; the next pass selects the same pod."""
    stage = single_candidate(HARD, SOFT, action="webhook")
    stage.pod("other", uses="1Gi")
    stage.observe("1536Mi")
    assert stage.observe("1536Mi").victims == ["web"]
    assert stage.observe("900Mi").victims == ["web"]
    stage.seconds += after
    stage.answer("web", kind="Failed", reason="NoFurtherResponder")
    result = stage.observe("900Mi", after=0.25)
    assert result.victims == ["web"]
    stage.answer("web", kind="Failed", reason="NoFurtherResponder")
    assert stage.observe("900Mi", after=0.25).victims == ["other"]
