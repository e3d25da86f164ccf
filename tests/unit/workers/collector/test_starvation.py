"""Measuring for how long a workload waits for pages that were taken from it."""

import mmap

import pytest

from evictd.core.usage.starvation import build_reading
from evictd.interfaces.doctor.checks.host import check_starvation
from evictd.interfaces.doctor.probes.host import probe_psi
from evictd.runtimes import Workload, WorkloadPaths
from evictd.workers.collector.sources.starvation import StarvationMeter, count_refaults
from evictd.workers.collector.sources.workloads import WorkloadMeter
from evictd_schemas import Pod
from evictd_schemas.sources import Sources

MIB = 1 << 20


def pressure(average=0.0, seconds=0.0):
    rest = f"avg60=0.00 avg300=0.00 total={round(seconds * 1e6)}"
    return f"some avg10={average:.2f} {rest}\nfull avg10=0.00 {rest}\n"


def measure(root, *, io, refaults, stalls, limit=0, step=1, hybrid=False):
    """Return the last of five samples. `io` and `stalls` are in percent, `refaults` in Mi/s."""
    memory, unified = root / "memory", root / ("unified" if hybrid else "memory")
    memory.mkdir(), unified.mkdir(exist_ok=True)
    pod = Pod(namespace="shop", name="db", uid="1", limits={"memory": limit * MIB} if limit else {})
    paths = WorkloadPaths(memory_cgroup=str(memory), unified_cgroup=str(unified))
    now = [0]
    meter = WorkloadMeter(root, lambda: now[0])
    for now[0] in range(0, 5 * step, step):
        pages = round(refaults * now[0] * MIB / mmap.PAGESIZE)
        counters = f"anon {MIB}\npgfault {now[0]}\nworkingset_refault_file {pages}\n"
        (memory / "memory.stat").write_text(counters)
        (memory / "memory.current").write_text(str(500 * MIB))
        (unified / "memory.pressure").write_text(pressure(stalls))
        if io is not None:
            (unified / "io.pressure").write_text(pressure(seconds=now[0] * io / 100))
        (measured,) = meter.measure([Workload(pod=pod, paths=paths)])
    return measured


@pytest.mark.parametrize("hybrid", [False, True])
@pytest.mark.parametrize("step", [1, 10])
def test_waiting_for_reread_pages_is_starvation(tmp_path, hybrid, step):
    measured = measure(tmp_path, io=80, refaults=30, stalls=13, step=step, hybrid=hybrid)
    assert (build_reading([measured.pod]).available, measured.is_rereading) == (20, True)


@pytest.mark.parametrize(
    "figures",
    [
        pytest.param({"io": 90, "refaults": 0, "stalls": 0}, id="cold start"),
        pytest.param({"io": 95, "refaults": 3.3, "stalls": 89}, id="beside a backup"),
        pytest.param({"io": 96, "refaults": 30, "stalls": 0.2}, id="the backup itself"),
        pytest.param({"io": 92, "refaults": 30, "stalls": 9, "limit": 512}, id="its own limit"),
    ],
)
def test_other_waits_are_not(tmp_path, figures):
    measured = measure(tmp_path, **figures)
    assert (build_reading([measured.pod]).available, measured.is_rereading) == (100, False)


def follow(root, samples):
    """Return the last result of samples that are 5 s apart, without any memory stall.

    Each has the cache in Mi, the I/O stall in percent and the refaults in Mi/s.
    """
    (root / "memory.pressure").write_text(pressure())
    meter, waited, reread = StarvationMeter(str(root)), 0, 0
    for number, (cache, io, refaults) in enumerate(samples):
        waited, reread = waited + 5 * io / 100, reread + 5 * refaults * MIB // mmap.PAGESIZE
        (root / "io.pressure").write_text(pressure(seconds=waited))
        result = meter.measure(reread, cache * MIB, 5 * number)
    return result


CALM = [(900, 0, 0), (900, 2, 0)]


@pytest.mark.parametrize(
    ("samples", "expected"),
    [
        pytest.param([*CALM, (700, 10, 10), (560, 35, 15)], 35, id="squeezed"),
        pytest.param([*CALM, *((size, 30, 15) for size in range(890, 780, -10))], 30, id="slowly"),
        pytest.param([*CALM, (850, 30, 10)], None, id="hardly"),
        pytest.param([*CALM, (560, 60, 15), (850, 60, 15)], None, id="refilled"),
        pytest.param([*CALM, (100, 0, 0), (100, 0, 0), (100, 90, 30)], None, id="lost while idle"),
        pytest.param([(0, 0, 0), (60, 20, 0), (400, 95, 0), (30, 95, 30)], None, id="a backup"),
        pytest.param([(400, 95, 30), (400, 95, 30), (100, 95, 30)], None, id="a running backup"),
    ],
)
def test_lost_cache_shows_starvation_where_the_kernel_counts_no_stall(tmp_path, samples, expected):
    assert follow(tmp_path, samples) == expected


def test_lost_cache_is_noticed_although_total_usage_stays_the_same(tmp_path):
    paths = WorkloadPaths(memory_cgroup=str(tmp_path), unified_cgroup=str(tmp_path))
    workload = Workload(pod=Pod(namespace="shop", name="db", uid="1"), paths=paths)
    (tmp_path / "memory.current").write_text(str(900 * MIB))
    (tmp_path / "memory.pressure").write_text(pressure())
    now = [0]
    meter = WorkloadMeter(tmp_path, lambda: now[0])
    for now[0], anonymous, reread, waited in ((0, 100, 0, 0), (5, 100, 0, 0), (10, 400, 75, 3)):
        pages = reread * MIB // mmap.PAGESIZE
        counters = f"anon {anonymous * MIB}\npgfault {now[0]}\nworkingset_refault_file {pages}\n"
        (tmp_path / "memory.stat").write_text(counters)
        (tmp_path / "io.pressure").write_text(pressure(seconds=waited))
        (measured,) = meter.measure([workload])
    assert build_reading([measured.pod]).available == 40


def test_starvation_is_unknown_without_psi(tmp_path):
    assert measure(tmp_path, io=None, refaults=30, stalls=50).is_rereading is None


@pytest.mark.parametrize(
    ("text", "count"),
    [
        ("workingset_refault 7\n", 7),
        ("workingset_refault_anon 1\nworkingset_refault_file 2\nworkingset_restore_file 9", 3),
        ("workingset_refault_file 2\ntotal_workingset_refault_file 5\n", 5),
        ("workingset_refault_file x\npgfault 3\n", None),
    ],
)
def test_refaults_are_counted_on_every_kernel(text, count):
    assert count_refaults(text) == count


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({}, "cgroups have no PSI"),
        ({"a/io.pressure": pressure(), "a/memory.stat": "anon 1\n"}, "do not count refaults"),
        ({"a/io.pressure": pressure(), "memory.stat": "workingset_refault 0"}, "can be measured"),
    ],
)
def test_doctor_says_whether_starvation_can_be_measured(tmp_path, files, expected):
    (tmp_path / "a").mkdir()
    for name, text in {"cgroup.controllers": "memory pids\n", **files}.items():
        (tmp_path / name).write_text(text)
    facts = probe_psi(Sources(cgroup_path=str(tmp_path), proc_path=str(tmp_path)))
    (finding,) = check_starvation(facts)
    assert expected in finding.text
