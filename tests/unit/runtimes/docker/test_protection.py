"""An image can keep its containers from being stopped or repeated, but cannot opt them in."""

from datetime import UTC, datetime

import pytest
from tests.unit.runtimes.docker.listings import list_pods

from evictd.interfaces.views.predictions.eligibility import list_ignored_settings
from evictd_schemas import Observation

FROM_COMPOSE_IMAGE = {
    "com.docker.compose.project": "shop",
    "com.docker.compose.service": "app",
    "com.docker.compose.version": "2.40.0",
}


async def list_pod(double, entry=None, *, inherited=None, own=None, key="job", **host_config):
    inspection = double.inspections[double.add("1", "job", **(inherited or {}) | (own or {}))]
    labels = (inherited or {}) | (own or {})
    inspection["Config"] |= {"Labels": labels, "AttachStdout": host_config.pop("attached", False)}
    inspection["HostConfig"] = {"RestartPolicy": {"Name": "no"}} | host_config
    double.listing[0]["Labels"] = labels
    double.images["sha256:1"] = {"Config": {"Labels": inherited}}
    settings = "{}" if entry is None else f"workloads: {{{key}: {{{entry}}}}}"
    (pod,) = (await list_pods(double, settings)).values()
    return pod


@pytest.mark.parametrize("entry", [None, "priority: low"])
@pytest.mark.parametrize(
    "label",
    [
        {"evictd.protect": "true"},
        {"evictd.protect": "unless-cause"},
        {"evictd.protect": "ture"},
        {"evictd.protected": "true"},
        {"evictd.enable": "false"},
        {"evictd.priority": "2000000000"},
    ],
    ids=str,
)
async def test_inherited_protection_is_honored(double, label, entry):
    pod = await list_pod(double, entry, inherited=label)
    assert (pod.protected, pod.restarts_as_cause, pod.implicit_protection) == (True, False, "Image")


@pytest.mark.parametrize(
    ("inherited", "own", "entry", "is_protected"),
    [
        ({"evictd.protect": "true"}, {}, "protect: false", False),
        ({"evictd.protect": "true"}, {}, "protect: true", True),
        ({"evictd.enable": "false"}, {}, "enable: true", False),
        ({"evictd.enable": "false"}, {"evictd.protect": "true"}, None, True),
    ],
)
async def test_operator_overrides_or_confirms_it(double, inherited, own, entry, is_protected):
    pod = await list_pod(double, entry, inherited=inherited, own=own)
    assert (pod.protected, pod.implicit_protection) == (is_protected, "")


@pytest.mark.parametrize("name", ["priority", "group", "depends-on", "restore"])
async def test_inherited_label_opts_nothing_in_and_is_named(double, name):
    pod = await list_pod(double, inherited={f"evictd.{name}": "auto" if name == "restore" else "5"})
    observation = Observation(
        node="vps", time=datetime.now(UTC), sequence=1, signals={}, pods=(pod,)
    )

    assert not pod.labelled
    (note,) = list_ignored_settings(observation)
    assert note.startswith(f"_/job: label evictd.{name} has the value of its image")


async def test_inherited_priority_applies_to_a_listed_container(double):
    pod = await list_pod(double, "", inherited={"evictd.priority": "high"})
    assert (pod.labelled, pod.priority, pod.ignored_opt_ins) == (True, 1000, ())


@pytest.mark.parametrize(
    ("inherited", "entry", "expected"),
    [
        ({}, None, (True, "AutoRemove")),
        ({"evictd.protect": "false"}, None, (True, "AutoRemove")),
        ({"evictd.protect": "true"}, None, (True, "Image")),
        ({}, "protect: true", (True, "")),
        ({}, "protect: false", (False, "")),
    ],
)
async def test_rm_protects_implicitly(double, inherited, entry, expected):
    pod = await list_pod(double, entry, inherited=inherited, AutoRemove=True)
    assert (pod.protected, pod.implicit_protection) == expected


@pytest.mark.parametrize("is_attached", [True, False])
@pytest.mark.parametrize("entry", ["", "action: restart", "restartAbove: 1Gi", "restore: auto"])
async def test_command_in_the_image_of_a_service_is_not_repeated(double, entry, is_attached):
    pod = await list_pod(
        double, entry, key="shop/app", inherited=FROM_COMPOSE_IMAGE, attached=is_attached
    )
    assert (pod.restore, pod.action, pod.restart_above) == ("manual", "stop", "")


@pytest.mark.parametrize(
    ("entry", "restore"), [("priority: low", "manual"), ("restore: auto", "auto")]
)
async def test_foreground_run_is_repeated_only_on_request(double, entry, restore):
    assert (await list_pod(double, entry, attached=True)).restore == restore


@pytest.mark.parametrize(
    "label", [{"com.docker.job.run-id": "2"}, {"com.docker.compose.oneoff": "True"}], ids=str
)
async def test_compose_run_is_never_started_again(double, label):
    own = FROM_COMPOSE_IMAGE | {"com.docker.compose.oneoff": "False"} | label
    pod = await list_pod(double, "restore: auto, action: restart", key='"*"', own=own)
    assert (pod.restore, pod.action) == ("never", "stop")
