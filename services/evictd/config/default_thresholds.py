"""The host profile's default thresholds, in the form that the `thresholds` setting accepts.

PSI signals are 100 minus the stall percentage, so `60%` means stalled more than 40% of the time.
Keep the names stable: operators use them to replace a default, and a restarted evaluator matches
them against its retained Pressure message.

`workload-starved` needs PSI for cgroups, and sees only workloads that wait for a disk. The terms on
the whole host's stalls cover the rest: zram, host processes, and cgroup v1 without a v2 hierarchy.
"""

from evictd.core.signals import names
from evictd.core.signals.disk_levels import LOW_INODES, LOW_SPACE
from evictd.core.signals.names import MEMORY_AVAILABLE, PSI_MEMORY_FULL, SWAP_AVAILABLE
from evictd_schemas.configuration import NamedThreshold, ThresholdTerm

HARD_MEMORY = "min(max(5%,100Mi),10%,4Gi)"
"""5% on hosts of 2Gi to 80Gi. A small board cannot spare 100Mi, and 5% of 1Ti is no pressure."""
SOFT_MEMORY = "min(max(10%,200Mi),20%,16Gi)"
"""A host can stay below this indefinitely, so soft thresholds also need stalls or a decline."""
EXHAUSTED_MEMORY = "min(max(2%,20Mi),4%,1Gi)"
LOW_SWAP = "10%"
LEAK_HORIZON = "90s"
"""Leaves responders over a minute. A longer forecast would mistake more warm-ups for leaks."""
NO_FREE_SWAP = ThresholdTerm(signal=SWAP_AVAILABLE, below=LOW_SWAP, met_when_absent=True)

HOST_THRESHOLDS = (
    NamedThreshold(
        name="memory-low",
        signal=MEMORY_AVAILABLE,
        below=HARD_MEMORY,
        any_of=(NO_FREE_SWAP, ThresholdTerm(signal=PSI_MEMORY_FULL, below="80%")),
    ),
    NamedThreshold(
        name="memory-thrashing",
        signal=PSI_MEMORY_FULL,
        below="60%",
        all_of=(ThresholdTerm(signal=MEMORY_AVAILABLE, below="20%"),),
        sustained_for="10s",
    ),
    NamedThreshold(
        name="workload-starved", signal=names.PSI_STARVED, below="75%", sustained_for="5s"
    ),
    # Without PSI, nothing shows that free swap helps: zram, for one, needs memory itself.
    # Running tasks hide full stalls, so on busy CPUs only partial stalls show the thrashing.
    NamedThreshold(
        name="memory-exhausted",
        signal=MEMORY_AVAILABLE,
        below=EXHAUSTED_MEMORY,
        any_of=(
            ThresholdTerm(signal=PSI_MEMORY_FULL, below="80%", met_when_absent=True),
            ThresholdTerm(signal=names.PSI_MEMORY_SOME, below="60%"),
        ),
    ),
    NamedThreshold(name="nodefs-low", signal=names.NODEFS_AVAILABLE, below=LOW_SPACE),
    NamedThreshold(name="nodefs-inodes-low", signal=names.NODEFS_INODES_FREE, below=LOW_INODES),
    NamedThreshold(name="imagefs-low", signal=names.IMAGEFS_AVAILABLE, below=LOW_SPACE),
    NamedThreshold(name="imagefs-inodes-low", signal=names.IMAGEFS_INODES_FREE, below=LOW_INODES),
    NamedThreshold(name="containerfs-low", signal=names.CONTAINERFS_AVAILABLE, below=LOW_SPACE),
    NamedThreshold(
        name="containerfs-inodes-low", signal=names.CONTAINERFS_INODES_FREE, below=LOW_INODES
    ),
    NamedThreshold(name="pids-low", signal=names.PID_AVAILABLE, below="5%"),
    NamedThreshold(
        name="memory-stalling",
        signal=MEMORY_AVAILABLE,
        below=SOFT_MEMORY,
        all_of=(ThresholdTerm(signal=PSI_MEMORY_FULL, below="90%"),),
        grace_period="30s",
    ),
    NamedThreshold(
        name="memory-declining",
        signal=MEMORY_AVAILABLE,
        below=SOFT_MEMORY,
        all_of=(ThresholdTerm(signal=MEMORY_AVAILABLE, below=HARD_MEMORY, within=LEAK_HORIZON),),
        any_of=(NO_FREE_SWAP, ThresholdTerm(signal=PSI_MEMORY_FULL, below="90%")),
        grace_period="10s",
    ),
    NamedThreshold(
        name="swap-declining",
        signal=MEMORY_AVAILABLE,
        below=SOFT_MEMORY,
        all_of=(ThresholdTerm(signal=SWAP_AVAILABLE, below=LOW_SWAP, within=LEAK_HORIZON),),
        any_of=(
            ThresholdTerm(signal=SWAP_AVAILABLE, below="50%"),
            ThresholdTerm(signal=PSI_MEMORY_FULL, below="90%"),
        ),
        grace_period="10s",
    ),
    NamedThreshold(
        name="memory-nearly-exhausted",
        signal=MEMORY_AVAILABLE,
        below="min(max(3%,30Mi),6%,2Gi)",
        all_of=(
            ThresholdTerm(signal=MEMORY_AVAILABLE, below=EXHAUSTED_MEMORY, within=LEAK_HORIZON),
            ThresholdTerm(signal=PSI_MEMORY_FULL, below="90%", met_when_absent=True),
        ),
        grace_period="10s",
    ),
)
ANTICIPATES = {
    "memory-nearly-exhausted": "memory-exhausted",
    "memory-declining": "memory-low",
    "swap-declining": "memory-low",
}
"""For each soft default that predicts a hard one, that hard default. It applies only with it."""
