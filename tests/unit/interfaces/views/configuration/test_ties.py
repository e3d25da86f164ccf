"""What `config check`, `rank` and `explain` say about a candidate that another workload exempts."""

import pytest
from tests.unit.workers.evictor.harnesses.evictor import NODE, START, pod_of

from evictd.config import load_text
from evictd.interfaces.cli.ranking_input import build_snapshot
from evictd.interfaces.views.configuration.effective import host_warnings
from evictd.interfaces.views.predictions.ranking import format_explanation, format_ranking
from evictd.rules.host.selection.explanation import explain_ranking
from evictd_schemas import Observation, SignalReading

APP = ("shop/app",)
INFERRED = {"depends_on": APP, "inferred_dependencies": APP}


def describe(pods, name="app", settings="", signal=None):
    """Return the configuration warnings, the ranking and one workload's explanation."""
    loaded = load_text(f"candidates: all\n{settings}", "test")
    memory = SignalReading(available=8 << 30, capacity=16 << 30)
    observation = Observation(
        node=NODE, time=START, signals={"memory.available": memory}, pods=tuple(pods)
    )
    snapshot = build_snapshot(loaded.configuration, observation)
    explanation = explain_ranking(snapshot, signal)
    index = [row.pod.name for row in explanation.ranking].index(name)
    return (
        "\n".join(map(str, host_warnings(loaded, observation))),
        "\n".join(format_ranking(snapshot, explanation)),
        "\n".join(format_explanation(snapshot, explanation, index)),
    )


def behind_proxy(**proxy):
    return [pod_of("app", uses="1Gi", group="front"), pod_of("proxy", protected=True, **proxy)]


@pytest.mark.parametrize(
    ("proxy", "remedy"),
    [
        ({"depends_on": APP}, "set `dependsOn: []` for shop/proxy"),
        ({"group": "front"}, "remove `group` or the label evictd.group from shop/proxy"),
        ({"group": "front", **INFERRED}, "remove `group`"),
        ({"depends_on": APP, "attached_to": APP}, "remove `network_mode`, `pid` or `ipc`"),
    ],
)
def test_explicit_relation_is_reported_with_its_remedy(proxy, remedy):
    pods = [*behind_proxy(**proxy), pod_of("db")]
    warnings, ranking, explanation = describe(pods)
    assert "shop/app cannot be evicted, even as the cause" in warnings
    assert remedy in warnings
    assert "shop/app is exempt" in explanation
    assert remedy in explanation
    assert "only if" not in ranking


def test_exemption_is_followed_through_explicit_dependencies_only():
    needs = {"depends_on": ("shop/db", "shop/cache"), "inferred_dependencies": ("shop/cache",)}
    pods = [pod_of("app", **needs), pod_of("db"), pod_of("cache")]
    pods.append(pod_of("proxy", protected=True, depends_on=APP))
    warnings, _, explanation = describe(pods, "db")
    assert ": shop/app, shop/db cannot be evicted" in warnings
    assert "set `dependsOn: []` for shop/proxy" in explanation
    assert "shop/cache is evicted only if it causes the pressure." in describe(pods, "cache")[2]


def test_inferred_dependency_is_not_presented_as_an_exemption():
    warnings, ranking, explanation = describe(behind_proxy(**INFERRED))
    assert not warnings
    shielded, _, exempt = ranking.partition("Exempt from pressure evictions:")
    assert "shop/app" in shielded.partition("Evicted only if they cause the pressure:")[2]
    assert "shop/app" not in exempt
    assert "No workload can be evicted" not in ranking
    assert "shop/app is evicted only if it causes the pressure." in explanation
    assert "set `dependsOn: []` for shop/proxy" in explanation


def test_inferred_dependency_does_not_shield_a_disk_writer():
    explanation = describe(behind_proxy(**INFERRED), signal="nodefs.available")[2]
    assert "shop/app is candidate 1 of 1" in explanation


@pytest.mark.parametrize(("profile", "is_reported"), [("host", True), ("kubelet", False)])
def test_file_alone_shows_the_exemption_of_workloads_that_do_not_run(profile, is_reported):
    entries = "{blog/proxy: {protect: true, dependsOn: [web]}, blog/web: {priority: low}}"
    warnings = describe([pod_of("app")], settings=f"profile: {profile}\nworkloads: {entries}")[0]
    assert ("blog/web cannot be evicted" in warnings) == is_reported


@pytest.mark.parametrize(
    ("relation", "stops_too"),
    [
        (INFERRED, False),
        ({"depends_on": APP}, True),
        ({"depends_on": APP, "attached_to": APP}, True),
        ({"group": "front", **INFERRED}, True),
    ],
)
def test_ranking_names_all_that_would_stop(relation, stops_too):
    pods = [pod_of("app", uses="1Gi", group="front"), pod_of("web", **relation)]
    assert ("      also stops shop/web" in describe(pods)[1].splitlines()) == stops_too
