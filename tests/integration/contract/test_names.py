"""Length and character limits of pod and node names."""

import pytest
from tests.integration.contract.conftest import NodeClient, pod, uid
from tests.integration.deployment import Deployment


def long_name(character: str) -> str:
    """Repeat `character` as often as fits in 253 bytes of UTF-8."""
    return character * (253 // len(character.encode()))


@pytest.mark.parametrize("character", ["w", "ü", "☃", "😀"])
@pytest.mark.slow
def test_a_pod_with_the_longest_name_is_evicted_like_any_other(
    client: NodeClient, character: str
) -> None:
    """The limit for a name in a topic is 253 bytes, not characters."""
    name = long_name(character)
    client.observe(pod(name, usage_mib=512, request_mib=256), available_mib=400)
    eviction = client.await_eviction()
    assert eviction["spec"]["target"]["pod"]["name"] == name
    client.observe()
    assert client.await_evicted()["data"]["pod"]["name"] == name


def test_long_names_with_common_prefix_get_separate_evictions(client: NodeClient) -> None:
    first, second = "😀" * 62 + "a", "😀" * 62 + "b"
    for name, pod_uid in ((first, uid("first")), (second, uid("second"))):
        workload = {**pod(name, usage_mib=9, request_mib=9), "uid": pod_uid}
        client.observe(workload, podsComplete=False)
        client.request(f"move-{name[-1]}", target={"pod": {"name": name, "uid": pod_uid}})
    client.await_evictions(2)
    targets = {item["spec"]["target"]["pod"]["name"] for item in client.evictions()}
    assert targets == {first, second}


@pytest.mark.parametrize(
    "name", ["", "w" * 254, "😀" * 64, "a b", "a\u00a0b", "a+b", "a#b", "a/b", "$a", "a\x01b"]
)
def test_pod_name_must_be_valid_topic_level(client: NodeClient, name: str) -> None:
    client.observe({**pod("web", usage_mib=1, request_mib=1), "name": name}, available_mib=400)
    assert client.await_rejection() == [("evaluator", "pods[0].name")]


@pytest.mark.parametrize(
    "node",
    ["demo-" + "n" * 249, "demo-a\u00a0b", "demo-" + "😀" * 63],
    ids=["long", "blank", "long in bytes"],
)
def test_invalid_node_name_is_ignored(deployment: Deployment, node: str) -> None:
    """No rejection is published, because its topic would contain the invalid name."""
    stray, other = NodeClient(deployment=deployment, node=node), NodeClient(deployment=deployment)
    stray.observe(pod("web", usage_mib=9, request_mib=9), available_mib=400)
    stray.request("move-web")
    other.observe(pod("web", usage_mib=9, request_mib=9), available_mib=400)
    other.await_eviction()
    assert all(process.poll() is None for process in deployment.processes.values())
    published = set(deployment.subscriber.below(f"evictd/v1/{node}/"))
    assert published == {stray.topic("observation"), stray.request_topic("move-web")}
