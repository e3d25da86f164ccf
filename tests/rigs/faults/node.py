"""A node of real processes, and the faults that can be injected into it.

This module mounts file systems and changes routes. It relies on the private namespaces that
`__main__` creates, whose end also removes every process.
"""

import errno
import os
import signal
import sqlite3
import subprocess
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from typing import Any

from tests.integration.deployment import Deployment, Subscriber, until
from tests.rigs.faults.schedule import LAYOUTS, Fault

from lab.mosquitto import Mosquitto


class Node:
    def __init__(self, layout: str, number: int, directory: Path, settings: dict[str, Any]) -> None:
        self.number = number
        self.layout = layout
        self.state_directory = directory / "state"
        self.broker = None if layout == "embedded" else Mosquitto(directory)
        self.deployment = Deployment(
            directory=directory,
            settings=settings,
            node=layout,
            broker=None if self.broker is None else self.broker.url,
        )

    @contextmanager
    def running(self) -> Iterator[Subscriber]:
        self.state_directory.mkdir()
        _run("mount", "-t", "tmpfs", "-o", "size=32m,mode=755", "state", str(self.state_directory))
        self._start_broker()
        with self.deployment.running(*(("up",) if self.broker is None else ())):
            for worker in LAYOUTS[self.layout]:
                if worker not in self.deployment.processes:
                    self._start_worker(worker)
            yield self.deployment.subscriber

    def inject(self, fault: Fault) -> AbstractContextManager[None]:
        """Return a context during which the fault lasts."""
        match fault.action, fault.target:
            case "pause", target:
                return self._pause(target)
            case "kill", "broker":
                return self._end_broker(signal.SIGKILL)
            case "restart", "broker":
                return self._end_broker(signal.SIGTERM)
            case "kill", worker:
                return self._kill_worker(worker)
            case "partition", worker:
                return self._partition(worker)
            case _:
                return self._fill_disk()

    def restart_exited_workers(self) -> Iterator[str]:
        """Restart and describe the workers that exited by themselves."""
        for worker, process in tuple(self.deployment.processes.items()):
            if process.poll() is not None:
                last_line = self.deployment.log(worker).splitlines()[-1]
                self._start_worker(worker)
                # `evictd up` exits if a fault hits its broker during the start.
                if "the broker did not start" not in last_line:
                    yield f"{worker} exited with {process.returncode}: {last_line}"

    def _address(self, worker: str) -> str:
        """Give each worker its own address for the broker, so that it can be cut off alone."""
        return f"127.1.{self.number}.{LAYOUTS[self.layout].index(worker) + 1}"

    def _start_worker(self, worker: str) -> None:
        if self.broker is None:
            self.deployment.start(worker)
        else:
            url = f"mqtt://{self._address(worker)}:{self.broker.port}"
            self.deployment.start(worker, EVICTD_BROKER=url)

    def _start_broker(self) -> None:
        if self.broker is not None:
            self.broker.start(persistent=True, host="0.0.0.0")  # noqa: S104  # only loopback exists

    def _signal(self, target: str, number: signal.Signals) -> int:
        """Signal a process and return its PID. Waits for an embedded broker that is restarting."""
        pid = 0

        def try_signal() -> bool:
            nonlocal pid
            with suppress(ProcessLookupError, FileNotFoundError):
                if pid := self._find_pid(target):
                    os.kill(pid, number)
                    return True
            return False

        until(f"{target} is running", try_signal)
        return pid

    def _find_pid(self, target: str) -> int:
        if target != "broker":
            return self.deployment.processes[target].pid
        if self.broker is not None:
            return self.broker.pid
        # broker-record.json is out of date after a restart on a full disk.
        for process in Path("/proc").glob("[0-9]*"):
            if _is_broker_in(process, self.deployment.directory):
                return int(process.name)
        return 0

    @contextmanager
    def _pause(self, target: str) -> Iterator[None]:
        pid = self._signal(target, signal.SIGSTOP)
        yield
        with suppress(ProcessLookupError):  # a restarted evictd replaces its broker
            os.kill(pid, signal.SIGCONT)

    @contextmanager
    def _kill_worker(self, worker: str) -> Iterator[None]:
        self.deployment.kill(worker)
        yield
        self._start_worker(worker)

    @contextmanager
    def _end_broker(self, number: signal.Signals) -> Iterator[None]:
        """SIGTERM saves the database. After SIGKILL the broker returns to the last saved one."""
        pid = self._signal("broker", number)
        if self.broker is not None:
            os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
            self.broker.kill()
        yield
        self._start_broker()

    @contextmanager
    def _partition(self, worker: str) -> Iterator[None]:
        route = ("unreachable", self._address(worker), "table", "local")
        _run("ip", "route", "add", *route)
        yield
        _run("ip", "route", "delete", *route)

    @contextmanager
    def _fill_disk(self) -> Iterator[None]:
        """Empty the write-ahead logs first, or commits would succeed by reusing their blocks."""
        paths = self.state_directory.glob("*.journal")
        journals = [sqlite3.connect(path, timeout=0.2) for path in paths]
        for journal in journals:
            with suppress(sqlite3.OperationalError):  # a paused worker may hold a lock
                journal.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()
        filler = self.state_directory / "filler"
        with filler.open("wb", buffering=0) as file:
            try:
                while True:
                    file.write(bytes(1 << 20))
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
        yield
        filler.unlink()
        for journal in journals:
            journal.close()


def _is_broker_in(process: Path, directory: Path) -> bool:
    """The broker's arguments are relative paths, so only its working directory identifies it."""
    with suppress(OSError):  # the process has exited
        is_inside = (process / "cwd").readlink().is_relative_to(directory.resolve())
        return is_inside and (process / "comm").read_text() == "mosquitto\n"
    return False


def _run(*command: str) -> None:
    subprocess.run(command, check=True, timeout=60)
