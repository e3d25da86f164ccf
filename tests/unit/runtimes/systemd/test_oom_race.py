"""The kernel kills a service while `systemctl` is slow, and the responder reports what follows."""

from pathlib import Path

import pytest
from tests.unit.runtimes.systemd.systemd_double import SystemdDouble, make_runtime
from tests.unit.workers.responder.fake_node import NODE, FakeNode, eviction
from tests.waiting import until

from evictd_schemas import Report, Stopped, topics
from evictd_schemas.values.eviction import DEFAULT_RESPONDER

UNIT = "indexer.service"
KILLED = {"ActiveState": "failed", "SubState": "failed", "Result": "oom-kill"}
AWAITING_RESTART = KILLED | {"ActiveState": "activating", "SubState": "auto-restart"}


@pytest.fixture(autouse=True)
def forbid_blocking_calls() -> None:
    """Allow them, because the tests change the host's files."""


async def race(
    root: Path, fault: str, restart: str, after: dict[str, str], *, kills: int = 1
) -> tuple[Report, Stopped | None]:
    """End the unit while its stop is held up. `systemctl` recovers only if it has to."""
    host = SystemdDouble(root)
    await host.unit(UNIT, Restart=restart)
    counter = host.cgroup_path / "system.slice/memory.events"
    counter.write_text("oom_kill 3\n")
    runtime = make_runtime(host)
    (workload,) = (await runtime.list()).workloads
    node = FakeNode(runtime)
    async with node.run_responder():
        await host.set_fault(fault)
        calls = len(await host.calls())
        node.publish(
            eviction(workload.reference),
            topics.EVICTION.at(NODE, namespace="systemd", name="web-1"),
        )
        pending = "show" if fault == "hang" else "stop"
        await until(lambda: pending in "".join((root / "calls").read_text().splitlines()[calls:]))
        counter.write_text(f"oom_kill {3 + kills}\n")
        await host.unit(UNIT, Restart=restart, **after)
        if fault == "slow-stop" or not kills:
            if kills:
                await until(lambda: workload.pod.uid in runtime._oom_killed)
            (root / fault).unlink()
        where = topics.REPORT.at(
            NODE, namespace="systemd", name="web-1", **topics.levels(DEFAULT_RESPONDER)
        )
        await until(lambda: any(report.target_gone for report in node.reports(where)))
    await runtime.close()
    record = node.retained(topics.STOPPED.at(NODE, namespace="systemd", name=UNIT), Stopped)
    return node.reports(where)[-1], record


@pytest.mark.parametrize(
    ("fault", "restart", "after", "is_restored"),
    [
        pytest.param("hang", "on-failure", {}, False, id="restarted"),
        pytest.param("hang", "on-failure", AWAITING_RESTART, False, id="restart is pending"),
        pytest.param("hang", "no", KILLED, True, id="no restart policy"),
        pytest.param("hang", "on-success", KILLED, True, id="no restart after a kill"),
        pytest.param("slow-stop", "on-failure", {}, True, id="new instance is stopped"),
    ],
)
async def test_kill_is_reported_with_what_follows(
    tmp_path: Path, fault: str, restart: str, after: dict[str, str], is_restored: bool
) -> None:
    report, record = await race(tmp_path, fault, restart, after)
    assert report.oom_killed
    assert (not report.skips_restore, record is not None) == (is_restored, is_restored)


async def test_crash_is_not_taken_for_a_kill(tmp_path: Path) -> None:
    report, record = await race(tmp_path, "hang", "on-failure", {}, kills=0)
    assert (report.oom_killed, report.skips_restore, record) == (False, True, None)
