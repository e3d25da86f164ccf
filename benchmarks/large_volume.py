"""Measure what a volume of a million files costs: `python -m benchmarks.large_volume`, as root.

The single container runs on the virtual host, whose `/var/lib` is a freshly mounted ext4 image, so
the first walk finds nothing cached. `--reaction` times memory evictions before and during the walk.
"""

import argparse
import json
import math
import os
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from benchmarks.deployment import SETTINGS
from benchmarks.process_usage import read_cpu_seconds
from benchmarks.reaction import compose
from benchmarks.reaction.measurement import Run, measure_run, print_runs, read_counter
from benchmarks.sandbox import enter_sandbox
from benchmarks.workloads import IDLE, DockerLauncher, Launcher

MOUNT_POINT = "/var/lib"
PHOTOS = f"{MOUNT_POINT}/photos"
FILES_PER_DIRECTORY = 1_000
WALK_SECONDS_MAX = 1_800


def mount(image: Path, directory: str) -> None:
    """Mount the image without a second cache for its file. The mount ends with the sandbox."""
    attach = ("losetup", "--find", "--show", "--direct-io=on", image)
    device = subprocess.check_output(attach, text=True).strip()
    try:
        subprocess.run(["mount", "-o", "noatime", device, directory], check=True)
    finally:
        subprocess.run(["losetup", "--detach", device], check=True)  # deferred until the unmount


def create_library(image: Path, files: int) -> None:
    """Create a sparse image with `files` files of one block each."""
    options = ("-q", f"-N{files * 3 // 2}", "-Elazy_itable_init=0", "-O^has_journal")
    subprocess.run(["mkfs.ext4", *options, image, f"{files * 8 + 262_144}k"], check=True)
    root = tempfile.mkdtemp()
    mount(image, root)
    for number in range(files):
        album = f"{root}/photos/{number // FILES_PER_DIRECTORY}"
        if not number % FILES_PER_DIRECTORY:
            Path(album).mkdir(parents=True)
        descriptor = os.open(f"{album}/IMG_{number:07}.jpg", os.O_CREAT | os.O_WRONLY)
        os.posix_fallocate(descriptor, 0, 4_096)
        os.close(descriptor)
    subprocess.run(["umount", root], check=True)


def find_library(deployment: compose.ComposeDeployment) -> dict[str, Any] | None:
    """Return the library's item in the retained inventory, or None while it has no size."""
    topic = f"{deployment.root}/disk"
    command = (*deployment.subscribe_command, "-C", "1", "-W", "30", "-t", topic)
    inventory = json.loads(subprocess.check_output(command, env=deployment.environment))
    items = (item for system in inventory["fileSystems"] for item in system["items"])
    return next((item for item in items if item.get("name") == PHOTOS), None)


def start_library(launcher: Launcher) -> None:
    *run, image = launcher.prefix("library")
    subprocess.check_output([*run, "--detach", f"--volume={PHOTOS}:/photos", image, *IDLE])


def wait_until_scanned(deployment: compose.ComposeDeployment) -> None:
    """Wait until a scan has given up on the library, which starts the background walk."""
    command = ("docker", *compose.IN_SINGLE, "get", "disk")
    stack = deployment.stack
    stack.until("the walk starts", lambda: PHOTOS in stack.attempt(*command).stderr, 120)


def measure_cost(deployment: compose.ComposeDeployment, launcher: Launcher) -> None:
    pid = deployment.stack.inspect("evictd")["State"]["Pid"]

    def read_counters() -> tuple[float, float, int]:
        read_bytes = read_counter(f"/proc/{pid}/io", "read_bytes:")
        return time.monotonic(), read_cpu_seconds(pid), read_bytes

    start_library(launcher)
    start = read_counters()
    while (item := find_library(deployment)) is None:
        if time.monotonic() - start[0] > WALK_SECONDS_MAX:
            raise TimeoutError("the library has no size yet")
        time.sleep(2)
    seconds, cpu, read = (end - at for at, end in zip(start, read_counters(), strict=True))
    print(f"size after {seconds:.0f} s: {item['usedBytes']} bytes, {item['inodesUsed']} inodes")
    print(f"evictd used {cpu:.1f} CPU seconds and read {read / (1 << 20):.0f} MiB")
    print(f"peak RSS {read_counter(f'/proc/{pid}/status', 'VmHWM:') >> 10} MiB")
    print("du:", subprocess.check_output(["du", "-sB1", PHOTOS], text=True).split()[0], "bytes")


def run_during_walk(
    deployment: compose.ComposeDeployment, launcher: Launcher, rounds: int
) -> Iterator[Run]:
    start_library(launcher)
    wait_until_scanned(deployment)
    for _ in range(rounds):
        run = measure_run(launcher, math.inf)
        if find_library(deployment) is not None:
            return
        yield run


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--files", type=int, default=1_000_000)
    add("--disk", type=Path, metavar="FILE", help="keep the file system here for later runs")
    add("--images", type=Path, metavar="FILE", help="keep the Compose images here for later runs")
    add("--reaction", type=int, default=0, metavar="N", help="time N evictions with and without it")
    add("--logs", action="store_true", help="print evictd's log")
    options = parser.parse_args()
    options.compose = compose.SINGLE
    compose.build_images(options.images)
    parent = enter_sandbox(compose.MEMORY_MIB)
    image = options.disk or Path(tempfile.mkdtemp(), "disk.ext4")
    if not image.exists():
        create_library(image, options.files)
    mount(image, MOUNT_POINT)
    launcher = DockerLauncher(parent)
    with compose.run_stack(compose.load_images(launcher), options, SETTINGS) as deployment:
        if options.reaction:
            rounds = options.reaction
            print_runs("without the walk", [measure_run(launcher, math.inf) for _ in range(rounds)])
            print_runs("during the walk", list(run_during_walk(deployment, launcher, rounds)))
        else:
            measure_cost(deployment, launcher)


if __name__ == "__main__":
    main()
