"""Unusual containers and cgroups are listed correctly and do not affect the others."""

import errno
import os
from datetime import UTC, datetime
from pathlib import Path
from unittest.mock import patch

import anyio
import pytest
from tests.unit.runtimes.docker.engine_double import EngineDouble

from evictd.core.effects import StopResult
from evictd.core.errors import HostError, PeerError
from evictd.messages.observations import observation_problems
from evictd.runtimes.cgroup import runtime
from evictd.runtimes.docker import DockerRuntime, Engine, container_to_pod
from evictd.runtimes.docker.reclaim import log_truncation
from evictd.runtimes.settings import WorkloadSettings
from evictd_schemas import Observation


@pytest.mark.parametrize("seconds", [-1, -30, 2**32 - 1, 2**64 - 1])
async def test_indefinite_stop_timeout_becomes_finite(
    double: EngineDouble, docker: DockerRuntime, seconds: int
) -> None:
    web = double.add("1", "web")
    double.inspections[web]["Config"]["StopTimeout"] = seconds
    (found,) = (await docker.list()).workloads
    assert found.pod.termination_grace_period_seconds == container_to_pod.INDEFINITE_GRACE_SECONDS
    await docker.stop(found.reference, None)
    assert (
        f"POST containers/{web}/stop?t={container_to_pod.INDEFINITE_GRACE_SECONDS}" in double.calls
    )


@pytest.mark.parametrize(
    "labels",
    [
        {"evictd_priority": "99999999999"},
        {"evictd_responders": "acme.io/drain:²"},
        {"evictd_responders": "acme.io/drain:" + "9" * 5000},
    ],
)
async def test_bad_number_in_a_label_is_reported_and_the_container_stays_valid(
    double: EngineDouble, docker: DockerRuntime, labels: dict[str, str]
) -> None:
    double.add("1", "web", **labels)
    listing = await docker.list()
    (found,) = listing.workloads
    observation = Observation(node="edge", time=datetime.now(UTC), signals={}, pods=(found.pod,))
    assert observation_problems("edge", observation, None) == ()
    assert len(listing.problems) == 1


async def test_listing_names_the_container_that_cannot_be_inspected(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    double.refused.add(f"GET containers/{double.add('1', 'broken')}")
    double.add("2", "web")
    assert (await docker.list()).unread == {("_", "broken")}
    double.refused.clear()
    assert (await docker.list()).complete


@pytest.mark.parametrize(
    ("labels", "settings", "exempt"),
    [
        ({}, None, True),
        ({"evictd_enable": "true"}, None, True),
        ({"evictd_priority": "1"}, WorkloadSettings(priority=1), True),
        ({"evictd_protect": "false"}, None, False),
        ({}, WorkloadSettings(protect=False), False),
    ],
)
async def test_auto_remove_container_needs_an_explicit_opt_in(
    double: EngineDouble, labels: dict[str, str], settings: WorkloadSettings | None, *, exempt: bool
) -> None:
    job = double.add("1", "job", **labels)
    double.inspections[job]["HostConfig"]["AutoRemove"] = True
    docker = DockerRuntime(Engine(double.address), settings_for=lambda *_: settings)
    (found,) = (await docker.list()).workloads
    outcome = await docker.stop(found.reference, 0)
    await docker.close()
    assert found.pod.protected is exempt
    assert found.pod.protected_reason == (container_to_pod.AUTO_REMOVE_REASON if exempt else None)
    assert outcome.result is (StopResult.REFUSED if exempt else StopResult.GONE)
    assert double.inspections[job]["State"]["Running"] is exempt


async def test_image_cannot_opt_in_to_removal(double: EngineDouble, docker: DockerRuntime) -> None:
    job = double.add("1", "job", evictd_protect="false")
    double.inspections[job]["HostConfig"]["AutoRemove"] = True
    double.images["sha256:1"] = {"Config": {"Labels": {"evictd.protect": "false"}}}
    assert (await docker.list()).workloads[0].pod.protected


async def test_compose_container_keeps_its_own_name(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    double.add(
        "1", "storefront", com_docker_compose_project="shop", com_docker_compose_service="web"
    )
    (found,) = (await docker.list()).workloads
    assert (found.pod.name, found.pod.runtime_name) == ("web", "storefront")


async def test_container_reports_the_name_of_its_image(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    double.add("1", "storefront")
    (found,) = (await docker.list()).workloads
    assert found.pod.image == "web:1"


async def test_ownership_markers(double: EngineDouble, docker: DockerRuntime) -> None:
    double.information["BuildahVersion"] = "1.40.0"
    double.inspections[double.add("1", "infra")]["Config"]["Image"] = ""
    double.add("2", "standalone", io_hass_type="core")
    double.add("3", "supervisor", io_hass_type="supervisor")
    assert {one.pod.name: one.pod.managed_by for one in (await docker.list()).workloads} == {
        "infra": "its Podman pod",
        "standalone": None,
        "supervisor": "Home Assistant Supervisor",
    }


@pytest.mark.parametrize("unknown", [None, -1])
async def test_unreported_layer_size_is_an_error(
    double: EngineDouble, docker: DockerRuntime, unknown: int | None
) -> None:
    inspection = double.inspections[double.add("1", "web")]
    (found,) = (await docker.list()).workloads
    inspection["SizeRw"] = 4096
    assert await docker.measure_layer(found.reference) == 4096
    inspection["SizeRw"] = unknown
    with pytest.raises(PeerError, match="not reported"):
        await docker.measure_layer(found.reference)


@pytest.mark.parametrize("call", ["open", "ftruncate"])
@pytest.mark.parametrize(
    ("code", "text"),
    [(errno.EROFS, "ReadWritePaths="), (errno.EACCES, "write access"), (errno.EIO, "web.log")],
)
def test_log_truncation_errors_are_reported(
    tmp_path: Path, call: str, code: int, text: str
) -> None:
    log = tmp_path / "web.log"
    log.touch()
    error = OSError(code, os.strerror(code))
    with patch.object(os, call, side_effect=error), pytest.raises(HostError, match=text):
        log_truncation.truncate_log(str(tmp_path), str(log))


@pytest.mark.parametrize("name", ["my job", "a+b", "line\nbreak", "latin\udce9"])
def test_cgroup_with_an_unusable_name_is_reported(tmp_path: Path, name: str) -> None:
    (tmp_path / "cgroup.controllers").write_text("memory pids\n")
    (tmp_path / "jobs" / name).mkdir(parents=True)
    paths = runtime.CgroupPaths(cgroup=tmp_path, proc=tmp_path, run=tmp_path)
    listing = anyio.run(runtime.CgroupRuntime("/jobs", own_process_id=1, paths=paths).list)
    (problem,) = listing.problems
    assert repr(name) in problem
    assert problem.isprintable()
    assert listing.complete
