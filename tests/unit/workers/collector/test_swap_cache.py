"""A page that was read back from swap keeps its place there, and must not count twice."""

from tests.unit.workers.evictor.harnesses.evictor import NODE, START, rules_of

from evictd.core.time import observation_moment
from evictd.rules.host.attribution.samples import take_sample
from evictd.runtimes import WorkloadPaths
from evictd.workers.collector.sources import memory, workloads
from evictd_schemas import Observation, Pod, PodStatistics

MIB = 1 << 20


def measure(cgroup, *, resident, swapped, cached):
    """Return the usage of a workload and outside it, on a host that uses 100Mi besides."""
    files = {
        "memory.stat": f"anon {resident * MIB}\nswapcached {cached * MIB}\n",
        "memory.current": resident * MIB,
        "memory.swap.current": (swapped + cached) * MIB,
    }
    for name, content in files.items():
        (cgroup / name).write_text(str(content))
    sizes = {"MemTotal": 1000, "MemAvailable": 900 - resident, "SwapTotal": 1000}
    sizes |= {"SwapFree": 1000 - swapped - cached, "SwapCached": cached}
    meminfo = "".join(f"{name}: {mib * 1024} kB\n" for name, mib in sizes.items())
    host = memory.compute_host_memory(memory.parse_meminfo(meminfo))
    statistics = workloads.read_memory_statistics(WorkloadPaths(memory_cgroup=str(cgroup)), cgroup)
    pod = Pod(namespace="shop", name="db", uid="db", stats=PodStatistics(memory=statistics))
    signals = memory.build_host_signals(host, None)
    assert signals[memory.SWAP].available == sizes["SwapFree"] * MIB
    observation = Observation(node=NODE, time=START, signals=signals, pods=(pod,))
    rules = rules_of("memory.available<1Gi")
    sample = take_sample(rules, observation, memory.MEMORY, observation_moment(observation))
    return sample.usage["db"] / MIB, sample.outside / MIB


def test_paging_out_and_back_in_is_not_growth(tmp_path):
    assert measure(tmp_path, resident=600, swapped=0, cached=0) == (600, 100)
    assert measure(tmp_path, resident=200, swapped=400, cached=0) == (600, 100)
    assert measure(tmp_path, resident=600, swapped=0, cached=400) == (600, 100)
