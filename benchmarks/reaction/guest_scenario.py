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
    measure_earlyoom,
    measure_run,
    median_ms,
    print_runs,
    read_counter,
)
from benchmarks.workloads import SystemdLauncher

WORKLOADS = 50
RATES = [75.0] * 5
"""In MiB/s. Lower than on the host, because the guest computes many times more slowly."""
SWAP_BYTES = 128 << 20
WARM_UP_SECONDS = 15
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


def test_reaction(tmp_path: Path) -> None:
    if "GUEST_RESULTS_DEVICE" not in os.environ:
        sys.exit("this exhausts the host's memory; run `python -m benchmarks.reaction.guest`")
    shutil.copy("earlyoom", "/usr/local/bin")
    launcher = SystemdLauncher()
    for number in range(WORKLOADS):
        launcher.start_idle(f"idle-{number}")
    print_runs("earlyoom", baseline := measure_earlyoom(launcher, RATES))
    with run_evictd(launcher, build_parser(None).parse_args([])):
        time.sleep(WARM_UP_SECONDS)
        print_runs("evictd, calm", calm := [measure_run(launcher, rate) for rate in RATES])
        with thrash(tmp_path / "swap"):
            thrashing = [measure_run(launcher, rate) for rate in RATES]
        print_runs("evictd, thrashing", thrashing)
    print(f"evictd / earlyoom: {median_ms(calm) / median_ms(baseline):.2f}")
    print(f"thrashing / calm: {median_ms(thrashing) / median_ms(calm):.2f}")
