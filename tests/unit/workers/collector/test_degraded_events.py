"""The messages of `ProtectionDegraded` say what is affected, what works, and the right remedy."""

import asyncio

import pytest
from msgspec import structs

from evictd.core.text.host_features import NO_MEMORY_ACCOUNTING
from evictd.interfaces.doctor.checks.host import check_psi
from evictd.interfaces.doctor.probes.host import probe_psi
from evictd.runtimes.cgroup.mounts import locate
from evictd.workers.collector.sources import psi

PREVIEW_LENGTH = 130


@pytest.mark.parametrize(
    ("has_psi", "is_lxc", "cgroup", "parameters", "expected"),
    [
        (False, False, None, "quiet", "add `psi=1`"),
        (False, False, None, "psi=0 psi=1", "mount the host's /proc"),
        (True, True, None, "quiet", "run evictd on the host"),
        (False, True, None, "quiet", "on the host of this container"),
        (True, False, "/v1-only", "quiet", "to a v2 cgroup"),
    ],
)
def test_remedy_for_missing_psi_is_that_of_doctor(
    host, *, has_psi, is_lxc, cgroup, parameters, expected
):
    host.write("proc/cmdline", parameters)
    if not has_psi:
        (host.proc / "pressure/memory").unlink()
    if is_lxc:
        mount = f"30 20 0:40 /proc/meminfo {host.proc}/meminfo rw - fuse.lxcfs lxcfs rw\n"
        host.write("proc/self/mountinfo", mount)
    sources = host.sources()
    sources = structs.replace(sources, memory=structs.replace(sources.memory, cgroup=cgroup))
    (finding,) = check_psi(probe_psi(sources))
    assert psi.suggest_remedy(host.proc, locate(host.cgroups), cgroup) == finding.remedy
    assert expected in finding.remedy
    assert ("psi=1" in finding.remedy) == (expected == "add `psi=1`")


@pytest.fixture
def without_psi(host):
    (host.proc / "pressure/memory").unlink()


@pytest.mark.looptime
@pytest.mark.usefixtures("without_psi")
async def test_each_problem_begins_with_what_still_works(harness, runtime, workload):
    web, label = workload("web"), "unknown label evictd.prioritty"
    runtime.workloads = (
        structs.replace(web, pod=structs.replace(web.pod, label_problems=(label,))),
    )
    runtime.problems = (f"shop/web: {label}", NO_MEMORY_ACCOUNTING, NO_MEMORY_ACCOUNTING)
    async with harness.running() as watcher:
        await asyncio.sleep(25)
    events = [event.data for event in watcher.events]
    assert [data["permanent"] for data in events] == [True, False, True]
    assert all("still" in data["message"][:PREVIEW_LENGTH] for data in events)
    assert events[1]["message"].endswith(f"does not work as written: {label}")
