"""A fake systemd host: a directory with a fake `systemctl`, unit state files and cgroups."""

import os
import sys
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from functools import partial, wraps
from pathlib import Path
from typing import Concatenate

from anyio import to_thread
from msgspec import structs

from evictd.core.effects import StartOutcome, StopOutcome
from evictd.runtimes import Change, Listing, Runtime, Workload
from evictd.runtimes.settings import WorkloadSettings
from evictd.runtimes.systemd import Manager, Selection, Systemctl, SystemdPaths, SystemdRuntime
from evictd_schemas import PodReference
from evictd_schemas.sources import SystemdSource

PROGRAM = Path(__file__).with_name("systemctl_program.py")


def threaded[**P, T](
    method: Callable[Concatenate[SystemdDouble, P], T],
) -> Callable[Concatenate[SystemdDouble, P], Awaitable[T]]:
    """Run a method in a thread, because file access blocks."""

    @wraps(method)
    async def wrapper(host: SystemdDouble, *arguments: P.args, **named: P.kwargs) -> T:
        return await to_thread.run_sync(partial(method, host, *arguments, **named))

    return wrapper


class SystemdDouble:
    """A fake systemd whose units are files. Each `systemctl` call runs a real child process."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.run_path = root / "run"
        self.cgroup_path = root / "cgroup"
        self.own_process = root / "self"
        self.program = root / "systemctl"
        for directory in ("units", "run/systemd/system", "run/systemd/units", "cgroup", "self"):
            (root / directory).mkdir(parents=True)
        (self.cgroup_path / "cgroup.controllers").write_text("cpu memory pids\n")
        (self.own_process / "cgroup").write_text("0::/system.slice/guardian.service\n")
        self.program.write_text(f"#!{sys.executable} -IS\n{PROGRAM.read_text()}")
        self.program.chmod(0o755)
        self.systemctl = Systemctl(str(self.program))
        self.manager = Manager(self.systemctl, self.run_path)

    @threaded
    def unit(self, name: str, **properties: str) -> None:
        """Create or replace a unit with a new invocation ID. It is active by default."""
        invocation_id = uuid.uuid4().hex
        slice_name = "batch.slice" if name.startswith("in-") else "system.slice"
        path = f"/{name}" if name.endswith(".slice") else f"/{slice_name}/{name}"
        fields = {
            "Id": name,
            "Names": name,
            "LoadState": "loaded",
            "ActiveState": "active",
            "SubState": "running",
            "Result": "success",
            "InvocationID": invocation_id,
            "ControlGroup": path,
            "MemoryMin": "0",
            "MemoryLow": "0",
            "MemoryMax": "infinity",
            "TimeoutStopUSec": "1min 30s",
            "ActiveEnterTimestamp": "Mon 2026-11-30 06:00:00 UTC",
            "ActiveEnterTimestampMonotonic": "12345678",
            **properties,
        }
        text = "".join(f"{word}={value}\n" for word, value in fields.items())
        (self.root / "units" / name).write_text(text)
        link = self.run_path / "systemd" / "units" / f"invocation:{name}"
        link.unlink(missing_ok=True)
        if fields["ActiveState"] == "active":
            link.symlink_to(invocation_id)
            self.fill(fields["ControlGroup"])

    def fill(self, path: str) -> Path:
        """Create a cgroup directory that lists one process."""
        directory = self.cgroup_path / path.strip("/")
        directory.mkdir(parents=True, exist_ok=True)
        (directory / "cgroup.procs").write_text(f"{os.getpid()}\n")
        return directory

    @threaded
    def state(self, name: str) -> str:
        """Return the unit's `ActiveState`."""
        lines = (self.root / "units" / name).read_text().splitlines()
        return dict(line.split("=", 1) for line in lines)["ActiveState"]

    @threaded
    def remove(self, name: str) -> None:
        """Remove a unit without going through `systemctl`."""
        (self.root / "units" / name).unlink()
        (self.run_path / "systemd" / "units" / f"invocation:{name}").unlink(missing_ok=True)

    @threaded
    def set_fault(self, mode: str, text: str = "") -> None:
        """Enable the `hang`, `garbage` or `refuse` fault."""
        (self.root / mode).write_text(text)

    @threaded
    def recover(self) -> None:
        """Clear all faults."""
        for mode in ("hang", "garbage", "refuse"):
            (self.root / mode).unlink(missing_ok=True)

    @threaded
    def calls(self) -> list[str]:
        """Return the `systemctl` calls so far, without their common options."""
        path = self.root / "calls"
        return path.read_text().splitlines() if path.exists() else []


def select_units(units: tuple[str, ...] = (), slices: tuple[str, ...] = ()) -> Selection:
    """Build a `Selection` as the configuration would."""
    return Selection(SystemdSource(units=units, slices=slices))


EVERYTHING = select_units(units=("*.service", "*.scope"))


def make_runtime(
    host: SystemdDouble,
    selected: Selection = EVERYTHING,
    *,
    protected: Iterable[str] = (),
    disabled: Iterable[str] = (),
    restart_above: str | None = None,
    own_units: Iterable[str] = (),
    engine_listed: bool = False,
    memory: Path | None = None,
) -> SystemdRuntime:
    """Create a systemd runtime for the selected units of the fake host."""

    def settings_for(namespace: str, name: str) -> WorkloadSettings | None:
        assert namespace == "systemd"
        if name in disabled:
            return WorkloadSettings(enable=False)
        settings = WorkloadSettings(protect=True, restart_above=restart_above)
        return settings if name in protected else None

    return SystemdRuntime(
        selected,
        manager=host.manager,
        own_units=own_units,
        engine_listed=engine_listed,
        paths=SystemdPaths(
            cgroup=host.cgroup_path,
            run=host.run_path,
            own_process=host.own_process,
            memory=memory,
        ),
        settings_for=settings_for,
    )


class Services(Runtime):
    """Adapts a systemd runtime to the contract tests by hiding the `.service` suffix."""

    def __init__(self, inner: SystemdRuntime) -> None:
        self._inner = inner

    @property
    def name(self) -> str:
        return self._inner.name

    async def list(self) -> Listing:
        listing = await self._inner.list()
        return structs.replace(listing, workloads=tuple(map(_strip_suffix, listing.workloads)))

    def watch(self) -> AsyncIterator[Change]:
        return self._inner.watch()

    async def stop(self, pod: PodReference, grace_seconds: int | None) -> StopOutcome:
        service = structs.replace(pod, name=f"{pod.name}.service")
        return await self._inner.stop(service, grace_seconds)

    async def start(self, namespace: str, name: str, runtime_id: str) -> StartOutcome:
        return await self._inner.start(namespace, f"{name}.service", runtime_id)

    async def close(self) -> None:
        await self._inner.close()


def _strip_suffix(workload: Workload) -> Workload:
    name = workload.pod.name.removesuffix(".service")
    return structs.replace(workload, pod=structs.replace(workload.pod, name=name))
