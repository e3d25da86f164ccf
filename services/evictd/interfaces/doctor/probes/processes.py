"""Find evictd, broker, engine and userspace OOM killer processes in `/proc`.

Paths in process arguments are untrusted: any user can start a process under a known name and point
it at a pipe or an endless device. Only regular files are read, up to a size limit.
"""

import stat
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path, PurePath

from msgspec import Struct

from evictd.core.errors import HostError
from evictd.interfaces.doctor.checks.oom import KILLER_CHECKS, EssentialProcess, OomKiller
from evictd.interfaces.doctor.checks.rights import WorkerRights
from evictd.runtimes.cgroup.mounts import exists, locate, try_read_text
from evictd.runtimes.processes import CONTAINER_ID
from evictd.system.capabilities import read_capabilities
from evictd.system.files import PROCESS_ID_MAX, try_parse_number
from evictd.system.kernel_values import read_kernel_value
from evictd.system.procfs import ProcessStatus, parse_cgroups
from evictd.workers.collector.sources import kernel_files

FILE_BYTES_MAX = 1 << 20
"""Read limit for other programs' configuration files; real ones are smaller."""

ENGINES = frozenset({"dockerd", "containerd"})
BROKERS = frozenset({"mosquitto"})
INIT_WRAPPERS = frozenset({"docker-init", "podman-init", "tini", "catatonit"})
"""Container init processes, whose arguments repeat the command that they run."""
KILLER_CONFIG_PATHS: dict[str, tuple[str, ...]] = {
    "systemd-oomd": (
        "usr/lib/systemd/oomd.conf",
        "etc/systemd/oomd.conf",
        "usr/lib/systemd/oomd.conf.d/*.conf",
        "etc/systemd/oomd.conf.d/*.conf",
    ),
    "nohang": ("etc/nohang/nohang.conf",),
    "oomd": ("etc/oomd.json",),
    "kubelet": ("var/lib/kubelet/config.yaml",),
    "k3s-server": ("etc/rancher/k3s/config.yaml",),
    "k3s-agent": ("etc/rancher/k3s/config.yaml",),
}
"""Configuration files of each OOM killer. Later files override earlier ones."""
UNKNOWN_CONTAINER = "a container"
"""Placeholder for a container ID that is not in the cgroup path, as in a cgroup namespace."""
UNIT_CGROUP = "/system.slice/evictd.service"
CONFIG_FLAGS = ("--config", "-c")


def read_regular_file(path: Path) -> str | None:
    """Read up to `FILE_BYTES_MAX` of a file; None if it is empty, special or unreadable."""
    try:
        stats = path.stat()
        # Kernel pseudo-files report size 0, and reading some of them consumes data or never ends.
        if not stat.S_ISREG(stats.st_mode) or stats.st_size == 0:
            return None
        with path.open(encoding="utf-8", errors="replace") as file:
            return file.read(FILE_BYTES_MAX)
    except OSError, ValueError:  # ValueError: the path is invalid
        return None


class EvictdInstance(Struct, frozen=True, kw_only=True):
    """A local evictd process that stops workloads, with its node name and state directory."""

    pid: int
    node: str = ""
    state_directory: str = ""
    container: str = ""
    parent_pid: int | None = None


class Process(Struct, frozen=True, kw_only=True):
    """A process read from `/proc`. `environment` is empty for other users' processes."""

    pid: int
    name: str
    arguments: tuple[str, ...] = ()
    environment: dict[str, str] = {}
    container: str = ""
    parent_pid: int | None = None
    uid: int | None = None
    is_in_unit: bool = False
    """Whether its cgroup is that of `evictd.service`."""

    @property
    def is_evictd_unit(self) -> bool:
        """Whether this is the `evictd up` of the shipped systemd unit, on this host itself."""
        return self.is_in_unit and not self.container and self.evictd_command[:1] == ("up",)

    @property
    def basenames(self) -> tuple[str, ...]:
        """The command-line arguments, with each path reduced to its base name."""
        return tuple(PurePath(word).name for word in self.arguments)

    @property
    def evictd_command(self) -> tuple[str, ...]:
        """The arguments after `evictd`; empty if this is not an evictd process."""
        words = self.basenames
        if "evictd" not in words[:4] or self.name in INIT_WRAPPERS:
            return ()
        return words[words.index("evictd") + 1 :]

    def option(self, flag: str) -> str:
        """Return the value of `flag VALUE` or `flag=VALUE`, or an empty string if absent."""
        for index, word in enumerate(self.arguments):
            if word == flag:
                return next(iter(self.arguments[index + 1 :]), "")
            if word.startswith(f"{flag}="):
                return word.removeprefix(f"{flag}=")
        return ""


def list_processes(proc: Path) -> tuple[Process, ...]:
    """List all processes except kernel threads, which have no command line."""
    candidates = (read_process(directory) for directory in proc.glob("[0-9]*"))
    return tuple(entry for entry in candidates if entry is not None and entry.arguments)


def read_process(directory: Path) -> Process | None:
    """Read a `/proc/PID` directory; None if the process has exited or is inaccessible."""
    name = try_read_text(directory / "comm")
    command = try_read_text(directory / "cmdline")
    pid = try_parse_number(directory.name, PROCESS_ID_MAX)
    if name is None or command is None or pid is None:
        return None
    group, status = (
        CONTAINER_ID.search(try_read_text(directory / "cgroup") or ""),
        _read_status(directory),
    )
    variables = (
        entry.partition("=") for entry in (try_read_text(directory / "environ") or "").split("\0")
    )
    unidentified_container = UNKNOWN_CONTAINER if status.is_nested else ""
    return Process(
        pid=pid,
        parent_pid=status.get_number("PPid"),
        uid=status.get_number("Uid"),
        is_in_unit=_is_in_unit(directory),
        name=name.strip(),
        arguments=tuple(word for word in command.split("\0") if word),
        environment={key: value for key, _, value in variables if key.startswith("EVICTD_")},
        container=unidentified_container if group is None else group.group(),
    )


def _is_in_unit(directory: Path) -> bool:
    groups = parse_cgroups(try_read_text(directory / "cgroup")).values()
    return any(group.endswith(UNIT_CGROUP) for group in groups)


def find_oom_killers(
    running: Iterable[Process], directory: Path = Path("/")
) -> tuple[OomKiller, ...]:
    """Return the known userspace OOM killers that are running, one entry per program."""
    by_name = {}
    for process in running:
        names = (process.name, *process.basenames[:2])
        name = next((name for name in KILLER_CHECKS if name in names), None)
        if name is not None:
            by_name[name] = OomKiller(
                name=name,
                arguments=process.arguments[1:],
                configuration=_read_killer_config(name, process, directory),
            )
    return tuple(by_name.values())


def _read_killer_config(name: str, process: Process, directory: Path) -> str:
    config_path = next(filter(None, (process.option(flag) for flag in CONFIG_FLAGS)), "")
    if config_path:
        return read_regular_file(directory / config_path.lstrip("/")) or ""
    patterns = KILLER_CONFIG_PATHS.get(name, ())
    paths = (*sorted(directory.glob(pattern)) for pattern in patterns)
    return "\n".join(read_regular_file(path) or "" for path in paths)


def find_essential_processes(
    running: Iterable[Process], proc: Path, cgroup: Path, brokers: Collection[Process] = ()
) -> Iterator[EssentialProcess]:
    """Yield the OOM score and memory protection of each evictd, broker and engine process.

    `brokers` are the processes that run evictd's broker.
    """
    for process in running:
        if (part := "broker" if process in brokers else _component_name(process)) is None:
            continue
        path = proc / str(process.pid)
        status = _read_status(path)
        try:
            adjusted = read_kernel_value(path / "oom_score_adj")
        except OSError:
            adjusted = ""
        if not adjusted and not exists(path):  # the process has exited
            continue
        yield EssentialProcess(
            part=part,
            pid=process.pid,
            oom_score_adj=_parse_signed(adjusted),
            swapped_kib=status.get_number("VmSwap"),
            locked_kib=status.get_number("VmLck"),
            reserved_bytes=_reserved_bytes(path, cgroup),
        )


def find_worker(running: Iterable[Process], proc: Path, worker: str) -> Path | None:
    """Return the `/proc` directory of the process that runs a worker; None if none is visible.

    A guest, such as an LXC container, may run its own evictd. A worker in doctor's cgroup therefore
    comes first, and one in a nested PID namespace last.
    """
    paths = (
        proc / str(process.pid)
        for process in running
        if (command := process.evictd_command)[:1] == ("up",) or command[:2] == ("run", worker)
    )
    own = try_read_text(proc / "self/cgroup")
    return min(
        filter(exists, paths),
        key=lambda path: (try_read_text(path / "cgroup") != own, _read_status(path).is_nested),
        default=None,
    )


def read_rights(running: Iterable[Process], proc: Path, worker: str) -> WorkerRights | None:
    """Return the rights of the process that runs a worker; None if none is visible."""
    path = find_worker(running, proc, worker)
    if path is None or (capabilities := read_capabilities(path)) is None:
        return None
    return WorkerRights(
        worker=worker,
        capabilities=capabilities,
        sees_host_processes=not _read_status(path).is_nested,
        apparmor_profile=read_apparmor_profile(path),
        is_root=not _read_status(path).get_number("Uid"),
        is_in_unit=_is_in_unit(path),
    )


def read_apparmor_profile(process: Path) -> str | None:
    """Return the AppArmor profile that is enforced on a process, given its `/proc` directory."""
    attributes = process / "attr"
    # Before Linux 5.8, all security modules share one file.
    label = try_read_text(attributes / "apparmor/current") or try_read_text(attributes / "current")
    profile, is_enforced, _ = (label or "").partition(" (enforce)")
    return profile if is_enforced else None


def _component_name(process: Process) -> str | None:
    if process.evictd_command[:1] in (("up",), ("run",)):
        return "evictd"
    return "engine" if process.name in ENGINES else None


def _read_status(path: Path) -> ProcessStatus:
    return ProcessStatus(try_read_text(path / "status"))


def _parse_signed(word: str) -> int | None:
    amount = try_parse_number(word.removeprefix("-"))
    return -amount if amount is not None and word.startswith("-") else amount


def _reserved_bytes(path: Path, cgroup: Path) -> int | None:
    """Return the larger of the process's cgroup `memory.min` and `memory.low` (cgroup v2 only)."""
    unified = locate(cgroup).unified
    membership = parse_cgroups(try_read_text(path / "cgroup")).get("")
    if unified is None or membership is None:
        return None
    group = unified / membership.lstrip("/")
    try:
        amounts = [
            kernel_files.read_amount(group / name) or 0 for name in ("memory.min", "memory.low")
        ]
    except HostError:
        return None
    return max(amounts)


def find_evictd_instances(running: Iterable[Process]) -> Iterator[EvictdInstance]:
    """Yield the processes that stop workloads: `evictd up` and `evictd run responder`."""
    for process in running:
        command = process.evictd_command
        if command[:1] == ("up",) or command[:2] == ("run", "responder"):
            environment = process.environment
            yield EvictdInstance(
                pid=process.pid,
                node=process.option("--node") or environment.get("EVICTD_NODE", ""),
                state_directory=environment.get("EVICTD_STATEFOLDER", ""),
                container=process.container,
                parent_pid=process.parent_pid,
            )


def has_running_workers(running: Iterable[Process]) -> bool:
    """Return whether any of the processes is an evictd worker."""
    return any(process.evictd_command[:1] in (("up",), ("run",)) for process in running)


def has_separate_workers(running: Iterable[Process]) -> bool:
    """Return whether any worker runs in its own process, started with `evictd run`."""
    return any(process.evictd_command[:1] == ("run",) for process in running)
