"""Read the procfs files that tell a server's workers from its other processes. All calls block.

Reading the links to another user's executable and descriptors needs `CAP_SYS_PTRACE`.
"""

import os
import re
import stat
from collections.abc import Iterable, Iterator
from contextlib import suppress
from heapq import nsmallest
from itertools import islice, takewhile
from pathlib import Path

from evictd.core.errors import HostError
from evictd.core.text.formatting import sanitize_text
from evictd.core.workload_rules.processes import unwrap_program
from evictd.runtimes.processes import PROCESS_ERRORS, open_process
from evictd.workers.collector.sources.host_processes import measure_process
from evictd.workers.collector.workload_processes.growth import Member

FORKED_WITHOUT_EXEC = 0x40
"""The kernel's process flag `PF_FORKNOEXEC`."""
DESCRIPTORS_MAX = 1_024
"""Listening sockets and a pool's pipes are opened early, so they have low numbers."""
STANDARD_STREAMS = 3
SOCKETS_MAX = 10_000
TCP_LISTEN = "0A"
UNIX_LISTEN = "00010000"
PROGRAM = re.compile(r"[\w.+-]+")
"""The start of a process's name. A program that sets its title can put arguments after it."""
CLUSTER_VARIABLE = b"\0NODE_UNIQUE_ID="
"""Node's `cluster` module starts each worker with this variable, which its children do not get."""
ENVIRONMENT_BYTES_MAX = 1 << 20


class ProcessFiles:
    """Reads a procfs. Except for `read_members`, methods raise one of `PROCESS_ERRORS`."""

    def __init__(self, proc: Path) -> None:
        self._proc = proc

    def read_members(self, pids: Iterable[int]) -> dict[int, Member]:
        """Describe those of the processes that still run."""
        members = {}
        for pid in pids:
            with suppress(HostError, *PROCESS_ERRORS), open_process(self._proc, pid) as handle:
                process = handle.read_stat()
                status = handle.read_status()
                usage = measure_process(pid, status)
                program = PROGRAM.search(process.name)
                members[pid] = Member(
                    pid=pid,
                    namespace_pid=int((status.get("NSpid") or str(pid)).split()[-1]),
                    parent_pid=process.parent_pid,
                    start_ticks=process.start_ticks,
                    name=unwrap_program(program[0]) if program else "process",
                    is_fork=bool(process.flags & FORKED_WITHOUT_EXEC),
                    memory_bytes=usage.memory_bytes if usage else 0,
                )
        return members

    def read_executable(self, pid: int) -> str:
        """Return the file name of a process's executable, even if an upgrade has replaced it."""
        name = (self._proc / f"{pid}/exe").readlink().name.removesuffix(" (deleted)")
        return sanitize_text(os.fsencode(unwrap_program(name)).decode(errors="replace"))

    def read_title(self, pid: int) -> str:
        """Return a process's command line. It can contain secrets, so it must not be published."""
        with open_process(self._proc, pid) as handle:
            return handle.read("cmdline")

    def is_cluster_worker(self, pid: int) -> bool:
        """Return whether the primary process of a Node.js cluster has started this one."""
        with (self._proc / f"{pid}/environ").open("rb") as file:
            return CLUSTER_VARIABLE in b"\0" + file.read(ENVIRONMENT_BYTES_MAX)

    def reads_pipe_from(self, pid: int, writers: Iterable[int]) -> bool:
        """Return whether a process has only the read end of a pipe that one of `writers` feeds."""
        own = self._list_pipe_ends(pid)
        write_ends = {(pipe, True) for pipe, _ in own} - own  # those that the process lacks
        if not write_ends:
            return False
        return any(write_ends & self._list_pipe_ends(writer) for writer in writers)

    def _list_pipe_ends(self, pid: int) -> set[tuple[str, bool]]:
        """Return each pipe other than the standard streams, and whether that end is writable."""
        ends = set()
        for link, target in self._list_descriptors(pid):
            if target.startswith("pipe:") and int(link.name) >= STANDARD_STREAMS:
                with suppress(FileNotFoundError):
                    ends.add((target, bool(link.lstat().st_mode & stat.S_IWUSR)))
        return ends

    def list_listeners(self, pid: int) -> set[str]:
        """Return the listening TCP and Unix sockets that a process has open."""
        held = {target for _, target in self._list_descriptors(pid) if target.startswith("socket:")}
        if not held:  # The socket tables are slow to read.
            return held
        return held & {f"socket:[{inode}]" for inode in self._list_listening_inodes(pid)}

    def list_listening_ports(self, pid: int) -> set[int]:
        """Return the TCP ports on which a process listens."""
        held = {target for _, target in self._list_descriptors(pid)}
        # Column 1 is the local address as hexadecimal `IP:PORT`, and column 9 the inode.
        rows = (row for row in self._list_tcp_listeners(pid) if f"socket:[{row[9]}]" in held)
        return {int(row[1].rpartition(":")[2], 16) for row in rows}

    def _list_tcp_listeners(self, pid: int) -> Iterator[list[str]]:
        for table in ("tcp", "tcp6"):  # The kernel lists the listening sockets first.
            yield from takewhile(lambda row: row[3] == TCP_LISTEN, self._read_sockets(pid, table))

    def _list_listening_inodes(self, pid: int) -> Iterator[str]:
        # The inode is in column 9 for TCP, and in column 6 for Unix sockets, whose flags are in 3.
        yield from (row[9] for row in self._list_tcp_listeners(pid))
        yield from (row[6] for row in self._read_sockets(pid, "unix") if row[3:4] == [UNIX_LISTEN])

    def _read_sockets(self, pid: int, table: str) -> Iterator[list[str]]:
        path = self._proc / f"{pid}/net/{table}"
        with suppress(FileNotFoundError), path.open(encoding="ascii", errors="replace") as file:
            yield from (line.split() for line in islice(file, 1, SOCKETS_MAX))

    def _list_descriptors(self, pid: int) -> Iterator[tuple[Path, str]]:
        links = (self._proc / f"{pid}/fd").iterdir()
        for link in nsmallest(DESCRIPTORS_MAX, links, key=lambda link: int(link.name)):
            with suppress(FileNotFoundError):
                yield link, str(link.readlink())
