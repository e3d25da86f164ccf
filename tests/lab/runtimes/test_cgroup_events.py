"""The cgroup runtime follows kernel events, and reports the kernel's OOM kills."""

import select
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from unittest.mock import patch
from uuid import uuid4

import pytest
from tests.lab.cgroup_bench import CgroupBench
from tests.lab.memory_pressure import settings
from tests.lab.workloads import MIB, MemoryLoad, workloads
from tests.unit.runtimes.changes import watching
from tests.unit.runtimes.runtime_contract import listed, running
from tests.waiting import until

from evictd.runtimes.cgroup import mounts
from evictd.runtimes.cgroup import runtime as cgroup_runtime
from evictd.runtimes.cgroup.cache import CgroupCache
from evictd.system.concurrency import in_thread
from evictd.workers.responder.runtime_executor import RuntimeExecutor
from lab.node import RESPONDER, Node, request


def limit_memory(directory: Path) -> None:
    name = "memory.max" if (directory / "memory.max").exists() else "memory.limit_in_bytes"
    (directory / name).write_text(str(32 * MIB))


async def test_only_changed_cgroups_are_read(
    capped_cgroup: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cgroup_runtime, "RESYNC_SECONDS", 3600.0)
    bench = CgroupBench(capped_cgroup)
    runtime, executor = bench.runtime, RuntimeExecutor([bench.runtime])

    async def is_web_unlisted() -> bool:
        return await listed(runtime, "web") is None

    async with watching(runtime):
        await running(bench, "idle")
        web = await running(bench, "web")
        await until(runtime._cache.is_current)
        with patch.object(runtime, "_read_workload", wraps=runtime._read_workload) as reads:
            await in_thread(lambda: limit_memory(capped_cgroup.memory / "web"))
            limited = await listed(runtime, "web")
            assert limited is not None
            assert limited.pod.limits == {"memory": 32 * MIB}
            assert await executor.look_up(web.reference, None) == limited.pod
            assert (await executor.stop(web.reference, 5)).ended
            await until(is_web_unlisted)  # the kernel's event follows the empty `cgroup.procs`
        assert {call.args[1] for call in reads.call_args_list} == {"web"}
    await in_thread(bench.reap)


def test_population_change_is_noticed_without_a_write_to_the_cgroup() -> None:
    """This is also all that the kernel reports for a process started with CLONE_INTO_CGROUP."""
    root = mounts.locate(Path("/sys/fs/cgroup")).unified
    assert root is not None
    parent, cache = root / f"evictd-test-{uuid4().hex}", CgroupCache()
    with ExitStack() as cleanup:
        for directory in (parent, parent / "web"):
            directory.mkdir()
            cleanup.callback(directory.rmdir)
        with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
            (parent / "web/cgroup.procs").write_text(str(process.pid))
            cache.start()
            cleanup.callback(cache.close)
            cache.begin_listing([parent], 0)
            cache.get("web", lambda _: None)
        assert cache.monitor is not None
        while ("web", "cgroup.events") not in (cache.monitor.take_changes() or ()):
            assert select.select([cache.monitor], [], [], 10)[0]


@pytest.mark.parametrize("moment", ["grace period", "custom responder", "earlier and survived"])
def test_oom_kill_is_credited_to_the_kernel(
    capped_cgroup: Any, tmp_path: Path, moment: str
) -> None:
    survives = moment == "earlier and survived"
    configuration = settings("host", capped_cgroup)
    if moment == "custom responder":
        drain = {"name": "acme.io/drain", "priority": 10_000}
        configuration["workloads"] = {"web": {"responders": [drain]}}
    loads = {"web": MemoryLoad(peak_mib=200, deaf=not survives)}
    with (
        workloads(capped_cgroup, tmp_path, loads) as started,
        Node(directory=tmp_path, settings=configuration).run_single_process() as node,
    ):
        web = started["web"]
        limit_memory(web.cgroup.memory)
        node.until("web is observed", lambda: node.pod("web"))
        if survives:
            hog = f"open('{web.cgroup.memory}/cgroup.procs', 'w').write('0'); b'x' * (200 << 20)"
            assert subprocess.run([sys.executable, "-c", hog], check=False).returncode == -9
        node.publish(*request(node.pod("web") or {}, gracePeriodSeconds=60))
        node.until("a responder is active", lambda: node.subscriber.events("ResponderActive"))
        if moment != "custom responder":
            web.wait_for_sigterm()
        if not survives:
            web.begin()
        node.until("web is evicted", lambda: node.subscriber.events("Evicted"))
        data = node.subscriber.events("Evicted")[0]["data"]
        assert (data["responder"], data.get("oomKilled")) == (
            (RESPONDER, None) if survives else (None, True)
        )
        assert ("OOM killer" in data["message"]) != survives
        assert not node.subscriber.events("MessageRejected")
    assert ("OOM-killed first" in node.call("history").stdout) != survives
