"""The hold file, which pauses evictions independently of the broker."""

from collections.abc import Callable
from typing import Any

from tests.integration.deployment import LOCAL_NODE, ROLES, Deployment, until
from tests.integration.fake_cgroups import PARENT, FakeCgroups

ROOT = f"evictd/v1/{LOCAL_NODE}"
REQUEST = f"{ROOT}/evictionrequests/acme.io/mover/{PARENT}/move-greedy"
REPORT = f"{ROOT}/evictions/{PARENT}/pod-1-greedy/responders/imperative-eviction.k8s.io/evictor"


def test_empty_hold_file_postpones_eviction(
    combined: Deployment, cgroups: FakeCgroups, act_settings: Callable[[], dict[str, Any]]
) -> None:
    """The hold also applies to external requests. Removing the file resumes the eviction."""
    combined.settings = act_settings()
    greedy = cgroups.start("greedy")
    with combined.running("up"):
        (pod,) = combined.await_workloads()
        file = combined.directory / "state" / "hold"
        file.touch()
        target = {"pod": {"name": "greedy", "uid": pod["uid"]}}
        spec = {"target": target, "requester": "acme.io/mover", "intent": "Eviction"}
        combined.publish(REQUEST, {"spec": spec}, retain=True)
        expected = f"by the file {file}"

        def is_hold_reported() -> bool:
            return expected in (combined.subscriber.latest(REPORT) or {"message": ""})["message"]

        until("the responder reports the hold", is_hold_reported)
        assert greedy.is_running
        assert greedy.sigterm_count == 0
        file.unlink()
        until("the workload is evicted", lambda: combined.subscriber.events(LOCAL_NODE, "Evicted"))
        assert not greedy.is_running


def test_end_of_a_hold_waits_for_the_first_sample_after_a_restart(separate, act_settings):
    """At the default interval, that sample comes later than the reply to a command would."""
    separate.settings = act_settings()
    del separate.settings["sources"]["intervalSeconds"]
    with separate.running(*ROLES):
        separate.call("hold", "1h")
        until(
            "the Decision lists the hold",
            lambda: (separate.subscriber.latest(f"{ROOT}/decision") or {}).get("wishes"),
        )
        sequence = separate.subscriber.latest(f"{ROOT}/decision")["sequence"]
        until(
            "a new interval has begun",
            lambda: separate.subscriber.latest(f"{ROOT}/decision")["sequence"] > sequence,
        )
        epoch = separate.status("evictor")["epoch"]
        separate.kill("evictor")
        separate.start("evictor")
        separate.await_ready("evictor", after_epoch=epoch)
        assert "not confirmed" not in separate.call("hold", "--end").stdout
