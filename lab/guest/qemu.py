"""Runs scenarios in a QEMU guest and collects their results and the console output.

Software emulation needs no KVM access. Disk writes go to a temporary snapshot.
"""

import io
import json
import shlex
import subprocess
import sys
import tarfile
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from importlib.metadata import version
from pathlib import Path
from typing import Any

from lab.guest.boot import Boot
from lab.guest.images import ensure_image_disk
from lab.paths import ROOT

SCRIPT = Path(__file__).with_name("guest.sh")
COPIED_PATHS = (
    "pyproject.toml",
    "services/evictd",
    "schemas/evictd_schemas",
    "deploy",
    "docs",
    "examples/messages",
    "lab",
    "pub",
    "sub",
    "tests",
)
"""Repository paths copied into the guest. All other dependencies are in the image."""
PREPARATION_SECONDS = 900  # packages from a slow mirror
COLLECTION_SECONDS = 120
END_SECONDS = 20
KERNEL_ARGUMENTS = (
    "console=ttyS0 quiet psi=1 panic=-1 mitigations=off systemd.show_status=no"
    " no_timer_check"  # on a busy host the emulated timer is late, causing a panic
    " norandmaps"  # lets QEMU reuse translated code across processes
)
IMAGE_DISK_OPTIONS = "snapshot=on,cache=unsafe,throttling.iops-total=3000"
"""Limited like a small cloud volume, so that swapping and reading files cause real stalls."""
PARALLEL_CPUS = ("-accel", "tcg,thread=multi", "-smp", "2")
COUNTED_CPU = ("-accel", "tcg,thread=single", "-smp", "1", "-icount", "shift=0")
CONSOLE_LINES = 60
BOOT_MARKER = "guest: up"
"""Printed to the console by inside/job.sh once the guest has booted."""
EMULATOR_FAULT = "Oops: int3"
"""QEMU before 8.1 can run a stale breakpoint on one CPU while the other patches the kernel's code.

The kernel does that at boot, but also when a cgroup controller is first used.
"""
BOOTS_MAX = 3
TIMEOUT_FACTOR = 4
"""Timeout multiplier for the guest, which is about five times slower than its host."""
TEST_TIMEOUT_SECONDS = 60  # the default test timeout
RUN = r"""
packages=$(python3 -c 'import sysconfig; print(sysconfig.get_path("purelib"))')
printf '/job/services\n/job/schemas\n' >"$packages/evictd.pth"
printf '#!/bin/sh\nexec python3 -m evictd "$@"\n' >/usr/local/bin/evictd
chmod +x /usr/local/bin/evictd
{compile}
export PYTHONPATH=/job PYTHONUNBUFFERED=1
export GUEST_RESULTS_DEVICE=/dev/ttyS1 LAB_TIMEOUT_FACTOR={factor}
exec python3 -m pytest -p lab.guest.reporting -p no:cacheprovider --basetemp=/var/tmp/scenarios \
  -o timeout={seconds} --durations=0 --durations-min=1 --color=no --tb=short -q {arguments}
"""
"""Installs evictd in editable mode and runs the scenarios."""
COMPILE = "nice python3 -m compileall -q services schemas &"


@dataclass
class ScenarioResult:
    """The outcome per pytest phase, duration and failure output of one scenario."""

    outcomes: dict[str, str] = field(default_factory=dict)
    seconds: float = 0.0
    output: str = ""

    @property
    def passed(self) -> bool:
        """Whether setup, call and teardown all passed."""
        return self.outcomes == dict.fromkeys(("setup", "call", "teardown"), "passed")


@dataclass(frozen=True, kw_only=True)
class GuestResult:
    """The console output and scenario results of a finished guest."""

    console: str
    scenarios: dict[str, ScenarioResult]

    def end(self) -> str:
        """The last lines of the console."""
        return "\n".join(self.console.splitlines()[-CONSOLE_LINES:])

    def format_timings(self, slowest: int) -> list[str]:
        """Format the boot time, the total scenario time and the slowest scenarios."""
        began = [
            line[line.index(BOOT_MARKER) :]
            for line in self.console.splitlines()
            if BOOT_MARKER in line
        ]
        seconds = sum(scenario.seconds for scenario in self.scenarios.values())
        order = sorted(self.scenarios.items(), key=lambda item: -item[1].seconds)
        return [
            *began,
            f"{seconds:6.1f} s  {len(self.scenarios)} scenarios",
            *(f"{scenario.seconds:6.1f} s  {name}" for name, scenario in order[:slowest]),
        ]


def ensure_image() -> Path:
    """Return the directory with the kernel, initrd and root disk, building them if needed."""
    for step in ("packages", "image"):
        finished = subprocess.run(
            [SCRIPT, step],
            capture_output=True,
            text=True,
            timeout=PREPARATION_SECONDS,
            check=False,
        )
        assert finished.returncode == 0, f"{SCRIPT.name} {step}: {finished.stderr}"
    return Path(finished.stdout.strip())


def collect_scenarios(boot: Boot) -> list[str]:
    """Return the pytest node IDs of a boot's scenarios, in order."""
    arguments = ("-p", "no:randomly", "--collect-only", "-q", *boot.scenarios)
    finished = subprocess.run(
        [sys.executable, "-m", "pytest", *arguments],
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=COLLECTION_SECONDS,
        check=False,
    )
    assert finished.returncode == 0, finished.stdout + finished.stderr
    return [line for line in finished.stdout.splitlines() if "::" in line]


class Guest:
    """A running QEMU guest. Its job archive, console log and results are stored in `directory`."""

    def __init__(self, boot: Boot, scenarios: Sequence[str], directory: Path) -> None:
        self._boot = boot
        self._console, self._results = directory / "console", directory / "news"
        self._stderr = directory / "complaint"
        parts, job = ensure_image(), directory / "job.tar"
        _write_job(scenarios, boot, job)
        self._command = [
            *("setpriv", "--pdeathsig", "KILL", "qemu-system-x86_64"),  # never outlives the tests
            *(COUNTED_CPU if boot.counts_instructions else PARALLEL_CPUS),
            *("-m", str(boot.memory_mib)),
            # AVX and five-level paging are slow to emulate. QEMU 7.2 can corrupt the flags after
            # cmpxchg16b, which ends in a double fault.
            *("-cpu", "Westmere,-cx16"),
            *("-nodefaults", "-no-reboot", "-display", "none"),
            *("-serial", f"file:{self._console}", "-serial", f"file:{self._results}"),
            *("-kernel", str(parts / "kernel"), "-initrd", str(parts / "initrd")),
            *("-drive", _disk(parts / "root.ext4", "snapshot=on,cache=unsafe")),
            *("-drive", _disk(job, "readonly=on")),
            *(
                ("-drive", _disk(ensure_image_disk(), IMAGE_DISK_OPTIONS))
                if boot.has_images
                else ()
            ),
            *("-append", f"{KERNEL_ARGUMENTS} guest.init={boot.init}"),
            *boot.qemu_options,
        ]
        self._start()

    def _start(self) -> None:
        self._deadline_seconds = time.monotonic() + self._boot.seconds_max
        with self._stderr.open("wb") as output:
            self._process = subprocess.Popen(self._command, stdin=subprocess.DEVNULL, stderr=output)

    def wait(self) -> GuestResult:
        """Wait for the guest to power off, killing it at its deadline, and return the results.

        Boots again after an `EMULATOR_FAULT`, unless that would hide a scenario's failure.
        """
        result = self._wait_for_exit()
        for _ in range(BOOTS_MAX - 1):
            has_failure = any(
                "failed" in run.outcomes.values() for run in result.scenarios.values()
            )
            if has_failure or EMULATOR_FAULT not in result.console:
                break
            self._start()
            result = self._wait_for_exit()
        return result

    def _wait_for_exit(self) -> GuestResult:
        try:
            self._process.wait(max(0.0, self._deadline_seconds - time.monotonic()))
        except subprocess.TimeoutExpired:
            self.end()
        console = "\n".join(_text(file) for file in (self._console, self._stderr))
        return GuestResult(console=console, scenarios=_parse_results(_text(self._results)))

    def end(self) -> None:
        """Kill QEMU if it is still running."""
        self._process.kill()
        self._process.wait(END_SECONDS)


def _disk(file: Path, options: str) -> str:
    return f"file={file},if=virtio,format=raw,{options}"


def _text(file: Path) -> str:
    return file.read_text(errors="replace") if file.exists() else ""


def _parse_results(text: str) -> dict[str, ScenarioResult]:
    """Parse the JSON lines from the reporting plugin, skipping truncated ones."""
    scenarios: dict[str, ScenarioResult] = {}
    for line in text.splitlines():
        try:
            record: dict[str, Any] = json.loads(line)
        except ValueError:
            continue
        scenario = scenarios.setdefault(record["scenario"], ScenarioResult())
        if record["phase"] != "begun":
            scenario.outcomes[record["phase"]] = record["outcome"]
            scenario.seconds += record["seconds"]
            scenario.output += record["output"]
    return scenarios


def _write_job(scenarios: Sequence[str], boot: Boot, archive: Path) -> None:
    seconds = TEST_TIMEOUT_SECONDS * TIMEOUT_FACTOR
    run = RUN.format(
        compile="" if boot.has_images else COMPILE,  # evictd's image is already compiled
        factor=TIMEOUT_FACTOR,
        seconds=seconds,
        arguments=shlex.join(scenarios),
    )
    about = f"Metadata-Version: 2.1\nName: evictd\nVersion: {version('evictd')}\n"
    with tarfile.open(archive, "w") as job:
        for name in COPIED_PATHS:
            job.add(ROOT / name, name, filter=_exclude_bytecode)
        for path in boot.extra_paths:
            job.add(path, path.name, filter=_exclude_bytecode)
        _add(job, "run", boot.script or run)
        _add(job, "services/evictd.dist-info/METADATA", about)


def _exclude_bytecode(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
    return None if "__pycache__" in member.name else member


def _add(job: tarfile.TarFile, name: str, content: str) -> None:
    member = tarfile.TarInfo(name)
    member.size = len(content.encode())
    job.addfile(member, io.BytesIO(content.encode()))
