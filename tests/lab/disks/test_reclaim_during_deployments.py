"""Pulls, loads, builds and deployments succeed while evictd reclaims under lasting disk pressure.

Each job stalls on a download until evictd has removed an image that was replaced meanwhile.
"""

import json
import re
import socketserver
import subprocess
import tarfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import yaml
from tests.rigs.images.host import STORES, Host, run_host
from tests.rigs.images.registry import Registry, run_registry

from lab.docker_engine import ENGINE_CACHE
from lab.engine import socket_proxy
from lab.node import Node
from lab.paths import ROOT
from lab.worker_processes import until

pytestmark = pytest.mark.timeout(400, func_only=True)

DOCKER_ONLY = pytest.mark.parametrize("store", ["classic", "containerd"])
REPETITIONS = 10
SIZE = 200_000
WAIT_SECONDS = 90
DOCKERFILE = """
FROM shell AS first
RUN echo {name} > /result
FROM shell
{wait}
COPY --from=first /result /
"""
RUN_STEP = (
    "RUN exec 3<>/dev/tcp/127.0.0.1/{port} && printf 'GET /slow/{name}/ HTTP/1.0\\r\\n\\r\\n' >&3"
    " && while read -r <&3; do :; done"
)
ADD_STEP = "ADD http://127.0.0.1:{port}/slow/{name}/file /file"
"""The legacy builder has no container during this step."""


@pytest.fixture
def registry() -> Iterator[Registry]:
    with run_registry() as running:
        running.contents["file"] = b"content"
        yield running


@pytest.fixture
def host(store: str, registry: Registry, tmp_path: Path) -> Iterator[Host]:
    """Provide a host with the image `shell`, which contains only Bash."""
    libraries = re.findall(r"/\S+", subprocess.check_output(["ldd", "/bin/bash"], text=True))
    with tarfile.open(tmp_path / "shell.tar", "w", dereference=True) as archive:
        archive.add("/bin/bash", "bin/sh")
        for library in libraries:
            archive.add(library)
    with run_host(store, registry, tmp_path) as running:
        running.docker("import", str(tmp_path / "shell.tar"), "shell")
        running.load(SIZE, "idle")
        running.start("idle", "idle")  # without a candidate, evictd only observes
        yield running


@contextmanager
def under_pressure(host: Host, **reclaim: Any) -> Iterator[Node]:
    threshold = {"nodefs.available": "99%"}
    node = host.build_node(evictionHard=threshold, lastResort="none", reclaim=reclaim)
    with node.run_single_process():
        yield node


def build_command(host: Host, *arguments: str, buildkit: bool = False) -> list[str]:
    variables = (f"DOCKER_HOST=unix://{host.socket}", f"DOCKER_CONFIG={ENGINE_CACHE}/client")
    return ["env", *variables, f"DOCKER_BUILDKIT={buildkit:d}", "docker", *arguments]


def find_id(host: Host, name: str) -> str:
    """Return the ID of an image, or an empty string if it does not exist."""
    command = build_command(host, "image", "inspect", "--format={{.Id}}", name)
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip()


def wait_for_removal(host: Host, image: str) -> None:
    """Use up more space, which ends the pause between reclaims, and wait until an image is gone."""
    assert image
    with (host.disk / "filler").open("ab") as filler:
        filler.write(bytes(host.available_bytes() // 8))
    until(f"{image} is removed", lambda: not find_id(host, image), WAIT_SECONDS, 1)


def replace_image(host: Host) -> str:
    """Move a tag to a new image, and return the ID of the previous one."""
    host.load(SIZE, "release")
    previous = find_id(host, "release")
    host.load(SIZE, "release")
    return previous


def run_stalled(
    host: Host,
    registry: Registry,
    commands: list[list[str]],
    has_stalled: Callable[[], object],
    paths: tuple[str, ...] = ("/slow/",),
) -> None:
    """Run commands together, and stall their downloads across a reclaim. All must succeed."""
    gate = threading.Event()
    registry.gates, registry.stalled = dict.fromkeys(paths, gate), set()
    run = partial(subprocess.run, capture_output=True, text=True, timeout=3 * WAIT_SECONDS)
    with ThreadPoolExecutor(len(commands)) as pool:
        jobs = [pool.submit(run, command) for command in commands]
        try:
            until(
                "the jobs stall",
                lambda: has_stalled() or any(job.done() for job in jobs),
                WAIT_SECONDS,
                0.3,
            )
            assert [job.result() for job in jobs if job.done()] == []
            wait_for_removal(host, replace_image(host))
        finally:
            gate.set()
    assert [job.result().stderr for job in jobs if job.result().returncode] == []


def publish_layer(registry: Registry, tag: str) -> str:
    """Publish an image, and return the digest of its layer."""
    registry.publish(tag, SIZE)
    return str(json.loads(registry.contents[tag])["layers"][0]["digest"])


def pull_slowly(host: Host, registry: Registry) -> None:
    tags = [str(number) for number in range(REPETITIONS)]
    layers = tuple(publish_layer(registry, tag) for tag in tags)
    pulls = [build_command(host, "pull", f"{registry.address}/web:{tag}") for tag in tags]
    # The classic store downloads three layers at a time.
    run_stalled(host, registry, pulls, lambda: len(registry.stalled) >= 3, layers)
    for tag in tags:
        host.docker("create", f"{registry.address}/web:{tag}", "true")


def write_context(host: Host, registry: Registry, name: str, wait: str = "") -> str:
    context = host.directory / name
    context.mkdir(exist_ok=True)
    step = wait.format(port=registry.server_port, name=name)
    (context / "Dockerfile").write_text(DOCKERFILE.format(name=name, wait=step))
    return str(context)


def build_slowly(
    host: Host, registry: Registry, wait: str, count: int, *, buildkit: bool = False
) -> None:
    build = partial(build_command, host, "build", "--network=host", buildkit=buildkit)
    names = [f"app{number}" for number in range(count)]
    builds = [build(f"--tag={name}", write_context(host, registry, name, wait)) for name in names]
    run_stalled(host, registry, builds, lambda: len(registry.stalled) == count)
    assert all(find_id(host, name) for name in names)


def build_legacy(host: Host, context: str, *options: str) -> str:
    command = build_command(host, "build", "--quiet", "--network=host", *options, context)
    return subprocess.check_output(command, text=True).strip()


@contextmanager
def behind_proxy(host: Host, *methods: str) -> Iterator[tuple[Host, list[str]]]:
    """Apply the shipped proxy's rules for these methods. Also yield all of its flags."""
    compose = yaml.safe_load((ROOT / "deploy/compose.socket-proxy.yml").read_text())
    flags = compose["services"]["engine-to-stop"]["command"]
    values = dict(flag.partition("=")[::2] for flag in flags)
    allowed = {method: re.compile(values[f"-allow{method}"]) for method in methods}

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            socket_proxy.serve(self.request, allowed, str(host.socket))

    path = host.directory / "proxy"
    with socketserver.ThreadingUnixStreamServer(str(path), Handler) as server:
        server.daemon_threads = True
        server.socket.listen(128)
        threading.Thread(target=server.serve_forever).start()
        try:
            yield replace(host, socket=path), flags
        finally:
            server.shutdown()


@pytest.mark.parametrize("store", STORES)
def test_slow_pulls_succeed(host: Host, registry: Registry) -> None:
    with under_pressure(host):
        pull_slowly(host, registry)


@DOCKER_ONLY
@pytest.mark.parametrize(
    ("buildkit", "wait"),
    [(False, RUN_STEP), (False, ADD_STEP), (True, RUN_STEP)],
    ids=["legacy", "legacy-without-container", "buildkit"],
)
def test_multi_stage_builds_succeed(
    host: Host, registry: Registry, buildkit: bool, wait: str
) -> None:
    with under_pressure(host):
        build_slowly(host, registry, wait, REPETITIONS, buildkit=buildkit)


@pytest.mark.parametrize("store", ["podman"])
def test_podman_holds_its_own_stages(host: Host, registry: Registry) -> None:
    with under_pressure(host) as node:
        build_slowly(host, registry, ADD_STEP, 2)
        events = node.subscriber.events("ReclaimFinished")
    assert not [step for event in events for step in event["data"]["steps"] if step.get("error")]


@DOCKER_ONLY
def test_running_step_outlasts_the_grace_period_but_a_failed_one_does_not(
    host: Host, registry: Registry
) -> None:
    with pytest.raises(subprocess.CalledProcessError):
        build_legacy(host, write_context(host, registry, "failed", "RUN exit 1"))
    with under_pressure(host, danglingImages={"gracePeriod": "3s"}):
        build_slowly(host, registry, RUN_STEP, 1)
        wait_for_removal(host, build_legacy(host, str(host.directory / "app0"), "--target=first"))


@DOCKER_ONLY
def test_replaced_images_go_in_the_first_reclaim_after_a_build(
    host: Host, registry: Registry
) -> None:
    names, releases = ("legacy", "buildkit", f"{registry.address}/one:1"), []
    for number in range(2):
        context = write_context(host, registry, f"app{number}", f"ENV RELEASE={number}")
        build_legacy(host, context, "--tag=legacy")
        host.docker("buildx", "build", "--network=host", "--tag=buildkit", context)
        registry.publish("1", SIZE)
        for repository in ("one", "two"):
            host.docker("pull", f"{registry.address}/{repository}:1")
        releases.append([find_id(host, name) for name in names])
    with under_pressure(host) as node:
        node.until("a reclaim ends", lambda: node.subscriber.newest("decision").get("reclaims"))
    assert [find_id(host, image) for image in releases[0]] == ["", "", ""]
    assert [find_id(host, name) for name in names] == releases[1]


@pytest.mark.parametrize("store", STORES)
def test_only_leftovers_are_removed_from_an_old_pile(host: Host, registry: Registry) -> None:
    def commit(name: str, *command: str) -> str:
        host.docker("run", "--detach", "--network=none", f"--name={name}", "shell", *command)
        status = partial(host.docker, "inspect", "--format={{.State.Status}}", name)
        until("it has exited", lambda: status().strip() in ("exited", "stopped"))
        # Podman 4.3 refuses the empty body that `docker commit` sends.
        curl = ("curl", "-sf", "--noproxy", "*", "--unix-socket", str(host.socket), "--json", "{}")
        reply = subprocess.check_output([*curl, f"http://engine/commit?container={name}"])
        image = json.loads(reply)["Id"]
        host.docker("rm", name)
        return find_id(host, image)

    pinned = f"{registry.address}/db@{registry.publish('db', SIZE)}"
    host.docker("pull", pinned)
    kept = [
        commit("snapshot", "sh", "-c", "echo 1 > /data"),
        commit("like-a-step", "/bin/sh", "-c", "echo 2 > /data"),
        find_id(host, host.docker("import", str(host.directory / "shell.tar")).split()[-1]),
    ]

    registry.publish("1", SIZE)
    host.docker("pull", f"{registry.address}/web:1")
    leftovers = [find_id(host, f"{registry.address}/web:1")]
    registry.publish("1", SIZE)
    host.docker("pull", f"{registry.address}/web:1")
    context = write_context(host, registry, "app")
    leftovers.append(find_id(host, build_legacy(host, context, "--target=first").split()[-1]))

    with under_pressure(host, danglingImages={"gracePeriod": "0s"}) as node:
        for image in leftovers:
            until(f"{image} is removed", lambda: not find_id(host, image), WAIT_SECONDS, 1)  # noqa: B023
        wait_for_removal(host, replace_image(host))
        listing = node.call("get", "disk", "--output=json").stdout
    assert all(image[:19] in listing for image in kept)
    assert all(find_id(host, image) for image in (*kept, pinned))


@DOCKER_ONLY
def test_slow_load_succeeds_and_its_untagged_image_stays(host: Host) -> None:
    for name in ("named", "unnamed"):
        host.load(SIZE, name)
    images, archive = ("named", find_id(host, "unnamed")), host.directory / "images.tar"
    host.docker("save", f"--output={archive}", *images)
    host.docker("rmi", *images)
    content = archive.read_bytes()
    with under_pressure(host):
        with subprocess.Popen(build_command(host, "load"), stdin=subprocess.PIPE) as load:
            assert load.stdin is not None
            load.stdin.write(content[: len(content) * 3 // 4])
            wait_for_removal(host, replace_image(host))
            load.stdin.write(content[len(content) * 3 // 4 :])
        assert load.returncode == 0
        wait_for_removal(host, replace_image(host))
        for image in images:
            host.docker("create", image, "true")


@DOCKER_ONLY
def test_compose_up_keeps_images_that_have_no_container_yet(host: Host, registry: Registry) -> None:
    pinned = f"{registry.address}/db@{registry.publish('db', SIZE)}"
    registry.publish("web", SIZE)
    contexts = {"built": "", "late": RUN_STEP}
    sources = {
        "pinned": {"image": pinned},
        "tagged": {"image": f"{registry.address}/web:web"},
        **{
            name: {
                "build": {"context": write_context(host, registry, name, wait), "network": "host"}
            }
            for name, wait in contexts.items()
        },
    }
    common = {"network_mode": "none", "volumes": ["/usr:/usr:ro"], "command": ["sh", "-c", ":"]}
    file = host.directory / "compose.json"
    file.write_text(json.dumps({"services": {key: common | item for key, item in sources.items()}}))
    compose = ("compose", f"--file={file}", "--project-name=shop")
    with under_pressure(host):
        up = build_command(host, *compose, "up", "--detach", buildkit=True)
        run_stalled(host, registry, [up], lambda: registry.stalled)
        assert len(host.docker(*compose, "ps", "--all", "--quiet").split()) == len(sources)
        host.docker(*compose, "down")
        wait_for_removal(host, replace_image(host))
        assert find_id(host, pinned)


@DOCKER_ONLY
def test_pulls_succeed_behind_the_shipped_proxy(
    host: Host, registry: Registry, capsys: pytest.CaptureFixture[str]
) -> None:
    with behind_proxy(host, "GET", "POST", "DELETE") as (proxied, _), under_pressure(proxied):
        pull_slowly(host, registry)
    assert "refused" not in capsys.readouterr().out


@DOCKER_ONLY
def test_older_proxy_prunes_around_a_stage_and_doctor_names_the_missing_line(
    host: Host, registry: Registry
) -> None:
    replaced = replace_image(host)
    later = time.time() + 2
    until("a prune can tell the images apart by age", lambda: time.time() > later)
    stage = build_legacy(host, write_context(host, registry, "app"), "--target=first")
    with behind_proxy(host, "GET", "POST") as (proxied, flags), under_pressure(proxied) as node:
        wait_for_removal(host, replaced)
        findings = json.loads(node.ends("doctor", "--output=json").stdout)
    assert find_id(host, stage)
    [remedy] = [item["remedy"] for item in findings if "DELETE" in item["check"]]
    assert f"`- {flags[-1]}`" in remedy
