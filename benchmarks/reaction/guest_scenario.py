"""The part of the guest benchmark that runs inside the guest, as a pytest scenario."""

import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from benchmarks.deployment import build_parser, run_evictd, run_in_background
from benchmarks.reaction.measurement import (
    Run,
    measure_earlyoom,
    measure_run,
    median_ms,
    print_runs,
    read_counter,
)
from benchmarks.reaction.stages import report_stages
from benchmarks.workloads import CgroupLauncher, Launcher, SystemdLauncher
from evictd.system.tuning.process_protection import lock_memory
from lab.cgroups import CGROUPS

WORKLOADS = 50
RATES = [50.0] * 5
"""In MiB/s. Lower than on the host, because the guest computes many times more slowly."""
SWAP_BYTES = 64 << 20
WARM_UP_SECONDS = 10
STAGES_SECONDS = 10
PAUSE_SECONDS = (5.0, 6.0)
OPTIONS = build_parser(None).parse_args(["--logs"])
THRASH = """
import mmap, os, random
disk = mmap.mmap(os.open("/dev/vda", os.O_RDONLY), 700 << 20, prot=mmap.PROT_READ)
while True:
    disk[random.randrange(len(disk))]
"""
"""Keeps using more file pages than fit in memory, so that the kernel reclaims all idle pages."""


@contextmanager
def thrash(swap: Path) -> Iterator[None]:
    """Make the guest swap and refault, and afterwards print how much it did."""
    swap.touch(mode=0o600)
    swap.write_bytes(bytes(SWAP_BYTES))
    for program in ("mkswap", "swapon"):
        subprocess.check_output([program, swap])
    with run_in_background(sys.executable, "-c", THRASH):
        time.sleep(WARM_UP_SECONDS)
        yield
        print(Path("/proc/pressure/memory").read_text(), end="")
        for counter in ("pgmajfault", "pswpout"):
            print(counter, read_counter("/proc/vmstat", counter))


def prepare_guest() -> None:
    if "GUEST_RESULTS_DEVICE" not in os.environ:
        sys.exit("this exhausts the host's memory; run `python -m benchmarks.reaction.guest`")
    shutil.copy("earlyoom", "/usr/local/bin")
    lock_memory()  # so that thrashing does not delay the measurement of the breach


def start_workloads(launcher: Launcher) -> Launcher:
    for number in range(WORKLOADS):
        launcher.start(f"idle-{number}")
    return launcher


def measure_evictd(name: str, launcher: Launcher, runs: list[Run]) -> float:
    """Print each run and add it to `runs`. Return the median reaction time in milliseconds."""
    for rate in RATES:
        runs.append(run := measure_run(launcher, rate, PAUSE_SECONDS))
        print(f"{name}: {run.outcome}, {run.reaction_ms:.0f} ms")
    return median_ms(runs)


def time_systemctl() -> None:
    """Print the duration of the two calls that a stop makes, on the idle guest."""
    for verb in ("show", "stop"):
        start = time.monotonic()
        subprocess.check_output(["systemctl", verb, "idle-0.service"])
        print(f"systemctl {verb}: {1000 * (time.monotonic() - start):.0f} ms")


def test_systemd() -> None:
    prepare_guest()
    launcher = start_workloads(SystemdLauncher())
    print_runs("earlyoom", baseline := measure_earlyoom(launcher, RATES))
    runs: list[Run] = []
    with run_evictd(launcher, OPTIONS) as evictd, report_stages(evictd, runs, STAGES_SECONDS):
        time.sleep(WARM_UP_SECONDS)
        reaction_ms = measure_evictd("evictd", launcher, runs)
    print(f"evictd / earlyoom: {reaction_ms / median_ms(baseline):.2f}")
    time_systemctl()


def test_thrashing(tmp_path: Path) -> None:
    prepare_guest()
    (CGROUPS / "jobs").mkdir()
    (CGROUPS / "jobs/cgroup.subtree_control").write_text("+memory +pids")
    launcher = start_workloads(CgroupLauncher("jobs"))
    with run_evictd(launcher, OPTIONS):
        time.sleep(WARM_UP_SECONDS)
        calm_ms = measure_evictd("calm", launcher, [])
        with thrash(tmp_path / "swap"):
            print(f"thrashing / calm: {measure_evictd('thrashing', launcher, []) / calm_ms:.2f}")
