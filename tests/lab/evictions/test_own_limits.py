"""Real containers that hang or loop at their own memory or PID limit."""

import os
from pathlib import Path
from typing import Any

import pytest
from tests.lab.projects import act_mode_settings, compose_project, service

from lab.node import Node

READER = """
import os, random, sys, time
held = b"x" * (int(sys.argv[1]) << 20)
file = os.open("/data", os.O_RDONLY)
size, end = os.fstat(file).st_size, time.monotonic() + 300
for offset in range(0, size, 1 << 20):
    os.pread(file, 1 << 20, offset)
while time.monotonic() < end:
    os.pread(file, 1 << 16, random.randrange(int(sys.argv[2]) << 20))
    time.sleep(0.001 if held else 0.1)
"""
"""Holds argv[1] MiB, reads its file once, and then keeps reading the first argv[2] MiB of it."""
ZOMBIES = """
import os, time
for _ in range(1500):
    time.sleep(0.2)
    try:
        if os.fork() == 0:
            os._exit(0)
    except BlockingIOError:
        pass
"""
WORKERS = """
import os, time
for _ in range(40):
    time.sleep(6)
    if os.fork() == 0:
        held = b"x" * (128 << 20)
        os._exit(0)
    os.wait()
"""


def build_reader(engine: Any, file: Path, held_mib: int, used_mib: int) -> dict[str, Any]:
    """Return a service with an 80 MiB file, which it can read at 6 MiB/s."""
    with file.open("wb") as opened:
        opened.write(os.urandom(1 << 20) * 80)
        os.fsync(opened.fileno())
        os.posix_fadvise(opened.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    number = file.stat().st_dev
    device = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve(strict=True)
    disk = device.parent if (device / "partition").exists() else device
    return service(
        engine,
        held_mib,
        used_mib,
        program=READER,
        volumes=[f"{file}:/data:ro"],
        blkio_config={"device_read_bps": [{"path": f"/dev/{disk.name}", "rate": "6mb"}]},
    )


@pytest.mark.timeout(400, func_only=True)
def test_hangs_and_loops_are_reported_and_stop_nothing(docker_engine: Any, tmp_path: Path) -> None:
    limit = {"mem_limit": "64m", "memswap_limit": "64m"}
    services = {
        "hung": build_reader(docker_engine, tmp_path / "hung", 48, 80) | limit,
        "cached": build_reader(docker_engine, tmp_path / "cached", 0, 4) | limit,
        "zombies": service(docker_engine, program=ZOMBIES, pids_limit=30),
        "looping": service(docker_engine, program=WORKERS, **limit),
    }
    settings = act_mode_settings(docker_engine, 100, candidates="all")
    settings["sources"]["intervalSeconds"] = 5
    node = Node(directory=tmp_path, settings=settings)

    def list_messages(reason: str) -> list[str]:
        return sorted(event["data"]["message"] for event in node.subscriber.events(reason))

    with (
        compose_project(docker_engine, "own", tmp_path, services) as project,
        node.run_single_process(),
    ):
        project("up", "--detach")
        node.until("both hangs are reported", lambda: len(list_messages("StuckAtLimit")) > 1, 150)
        node.wait_for_observations()
        memory, pids = list_messages("StuckAtLimit")
        assert memory.startswith("own/hung is stuck at its own limit of 64Mi, and waits ")
        # Its steady usage leaves no room for a `restartAbove` below the limit.
        assert memory.endswith("set `mem_limit: 128m` in its Compose file")
        offenders = (event["data"]["offender"] for event in node.subscriber.events("StuckAtLimit"))
        (normal,) = (item["normal"] for item in offenders if item["workload"] == "own/hung")
        assert normal > 0.8 * (64 << 20)
        assert pids.startswith("own/zombies is stuck at its own limit of 30 PIDs")
        (loop,) = list_messages("OOMKillLoop")
        assert "in own/looping" in loop
        assert "at its limit of 64Mi; set `mem_limit: 128m`" in loop
        assert list_messages("EvictionRequested") == []
