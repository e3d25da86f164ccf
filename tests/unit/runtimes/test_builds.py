"""Recognizing, measuring, steering and stopping build steps, on constructed kernel files."""

import shutil
import signal
from asyncio import run

import pytest

from evictd.config import load_text
from evictd.core.effects import StopResult
from evictd.runtimes import oom_scores
from evictd.runtimes.build_runtime import BuildRuntime
from evictd.runtimes.build_steps import list_members
from evictd.runtimes.processes import ProcessHandle
from evictd.runtimes.settings import build_settings_lookup
from evictd.workers.collector.sources import workloads
from evictd.workers.responder.runtime_executor import RuntimeExecutor

FIRST, SECOND = "q7x1c0b8w2m5k9d3f6h4j0n1p", "a7x1c0b8w2m5k9d3f6h4j0n1z"
THIRD = "m7x1c0b8w2m5k9d3f6h4j0n1k"
CONTAINER = "ab" * 32
USER = "user.slice/user-{0}.slice/user@{0}.service/app.slice"


class Host:
    """A cgroup v2 tree and a procfs."""

    def __init__(self, directory):
        self.cgroups, self.proc = directory / "cgroup", directory / "proc"
        self.cgroups.mkdir()
        self.proc.mkdir()
        (self.cgroups / "cgroup.controllers").write_text("memory pids\n")

    def add(self, path, pid=None, size=0, *, name="cc1plus", score=0, seen_as=None):
        cgroup = self.cgroups / path
        cgroup.mkdir(parents=True)
        files = {
            "cgroup.procs": f"{pid}\n" if pid else "",
            "memory.current": str(size),
            "memory.max": "max",
            "memory.stat": f"anon {size}\nshmem 0\ninactive_file 0\nactive_file 0\n",
            "pids.current": "1",
        }
        for file, content in files.items():
            (cgroup / file).write_text(content)
        if pid:
            process = self.proc / str(pid)
            process.mkdir()
            (process / "cgroup").write_text(f"0::/{seen_as or path}\n")
            (process / "stat").write_text(f"{pid} ({name}) S{' 1' * 30}\n")
            (process / "oom_score_adj").write_text(f"{score:<4}")

    def end(self, pid):
        process = self.proc / str(pid)
        shutil.rmtree(self.cgroups / (process / "cgroup").read_text().strip().removeprefix("0::/"))
        shutil.rmtree(process)

    def runtime(self, settings="", scope=None):
        lookup = build_settings_lookup(load_text(settings or "{}", "test").configuration)
        return BuildRuntime(self.cgroups, scope=scope, settings_for=lookup, proc=self.proc)

    def list(self, settings="", scope=None):
        return run(self.runtime(settings, scope).list()).workloads


@pytest.fixture
def host(tmp_path):
    return Host(tmp_path)


@pytest.fixture
def killed(host, monkeypatch):
    """The PIDs that were sent SIGKILL, which ends their steps."""
    pids = []

    def send_signal(process, number):
        assert number == signal.SIGKILL
        pids.append(process.pid)
        host.end(process.pid)

    monkeypatch.setattr(ProcessHandle, "send_signal", send_signal)
    return pids


def list_build(runtime):
    (build,) = run(runtime.list()).workloads
    return build


def outlive_first_step(host, runtime):
    """Return a build's listing with two steps. The step that gave it its UID has ended since."""
    host.add(f"docker/buildkit/{FIRST}", 10)
    list_build(runtime)
    host.add(f"docker/buildkit/{SECOND}", 11)
    build = list_build(runtime)
    host.end(10)
    return build


@pytest.mark.parametrize(
    ("path", "name"),
    [
        (f"docker/buildkit/{FIRST}", "buildkit"),
        (f"buildkit/{FIRST}", "buildkit"),
        (f"system.slice/system.slice:docker:{FIRST}", "buildkit"),
        (f"system.slice/docker-{FIRST}.scope", "buildkit"),
        (f"{USER.format(1000)}/user.slice:docker:{FIRST}", "buildkit"),
        ("buildah-buildah686781267", "podman"),
        ("system.slice/runc-buildah-buildah2754860408.scope", "podman"),
        (f"{USER.format(1000)}/crun-buildah-buildah1059824916.scope/container", "podman"),
    ],
)
def test_step_is_listed_as_a_build_of_low_priority(host, path, name):
    host.add(path, 10)
    (build,) = host.list()
    pod = build.pod
    assert (pod.namespace, pod.name, pod.kind) == ("build", name, "Build")
    assert (pod.priority, pod.labelled, pod.restore) == (-1000, False, "never")
    assert run(host.runtime().find(build.reference)) == pod


@pytest.mark.parametrize(
    "path",
    [
        f"docker/{CONTAINER}",
        f"system.slice/system.slice:docker:{CONTAINER}",
        f"system.slice/docker-{CONTAINER}.scope/docker/buildkit/{FIRST}",
        f"lxc/101/docker/buildkit/{FIRST}",
        f"lxc.payload.ci/buildkit/{FIRST}",
        f"jobs/{FIRST}",
        "system.slice/buildkit.service",
    ],
)
def test_other_cgroups_and_builds_inside_containers_are_not_listed(host, path):
    host.add(path, 10)
    assert host.list() == ()


def test_empty_steps_and_those_outside_the_monitored_cgroup_are_not_listed(host):
    host.add(f"mine/buildkit/{FIRST}")
    host.add(f"other/buildkit/{SECOND}", 10)
    assert host.list(scope="/mine") == ()


def test_parallel_steps_add_up_and_keep_the_uid(host):
    host.add(f"docker/buildkit/{FIRST}", 10, 300)
    runtime = host.runtime()
    before = list_build(runtime)
    host.add(f"docker/buildkit/{SECOND}", 11, 200)
    after = list_build(runtime)
    (measured,) = workloads.measure([after], host.proc)
    statistics = measured.pod.stats
    assert (statistics.memory.rss_bytes, statistics.process_stats.process_count) == (500, 2)
    assert sorted(workloads.list_pids(after.paths, host.proc)) == [10, 11]
    assert after.pod.uid == before.pod.uid


def test_instance_lasts_while_any_step_from_its_latest_listing_runs(host):
    runtime = host.runtime()
    build = outlive_first_step(host, runtime)
    host.add(f"docker/buildkit/{THIRD}", 12)
    assert list_build(runtime).reference == build.reference
    host.end(11)
    assert run(runtime.find(build.reference)) == list_build(runtime).pod
    host.end(12)
    host.add(f"docker/buildkit/{'n' * 25}", 13)
    assert run(runtime.find(build.reference)) is None
    assert list_build(runtime).reference != build.reference


def test_build_is_stopped_after_its_oldest_step_has_ended(host, killed):
    runtime = host.runtime()
    build = outlive_first_step(host, runtime)
    host.add(f"docker/buildkit/{THIRD}", 12)
    assert run(runtime.stop(build.reference, 0)).result is StopResult.GONE
    assert killed == [11, 12]


def test_responder_without_cgroups_takes_the_steps_from_the_observation(host, killed, tmp_path):
    build = outlive_first_step(host, host.runtime())
    executor = RuntimeExecutor([BuildRuntime(tmp_path / "missing", proc=host.proc)])
    executor.observe([build.pod])
    assert run(executor.look_up(build.reference, None)).uid == build.pod.uid
    assert run(executor.stop(build.reference, 0)).result is StopResult.GONE
    assert killed == [11]


def test_build_is_steered_after_its_oldest_step_has_ended(host):
    arguments = (host.proc, outlive_first_step(host, host.runtime()).pod, [])
    assert oom_scores.raise_scores(*arguments, oom_scores.plan_scores(*arguments, [])) == 1


def test_builds_of_two_users_are_separate_and_share_their_settings(host):
    for number in (1000, 1001):
        host.add(f"{USER.format(number)}/crun-buildah-buildah{number}.scope", number)
    builds = host.list("workloads: {build/podman: {priority: high, action: restart}}")
    assert len({build.pod.name for build in builds}) == 2
    assert {(b.pod.priority, b.pod.labelled, b.pod.action) for b in builds} == {
        (1000, True, "stop")
    }
    members = [list(list_members(host.proc, b.pod.uid, [b.pod.runtime_id])) for b in builds]
    assert members == [[1000], [1001]]


def test_build_is_found_from_another_cgroup_namespace(host):
    step = f"system.slice:docker:{FIRST}"
    host.add(f"system.slice/{step}", 10, seen_as=f"../{step}")
    (build,) = host.list()
    assert run(host.runtime().find(build.reference)) == build.pod


def test_protected_build_is_not_stopped(host):
    host.add(f"docker/buildkit/{FIRST}", 10)
    (build,) = host.list()
    runtime = host.runtime("workloads: {'build/*': {protect: true}}")
    assert run(runtime.stop(build.reference, 0)).result is StopResult.REFUSED


def test_stop_of_an_earlier_build_leaves_the_next_one_alone(host):
    host.add(f"docker/buildkit/{FIRST}", 10)
    runtime = host.runtime()
    build = list_build(runtime)
    (host.proc / "10/cgroup").write_text(f"0::/docker/buildkit/{SECOND}\n")
    assert run(runtime.stop(build.reference, 0)).result is StopResult.NOT_FOUND


def test_steps_are_steered_whatever_their_name_or_inherited_score(host):
    host.add(f"docker/buildkit/{FIRST}", 10, name="mosquitto", score=-500)
    host.add(f"docker/buildkit/{SECOND}", 11, name="excluded")
    host.add(f"docker/{CONTAINER}", 12)
    (build,) = host.list()
    arguments = (host.proc, build.pod, ["excluded"])
    assert oom_scores.raise_scores(*arguments, oom_scores.plan_scores(*arguments, [])) == 1
    assert (host.proc / "10/oom_score_adj").read_text().startswith("989")
