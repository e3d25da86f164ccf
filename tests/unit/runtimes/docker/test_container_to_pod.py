"""How container labels and the configuration determine a `Pod`.

A misspelt label never leaves a container evictable that its owner meant to protect.
"""

import json
from pathlib import Path

import pytest
from tests.unit.runtimes.docker.engine_double import EngineDouble

from evictd.core.effects import StopResult
from evictd.core.workload_rules.restart_level import has_restart_level
from evictd.runtimes.docker import DockerRuntime, Engine, runtime
from evictd.runtimes.docker.labels import parse_labels
from evictd.runtimes.settings import WorkloadSettings, apply_settings, build_settings_lookup
from evictd_schemas import Pod
from evictd_schemas.configuration import Configuration, ConfiguredResponder, Workload


@pytest.mark.parametrize(
    "label",
    [
        {"evictd.protected": "true"},
        {"evictd.Protect": "true"},
        {"EVICTD_PROTECT": "1"},
        {"evictd.io/protect": "true"},
        {"evictd.protect: true": ""},
        {"evictd.enabled": "false"},
    ],
)
def test_near_miss_protects_and_is_reported(label: dict[str, str]) -> None:
    parsed = parse_labels(label, {}, "shop")
    (problem,) = parsed.problems
    assert parsed.protect
    assert "did you mean evictd." in problem
    assert parse_labels(label, label, "shop").is_protection_inherited


@pytest.mark.parametrize(
    "label", [{"evictd.protected": "false"}, {"evictd.enabled": "true"}, {"evictd.project": "a"}]
)
def test_other_unknown_label_is_only_reported(label: dict[str, str]) -> None:
    parsed = parse_labels(label, {}, "shop")
    assert (parsed.protect, parsed.labelled, len(parsed.problems)) == (None, False, 1)


def test_quotes_around_values_are_ignored() -> None:
    parsed = parse_labels({"evictd.priority": '"high"', "evictd.restore": "'never' "}, {}, "shop")
    assert (parsed.priority, parsed.restore, parsed.problems) == (1000, "never", ())


HOOK = ConfiguredResponder(name="acme.io/hook", webhook="http://127.0.0.1:1/", priority=20_000)
OTHER_HOOK = ConfiguredResponder(name="acme.io/other", webhook="http://127.0.0.1:2/")
COMMAND = ConfiguredResponder(name="acme.io/drain", command=("true",))


async def list_single_pod(
    double: EngineDouble, tmp_path: Path, configuration: Configuration | None = None
) -> tuple[Pod, tuple[str, ...]]:
    """Return the only container's pod and the listing's problems."""
    paths = runtime.DockerPaths(cgroup=tmp_path, proc=tmp_path, own_process=tmp_path)
    settings_for = build_settings_lookup(configuration or Configuration())
    docker = DockerRuntime(Engine(double.address), paths=paths, settings_for=settings_for)
    listing = await docker.list()
    await docker.close()
    (workload,) = listing.workloads
    return workload.pod, listing.problems


@pytest.mark.parametrize(
    ("label", "value"),
    [
        *(("evictd.priority", text) for text in ("critical", "highest", "", "1.5", "9" * 12)),
        *(("evictd.action", text) for text in ("none", "")),
        *(("evictd.depends-on", text) for text in ("db cache", "a/b/c", "db;x", '["db"]', "db,/")),
        *(("evictd.responders", text) for text in ("drain", "", ",", "acme.io/drain, flush")),
        ("evictd.restore", "false"),
        ("evictd.group", ""),
        ("evictd.enable", "ture"),
        ("evictd.protect", "flase"),
        ("evictd.restart-above", "80"),
        *(("evictd.stop-grace-period", text) for text in ("", "-1s", "long", "25h")),
        *((name, "low") for name in ("evictd.prio", "evictd.io/priority", "EVICTD_PRIORITY")),
    ],
)
async def test_invalid_label_is_reported_and_opts_nothing_in(double, tmp_path, label, value):
    labels = double.inspections[double.add("1", "web")]["Config"]["Labels"]
    labels[label] = value
    pod, problems = await list_single_pod(double, tmp_path)
    (problem,) = pod.label_problems
    assert (pod.labelled, problems) == (False, (f"_/web: {problem}",))
    assert label in problem
    assert parse_labels({**labels, "evictd.group": "front"}, {}, "shop").labelled


def test_invalid_dependencies_do_not_clear_those_from_compose():
    assert parse_labels({"evictd.depends-on": "db cache"}, {}, "shop").depends_on is None


async def test_label_problems_are_bounded_and_printable(double, tmp_path):
    labels = {f"evictd.{number}\n{'x' * 500}": "" for number in range(100)}
    double.inspections[double.add("1", "web")]["Config"]["Labels"] = labels
    pod, _ = await list_single_pod(double, tmp_path)
    assert pod.label_problems[20:] == ("80 more labels have problems",)
    assert all(text.isprintable() and len(text) <= 300 for text in pod.label_problems)


@pytest.mark.parametrize(("text", "seconds"), [("1m30s", 90), ("45", 45), ("1.5s", 2), ("0s", 0)])
async def test_label_overrides_the_stop_timeout_without_opting_in(double, tmp_path, text, seconds):
    web = double.add("1", "web", evictd_stop__grace__period=text)
    double.inspections[web]["Config"]["StopTimeout"] = 5
    pod, problems = await list_single_pod(double, tmp_path)
    assert (pod.termination_grace_period_seconds, pod.labelled, problems) == (seconds, False, ())
    double.images["sha256:1"] = {"Config": {"Labels": {"evictd.stop-grace-period": text}}}
    assert (await list_single_pod(double, tmp_path))[0].termination_grace_period_seconds == 5


async def test_all_labels_are_read(double: EngineDouble, tmp_path: Path) -> None:
    double.add(
        "1",
        "web",
        com_docker_compose_project="shop",
        com_docker_compose_service="web",
        evictd_priority="low",
        evictd_enable="true",
        evictd_action="restart",
        evictd_group="front",
        evictd_depends__on="db, blog/cache",
        evictd_restore="manual",
    )
    double.listing[0]["Labels"] |= {"com.docker.compose.depends_on": "cache:service_started:false"}
    double.inspections["1" * 64]["Config"]["Labels"] = double.listing[0]["Labels"]
    pod, problems = await list_single_pod(double, tmp_path)
    assert (pod.namespace, pod.name, pod.priority) == ("shop", "web", -1000)
    assert (pod.labelled, pod.protected) == (True, False)
    assert (pod.action, pod.group, pod.restore) == ("restart", "front", "manual")
    assert pod.depends_on == ("shop/db", "blog/cache")
    assert not [text for text in problems if "label evictd" in text]


async def test_compose_dependencies_apply_unless_label_overrides_them(
    double: EngineDouble, tmp_path: Path
) -> None:
    web = double.add(
        "1", "web", com_docker_compose_project="shop", com_docker_compose_service="web"
    )
    labels = double.inspections[web]["Config"]["Labels"]
    labels["com.docker.compose.depends_on"] = "db:service_healthy:false,cache:service_started:true"
    pod, _ = await list_single_pod(double, tmp_path)
    assert pod.depends_on == pod.inferred_dependencies == ("shop/db", "shop/cache")
    configured = apply_settings(pod, WorkloadSettings(depends_on=("shop/db",)))
    assert (configured.depends_on, configured.inferred_dependencies) == (("shop/db",), ())
    assert apply_settings(pod, WorkloadSettings()).inferred_dependencies == pod.depends_on
    labels["evictd.depends-on"] = "db"
    pod, _ = await list_single_pod(double, tmp_path)
    assert (pod.depends_on, pod.inferred_dependencies) == (("shop/db",), ())
    labels["evictd.depends-on"] = ""
    pod, _ = await list_single_pod(double, tmp_path)
    assert pod.depends_on == ()


async def test_dependency_on_service_includes_all_replicas(
    double: EngineDouble, tmp_path: Path
) -> None:
    project = {"com_docker_compose_project": "shop"}
    for number in ("1", "2"):
        container = double.add(number, f"db-{number}", com_docker_compose_service="db", **project)
        labels = double.inspections[container]["Config"]["Labels"]
        labels["com.docker.compose.container-number"] = number
    web = double.add("3", "web", com_docker_compose_service="web", **project)
    double.inspections[web]["Config"]["Labels"]["com.docker.compose.depends_on"] = "db:x:false"
    docker = DockerRuntime(Engine(double.address))
    pods = {workload.pod.name: workload.pod for workload in (await docker.list()).workloads}
    await docker.close()
    assert pods["web"].depends_on == pods["web"].inferred_dependencies == ("shop/db-1", "shop/db-2")


@pytest.mark.parametrize("mode", ["NetworkMode", "PidMode", "IpcMode"])
async def test_owner_of_a_shared_namespace_is_an_explicit_dependency(
    double: EngineDouble, mode: str
) -> None:
    project = {"com_docker_compose_project": "shop"}
    vpn = double.add("1", "vpn", com_docker_compose_service="vpn", **project)
    web = double.inspections[double.add("2", "web", com_docker_compose_service="web", **project)]
    web["Config"]["Labels"]["com.docker.compose.depends_on"] = "vpn:x:true,db:x:false"
    web["HostConfig"] = {**web["HostConfig"], mode: f"container:{vpn}"}
    docker = DockerRuntime(Engine(double.address))
    [pod] = [item.pod for item in (await docker.list()).workloads if item.pod.name == "web"]
    await docker.close()
    assert (pod.depends_on, pod.inferred_dependencies) == (("shop/vpn", "shop/db"), ("shop/db",))
    assert apply_settings(pod, WorkloadSettings(depends_on=())).depends_on == ("shop/vpn",)


@pytest.mark.parametrize(
    ("labels", "labelled", "protected"),
    [
        ({"evictd_enable": "true"}, True, False),
        ({"evictd_enable": "false"}, True, True),
        ({"evictd_enable": "false", "evictd_priority": "low"}, True, True),
        ({"evictd_enable": "true", "evictd_protect": "true"}, True, True),
        ({}, False, False),
    ],
)
async def test_enable_label_opts_in_or_protects(
    labels: dict[str, str],
    labelled: bool,
    protected: bool,
    double: EngineDouble,
    tmp_path: Path,
) -> None:
    double.add("1", "web", **labels)
    pod, _ = await list_single_pod(double, tmp_path)
    assert (pod.labelled, pod.protected) == (labelled, protected)


@pytest.mark.parametrize(
    ("label", "value"),
    [
        ("evictd.action", "restart"),
        ("evictd.responders", "acme.io/drain"),
    ],
)
async def test_labels_inherited_from_image_are_ignored(
    label: str, value: str, double: EngineDouble, tmp_path: Path
) -> None:
    web = double.add("1", "web")
    double.inspections[web]["Config"]["Labels"] = {label: value}
    double.images["sha256:1"] = {"Config": {"Labels": {label: value}}}
    pod, _ = await list_single_pod(double, tmp_path)
    assert (pod.protected, pod.action, pod.eviction_responders) == (False, "stop", ())
    assert not pod.labelled
    double.images["sha256:1"] = {"Config": {"Labels": {label: "other"}}}
    pod, _ = await list_single_pod(double, tmp_path)
    assert (pod.protected, pod.action, pod.eviction_responders) != (False, "stop", ())


async def test_image_that_was_built_again_still_opts_nothing_in(double, tmp_path):
    labels = {"evictd.enable": "true"}
    double.inspections[double.add("1", "web")]["Config"] |= {"Labels": labels, "Image": "web:1"}
    double.images.clear()
    double.images["web:1"] = {"Config": {"Labels": labels}}
    pod, _ = await list_single_pod(double, tmp_path)
    assert not pod.labelled


@pytest.mark.parametrize(
    ("labels", "auto_remove", "is_effective"),
    [
        ({"evictd.protect": "true"}, False, True),
        ({"evictd.role": "broker"}, False, False),
        ({}, True, False),
        ({"evictd.protect": "true"}, True, False),
        ({"evictd.protect": "false"}, True, True),
    ],
)
async def test_restart_above_lifts_only_the_owners_protection(
    labels: dict[str, str],
    auto_remove: bool,
    is_effective: bool,
    double: EngineDouble,
    tmp_path: Path,
) -> None:
    inspection = double.inspections[double.add("1", "web")]
    inspection["Config"]["Labels"] = {"evictd.restart-above": "1Gi", **labels}
    inspection["HostConfig"] |= {"AutoRemove": auto_remove, "Memory": 0}
    pod, _ = await list_single_pod(double, tmp_path)
    assert has_restart_level(pod) is is_effective


async def test_configuration_overrides_every_label(double: EngineDouble, tmp_path: Path) -> None:
    double.add(
        "1",
        "web",
        evictd_priority="high",
        evictd_enable="false",
        evictd_action="webhook",
        evictd_group="front",
        evictd_depends__on="db",
        evictd_restore="never",
    )
    workload = Workload(
        priority="low",
        enable=True,
        action="restart",
        group="back",
        depends_on=("cache", "shop/db"),
        restore="manual",
    )
    pod, _ = await list_single_pod(double, tmp_path, Configuration(workloads={"web": workload}))
    assert (pod.priority, pod.protected, pod.action) == (-1000, False, "restart")
    assert (pod.group, pod.restore) == ("back", "manual")
    assert pod.depends_on == ("_/cache", "shop/db")
    disabled = Configuration(workloads={"web": Workload(enable=False, protect=False)})
    pod, _ = await list_single_pod(double, tmp_path, disabled)
    assert pod.protected


@pytest.mark.parametrize(
    ("declared", "expected"),
    [
        ("", ["acme.io/hook", "acme.io/other"]),
        ("acme.io/other", ["acme.io/other"]),
        ("acme.io/drain", ["acme.io/drain", "acme.io/hook", "acme.io/other"]),
    ],
)
async def test_webhook_action_uses_named_or_all_configured_webhooks(
    declared: str, expected: list[str], double: EngineDouble, tmp_path: Path
) -> None:
    labels = {"evictd_responders": declared} if declared else {}
    double.add("1", "web", evictd_action="webhook", **labels)
    configuration = Configuration(responders=(HOOK, OTHER_HOOK, COMMAND))
    pod, problems = await list_single_pod(double, tmp_path, configuration)
    assert [responder.name for responder in pod.eviction_responders] == expected
    assert not [text for text in problems if "webhook" in text]


async def test_webhook_action_without_matching_webhook_is_reported(
    double: EngineDouble, tmp_path: Path
) -> None:
    double.add("1", "web", evictd_action="webhook")
    elsewhere = ConfiguredResponder(name="acme.io/hook", webhook="http://x/", namespaces=("shop",))
    _, problems = await list_single_pod(
        double, tmp_path, Configuration(responders=(elsewhere, COMMAND))
    )
    assert problems == (
        (
            "_/web: action is webhook, but no webhook under `responders:` serves this "
            "workload; only a hard eviction would stop it"
        ),
    )


async def test_configured_webhooks_do_not_opt_in_other_containers(
    double: EngineDouble, tmp_path: Path
) -> None:
    double.add("1", "web")
    pod, _ = await list_single_pod(double, tmp_path, Configuration(responders=(HOOK,)))
    assert (pod.labelled, pod.eviction_responders) == (False, ())


async def test_stop_of_disabled_container_is_refused(double: EngineDouble, tmp_path: Path) -> None:
    double.add("1", "web", evictd_enable="no")
    docker = DockerRuntime(Engine(double.address))
    (web,) = (await docker.list()).workloads
    outcome = await docker.stop(web.reference, 0)
    await docker.close()
    assert (outcome.result, outcome.why) == (StopResult.REFUSED, "the container is protected")
    assert json.dumps(double.calls).count("POST") == 0


@pytest.mark.parametrize("policy", ["", "no", "on-failure", "unless-stopped"])
async def test_missing_restart_policy_is_reported(double, tmp_path, policy):
    double.inspections[double.add("1", "web")]["HostConfig"]["RestartPolicy"] = {"Name": policy}
    pod, _ = await list_single_pod(double, tmp_path)
    assert pod.lacks_restart_policy == (policy in ("", "no"))
