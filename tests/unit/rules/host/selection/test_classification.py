"""Every reader of a workload's classification agrees with the others, whatever the settings."""

from functools import cache
from itertools import product
from typing import NamedTuple

import msgspec
import pytest
from msgspec import structs
from tests.unit.workers.evictor.harnesses.evictor import NODE, START, EvictorHarness, pod_of

from evictd.config import load_text, rules_of
from evictd.core.workload_rules.classification import classify
from evictd.core.workloads.identity import is_unnamed_job
from evictd.interfaces.problems import Code, NodeState, find_problems
from evictd.interfaces.views.predictions.ranking import format_explanation, format_ranking
from evictd.rules.host.selection.explanation import NodeSnapshot, explain_ranking
from evictd.runtimes.docker.container_to_pod import build_pod, parse_container_labels
from evictd.runtimes.docker.models.containers import ContainerDetails
from evictd.runtimes.docker.naming import WorkloadName
from evictd.runtimes.docker.protection import OwnComponents
from evictd.runtimes.settings import build_settings_lookup
from evictd.workers.collector.oom_kills.reports import KillReporter
from evictd_schemas import OomKill, Pod, PodReference
from evictd_schemas.values.decision import Candidates

ENTRIES = {
    "none": None,
    "listed": "{priority: normal}",
    "protected": "{protect: true}",
    "unless-cause": "{protect: unless-cause}",
}
LABELS = {
    "none": {},
    "listed": {"evictd.priority": "normal"},
    "protected": {"evictd.protect": "true"},
    "unless-cause": {"evictd.protect": "unless-cause"},
}
IMAGES = {"application": "shop/app", "store": "postgres:17", "proxy": "traefik:3"}
SHARERS = {"none": None, "unlisted": "none", "listed": "listed", "protected": "protected"}
CANDIDATE, AS_CAUSE, EXEMPT = "candidate", "only as the cause", "exempt"


class Row(NamedTuple):
    """`app` leaks. `sharer` is the entry of a container that uses its network."""

    entry: str
    label: str
    candidates: str
    last_resort: str
    role: str
    restart: str
    sharer: str

    @property
    def setting(self):
        """What the entry and the label say together. Only `protect` overrides a protection."""
        is_overridden = self.entry in ("protected", "unless-cause") or self.label == "none"
        return self.entry if is_overridden else self.label

    def expect_alone(self, setting, role, restart):
        """The documented coverage of a container that shares no namespace."""
        if setting != "none":
            return {"listed": CANDIDATE, "protected": EXEMPT, "unless-cause": AS_CAUSE}[setting]
        if self.candidates == "all":
            return CANDIDATE
        if self.candidates == "auto" and role != "application":
            return EXEMPT
        if self.candidates == "auto" and restart != "no":
            return AS_CAUSE
        return AS_CAUSE if self.last_resort == "evict" else EXEMPT

    @property
    def expected(self):
        own = self.expect_alone(self.setting, self.role, self.restart)
        if self.sharer == "none":
            return own
        sharer = self.expect_alone(SHARERS[self.sharer], "application", "always")
        return max(own, sharer, key=(CANDIDATE, AS_CAUSE, EXEMPT).index)

    @property
    def is_covered(self):
        is_guessed = self.role != "application" or self.restart != "no"
        is_automatic = self.candidates == "auto" and is_guessed
        return self.setting != "none" or self.candidates == "all" or is_automatic


@cache
def configure(text):
    return load_text(text, "test").configuration


def build_container(configuration, name, image, restart, labels=None, *, ports=None, **fields):
    compose = {"com.docker.compose.project": "shop", "com.docker.compose.service": name}
    document = {
        "Id": name.encode().hex().ljust(64, "0"),
        "Name": f"/shop-{name}-1",
        "State": {"Running": True, "StartedAt": "2025-12-01T00:00:00Z"},
        "Config": {"Image": image, "Labels": compose | (labels or {})},
        "HostConfig": {"RestartPolicy": {"Name": restart}},
        "NetworkSettings": {"Ports": ports},
    }
    container = msgspec.convert(document | fields, ContainerDetails)
    workload = WorkloadName(namespace="shop", name=name)
    settings = parse_container_labels(container, {}, workload)
    lookup = build_settings_lookup(configuration)
    return build_pod(container, workload, settings, lookup, OwnComponents(), product="docker")


def build_host(row):
    entries = {"app": ENTRIES[row.entry], "other": "{priority: normal}"}
    if row.sharer != "none":
        entries["sharer"] = ENTRIES[SHARERS[row.sharer]]
    listed = ", ".join(f"shop/{name}: {keys}" for name, keys in entries.items() if keys)
    configuration = configure(
        f"mode: act\ncandidates: {row.candidates}\nlastResort: {row.last_resort}\n"
        f"workloads: {{{listed}}}"
    )

    app = build_container(configuration, "app", IMAGES[row.role], row.restart, LABELS[row.label])
    pods = [app, build_container(configuration, "other", "shop/other", "always")]
    if row.sharer != "none":
        sharer = build_container(configuration, "sharer", "shop/sharer", "always")
        pods.append(structs.replace(sharer, depends_on=("shop/app",), attached_to=("shop/app",)))
    return EvictorHarness(rules_of(configuration, NODE)), pods


def set_usage(harness, pods, leaked):
    """`other` is too small to yield, so that only the cause can be the victim."""
    sizes = {"app": 100 + leaked, "other": 50, "sharer": 20}
    harness.pods = [
        structs.replace(pod, stats=pod_of(pod.name, uses=f"{sizes[pod.name]}Mi").stats)
        for pod in pods
    ]
    return f"{4_600 - leaked}Mi"


def read_commands(harness, free):
    """Return what `rank` and `explain` say about `app` before any pressure."""
    update = harness.evaluate(free)
    snapshot = NodeSnapshot(
        rules=harness.rules, state=harness.state, update=update, now=harness.now
    )
    explanation = explain_ranking(snapshot)
    sections = {"Evicted only if": AS_CAUSE, "Exempt from": EXEMPT}

    section = ranked = CANDIDATE
    for line in format_ranking(snapshot, explanation):
        section = next((name for head, name in sections.items() if line.startswith(head)), section)
        if line.split()[:1] == ["shop/app"]:
            ranked = section

    text = "\n".join(
        format_explanation(snapshot, explanation, explanation.index_of(harness.pods[0].uid))
    )
    sentences = {"shop/app is evicted only if": AS_CAUSE, "shop/app is exempt": EXEMPT}
    return ranked, next((name for start, name in sentences.items() if start in text), CANDIDATE)


def run_leak(harness, pods):
    """Return the victims of a leak that meets the hard threshold."""
    for leaked in (0, 1_000, 2_000, 3_000):
        assert not harness.observe(set_usage(harness, pods, leaked), after=600).victims
    victims = []
    result = harness.observe(set_usage(harness, pods, 4_000), after=600)
    problems = find_problems(
        NodeState(node=NODE, time=harness.now.utc, decision=harness.state.decision)
    )
    while result.victims:
        (victim,) = result.victims
        victims.append(victim)
        pod = next(pod for pod in pods if pod.name == victim)
        harness.answer(victim, uid=pod.uid)
        pods = [other for other in pods if other is not pod]
        result = harness.observe(set_usage(harness, pods, 0 if victim == "app" else 4_000), after=1)
    return victims, [item for item in problems if item.code is Code.UNRELIEVED]


def is_followed_after_a_kill(rules, pod):
    reporter = KillReporter(NODE, lambda: rules)
    reference = PodReference(namespace=pod.namespace, name=pod.name, uid=pod.uid)
    reporter.report(OomKill(pod=reference, time=START, ended=True), pod)
    (kill,) = reporter.list_recent(START)
    return kill.listed


@pytest.mark.parametrize("last_resort", ["none", "evict"])
@pytest.mark.parametrize("candidates", ["labelled", "auto", "all"])
@pytest.mark.parametrize("entry", ENTRIES)
def test_commands_victim_and_problems_agree(entry, candidates, last_resort):
    for label, role, restart, sharer in product(LABELS, IMAGES, ("no", "always"), SHARERS):
        row = Row(entry, label, candidates, last_resort, role, restart, sharer)
        harness, pods = build_host(row)
        said = read_commands(harness, set_usage(harness, pods, 0))
        assert said == (row.expected, row.expected), row

        victims, problems = run_leak(harness, pods)
        if row.expected == EXEMPT:
            assert victims == [], row
            assert [problem.cause for problem in problems] == ["shop/app"], row
        else:
            assert victims == (["app"] if sharer == "none" else ["sharer", "app"]), row
            assert problems == [], row

        is_blocked = row.expect_alone(row.setting, role, restart) != row.expected == EXEMPT
        if is_blocked:
            assert "shop/sharer shares its network" in problems[0].remedy, row
        assert is_followed_after_a_kill(harness.rules, pods[0]) is row.is_covered, row


def published(port):
    return {f"{port}/tcp": [{"HostIp": "0.0.0.0", "HostPort": str(port)}]}  # noqa: S104


@pytest.mark.parametrize(
    ("ports", "labels", "is_stopped"),
    [
        (published(8080), {}, True),
        ({"8080/tcp": None}, {}, False),
        (published(8080), {"com.docker.compose.oneoff": "True"}, False),
        (published(8080), {"com.docker.compose.hook": "pre_start"}, False),
        (published(53), {}, False),
    ],
    ids=["published", "only exposed", "compose run", "hook", "DNS server"],
)
def test_compose_service_without_a_restart_policy_is_covered_by_its_port(ports, labels, is_stopped):
    configuration = configure("mode: act\ncandidates: auto\nworkloads: {shop/other: {}}")
    pods = [
        build_container(configuration, "app", "shop/app", "no", labels, ports=ports),
        build_container(configuration, "other", "shop/other", "always"),
    ]
    victims, _ = run_leak(EvictorHarness(rules_of(configuration, NODE)), pods)
    assert victims == ["app"] * is_stopped


@pytest.mark.parametrize(
    ("entry", "is_compose", "is_followed"),
    [("shop/app", True, True), ("shop/app", False, True), ("shop/*", False, False)],
)
def test_name_that_looks_generated_makes_no_service_an_unnamed_job(entry, is_compose, is_followed):
    configuration = configure(f"workloads: {{{entry}: {{protect: true}}}}")
    config = {} if is_compose else {"Config": {"Image": "postgres:17"}}
    pod = build_container(configuration, "app", "postgres:17", "no", Name="/postgres_db", **config)
    assert is_unnamed_job(pod) is not is_followed
    assert is_followed_after_a_kill(rules_of(configuration, NODE), pod) is is_followed


@pytest.mark.parametrize(
    ("candidates", "noted"), [("auto", []), ("labelled", ["_/runner-7-build"])]
)
def test_plain_container_without_a_restart_policy_needs_no_entry_under_auto(candidates, noted):
    harness = EvictorHarness(rules_of(configure(f"mode: act\ncandidates: {candidates}"), NODE))
    job = {"namespace": "_", "runtime": "docker", "lacks_restart_policy": True}
    harness.pods = [
        pod_of("web", labelled=True),
        pod_of("runner-7-build", runtime_name="runner-7-build", **job),
    ]
    concerns = harness.observe("8Gi").decision.concerns
    assert [item.subject for item in concerns if item.kind == "Unlisted"] == noted


def test_classification_follows_a_change_of_the_same_instance_or_of_the_rules():
    everything = rules_of(configure("candidates: all"), NODE)
    listed_only = structs.replace(everything, candidates=Candidates.LABELLED)
    pod = Pod(namespace="shop", name="web", uid="same")

    assert classify(everything, pod).is_candidate
    assert not classify(listed_only, pod).is_candidate
    assert classify(everything, pod).is_candidate
    assert classify(everything, structs.replace(pod, protected=True)).is_protected
