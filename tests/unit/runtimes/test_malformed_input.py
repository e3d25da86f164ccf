"""Runtimes report malformed kernel files and `systemctl` output instead of crashing."""

import asyncio
import errno
import os
import signal
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from msgspec import structs
from tests.corruption import FileWriter, random_corruptions, single_corruptions, write_files

from evictd.core.effects import StopResult
from evictd.core.errors import EvictdError, HostError
from evictd.runtimes import Listing
from evictd.runtimes.cgroup import processes
from evictd.runtimes.cgroup import runtime as cgroup_runtime
from evictd.runtimes.cgroup.processes import Cgroup
from evictd.runtimes.cgroup.runtime import CgroupPaths, CgroupRuntime
from evictd.runtimes.systemd import units
from evictd.runtimes.systemd.dependents import DependentsStore
from evictd.runtimes.systemd.systemctl_client import Systemctl, UnitStop
from evictd.runtimes.systemd.units import StopSet, Unit, resolve_stop_sets
from evictd.system.concurrency import in_thread
from evictd_schemas import PodReference
from evictd_schemas.topics import segment_problem

pytestmark = pytest.mark.slow

SHOWN = (Path(__file__).parents[2] / "fixtures" / "systemd" / "show-257.txt").read_text()
STAT = "7 (a ) name) S 1 1 1 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 4711 0 0\n"
FILES = {
    "cgroup/cgroup.controllers": "memory pids\n",
    "cgroup/cgroup.procs": "",
    "cgroup/pods/web/cgroup.procs": "7\n81\n",
    "cgroup/pods/web/memory.max": "67108864\n",
    "cgroup/pods/web/memory.low": "1048576\n",
    "cgroup/pods/other/cgroup.procs": "9\n",
    "proc/stat": "cpu  1 2 3\nbtime 1764489600\nprocesses 5\n",
    "proc/sys/kernel/random/boot_id": "7e6c0d4e-5b1e-4f5e-9a1f-6c1d7f4a2b10\n",
    "proc/7/stat": STAT,
    "proc/81/stat": STAT.replace("7 (", "81 ("),
    "proc/9/stat": STAT.replace("7 (", "9 ("),
}


@pytest.fixture
def write(tmp_path: Path) -> FileWriter:
    """Create all fake host files and return a function that overwrites one."""
    return write_files(tmp_path, FILES)


@pytest.fixture
def runtime(tmp_path: Path, write: FileWriter) -> CgroupRuntime:
    paths = CgroupPaths(cgroup=tmp_path / "cgroup", proc=tmp_path / "proc", run=tmp_path / "run")
    return CgroupRuntime("/pods", own_process_id=1, paths=paths)


def listed(runtime: CgroupRuntime) -> Listing:
    """Read a listing synchronously."""
    return runtime._read_listing()


def check(listing: Listing) -> None:
    """Assert that an incomplete listing reports problems and that all names are valid."""
    assert listing.complete == (not listing.problems)
    for workload in listing.workloads:
        assert segment_problem(workload.pod.name) is None


@pytest.mark.parametrize("name", FILES)
def test_corrupt_file_affects_only_its_workload(
    runtime: CgroupRuntime, write: FileWriter, name: str
) -> None:
    for text in single_corruptions(FILES[name]):
        write(name, text)
        listing = listed(runtime)
        check(listing)
        if "web" in name:
            assert "other" in {workload.pod.name for workload in listing.workloads}


@settings(max_examples=100, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(data=st.data())
def test_listing_survives_several_corrupt_files(
    runtime: CgroupRuntime, write: FileWriter, data: st.DataObject
) -> None:
    for name in data.draw(st.lists(st.sampled_from(sorted(FILES)), min_size=1, unique=True)):
        write(name, data.draw(random_corruptions(FILES[name])))
    check(listed(runtime))
    for name, text in FILES.items():
        write(name, text)


@pytest.mark.parametrize(
    ("name", "text", "message"),
    [
        ("cgroup/pods/web/cgroup.procs", "seven\n", "cgroup.procs: 'seven' is not a number"),
        ("cgroup/pods/web/cgroup.procs", "9999999999\n", "cgroup.procs: 9999999999 is too large"),
        ("cgroup/pods/web/memory.max", "lots\n", "memory.max: 'lots' is not a number"),
        ("proc/7/stat", "", "proc/7/stat: the process start time is missing"),
        ("proc/stat", "btime\n", "proc/stat: btime: '' is not a number"),
        ("proc/stat", f"btime {2**63}\n", "proc/stat: btime is not a valid timestamp"),
    ],
)
def test_problem_names_the_corrupt_file(
    runtime: CgroupRuntime, write: FileWriter, name: str, text: str, message: str
) -> None:
    write(name, text)
    listing = listed(runtime)
    assert not listing.complete
    assert message in listing.problems[-1]
    assert "cannot read pods/web, " in "".join(listing.problems)


@pytest.fixture
def unreadable(write: FileWriter) -> str:
    """Corrupt a cgroup's process list and return the expected error."""
    write("cgroup/pods/web/cgroup.procs", "seven\n")
    return "'seven' is not a number"


def test_problem_with_non_utf8_path_is_valid_text(runtime: CgroupRuntime, tmp_path: Path) -> None:
    """Cgroup names can be any bytes, but messages must be UTF-8."""
    inner = tmp_path / "cgroup/pods/web" / os.fsdecode(b"\xff")
    inner.mkdir()
    (inner / "cgroup.procs").write_text("seven\n")
    (problem,) = listed(runtime).problems
    assert problem.encode().decode().endswith("/pods/web/?/cgroup.procs: 'seven' is not a number")


async def test_stop_of_unreadable_cgroup_fails_with_reason(
    runtime: CgroupRuntime, unreadable: str
) -> None:
    pod = PodReference(namespace="pods", name="web", uid="any")
    outcome = await runtime.stop(pod, 0)
    assert outcome.result is StopResult.FAILED
    assert unreadable in outcome.why


def test_cgroup_removed_during_listing_is_omitted(
    runtime: CgroupRuntime, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    oldest = cgroup_runtime.find_oldest_process

    def slow(*arguments: Any) -> Any:
        process = oldest(*arguments)
        if (tmp_path / "cgroup/pods/web").exists():
            (tmp_path / "cgroup/pods/web").rename(tmp_path / "gone")
        return process

    monkeypatch.setattr(cgroup_runtime, "find_oldest_process", slow)
    listing = listed(runtime)
    assert listing.complete
    assert "web" not in {workload.pod.name for workload in listing.workloads}


def test_all_processes_are_signalled_despite_descriptor_limit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """This is needed to stop a fork bomb."""
    held: set[int] = set()
    signalled: list[int] = []

    def hold(process: int) -> int:
        if len(held) >= 300:
            raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))
        held.add(process)
        return process

    monkeypatch.setattr(os, "pidfd_open", hold, raising=False)
    monkeypatch.setattr(os, "close", held.discard)
    monkeypatch.setattr(
        signal, "pidfd_send_signal", lambda one, _: signalled.append(one), raising=False
    )
    pids = list(range(100_000, 101_100))
    (tmp_path / "cgroup.procs").write_text("".join(f"{process}\n" for process in pids))
    processes.signal_cgroup(Cgroup(path="/pods/web", unified=tmp_path), signal.SIGTERM)
    monkeypatch.undo()
    assert sorted(signalled) == pids
    assert not held


def test_signal_failure_is_raised_after_signalling_the_rest(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    signalled: list[int] = []

    def send(process: int, _: int) -> None:
        if process == 100_001:
            raise PermissionError(errno.EPERM, os.strerror(errno.EPERM))
        signalled.append(process)

    monkeypatch.setattr(os, "pidfd_open", lambda process: process, raising=False)
    monkeypatch.setattr(os, "close", lambda _: None)
    monkeypatch.setattr(signal, "pidfd_send_signal", send, raising=False)
    (tmp_path / "cgroup.procs").write_text("100000\n100001\n100002\n")
    with pytest.raises(HostError, match="cannot signal process 100001: "):
        processes.signal_cgroup(Cgroup(path="/pods/web", unified=tmp_path), signal.SIGTERM)
    monkeypatch.undo()
    assert signalled == [100_000, 100_002]


BLOCK = SHOWN.split("\n\n")[1]


def assert_valid_units(shown: tuple[Unit, ...]) -> None:
    """Assert that unit names, PIDs and cgroup paths are safe to use."""
    for unit in shown:
        names = (unit.id, *unit.names, *unit.contents, *unit.dependants, *unit.triggered_by)
        assert all(units.NAME.fullmatch(name) for name in names)
        assert unit.main_process_id is None or unit.main_process_id < 2**31
        assert "\0" not in unit.control_group


def test_corrupt_systemctl_output_yields_only_valid_units() -> None:
    for text in single_corruptions(BLOCK):
        assert_valid_units(units.parse_units(text))


@settings(max_examples=200)
@given(random_corruptions(SHOWN))
def test_heavily_corrupt_systemctl_output_yields_only_valid_units(text: str) -> None:
    assert_valid_units(units.parse_units(text))


@settings(max_examples=50)
@given(first=random_corruptions(SHOWN), second=random_corruptions(SHOWN))
async def test_stop_sets_resolve_from_contradictory_output(first: str, second: str) -> None:

    async def show(names: Any) -> tuple[Unit, ...]:
        del names
        return units.parse_units(second)

    for stop_set in (await resolve_stop_sets(show, units.parse_units(first))).found:
        assert UnitStop(stop_set, Systemctl(), show)._unit_timeout_seconds >= 0


async def test_inactive_unit_has_zero_stop_timeout() -> None:
    """The unit may stop between two queries, or be queried by an alias."""

    async def unexpected_show(names: Any) -> tuple[Unit, ...]:
        raise AssertionError(names)

    unit = structs.replace(units.parse_units(BLOCK)[0], active_state="inactive", sub_state="dead")
    assert UnitStop(StopSet(unit=unit), Systemctl(), unexpected_show)._unit_timeout_seconds == 0


async def test_nul_in_systemctl_argument_raises_evictd_error() -> None:
    with pytest.raises(EvictdError, match="cannot be run"):
        await Systemctl("true").run("show", "--", "a\0b.service")


@pytest.mark.parametrize("text", ["", "[]", '{"a":1}', "\0", '{"a":{"x":' + "[" * 100_000])
def test_corrupt_dependents_file_loads_as_empty(tmp_path: Path, text: str) -> None:
    (tmp_path / "memory").write_text(text)
    memory = DependentsStore(tmp_path / "memory", in_thread)
    assert asyncio.run(memory.load()) == {}
