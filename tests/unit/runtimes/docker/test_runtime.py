"""The Docker runtime against a fake engine: listing, protection, stop, start and faults."""

import json
from contextlib import aclosing
from pathlib import Path

import anyio
import pytest
from tests.unit.runtimes.docker.engine_double import RUNNING, EngineDouble

from evictd.core.effects import StartResult, StopResult
from evictd.core.errors import NotFoundError, PeerError
from evictd.runtimes import ChangeKind, SpaceReclaimer
from evictd.runtimes.docker import DockerRuntime, Engine, client, runtime
from evictd.runtimes.settings import WorkloadSettings
from evictd_schemas import PodReference

FIXTURES = Path(__file__).parents[3] / "fixtures" / "docker"
ID = "ab" * 32


async def test_hung_container_is_reported_and_others_are_listed(
    double: EngineDouble, docker: DockerRuntime, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The listing is incomplete, so the hung container is not assumed to have exited."""
    hung = double.add("1", "hung")
    inspect = Engine.inspect

    async def inspect_with_timeout(engine: Engine, container_id: str) -> object:
        # A stall of the test must not make the healthy container time out.
        monkeypatch.setattr(client, "INSPECT_SECONDS", 0.2 if container_id == hung else 20)
        return await inspect(engine, container_id)

    monkeypatch.setattr(Engine, "inspect", inspect_with_timeout)
    double.add("2", "web")
    double.hanging.add(f"containers/{hung}")
    listing = await docker.list()
    assert [found.pod.name for found in listing.workloads] == ["web"]
    assert not listing.complete
    assert listing.problems == (
        (
            "evictd cannot inspect _/hung, and may be unable to stop it. It still watches the "
            f"other workloads. The error was: container {hung[:12]}: the engine did not respond "
            "within 0.2 s"
        ),
    )


async def test_hung_engine_raises_peer_error(
    double: EngineDouble, docker: DockerRuntime, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(client, "LIST_SECONDS", 0.2)
    double.hanging.add("containers/json")
    with pytest.raises(PeerError, match="containers: the engine did not respond"):
        await docker.list()


async def test_hung_stop_fails_after_grace_period_and_margin(
    double: EngineDouble, docker: DockerRuntime, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(client, "STOP_MARGIN_SECONDS", 0.2)
    web = double.add("1", "web")
    reference = (await docker.list()).workloads[0].reference
    double.hanging.add(f"containers/{web}/stop")
    outcome = await docker.stop(reference, 0)
    assert (outcome.result, outcome.why) == (
        StopResult.FAILED,
        f"stop of container {web[:12]}: the engine did not respond within 0.2 s",
    )


async def test_stop_passes_grace_period_and_confirms_exit(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    web = double.add("1", "web")
    reference = (await docker.list()).workloads[0].reference
    outcome = await docker.stop(reference, 7)
    assert (outcome.result, outcome.why) == (StopResult.GONE, "exit code 143")
    assert f"POST containers/{web}/stop?t=7" in double.calls
    assert not any("stats" in call for call in double.calls)


async def test_start_confirms_that_container_is_running(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    web = double.add("1", "web")
    double.inspections[web]["State"] = {**RUNNING, "Running": False}
    assert (await docker.start("_", "web", web)).result is StartResult.STARTED
    assert f"POST containers/{web}/start" in double.calls
    assert (await docker.start("_", "web", web)).result is StartResult.RUNNING
    dead = {"Running": False, "ExitCode": 127, "StartedAt": "2026-11-30T09:00:00Z"}
    double.inspections[web]["State"] = double.after_start = dead
    outcome = await docker.start("_", "web", web)
    assert (outcome.result, outcome.why) == (
        StartResult.FAILED,
        "the container exited immediately after starting: exit code 127",
    )


async def test_hung_start_fails(
    double: EngineDouble, docker: DockerRuntime, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(client, "START_SECONDS", 0.2)
    web = double.add("1", "web")
    double.inspections[web]["State"] = {**RUNNING, "Running": False}
    double.hanging.add(f"containers/{web}/start")
    outcome = await docker.start("_", "web", web)
    assert (outcome.result, outcome.why) == (
        StartResult.FAILED,
        f"start of container {web[:12]}: the engine did not respond within 0.2 s",
    )


async def test_unrelated_container_with_same_name_is_not_started(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    other = double.add("2", "web")
    assert (await docker.start("_", "web", "1" * 64)).result is StartResult.RUNNING
    double.inspections[other]["State"] = {**RUNNING, "Running": False}
    outcome = await docker.start("_", "web", "1" * 64)
    assert (outcome.result, outcome.why) == (StartResult.NOT_FOUND, "the container was removed")
    assert not any(call.startswith("POST") for call in double.calls)


async def test_compose_one_off_is_never_restored(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    double.add("1", "run-77", com_docker_compose_oneoff="True", evictd_restore="auto")
    (found,) = (await docker.list()).workloads
    assert found.pod.restore == "never"


async def test_reloaded_protection_overrides_the_last_listing(double: EngineDouble) -> None:
    double.add("1", "web")
    settings: dict[str, WorkloadSettings] = {}
    docker = DockerRuntime(Engine(double.address), settings_for=lambda _, name: settings.get(name))
    (web,) = (await docker.list()).workloads
    settings["web"] = WorkloadSettings(protect=True)
    docker.drop_cached_settings()
    with pytest.raises(NotFoundError):
        await docker.find(web.reference)
    assert (await docker.stop(web.reference, 0)).result == StopResult.REFUSED
    assert (await docker.list()).workloads[0].pod.protected
    await docker.close()


async def test_configuration_overrides_labels_but_not_orchestrator_protection(
    double: EngineDouble,
) -> None:
    double.add("1", "web", evictd_protect="true", evictd_priority="low")
    double.add("2", "task", io_kubernetes_pod_uid="x")
    settings = WorkloadSettings(priority=5, protect=False, requests={"memory": 7})
    docker = DockerRuntime(Engine(double.address), settings_for=lambda _, __: settings)
    task, web = (await docker.list()).workloads
    assert (web.pod.priority, web.pod.protected, web.pod.requests) == (5, False, {"memory": 7})
    assert (task.pod.protected, task.pod.managed_by) == (True, "kubelet")
    outcome = await docker.stop(task.reference, 0)
    assert (outcome.result, outcome.why) == (
        StopResult.REFUSED,
        "the container is managed by kubelet",
    )
    await docker.close()


@pytest.mark.parametrize(
    ("image", "manager"),
    [
        ("tecnativa/docker-socket-proxy:0.3", "the socket proxy"),
        ("wollomatic/socket-proxy", "the socket proxy"),
        ("registry.local:5000/own/socket-proxy@sha256:0f", "the socket proxy"),
        ("localhost/podman-pause:4.3.1-0", "its Podman pod"),
        ("shop/websocket-proxy:1", None),
        ("shop/socket-proxy-tests:1", None),
    ],
)
async def test_socket_proxy_and_infra_containers_are_protected_by_image(
    image: str, manager: str | None, double: EngineDouble, docker: DockerRuntime
) -> None:
    double.inspections[double.add("1", "door")]["Config"]["Image"] = image
    (proxy,) = (await docker.list()).workloads
    assert (proxy.pod.managed_by, proxy.pod.protected) == (manager, manager is not None)


@pytest.mark.parametrize(
    ("label", "manager"),
    [
        ("io.kubernetes.pod.name", "kubelet"),
        ("PODMAN_SYSTEMD_UNIT", "systemd unit x"),
        ("com.hashicorp.nomad.alloc_id", "Nomad"),
        ("com.amazonaws.ecs.task-arn", "ECS"),
        ("io.balena.service-id", "balena Supervisor"),
        ("supervisor_managed", "Home Assistant Supervisor"),
    ],
)
async def test_orchestrator_labels_protect_container(
    label: str, manager: str, double: EngineDouble, docker: DockerRuntime
) -> None:
    container = double.add("1", "task")
    double.listing[0]["Labels"] = {label: "x"}
    double.inspections[container]["Config"]["Labels"] = {label: "x"}
    (task,) = (await docker.list()).workloads
    assert (task.pod.managed_by, task.pod.protected) == (manager, True)
    outcome = await docker.stop(task.reference, 0)
    assert (outcome.result, outcome.why) == (
        StopResult.REFUSED,
        f"the container is managed by {manager}",
    )


async def test_evictds_own_containers_are_protected(double: EngineDouble, tmp_path: Path) -> None:
    """This includes other workers that run from the same image."""
    own = double.add("1", "collector")
    double.add("2", "evictor")
    double.add("3", "web")
    double.inspections["3" * 64]["Image"] = "sha256:2"
    mount = f"1 2 3:4 /var/lib/docker/containers/{own}/hostname /etc/hostname rw - ext4 /dev/x rw"
    await anyio.Path(tmp_path / "mountinfo").write_text(mount + "\n")
    paths = runtime.DockerPaths(cgroup=tmp_path, proc=tmp_path, own_process=tmp_path)
    docker = DockerRuntime(Engine(double.address), paths=paths)
    managed = {found.pod.name: found.pod.managed_by for found in (await docker.list()).workloads}
    await docker.close()
    assert managed == {"collector": "evictd", "evictor": "evictd", "web": None}


@pytest.mark.parametrize("amount", [0, 18446744073709551615, 9223372036854771712])
async def test_unlimited_memory_is_not_reported_as_a_limit(
    double: EngineDouble, docker: DockerRuntime, amount: int
) -> None:
    """Unlimited is 0 in Docker, 2^64 - 1 in Podman and 2^63 minus a page in the kernel."""
    web = double.add("1", "web")
    double.inspections[web]["HostConfig"] = {"Memory": amount, "MemoryReservation": amount}
    (found,) = (await docker.list()).workloads
    assert (found.pod.limits, found.pod.requests) == ({}, {})


async def test_invalid_labels_are_reported_and_container_is_listed(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    double.add(
        "1",
        "web",
        evictd_priority="urgent",
        evictd_protect="maybe",
        evictd_restore="sometimes",
        evictd_action="pause",
        evictd_enable="perhaps",
        evictd_role="db",
        evictd_responders="drain, acme.io/drain:5, acme.io/drain, acme.io/drain, a.k8s.io/b",
        evictd_prio="1",
    )
    listing = await docker.list()
    assert listing.problems == (
        ("_/web: label evictd.priority=urgent: expected an integer or one of low, normal, high"),
        "_/web: label evictd.enable=perhaps: expected true or false; using false",
        "_/web: label evictd.protect=maybe: expected true, false or unless-cause; using true",
        "_/web: label evictd.restore=sometimes: expected one of auto, manual, never",
        "_/web: label evictd.action=pause: expected one of stop, restart, webhook",
        "_/web: label evictd.role=db: expected one of broker, proxy, evictd, command; using evictd",
        ("_/web: label evictd.responders: 'drain': expected domain/name or domain/name:priority"),
        "_/web: label evictd.responders: 'acme.io/drain:5': must be between 1000 and 100000, not 5",
        "_/web: label evictd.responders: 'acme.io/drain': 'acme.io/drain' is listed more than once",
        (
            "_/web: label evictd.responders: 'a.k8s.io/b': "
            "the domain of 'a.k8s.io/b' is reserved for Kubernetes"
        ),
        "_/web: unknown label evictd.prio; did you mean evictd.priority?",
    )
    assert listing.complete
    pod = listing.workloads[0].pod
    assert pod.protected
    assert [item.name for item in pod.eviction_responders] == ["acme.io/drain"]


async def test_disabled_memory_accounting_is_reported(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    text = await anyio.Path(FIXTURES / "info-no-memory-cgroup.json").read_text()
    double.information = json.loads(text)
    listing = await docker.list()
    (problem,) = listing.problems
    assert "cgroup memory accounting is disabled" in problem


async def test_container_removed_before_inspect_is_omitted(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    web = double.add("1", "web")
    reference = (await docker.list()).workloads[0].reference
    del double.inspections[web]
    listing = await docker.list()
    assert (listing.workloads, listing.complete, listing.problems) == ((), True, ())
    assert (await docker.stop(reference, 0)).result is StopResult.NOT_FOUND


async def test_malformed_inspect_response_makes_listing_incomplete(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    web = double.add("1", "web")
    double.inspections[web] = {"Id": 7}
    listing = await docker.list()
    assert not listing.complete
    assert "invalid response from the engine" in listing.problems[0]


async def test_event_stream_resumes_after_last_event(
    double: EngineDouble, docker: DockerRuntime, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(runtime, "RECONNECT_SECONDS", 0.01)
    double.events = [
        {"Type": "container", "Action": action, "Actor": {"ID": ID}, "timeNano": 5_000_000_007}
        for action in ("kill", "oom", "die")
    ]
    kinds = []
    with anyio.fail_after(10):
        async with aclosing(docker.watch()) as changes:
            async for change in changes:
                kinds.append(change.kind)
                if len(kinds) == 4:
                    break
    assert kinds == [
        ChangeKind.OUT_OF_MEMORY,
        ChangeKind.ENDED,
        ChangeKind.LOST,
        ChangeKind.OUT_OF_MEMORY,
    ]
    streams = [call for call in double.calls if call.startswith("GET events")]
    assert "since" not in streams[0]
    assert "since=5.000000008" in streams[1]


async def test_reclaim_makes_no_deleting_call_if_there_is_nothing_to_delete(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    assert isinstance(docker, SpaceReclaimer)

    async def should_continue() -> bool:
        return True

    for step in ("danglingImages", "buildCache"):
        outcome = await docker.reclaim(step, stopped=frozenset(), should_continue=should_continue)
        assert (outcome.taken, outcome.error) == ((), None)
    assert [call for call in double.calls if not call.startswith("GET")] == []
    unknown = await docker.reclaim("volumes", stopped=frozenset(), should_continue=should_continue)
    assert unknown.error == "not supported by docker"


async def test_stop_finds_container_without_prior_listing(
    double: EngineDouble, docker: DockerRuntime
) -> None:
    """A stop can be the first call after evictd restarts."""
    double.add("1", "web")
    reference = (await docker.list()).workloads[0].reference
    fresh = DockerRuntime(Engine(double.address))
    other = PodReference(namespace="_", name="web", uid="another")
    assert (await fresh.stop(other, 0)).result is StopResult.OTHER_UID
    assert (await fresh.stop(reference, 0)).result is StopResult.GONE
    await fresh.close()
