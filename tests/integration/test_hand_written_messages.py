"""Hand-written messages on a real broker."""

import asyncio
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from aiomqtt import Client
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.reasoncodes import ReasonCode
from tests.integration.contract.conftest import NodeClient, uid
from tests.integration.deployment import LOCAL_NODE, ROLES, Deployment, until
from tests.integration.scenarios.conftest import settings

from evictd.client import connect
from evictd.core.errors import PeerError
from evictd.framework.unknown_topic_monitor import SHARED_FILTER
from evictd_schemas import topics
from lab.mosquitto import Mosquitto

ACL = (Path(__file__).parents[2] / "deploy/mosquitto/acl").read_text()
WEB = {"namespace": "shop", "name": "web", "stats": {"memory": {"workingSetBytes": "512Mi"}}}
LOW = {"available": "400Mi", "capacity": "4Gi"}
SHORTHAND = {"signals": {"memory.available": LOW}, "pods": [WEB]}


@pytest.fixture(scope="module", params=["up", "separate"])
def deployment(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Deployment]:
    directory = tmp_path_factory.mktemp("messages")
    if request.param == "up":
        with Deployment(directory=directory, settings=settings(nodes=[])).running("up") as running:
            yield running
        return
    broker = Mosquitto(directory)
    broker.start()
    try:
        with Deployment(
            directory=directory, settings=settings(nodes=[]), broker=broker.url
        ).running(*ROLES) as running:
            yield running
    finally:
        broker.kill()


def await_event(deployment: Deployment, node: str, reason: str, number: int = 1) -> Any:
    until(
        f"{reason} number {number}",
        lambda: len(deployment.subscriber.events(node, reason)) >= number,
    )
    return deployment.subscriber.events(node, reason)[number - 1]["data"]


def test_repeated_shorthand_evicts_a_new_instance_each_time(deployment: Deployment) -> None:
    topic, uids = "evictd/v1/demo-repeat/observation", set()
    for number in (1, 2, 3):
        deployment.publish(topic, SHORTHAND, retain=True)
        evicted = await_event(deployment, "demo-repeat", "Evicted", number)["pod"]["uid"]
        assert deployment.subscriber.latest(topic)["pods"][0]["uid"] == evicted
        uids.add(evicted)
    assert len(uids) == 3
    deployment.publish(topic, b"", retain=True)
    until(
        "the node is removed",
        lambda: not deployment.subscriber.latest("evictd/v1/demo-repeat/pressure"),
    )


def test_rejection_lists_type_value_and_safety_errors(deployment: Deployment) -> None:
    pods = [{**WEB, "uid": "web-1", "protectd": True}, {"name": "db", "priority": "high"}]
    document = {**SHORTHAND, "time": "2020-01-01T00:00:00Z", "pods": pods}
    deployment.publish("evictd/v1/demo-errors/observation", document)
    problems = await_event(deployment, "demo-errors", "MessageRejected")["problems"]
    assert [problem["field"] for problem in problems] == [
        "$.pods[0].protectd",
        "$.pods[1]",
        "$.pods[1].priority",
        "time",
        "pods[0].uid",
    ]


def test_hand_written_observation_cannot_replace_a_collector(deployment: Deployment) -> None:
    until(
        "the host is evaluated",
        lambda: deployment.subscriber.latest(f"evictd/v1/{LOCAL_NODE}/pressure"),
    )
    deployment.publish(f"evictd/v1/{LOCAL_NODE}/observation", SHORTHAND)
    assert (
        "a collector already samples"
        in await_event(deployment, LOCAL_NODE, "MessageRejected")["message"]
    )
    NodeClient(deployment=deployment, node=LOCAL_NODE).observe()
    assert (
        "a collector already samples"
        in await_event(deployment, LOCAL_NODE, "MessageRejected", 2)["message"]
    )


@pytest.mark.parametrize(
    ("node", "path", "hint"),
    [
        ("node-1", "observation", "demo-*"),
        ("demo-a", "evictionrequest", topics.REQUEST.path),
        ("demo-b", "evictionrequests/shop/web", topics.REQUEST.path),
        ("demo-c", "observation", "did you mean memory.available?"),
    ],
)
def test_ignored_message_gets_a_notice(
    deployment: Deployment, node: str, path: str, hint: str
) -> None:
    deployment.publish(f"evictd/v1/{node}/{path}", {"signals": {"memory": LOW}})
    assert hint in await_event(deployment, node, "MessageIgnored")["message"]


def test_misaddressed_reports_are_explained(deployment: Deployment) -> None:
    user = NodeClient(deployment=deployment)
    drain = {"name": "acme.io/drain", "priority": 10000}
    user.observe({**WEB, "uid": uid("web"), "evictionResponders": [drain]})
    user.await_decision()
    user.request("move")
    correct = user.await_eviction()["metadata"]["uid"]
    for name, key, eviction_uid, reason, number, hint in (
        ("web", "drain", correct, "MessageRejected", 1, "pod's: pod-1-web"),
        ("pod-1-web", "drain", uid("web"), "MessageRejected", 2, correct),
        ("pod-1-web", "drian", correct, "MessageRejected", 3, "acme.io/drain is Active"),
        ("pod-1-web", "drain", uid("other"), "MessageIgnored", 1, correct),
    ):
        topic = user.topic("evictions/shop", name, "responders/acme.io", key)
        deployment.publish(topic, {"evictionUid": eviction_uid})
        assert hint in await_event(deployment, user.node, reason, number)["message"]


def test_near_misses_are_reported_by_the_worker_that_reads_the_message(
    deployment: Deployment,
) -> None:
    user = NodeClient(deployment=deployment)
    drain = {"name": "acme.io/drain", "priority": 10000}
    user.observe({**WEB, "uid": uid("web"), "evictionResponders": [drain]})
    user.await_decision()
    user.request("move")
    report = {"evictionUid": user.await_eviction()["metadata"]["uid"]}
    report_path = "evictions/shop/pod-1-web/responders/acme.io/drain"
    healthy = {"signals": {"memory.available": {"available": "3Gi", "capacity": "4Gi"}}}
    for number, (path, message, hint) in enumerate(
        (
            (report_path, report | {"completion_time": "x"}, "did you mean completionTime?"),
            (report_path, report | {"completedTime": "x"}, "field completedTime is ignored"),
            ("wishes/acme.io/ann/hold", {"verb": "Hold", "untill": "x"}, "did you mean until?"),
            ("observation", healthy | {"pods": [WEB | {"restartAbove": "x"}]}, "restartAbove of"),
        ),
        start=1,
    ):
        deployment.publish(user.topic(path), message)
        assert hint in await_event(deployment, user.node, "MessageIgnored", number)["message"]

    deployment.publish(user.topic("observation"), healthy | {"pods": [WEB | {"priorty": 1}]})
    rejection = await_event(deployment, user.node, "MessageRejected")
    assert "did you mean priority?" in rejection["message"]


def start_eviction(deployment: Deployment) -> tuple[NodeClient, Any]:
    user = NodeClient(deployment=deployment)
    drain = {"name": "acme.io/drain", "priority": 10000}
    user.observe({**WEB, "uid": uid("web"), "evictionResponders": [drain]})
    user.await_decision()
    user.request("move")
    until(
        "the responder is Active",
        lambda: deployment.subscriber.events(user.node, "ResponderActive"),
    )
    return user, user.await_eviction()


def test_messages_on_the_workers_topics_name_the_topic_to_use(deployment: Deployment) -> None:
    user, edited = start_eviction(deployment)
    edited["status"]["responders"][0]["completionTime"] = edited["metadata"]["creationTimestamp"]
    policy = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "web"}}
    pressure = {"conditions": [{"type": "MemoryPressure", "status": "True"}]}
    for number, (path, message, hint) in enumerate(
        (
            ("evictions/shop/pod-1-web", edited, topics.REPORT.path),
            ("evictions/default/web", policy, topics.REQUEST.path),
            ("pressure", pressure, user.topic("observation")),
        ),
        start=1,
    ):
        deployment.publish(user.topic(path), message, retain=True)
        assert hint in await_event(deployment, user.node, "MessageIgnored", number)["message"]
    assert (
        user.topic("observation")
        in await_event(deployment, user.node, "MessageRejected")["message"]
    )
    table = deployment.call("get", "evictions", "--node", user.node).stdout
    assert table.count("Running") == 1


def test_ignored_parts_are_reported_only_in_hand_written_messages(deployment: Deployment) -> None:
    user, eviction = start_eviction(deployment)
    report = {"evictionUid": eviction["metadata"]["uid"]}
    report_topic = user.topic("evictions/shop/pod-1-web/responders/acme.io/drain")
    deployment.publish(report_topic, report | {"epoch": 7, "rev": 1, "addedLater": 1})
    deployment.publish(
        user.topic("wishes/evictd.io/cli/a"), {"verb": "Forget", "target": "a/b", "addedLater": 1}
    )
    for number, (fields, hint) in enumerate(
        (
            ({"state": "Completed"}, "set completionTime"),
            ({"failed": True}, "without completionTime"),
        ),
        start=1,
    ):
        deployment.publish(report_topic, report | fields)
        assert hint in await_event(deployment, user.node, "MessageIgnored", number)["message"]
    user.request("move", deadlineSeconds=30)
    assert "SoftWithDeadline" in await_event(deployment, user.node, "MessageIgnored", 3)["message"]
    user.observe({**WEB, "uid": uid("web"), "stats": {"memory": {"usageBytes": 1}}})
    assert "workingSetBytes" in await_event(deployment, user.node, "MessageIgnored", 4)["message"]
    assert len(deployment.subscriber.events(user.node, "MessageIgnored")) == 4


@pytest.mark.parametrize(
    "mark",
    [
        {"priorityClassName": "system-node-critical"},
        {"labels": {"evictd.protect": "true"}},
        {"labels": {"evictd.priority": "high"}},
    ],
)
def test_marked_pod_is_spared(deployment: Deployment, mark: dict[str, Any]) -> None:
    user = NodeClient(deployment=deployment)
    large = {**WEB, **mark, "name": "db", "stats": {"memory": {"workingSetBytes": "2Gi"}}}
    deployment.publish(user.topic("observation"), {**SHORTHAND, "pods": [large, WEB]})
    assert user.await_evicted()["data"]["pod"]["name"] == "web"


def test_wish_with_a_mistyped_target_is_rejected(deployment: Deployment) -> None:
    wish = {"verb": "Hold", "workload": "shop/web", "includeHard": True}
    deployment.publish("evictd/v1/demo-wish/wishes/acme.io/ann/hold", wish)
    assert await_event(deployment, "demo-wish", "MessageRejected")["field"] == "$.workload"
    deployment.publish("evictd/v1/demo-wish/observation", SHORTHAND)
    assert await_event(deployment, "demo-wish", "Evicted")["pod"]["name"] == "web"


async def test_acl_restricts_observation_publishers(broker: Mosquitto) -> None:
    await asyncio.to_thread(broker.kill)
    await asyncio.to_thread(broker.start, acl=ACL)
    async with Client("127.0.0.1", broker.port, username="evaluator") as reader:
        await reader.subscribe(SHARED_FILTER)
        for login, node in (("demo", LOCAL_NODE), ("demo", "demo-1"), ("evaluator", "demo-7")):
            async with Client("127.0.0.1", broker.port, username=login) as writer:
                await writer.publish(topics.OBSERVATION.at(node), b"{}", qos=1)
        received = [(await anext(reader.messages)).topic.value for _ in range(2)]
    assert received == [topics.OBSERVATION.at("demo-1"), topics.OBSERVATION.at("demo-7")]


async def test_refused_subscription_is_an_error(
    broker: Mosquitto, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def refuse(_client: Client, filters: list[Any], **_options: Any) -> list[ReasonCode]:
        return [ReasonCode(PacketTypes.SUBACK, "Not authorized") for _ in filters]

    monkeypatch.setattr(Client, "subscribe", refuse)
    with pytest.raises(PeerError, match=r"cannot read from .* evictd/v1/\+/# \(Not authorized\)"):
        await connect(broker.url, seconds=3).__aenter__()


def test_nodes_of_a_shared_broker_report_a_message_once(
    broker: Mosquitto, tmp_path_factory: pytest.TempPathFactory
) -> None:
    first, second = (
        Deployment(
            directory=tmp_path_factory.mktemp(node),
            node=node,
            settings=settings(serve=[]),
            broker=broker.url,
        )
        for node in ("edge-1", "edge-2")
    )
    with first.running("up"), second.running("up"):
        for node in ("stray-1", "stray-2", "stray-3"):
            for target in ("edge-1", "edge-2", node):
                first.publish(f"evictd/v1/{target}/wishes/acme.io/ann/hold", {"verb": "Hold"})
            await_event(first, node, "MessageIgnored")
        nodes = ("edge-1", "edge-2", "stray-1", "stray-2")
        assert [len(first.subscriber.events(node, "MessageIgnored")) for node in nodes] == [
            0,
            0,
            1,
            1,
        ]


def test_pod_manifest_gets_its_responders(deployment: Deployment) -> None:
    user = NodeClient(deployment=deployment)
    pod = {
        "metadata": {"namespace": "shop", "name": "web", "uid": uid("web")},
        "spec": {"evictionResponders": [{"name": "acme.io/drain", "priority": 10000}]},
    }
    user.observe(pod)
    user.await_decision()
    user.request("move")
    assert await_event(deployment, user.node, "ResponderActive")["responder"] == "acme.io/drain"
    assert not deployment.subscriber.events(user.node, "MessageIgnored")


def test_identical_heartbeat_gets_a_notice(deployment: Deployment) -> None:
    user, eviction = start_eviction(deployment)
    topic = user.topic("evictions/shop/pod-1-web")
    report = {"evictionUid": eviction["metadata"]["uid"], "message": "draining"}
    deployment.publish(f"{topic}/responders/acme.io/drain", report)
    until("the report is shown", lambda: "draining" in str(deployment.subscriber.latest(topic)))
    assert not deployment.subscriber.events(user.node, "MessageIgnored")
    deployment.publish(f"{topic}/responders/acme.io/drain", report)
    assert await_event(deployment, user.node, "MessageIgnored")["cause"] == "RepeatedReport"


def test_observation_whose_complete_form_is_too_large_is_rejected(deployment: Deployment) -> None:
    pods = [WEB | {"name": f"web-{number}"} for number in range(9000)]
    deployment.publish("evictd/v1/demo-crowd/observation", SHORTHAND | {"pods": pods})
    assert "list fewer pods" in await_event(deployment, "demo-crowd", "MessageRejected")["message"]


def test_layout_is_missed_only_if_no_earlier_observation_had_one(deployment: Deployment) -> None:
    disks = {
        "nodefs.available": {"available": "90Gi", "capacity": "100Gi"},
        "imagefs.available": {"available": "90Gi", "capacity": "200Gi"},
    }
    deployment.publish("evictd/v1/demo-disks-1/observation", {"signals": disks})
    assert await_event(deployment, "demo-disks-1", "MessageIgnored")["cause"] == "MissingLayout"
    for fields in (
        {"layout": {"dedicatedImageFs": True}},
        {},
        {"pods": [WEB | {"restartAbove": "x"}]},
    ):
        deployment.publish("evictd/v1/demo-disks-2/observation", {"signals": disks} | fields)
    assert await_event(deployment, "demo-disks-2", "MessageIgnored")["cause"] == "InvalidValue"
