"""Demo nodes with the shipped settings, in one process and with separate workers under the ACL."""

import json
import subprocess
from collections.abc import Iterator
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any
from uuid import uuid4

import msgspec
import pytest
from tests.integration.deployment import ROLES, TIMEOUT_SECONDS, Deployment, until
from tests.pressure_examples import EXAMPLES, PressureExample

from evictd.core.protocol.constants import COLLECTION_SECONDS
from lab.mosquitto import Mosquitto

ROOT = Path(__file__).parents[2]


class AuthenticatedDeployment(Deployment):
    """Each separate worker connects as the ACL user of its role."""

    def start(self, worker: str, **variables: str) -> subprocess.Popen[bytes]:
        return super().start(
            worker, EVICTD_BROKERUSER=worker, EVICTD_BROKERPASSWORD="unchecked", **variables
        )


@pytest.fixture(scope="module", params=["combined", "separate"])
def deployment(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Deployment]:
    directory = tmp_path_factory.mktemp("demo")
    settings = msgspec.yaml.decode((ROOT / "deploy/evictd.yaml").read_bytes())
    settings["sources"] = {"runtimes": {"docker": {"enabled": False}}}
    if request.param == "combined":
        with Deployment(directory=directory, settings=settings, node="demo-local").running(
            "up"
        ) as running:
            yield running
        return
    anonymous_test_clients = "topic readwrite #\n"
    broker = Mosquitto(directory)
    broker.start(acl=anonymous_test_clients + (ROOT / "deploy/mosquitto/acl").read_text())
    try:
        host = AuthenticatedDeployment(
            directory=directory, settings=settings, broker=broker.url, node="demo-local"
        )
        with host.running(*ROLES):
            yield host
    finally:
        broker.kill()


@pytest.fixture
def node() -> str:
    return f"demo-{uuid4().hex[:8]}"


def example(name: str) -> Any:
    return json.loads((ROOT / f"examples/messages/{name}.json").read_text())


def full_observation(node: str) -> dict[str, Any]:
    """Return an observation with no shorthand: fixed UIDs, bytes and a time in whole seconds."""
    return {
        "node": node,
        "time": datetime.now(UTC).isoformat(timespec="seconds"),
        "signals": {"memory.available": {"available": 400 << 20, "capacity": 4 << 30}},
        "pods": [
            {"namespace": "shop", "name": name, "uid": str(uuid4()), "priority": priority}
            for priority, name in enumerate(("web", "cache"))
        ],
    }


def publish_burst(deployment: Deployment, node: str, messages: list[Any], *flags: str) -> None:
    """Publish observations back to back on one connection."""
    topic = f"evictd/v1/{node}/observation"
    subprocess.run(
        [*deployment.build_client_command("pub"), "-q", "1", "-l", "-t", topic, *flags],
        input="".join(f"{json.dumps(message)}\n" for message in messages),
        text=True,
        env=deployment.environment,
        check=True,
        timeout=TIMEOUT_SECONDS,
    )


def all_evictions(deployment: Deployment, node: str) -> list[Any]:
    """Return the `Evicted` events of everything published so far, using a last one as a marker."""
    marker = {**example("memory-pressure"), "pods": [{"namespace": "end", "name": "marker"}]}
    publish_burst(deployment, node, [marker])
    until(
        "the marker is evicted",
        lambda: any(
            item["subject"] == "end/marker"
            for item in deployment.subscriber.events(node, "Evicted")
        ),
    )
    return deployment.subscriber.events(node, "Evicted")[:-1]


@pytest.mark.parametrize("flags", [(), ("-r",)], ids=["plain", "retained"])
@pytest.mark.parametrize("form", ["shorthand", "full"])
def test_each_publish_gives_one_eviction(
    deployment: Deployment, node: str, form: str, flags: tuple[str, ...]
) -> None:
    message = example("memory-pressure") if form == "shorthand" else full_observation(node)
    publish_burst(deployment, node, [message], *flags)
    until("the first eviction", lambda: deployment.subscriber.events(node, "Evicted"))
    publish_burst(deployment, node, [message] * 10, *flags)
    events = all_evictions(deployment, node)
    assert [event["subject"] for event in events] == ["shop/web"] * 11
    assert all(event["data"]["simulated"] for event in events)
    assert "simulated" in events[0]["data"]["message"]
    for reason in ("MessageRejected", "EvictionFailed", "EvictionLoop"):
        assert deployment.subscriber.events(node, reason) == []


@pytest.mark.parametrize("documented", EXAMPLES, ids=lambda item: item.name)
def test_pressure_example_has_its_documented_result_each_time(
    deployment: Deployment, node: str, documented: PressureExample
) -> None:
    publish_burst(deployment, node, [example(documented.name)] * 3)
    evicted = [
        (item["subject"], item["data"]["signal"]) for item in all_evictions(deployment, node)
    ]
    assert evicted == [(documented.victim, documented.signal)] * 3
    assert len(deployment.subscriber.events(node, documented.event)) == 1
    assert deployment.subscriber.events(node, "MessageIgnored") == []


@pytest.mark.parametrize(
    "signal", ["nodefs.available", "nodefs.inodesFree", "imagefs.available", "pid.available"]
)
def test_any_shortage_evicts_even_without_matching_statistics(
    deployment: Deployment, node: str, signal: str
) -> None:
    signals = {signal: {"available": "0", "capacity": "100Gi"}}
    publish_burst(deployment, node, [example("memory-pressure") | {"signals": signals}])
    assert [item["data"]["signal"] for item in all_evictions(deployment, node)] == [signal]


def test_signal_without_a_threshold_gets_a_notice(deployment: Deployment, node: str) -> None:
    signals = {"swap.available": {"available": 0, "capacity": "1Gi"}}
    publish_burst(deployment, node, [example("memory-pressure") | {"signals": signals}])
    assert all_evictions(deployment, node) == []
    (notice,) = deployment.subscriber.events(node, "MessageIgnored")
    assert notice["data"]["cause"] == "NoThreshold"


def test_request_for_an_unknown_pod_fails_and_names_the_known_ones(
    deployment: Deployment, node: str
) -> None:
    publish_burst(deployment, node, [example("workload-with-responders")])
    until("the decision", lambda: deployment.subscriber.latest(f"evictd/v1/{node}/decision"))
    request = example("request")
    request["spec"]["target"]["pod"]["name"] = "wbe"
    deployment.publish(f"evictd/v1/{node}/evictionrequests/example.com/admin/shop/typo", request)
    until("the request fails", lambda: deployment.subscriber.events(node, "EvictionFailed"))
    (failure,) = deployment.subscriber.events(node, "EvictionFailed")
    assert failure["data"]["message"] == f"Target pod not found. Node {node} lists shop/web."


def test_reporting_the_victim_gone_adds_no_eviction(deployment: Deployment, node: str) -> None:
    before = full_observation(node)
    signals = {"memory.available": {"available": 912 << 20, "capacity": 4 << 30}}
    after = {**before, "signals": signals, "pods": before["pods"][1:]}
    examples = [example("memory-pressure"), example("memory-recovered")]
    publish_burst(deployment, node, [before, after, *examples] * 2, "-r")
    assert [event["subject"] for event in all_evictions(deployment, node)] == ["shop/web"] * 4


@pytest.mark.parametrize(
    "update", [{}, {"pods": [], "podsComplete": False}], ids=["none", "partial"]
)
@pytest.mark.parametrize("form", ["shorthand", "full"])
def test_stopped_pod_is_not_chosen_until_it_is_listed_again(deployment, node, form, update):
    listing = example("memory-pressure") if form == "shorthand" else full_observation(node)
    still_low = example("memory-low") | update
    publish_burst(deployment, node, [listing, still_low, still_low, listing])
    evicted = [event["subject"] for event in all_evictions(deployment, node)]
    assert evicted == ["shop/web", "shop/cache", "shop/web"]
    assert len(deployment.subscriber.events(node, "NothingLeftToEvict")) == 1


def test_numbered_update_does_not_choose_the_stopped_pod(deployment, node):
    events = partial(deployment.subscriber.events, node, "Evicted")
    publish_burst(deployment, node, [full_observation(node) | {"sequence": 1}])
    until("the first eviction", events)
    requests = f"evictd/v1/{node}/evictionrequests/"
    until("its request is deleted", lambda: not deployment.subscriber.below(requests))
    update = {"sequence": 2, "time": datetime.now(UTC).isoformat(), "pods": None}
    publish_burst(deployment, node, [full_observation(node) | update])
    until("the second eviction", lambda: len(events()) == 2)
    assert [event["subject"] for event in events()] == ["shop/web", "shop/cache"]


def test_pod_that_was_stopped_on_request_is_not_chosen(deployment, node):
    listing = example("workload")
    listing["pods"].append({"namespace": "shop", "name": "cache", "priority": 1})
    publish_burst(deployment, node, [listing])
    topic = f"evictd/v1/{node}/evictionrequests/example.com/admin/shop/stop"
    deployment.publish(topic, example("request"))
    until("the requested eviction", lambda: deployment.subscriber.events(node, "Evicted"))
    publish_burst(deployment, node, [example("memory-low")])
    assert [item["subject"] for item in all_evictions(deployment, node)] == [
        "shop/web",
        "shop/cache",
    ]


def test_each_reclaim_is_checked_before_the_next_message(deployment, node):
    inodes = example("inode-pressure")
    inodes["signals"]["nodefs.inodesFree"]["reclaimable"] = 90_000
    messages = [example("reclaim-enough"), example("reclaim-not-enough"), inodes]
    publish_burst(deployment, node, [*messages, example("disk-pressure")] * 2)
    assert [item["subject"] for item in all_evictions(deployment, node)] == ["shop/uploads"] * 4
    results = [item["data"] for item in deployment.subscriber.events(node, "ReclaimFinished")]
    assert [
        (item["freedBytes"] >> 30, item["freedInodes"], item["enough"]) for item in results
    ] == [
        (20, 0, True),
        (2, 0, False),
        (0, 90_000, True),
    ] * 2


def test_invalid_message_is_rejected_and_the_next_one_is_processed(
    deployment: Deployment, node: str
) -> None:
    publish_burst(deployment, node, [{"signals": 1, "time": []}, example("memory-pressure")])
    assert len(all_evictions(deployment, node)) == 1
    assert len(deployment.subscriber.events(node, "MessageRejected")) == 1


def test_node_can_be_recreated_immediately_after_cleanup(deployment: Deployment, node: str) -> None:
    message = full_observation(node)
    publish_burst(deployment, node, [message])
    until("the first eviction", lambda: deployment.subscriber.events(node, "Evicted"))
    deployment.publish(f"evictd/v1/{node}/observation", b"", retain=True)
    publish_burst(deployment, node, [message])
    assert len(all_evictions(deployment, node)) == 2


def test_dry_run_request_evicts_nothing(deployment: Deployment, node: str) -> None:
    publish_burst(deployment, node, [example("workload-with-responders")])
    request = example("request")
    request["spec"]["dryRun"] = True
    deployment.publish(f"evictd/v1/{node}/evictionrequests/example.com/admin/shop/try", request)
    until("the dry run ends", lambda: deployment.subscriber.events(node, "DryRunFinished"))
    assert all_evictions(deployment, node) == []


def test_local_host_with_a_demo_name_is_only_observed(deployment: Deployment) -> None:
    until(
        "there is a decision", lambda: deployment.subscriber.latest(f"{deployment.root}/decision")
    )
    assert deployment.subscriber.latest(f"{deployment.root}/decision")["mode"] == "observe"


@pytest.mark.parametrize("status", ["ready", "lost"])
def test_remote_host_with_a_demo_name_is_not_served(
    deployment: Deployment, node: str, status: str
) -> None:
    worker = {**(deployment.status("up") or deployment.status("collector")), "worker": "collector"}
    deployment.publish(
        f"evictd/v1/{node}/workers/collector", {**worker, "status": status}, retain=True
    )
    publish_burst(deployment, node, [{**full_observation(node), "sequence": 1}])
    assert all_evictions(deployment, f"{node}-other") == []
    kinds = {topic.split("/")[3] for topic in deployment.subscriber.below(f"evictd/v1/{node}/")}
    assert kinds == {"workers", "observation"}


@pytest.mark.slow
def test_requested_stop_outlasts_its_eviction(deployment: Deployment, node: str) -> None:
    listing = example("workload")
    listing["pods"].append({"namespace": "shop", "name": "cache", "priority": 1})
    publish_burst(deployment, node, [listing])
    topic = f"evictd/v1/{node}/evictionrequests/example.com/admin/shop/stop"
    deployment.publish(topic, example("request"))
    until("the eviction", lambda: deployment.subscriber.events(node, "Evicted"))

    def find_next() -> str:
        status = json.loads(deployment.ends("status", "--node", node, "-o", "json").stdout)
        return str(status["next"]["name"])

    assert find_next() == "cache"
    deployment.publish(topic, b"", retain=True)
    until(
        "the Eviction is collected",
        lambda: not deployment.subscriber.below(f"evictd/v1/{node}/evictions/"),
        seconds=COLLECTION_SECONDS + TIMEOUT_SECONDS,
    )
    assert find_next() == "cache"
    assert len(deployment.subscriber.events(node, "Evicted")) == 1


def test_status_does_not_name_a_stopped_pod_as_next(deployment: Deployment, node: str) -> None:
    publish_burst(deployment, node, [example("memory-pressure")])
    until("the eviction", lambda: deployment.subscriber.events(node, "Evicted"))
    status = json.loads(deployment.ends("status", "--node", node, "-o", "json").stdout)
    assert status["next"]["name"] == "cache"
