"""The guest's boot configurations and the scenarios that each one runs.

A scenario is a pytest test that runs inside the guest. Some are reused from `tests/lab`. Guest-only
ones are in `scenario_*.py`, which pytest does not collect on the host.
"""

from dataclasses import replace

from lab.guest.boot import PLAIN_INIT, SYSTEMD_INIT, Boot
from lab.paths import ROOT

PLAIN = Boot(
    name="plain",
    init=PLAIN_INIT,
    memory_mib=2048,
    scenarios=(
        "tests/guest/scenario_kernel.py",
        "tests/lab/runtimes/test_cgroup_runtime.py::TestCgroupRuntime",
        "tests/lab/runtimes/test_collector.py",
        "tests/lab/runtimes/test_memcg_notification.py",
        "tests/guest/scenario_swap_and_psi.py",
        "tests/guest/scenario_pressure.py",
        "tests/guest/scenario_docker.py",
    ),
    seconds_max=1500,
)
SYSTEMD = Boot(
    name="systemd",
    init=SYSTEMD_INIT,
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
    init=SYSTEMD_INIT,
    memory_mib=1920,
    scenarios=("tests/guest/scenario_compose.py",),
    seconds_max=4500,
    extra_paths=tuple(ROOT / name for name in ("README.md", "docker-compose.yml", "examples")),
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
    init=SYSTEMD_INIT,
    memory_mib=1280,
    scenarios=("tests/guest/scenario_installation.py",),
    seconds_max=2400,
    extra_paths=tuple(ROOT / name for name in ("README.md", "constraints.txt")),
    is_exclusive=True,  # evictd races against a leak
)
BOOTS = {boot.name: boot for boot in (COMPOSE, PROCESSES, SINGLE, INSTALLATION, PLAIN, SYSTEMD)}
