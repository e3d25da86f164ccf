"""Recognizing, measuring, steering and stopping build steps, on constructed kernel files."""

from asyncio import run

import pytest

from evictd.collector.sources import workloads
from evictd.config import load_text
from evictd.core.effects import StopResult
from evictd.runtimes import oom_scores
from evictd.runtimes.builds.runtime import BuildRuntime
from evictd.runtimes.builds.steps import list_members
from evictd.runtimes.settings import build_settings_lookup

FIRST, SECOND = "q7x1c0b8w2m5k9d3f6h4j0n1p", "a7x1c0b8w2m5k9d3f6h4j0n1z"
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

    def runtime(self, settings="", scope=None):
        lookup = build_settings_lookup(load_text(settings or "{}", "test").configuration)
        return BuildRuntime(self.cgroups, scope=scope, settings_for=lookup, proc=self.proc)

    def list(self, settings="", scope=None):
        return run(self.runtime(settings, scope).list()).workloads


@pytest.fixture
def host(tmp_path):
    return Host(tmp_path)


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
    (before,) = host.list()
    host.add(f"docker/buildkit/{SECOND}", 11, 200)
    (after,) = host.list()
    (measured,) = workloads.measure([after], host.proc)
    statistics = measured.pod.stats
    assert (statistics.memory.rss_bytes, statistics.process_stats.process_count) == (500, 2)
    assert sorted(workloads.list_pids(after.whereabouts, host.proc)) == [10, 11]
    steps = host.cgroups / "docker/buildkit"
    is_ascending = (steps / FIRST).stat().st_ino < (steps / SECOND).stat().st_ino
    assert (after.pod.uid == before.pod.uid) is is_ascending  # always, in a real cgroup tree


def test_builds_of_two_users_are_separate_and_share_their_settings(host):
    for number in (1000, 1001):
        host.add(f"{USER.format(number)}/crun-buildah-buildah{number}.scope", number)
    builds = host.list("workloads: {build/podman: {priority: high, action: restart}}")
    assert len({build.pod.name for build in builds}) == 2
    assert {(b.pod.priority, b.pod.labelled, b.pod.action) for b in builds} == {
        (1000, True, "stop")
    }
    assert [list(list_members(host.proc, build.pod.uid)) for build in builds] == [[1000], [1001]]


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
    (build,) = host.list()
    (host.proc / "10/cgroup").write_text(f"0::/docker/buildkit/{SECOND}\n")
    assert run(host.runtime().stop(build.reference, 0)).result is StopResult.NOT_FOUND


def test_steps_are_steered_whatever_their_name_or_inherited_score(host):
    host.add(f"docker/buildkit/{FIRST}", 10, name="mosquitto", score=-500)
    host.add(f"docker/buildkit/{SECOND}", 11, name="excluded")
    host.add(f"docker/{CONTAINER}", 12)
    (build,) = host.list()
    arguments = (host.proc, build.pod, ["excluded"])
    assert oom_scores.raise_scores(*arguments, oom_scores.plan_scores(*arguments, [])) == 1
    assert (host.proc / "10/oom_score_adj").read_text().startswith("989")
