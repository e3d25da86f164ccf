"""Outside `act` mode, evictd reports what it would do and stops no workload."""

from collections.abc import Callable
from typing import Any

import pytest
from tests.integration.deployment import LOCAL_NODE, ROLES, Deployment, until
from tests.integration.fake_cgroups import PARENT, FakeCgroups
from tests.integration.scenarios.conftest import uid

ROOT = f"evictd/v1/{LOCAL_NODE}"
REQUEST = f"{ROOT}/evictionrequests/acme.io/mover/{PARENT}/move-greedy"


@pytest.mark.parametrize("mode", ["observe", "dry-run"])
@pytest.mark.parametrize("workers", [ROLES, ("up",)], ids=["separate", "combined"])
def test_a_request_for_a_real_workload_stops_nothing(
    workers: tuple[str, ...],
    mode: str,
    request: pytest.FixtureRequest,
    cgroups: FakeCgroups,
    act_settings: Callable[[], dict[str, Any]],
) -> None:
    """The Eviction finishes as a dry run with the responder's report, and no signal is sent."""
    deployment: Deployment = request.getfixturevalue(
        "combined" if workers == ("up",) else "separate"
    )
    deployment.settings = act_settings() | {"mode": mode}
    greedy = cgroups.start("greedy")
    with deployment.running(*workers):
        until(
            "the workload is observed",
            lambda: (deployment.subscriber.latest(f"{ROOT}/observation") or {}).get("pods"),
        )
        (pod,) = deployment.subscriber.latest(f"{ROOT}/observation")["pods"]
        target = {"pod": {"name": "greedy", "uid": pod["uid"]}}
        spec = {"target": target, "requester": "acme.io/mover", "intent": "Eviction"}
        deployment.publish(REQUEST, {"spec": spec}, retain=True)
        until(
            "the dry run finishes",
            lambda: deployment.subscriber.events(LOCAL_NODE, "DryRunFinished"),
        )
        (finished,) = deployment.subscriber.events(LOCAL_NODE, "DryRunFinished")
        assert mode in finished["data"]["message"]
        until("the request status is DryRun", lambda: failed_reason(deployment) == "DryRun")
        (completed,) = deployment.subscriber.events(LOCAL_NODE, "ResponderCompleted")
        assert completed["data"]["report"] == (
            f"would have stopped {PARENT}/greedy; mode is {mode}"
        )
        deployment.publish(REQUEST, b"", retain=True)
        until(
            "the request status is cleared",
            lambda: not deployment.subscriber.latest(f"{REQUEST}/status"),
        )
        assert greedy.is_running
        assert greedy.sigterm_count == 0
        assert deployment.subscriber.events(LOCAL_NODE, "Evicted") == []


def test_request_with_stale_uid_stops_nothing(
    combined: Deployment, cgroups: FakeCgroups, act_settings: Callable[[], dict[str, Any]]
) -> None:
    """Even in `act` mode, a newer workload instance with the same name is left running."""
    combined.settings = act_settings()
    greedy = cgroups.start("greedy")
    with combined.running("up"):
        target = {"pod": {"name": "greedy", "uid": uid("earlier")}}
        spec = {"target": target, "requester": "acme.io/mover", "intent": "Eviction"}
        combined.publish(REQUEST, {"spec": spec}, retain=True)
        until("the request fails as invalid", lambda: failed_reason(combined) == "EvictionInvalid")
        assert combined.subscriber.below(f"{ROOT}/evictions/") == {}
        assert combined.subscriber.events(LOCAL_NODE, "MessageRejected") == []
        assert greedy.is_running
        assert greedy.sigterm_count == 0


@pytest.mark.parametrize(("mode", "requests"), [("observe", 0), ("dry-run", 1)])
def test_pressure_reports_victim_without_stopping_it(
    mode: str,
    requests: int,
    combined: Deployment,
    cgroups: FakeCgroups,
    act_settings: Callable[[], dict[str, Any]],
) -> None:
    """The victim is chosen as in `act`; `dry-run` also sends one request per threshold breach."""
    combined.settings = act_settings() | {"mode": mode}
    greedy = cgroups.start("greedy")
    with combined.running("up"):
        until(
            "the workload is observed",
            lambda: (combined.subscriber.latest(f"{ROOT}/observation") or {}).get("pods"),
        )
        greedy.set_usage(900)
        until(
            "a victim is reported",
            lambda: victims(combined) or combined.subscriber.events(LOCAL_NODE, "DryRunFinished"),
        )
        if requests:
            until(
                "the dry run finishes",
                lambda: combined.subscriber.events(LOCAL_NODE, "DryRunFinished"),
            )
        before = len(combined.subscriber.messages)
        until(
            "further samples are published", lambda: len(combined.subscriber.messages) > before + 6
        )
        assert len(combined.subscriber.events(LOCAL_NODE, "EvictionRequested")) == requests
        assert combined.subscriber.latest(f"{ROOT}/decision")["mode"] == mode
        assert greedy.is_running
        assert greedy.sigterm_count == 0
        assert combined.subscriber.events(LOCAL_NODE, "Evicted") == []


def test_act_without_candidates_observes_and_logs_template(
    combined: Deployment, cgroups: FakeCgroups, act_settings: Callable[[], dict[str, Any]]
) -> None:
    """The logged template lists the running workloads, ready to copy into the configuration."""
    combined.settings = act_settings() | {"profile": "host"}
    greedy = cgroups.start("greedy")
    with combined.running("up"):
        until(
            "the workload is observed",
            lambda: (combined.subscriber.latest(f"{ROOT}/observation") or {}).get("pods"),
        )
        greedy.set_usage(900)
        until(
            "NothingLeftToEvict is published",
            lambda: combined.subscriber.events(LOCAL_NODE, "NothingLeftToEvict"),
        )
        decision = combined.subscriber.latest(f"{ROOT}/decision")
        assert decision["mode"] == "observe"
        assert "`evictd init --update`" in decision["reason"]
        assert combined.subscriber.events(LOCAL_NODE, "EvictionRequested") == []
        assert greedy.is_running
    log = combined.log("up")
    assert "\nworkloads:\n" in log
    assert f'"{PARENT}/greedy":' in log


def failed_reason(deployment: Deployment) -> str | None:
    """Return the reason of the request's Failed condition, or None if it has not failed."""
    status = deployment.subscriber.latest(f"{REQUEST}/status") or {"conditions": []}
    reasons = {c["type"]: c["reason"] for c in status["conditions"] if c["status"] == "True"}
    return reasons.get("Failed")


def victims(deployment: Deployment) -> list[str]:
    """Return the victims named in the latest Decision."""
    decision = deployment.subscriber.latest(f"{ROOT}/decision") or {"ranking": []}
    return [row["pod"]["name"] for row in decision["ranking"] if row["verdict"] == "Victim"]
