"""The systemd runtime against a real systemd."""

import shutil
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import anyio
import pytest
from tests.guest.units import off_loop, start, systemctl, unit_property
from tests.unit.runtimes.runtime_contract import STARTS, RuntimeContract, killed_after
from tests.unit.runtimes.systemd.systemd_double import Services, select_units

from evictd.core.effects import StartResult, StopResult
from evictd.runtimes import Workload
from evictd.runtimes.settings import WorkloadSettings
from evictd.runtimes.systemd import Manager, SystemdPaths, SystemdRuntime
from evictd.runtimes.systemd import runtime as systemd_runtime
from evictd.runtimes.systemd.exits import read_unit_exit
from lab.worker_processes import until

UNITS = Path("/run/systemd/system")
COMMANDS = Path("/run/scenarios")
NAMES = ("web", "api", "db", "slow", "quick", *STARTS)
"""The workload names used by the runtime contract."""
EXITS_ON_SIGTERM = "exec sleep 1000\n"
IGNORES_SIGTERM = "trap '' TERM\nwhile :; do sleep 1; done\n"
EXITS_ON_SIGUSR1 = 'trap "exit $1" USR1\ntouch "$0.$INVOCATION_ID"\nsleep 1000 & wait\n'
FILES = {
    **{f"{name}.service": {"ExecStart": f"/bin/sh {COMMANDS}/{name}"} for name in NAMES},
    "scenario-graceful@.service": {"ExecStart": "/bin/sleep 1000"},
    "scenario-deaf@.service": {"ExecStart": f"/bin/sh {COMMANDS}/deaf"},
    "scenario-stats.service": {
        "ExecStart": "/bin/sleep 1000",
        "MemoryMin": "8M",
        "MemoryLow": "16M",
        "MemoryMax": "64M",
        "TimeoutStopSec": "77",
    },
    "scenario-again.service": {
        "ExecStart": f"/bin/sh {COMMANDS}/deaf",
        "Restart": "always",
        "RestartSec": "10ms",
    },
    "scenario-worker@.service": {
        "ExecStart": f"/bin/sh {COMMANDS}/worker %i",
        "Restart": "always",
    },
    "scenario-brief.service": {"ExecStart": f"/bin/sh {COMMANDS}/deaf", "TimeoutStopSec": "2"},
    "scenario-after.service": {
        "ExecStart": f"/bin/sh {COMMANDS}/deaf",
        "ExecStopPost": "/bin/sleep 1000",
    },
    "scenario-in.service": {"ExecStart": "/bin/sleep 1000", "Slice": "scenario.slice"},
    "scenario-below.service": {
        "ExecStart": f"/bin/sh {COMMANDS}/deaf",
        "Slice": "scenario-low.slice",
    },
    "scenario-low.slice": {},
    "scenario-needed.service": {"ExecStart": "/bin/sleep 1000", "Restart": "always"},
    "scenario-needy.service": {"ExecStart": f"/bin/sh {COMMANDS}/deaf"},
    "scenario-part.service": {"ExecStart": "/bin/sleep 1000"},
    "scenario-false.service": {"ExecStart": "/bin/false", "Type": "oneshot"},
    "scenario-woken.service": {"ExecStart": "/bin/sleep 1000"},
    "scenario-woken.socket": {"ListenStream": "/run/scenarios/socket"},
    "scenario-masked.service": {"ExecStart": "/bin/sleep 1000"},
}
"""All test units, installed together because `daemon-reload` is slow under emulation."""
RELATIONS = {
    "scenario-needy.service": "Requires=scenario-needed.service\nAfter=scenario-needed.service\n",
    "scenario-part.service": "PartOf=scenario-needy.service\n",
}
SECTIONS = {".service": "Service", ".slice": "Slice", ".socket": "Socket"}
SERVICE = Path(__file__).parents[2] / "deploy" / "evictd.service"
HARDENING_KEYS = frozenset(
    {
        "CapabilityBoundingSet",
        "NoNewPrivileges",
        "ProtectSystem",
        "ProtectHome",
        "PrivateTmp",
        "PrivateDevices",
        "ProtectKernelTunables",
        "ProtectKernelModules",
        "ProtectKernelLogs",
        "ProtectClock",
        "ProtectHostname",
        "RestrictAddressFamilies",
        "RestrictNamespaces",
        "RestrictRealtime",
        "RestrictSUIDSGID",
        "LockPersonality",
        "MemoryDenyWriteExecute",
        "SystemCallArchitectures",
        "SystemCallFilter",
        "SystemCallErrorNumber",
        "TasksMax",
        "UMask",
    }
)
"""The sandboxing settings of deploy/evictd.service."""


def stop_test_units() -> None:
    """Stop all test units, including those that ignore SIGTERM."""
    patterns = ("scenario*", *(f"{name}.service" for name in NAMES))
    shown = systemctl("list-units", "--plain", "--no-legend", *patterns)
    up = [line.split()[0] for line in shown.splitlines()]
    with_processes = [name for name in up if name.endswith((".service", ".scope"))]
    if up:
        systemctl("stop", "--no-block", *up)
        kill = ["systemctl", "kill", "-s", "KILL", *with_processes]
        subprocess.run(kill, check=False, stderr=subprocess.DEVNULL)  # some have ended already
        systemctl("stop", *up)
        systemctl("reset-failed")


@pytest.fixture(scope="module", autouse=True)
def files() -> Iterator[None]:
    """Install the test units for this module."""
    UNITS.mkdir(parents=True, exist_ok=True)
    COMMANDS.mkdir()
    (COMMANDS / "deaf").write_text(IGNORES_SIGTERM)
    (COMMANDS / "worker").write_text(EXITS_ON_SIGUSR1)
    for name, settings in FILES.items():
        lines = "".join(f"{key}={value}\n" for key, value in settings.items())
        section = SECTIONS[Path(name).suffix]
        head = f"[Unit]\n{RELATIONS.get(name, '')}"
        (UNITS / name).write_text(f"{head}[{section}]\n{lines}")
    systemctl("daemon-reload")
    yield
    for name in FILES:
        (UNITS / name).unlink(missing_ok=True)
    shutil.rmtree(COMMANDS)
    systemctl("daemon-reload")


@pytest.fixture(autouse=True)
def clean_up_units() -> Iterator[None]:
    yield
    stop_test_units()


def runtime(
    units: tuple[str, ...] = (), slices: tuple[str, ...] = (), memory: Path | None = None
) -> SystemdRuntime:
    places = SystemdPaths(memory=memory)
    return SystemdRuntime(select_units(units, slices), manager=Manager(), paths=places)


class SystemdBench:
    """Runs the runtime contract's workloads as systemd services."""

    def __init__(self) -> None:
        self.protected: set[str] = set()
        selection = select_units((*NAMES, "other"))
        self.runtime = Services(SystemdRuntime(selection, settings_for=self._settings))

    def _settings(self, namespace: str, name: str) -> WorkloadSettings | None:
        assert namespace == "systemd"
        return WorkloadSettings(protect=True) if name in self.protected else None

    async def start(self, name: str, *, deaf: bool = False, protected: bool = False) -> None:
        if protected:
            self.protected.add(f"{name}.service")
        await off_loop((COMMANDS / name).write_text, IGNORES_SIGTERM if deaf else EXITS_ON_SIGTERM)
        await off_loop(start, f"{name}.service", deaf=deaf)

    async def end(self, name: str) -> None:
        await off_loop(systemctl, "stop", f"{name}.service")


class TestSystemdRuntime(RuntimeContract):
    """The runtime contract with real units."""

    @pytest.fixture
    async def bench(self) -> AsyncIterator[SystemdBench]:
        bench = SystemdBench()
        yield bench
        await bench.runtime.close()


async def only_workload(runtime: SystemdRuntime) -> Workload:
    (workload,) = (await runtime.list()).workloads
    return workload


async def wait_for_workload(runtime: SystemdRuntime) -> Workload:
    with anyio.fail_after(60):
        while True:
            if listed := (await runtime.list()).workloads:
                return listed[0]
            await anyio.sleep(0.1)


async def test_systemd_is_detected() -> None:
    assert await Manager().available()


async def test_unit_is_listed_with_resources_and_cgroup_paths() -> None:
    await off_loop(systemctl, "start", "scenario-stats")
    workload = await only_workload(runtime(("scenario-*",)))
    assert (workload.pod.requests, workload.pod.limits) == (
        {"memory": 16 << 20},
        {"memory": 64 << 20},
    )
    assert workload.pod.termination_grace_period_seconds == 77
    assert workload.pod.start_time is not None
    assert workload.paths.memory_cgroup == workload.paths.unified_cgroup
    processes = await off_loop((Path(str(workload.paths.memory_cgroup)) / "cgroup.procs").read_text)
    assert processes.split() == [str(workload.paths.main_process_id)]


async def test_escaped_template_instance_is_stopped_and_started() -> None:
    name = r"scenario-graceful@a\x2db.service"
    await off_loop(systemctl, "start", name)
    jobs = runtime(("scenario-graceful@*",))
    workload = await only_workload(jobs)
    assert workload.pod.name == name
    assert (await jobs.stop(workload.reference, None)).result is StopResult.GONE
    assert (await jobs.start("systemd", name, name)).result is StartResult.STARTED
    again = await only_workload(jobs)
    assert again.pod.uid != workload.pod.uid


async def test_start_of_missing_template_is_not_found() -> None:
    outcome = await runtime(("*",)).start("systemd", "gone@7.service", "gone@7.service")
    assert outcome.result is StartResult.NOT_FOUND


async def test_killed_unit_stays_stopped_despite_restart_always() -> None:
    await off_loop(start, "scenario-again", deaf=True)
    selected = runtime(("scenario-again",))
    outcome = await selected.stop((await only_workload(selected)).reference, 0)
    assert outcome.result is StopResult.GONE
    await anyio.sleep(1)
    assert await off_loop(unit_property, "scenario-again.service") in ("inactive", "failed")


async def test_systemd_enforces_the_default_grace_period() -> None:
    await off_loop(start, "scenario-brief", deaf=True)
    selected = runtime(("scenario-brief",))
    began_seconds = anyio.current_time()
    outcome = await selected.stop((await only_workload(selected)).reference, None)
    assert outcome.result is StopResult.GONE
    assert "SIGKILL" not in outcome.why
    assert anyio.current_time() - began_seconds >= 2


async def test_exec_stop_post_is_killed_after_the_grace_period() -> None:
    await off_loop(systemctl, "start", "scenario-after")
    selected = runtime(("scenario-after",))
    outcome = await selected.stop((await only_workload(selected)).reference, 1)
    assert outcome.result is StopResult.GONE
    assert killed_after(outcome, 1)


async def test_slice_is_stopped_and_restored_with_nested_slices() -> None:
    names = ("scenario-in", "scenario-below", "scenario-graceful@1")
    for name in names:
        await off_loop(start, name, deaf=name == "scenario-below")
    selected = runtime(("scenario-in",), ("scenario",))
    workload = await only_workload(selected)
    assert workload.pod.name == "scenario.slice"
    outcome = await selected.stop(workload.reference, 2)
    assert outcome.result is StopResult.GONE, outcome
    assert killed_after(outcome, 2)
    assert [await off_loop(unit_property, name) for name in names] == [
        "inactive",
        "failed",
        "active",
    ]
    assert (await selected.list()).workloads == ()
    outcome = await selected.start("systemd", "scenario.slice", "scenario.slice")
    assert outcome.result is StartResult.STARTED, outcome
    assert [await off_loop(unit_property, name) for name in names] == ["active", "active", "active"]
    assert (await only_workload(selected)).pod.uid != workload.pod.uid


async def test_restoring_a_slice_after_restart_needs_the_state_file(tmp_path: Path) -> None:
    names, memory = ("scenario-in", "scenario-below"), tmp_path / "companions"
    for name in names:
        await off_loop(start, name, deaf=name == "scenario-below")
    selected = runtime(slices=("scenario",), memory=memory)
    assert (
        await selected.stop((await only_workload(selected)).reference, 1)
    ).result is StopResult.GONE
    for kept, result in ((None, StartResult.REFUSED), (memory, StartResult.STARTED)):
        restarted = runtime(slices=("scenario",), memory=kept)
        assert (
            await restarted.start("systemd", "scenario.slice", "scenario.slice")
        ).result is result
    assert [await off_loop(unit_property, name) for name in names] == ["active", "active"]


async def test_dependent_units_are_stopped_and_restored_together() -> None:
    names = ["scenario-needed.service", "scenario-needy.service", "scenario-part.service"]
    for name in names:
        await off_loop(start, name, deaf=name == "scenario-needy.service")
    workload = await only_workload(runtime(("scenario-needed",)))
    assert workload.pod.protected, "the others are not listed"
    selected = runtime(("scenario-*",))
    outcome = await selected.stop(workload.reference, 1)
    assert outcome.result is StopResult.GONE, outcome
    assert outcome.why.endswith("also stopped scenario-needy.service, scenario-part.service")
    assert killed_after(outcome, 1)
    states = [await off_loop(unit_property, name) for name in names]
    assert states[1:] == ["failed", "inactive"]
    assert states[0] in ("inactive", "failed")
    outcome = await selected.start("systemd", names[0], names[0])
    assert outcome.result is StartResult.STARTED, outcome
    assert [await off_loop(unit_property, name) for name in names] == ["active", "active", "active"]


async def test_essential_units_are_protected() -> None:
    everything = runtime(("systemd-journal*", "dbus*", "init.scope"))
    workload = (await everything.list()).workloads
    names = {"dbus.service", "init.scope", "systemd-journald.service"}
    assert names <= {item.pod.name for item in workload if item.pod.protected}
    for item in workload:
        outcome = await everything.stop(item.reference, 0)
        assert outcome.result is StopResult.REFUSED, item.pod.name
    for unit in ("systemd-logind.service", "system.slice", "-.slice"):
        assert (await Manager().stop(unit, 0)).result is StopResult.REFUSED


@pytest.mark.parametrize("kind", ["service", "scope"])
async def test_transient_unit_is_never_restored(kind: str) -> None:
    options = ("--scope",) if kind == "scope" else ()
    command = ("systemd-run", *options, f"--unit=scenario-t.{kind}", "sleep", "1000")
    process = await off_loop(subprocess.Popen, command, stderr=subprocess.DEVNULL)
    selected = runtime((f"scenario-t.{kind}",))
    workload = await wait_for_workload(selected)
    assert workload.pod.restore == "never"
    assert (await selected.stop(workload.reference, 5)).result is StopResult.GONE
    outcome = await selected.start("systemd", f"scenario-t.{kind}", f"scenario-t.{kind}")
    assert outcome.result is StartResult.NOT_FOUND
    await off_loop(process.wait)


async def test_failed_start_reports_its_cause() -> None:
    manager = Manager()
    failed = await manager.start("scenario-false.service")
    assert failed.result is StartResult.FAILED
    assert "scenario-false.service" in failed.why
    await off_loop((UNITS / "scenario-masked.service").unlink)
    await off_loop((UNITS / "scenario-masked.service").symlink_to, "/dev/null")
    await off_loop(systemctl, "daemon-reload")
    masked = await manager.start("scenario-masked.service")
    assert (masked.result, masked.why) == (StartResult.REFUSED, "the unit is masked")
    assert (await manager.start("scenario-none.service")).result is StartResult.NOT_FOUND


async def test_stop_names_the_socket_that_can_reactivate_the_unit() -> None:
    await off_loop(systemctl, "start", "scenario-woken.socket", "scenario-woken.service")
    selected = runtime(("scenario-woken",))
    outcome = await selected.stop((await only_workload(selected)).reference, None)
    assert outcome.why == "stopped by systemd; scenario-woken.socket may start it again"


async def test_invocation_link_changes_on_every_start() -> None:
    """The runtime reads these links to detect changes without running `systemctl`."""
    run, name = Path("/run"), "scenario-graceful@1.service"
    seen = []
    for verb in ("start", "restart", "stop"):
        await off_loop(systemctl, verb, name)
        up = await off_loop(systemd_runtime.read_invocation_ids, run)
        assert up is not None
        seen.append(up.get(name))
    assert None not in seen[:2]
    assert seen[0] != seen[1]
    assert seen[2] is None


async def test_many_units_are_shown_in_one_call() -> None:
    names = [f"scenario-graceful@{number}.service" for number in range(20)]
    await off_loop(systemctl, "start", *names)
    shown = await Manager().show(("scenario-graceful@*.service",))
    assert {unit.id for unit in shown} == set(names)
    assert len({unit.invocation_id for unit in shown}) == 20


def run_in_sandbox(program: str) -> subprocess.CompletedProcess[str]:
    """Run Python code with the sandboxing settings of the shipped unit."""
    lines = SERVICE.read_text().splitlines()
    arguments = [f"--property={line}" for line in lines if line.partition("=")[0] in HARDENING_KEYS]
    command = ("systemd-run", "--pipe", "--wait", *arguments, sys.executable, "-c", program)
    return subprocess.run(command, capture_output=True, text=True, timeout=100, check=False)


async def test_units_can_be_stopped_and_started_from_the_shipped_sandbox() -> None:
    name = "scenario-deaf@1.service"
    await off_loop(systemctl, "start", name)
    program = (
        "import asyncio; from evictd.runtimes.systemd import Manager; manager = Manager();"
        "print(asyncio.run(manager.available()));"
        f"print(asyncio.run(manager.stop({name!r}, 1)).result.value);"
        f"print(asyncio.run(manager.start({name!r})).result.value)"
    )
    finished = await off_loop(run_in_sandbox, program)
    assert finished.stdout.split("\n")[:3] == ["True", "gone", "started"], finished.stderr


@pytest.mark.parametrize("code", [0, 3])
def test_restart_after_a_clean_exit_is_told_from_a_crash(code: int) -> None:
    name = f"scenario-worker@{code}.service"

    def has_set_trap() -> bool:
        return (COMMANDS / f"worker.{unit_property(name, 'InvocationID')}").exists()

    systemctl("start", name)
    until("the worker is ready", has_set_trap)
    systemctl("kill", "--kill-who=main", "--signal=SIGUSR1", name)
    until("it runs again", lambda: unit_property(name, "NRestarts") == "1")
    until("the next instance is ready", has_set_trap)

    finished = run_in_sandbox(
        "import asyncio; from evictd.runtimes.systemd import Manager, exits;"
        f"status = asyncio.run(exits.read_unit_exit(Manager(), {name!r}));"
        "print(status.kind.value, status.follows_clean_exit)"
    )
    assert finished.stdout.split() == ["running", str(code == 0)], finished.stderr


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        ("stop", (True, False)),
        ("restart", (False, True)),
        ("kill", (False, False)),
        ("kill start", (False, False)),
        ("kill start restart", (False, True)),
    ],
)
async def test_stop_or_restart_is_told_from_a_kill(steps: str, expected: tuple[bool, bool]) -> None:
    name = f"scenario-graceful@{steps.replace(' ', '-')}.service"
    await off_loop(systemctl, "start", name)
    for step in steps.split():
        await off_loop(apply_step, step, name)
    await off_loop(subprocess.run, ("journalctl", "--sync"), check=True)

    status = await read_unit_exit(Manager(), name)
    assert (status.exited_normally, status.follows_normal_exit) == expected


@pytest.mark.parametrize("step", ["stop", "kill"])
async def test_exit_of_a_vanished_transient_service_is_read_from_the_journal(step: str) -> None:
    name = f"scenario-collected-{step}.service"
    command = ("systemd-run", "--collect", f"--unit={name}", "sleep", "1000")
    await off_loop(subprocess.run, command, check=True)
    await off_loop(apply_step, step, name)
    await off_loop(until, "it is gone", lambda: unit_property(name, "LoadState") == "not-found")
    await off_loop(subprocess.run, ("journalctl", "--sync"), check=True)

    status = await read_unit_exit(Manager(), name)
    assert status.exited_normally is (step == "stop")


def apply_step(verb: str, name: str) -> None:
    """Run a `systemctl` verb. `kill` sends SIGKILL, as the kernel does, and waits for the exit."""
    if verb == "kill":
        systemctl("kill", "--kill-who=main", "--signal=SIGKILL", name)
        until("it has exited", lambda: unit_property(name) in ("failed", "inactive"))
    else:
        systemctl(verb, name)
