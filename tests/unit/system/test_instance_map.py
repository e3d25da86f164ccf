"""Values per workload instance, and the caches that use them."""

import shutil
from pathlib import Path

from tests.unit.runtimes.cgroup_tree import Tree, listed

from evictd.system.concurrency import in_thread
from evictd.system.instance_map import ENDED_MAX, InstanceMap
from evictd.workers.responder.runtime_executor import RuntimeExecutor
from evictd_schemas import Pod


def test_instances_are_dropped_in_the_order_in_which_they_ended() -> None:
    values: InstanceMap[str] = InstanceMap()
    values.put("service", "kept")
    values.set_running(set())  # an incomplete listing
    for number in range(2 * ENDED_MAX):
        values.put(str(number), "job")
        values.set_running({"service"})
    values.set_running(set())
    assert len(values) == ENDED_MAX
    assert (values.get("service"), values.get(str(ENDED_MAX))) == ("kept", None)


async def test_collector_and_responder_forget_ended_instances(tmp_path: Path) -> None:
    tree = await in_thread(lambda: Tree(tmp_path))
    collector, responder = tree.runtime(), tree.runtime()
    executor = RuntimeExecutor([responder])

    def replace_job(number: int) -> list[Pod]:
        shutil.rmtree(tree.paths.cgroup / "pods", ignore_errors=True)
        tree.group(f"pods/job-{number}", 7, ticks=number)
        return [workload.pod for workload in listed(collector).workloads]

    for number in range(ENDED_MAX + 10):
        assert await executor.preload(await in_thread(lambda: replace_job(number)))  # noqa: B023
    caches = (collector._oom_kills._survived, responder._oom_kills._survived)
    assert [*map(len, caches), len(executor._runtime_by_uid)] == [1 + ENDED_MAX] * 3
