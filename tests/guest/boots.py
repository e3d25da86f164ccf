"""The guest's boot configurations and the scenarios that each one runs.

A scenario is a pytest test that runs inside the guest. Some are reused from `tests/lab`. Guest-only
ones are in `scenario_*.py`, which pytest does not collect on the host.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path

PROJECT = Path(__file__).parents[2]


@dataclass(frozen=True, kw_only=True)
class Boot:
    """One boot configuration. `scenarios` are pytest paths or node IDs, run in order."""

    name: str
    init: str
    memory_mib: int
    scenarios: tuple[str, ...]
    seconds_max: int
    """Timeout for the whole guest run, allowing for a busy host."""
    extra_paths: tuple[Path, ...] = ()
    """Further files and directories to copy into the guest's working directory."""
    script: str | None = None
    """Shell commands to run instead of the scenarios."""
    qemu_options: tuple[str, ...] = ()
    counts_instructions: bool = False
    """Whether it has one CPU, whose instructions drive the clock. Emulation then delays nothing."""
    has_images: bool = False
    """Whether a third disk holds the images of the Compose stack."""
    is_exclusive: bool = False
    """Whether it runs after the other boots instead of beside them."""


PLAIN = Boot(
    name="plain",
    init="/sbin/guest-plain",
    memory_mib=2048,
    scenarios=(
        "tests/guest/scenario_kernel.py",
        "tests/lab/test_cgroup_runtime.py::TestCgroupRuntime",
        "tests/lab/test_collector.py",
        "tests/lab/test_memcg_notification.py",
        "tests/guest/scenario_swap_and_psi.py",
        "tests/guest/scenario_pressure.py",
        "tests/guest/scenario_docker.py",
    ),
    seconds_max=1500,
)
SYSTEMD = Boot(
    name="systemd",
    init="/sbin/init",
    memory_mib=1280,
    scenarios=(
        "tests/guest/scenario_systemd.py",
        "tests/guest/scenario_unit.py",
        "tests/guest/scenario_podman.py",
        "tests/guest/scenario_quadlet.py",
    ),
    seconds_max=1500,
)
COMPOSE = Boot(
    name="compose",
    init="/sbin/init",
    memory_mib=1920,
    scenarios=("tests/guest/scenario_compose.py",),
    seconds_max=4500,
    extra_paths=tuple(PROJECT / name for name in ("README.md", "docker-compose.yml", "examples")),
    has_images=True,
    is_exclusive=True,  # evictd races against leaks
)
SINGLE = replace(COMPOSE, name="single", scenarios=("tests/guest/scenario_single.py",))
PROCESSES = replace(
    COMPOSE,
    name="processes",
    memory_mib=1280,
    scenarios=("tests/guest/scenario_processes.py",),
    counts_instructions=True,  # evictd gives a worker only seconds to exit and be replaced
)
INSTALLATION = Boot(
    name="installation",
    init="/sbin/init",
    memory_mib=1280,
    scenarios=("tests/guest/scenario_installation.py",),
    seconds_max=2400,
    extra_paths=tuple(PROJECT / name for name in ("README.md", "constraints.txt")),
    is_exclusive=True,  # evictd races against a leak
)
BOOTS = {boot.name: boot for boot in (PLAIN, SYSTEMD, INSTALLATION, COMPOSE, SINGLE, PROCESSES)}
