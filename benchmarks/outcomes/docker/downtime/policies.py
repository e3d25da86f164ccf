"""The ways to protect the host: settings in the Compose file, or a daemon."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

import yaml

from benchmarks.outcomes.docker.downtime.logs import EARLYOOM_LOG
from benchmarks.outcomes.docker.downtime.services import DATA_STORES, Service
from benchmarks.outcomes.docker.single_container import CONFIGURATION, run_single_container
from benchmarks.outcomes.runs import earlyoom_command, run_logged
from benchmarks.reaction.compose import IN_SINGLE
from lab.docker_engine import DockerEngine

EVICTD_SETTINGS = {
    "mode": "act",
    "sources": {"memory": {"cgroup": "/"}},  # gives the stall information that a real host has
}


class Policy:
    """Restart policies alone, which every other policy has too."""

    daemon_mib = 0
    """About how much memory the daemon takes."""
    idle_seconds = 3
    """How long every request must succeed before the incident begins."""

    def __init__(self, title: str) -> None:
        self.title = title

    def configure(self, _service: Service, /) -> Mapping[str, object]:
        """Return the keys to add to a Compose service."""
        return {}

    @contextmanager
    def run_daemon(self, _engine: DockerEngine, _logs: Path, /) -> Iterator[int | None]:
        """Yield the PID of the running daemon, or None if the policy has none."""
        yield None


class MemLimit(Policy):
    def configure(self, service: Service, /) -> Mapping[str, object]:
        return {"mem_limit": f"{service.limit_mib}m"}


class Earlyoom(Policy):
    """Spares the engine's programs, and the processes named `spared`."""

    def __init__(self, title: str, *spared: str) -> None:
        super().__init__(title)
        self._command = earlyoom_command("docker.*", "runc.*", "iptables.*", *spared)

    @contextmanager
    def run_daemon(self, _engine: DockerEngine, logs: Path, /) -> Iterator[int | None]:
        with run_logged(self._command, logs / EARLYOOM_LOG) as earlyoom:
            yield earlyoom.pid


class Evictd(Policy):
    """The shipped single container, set up as in docs/operating/protect-your-first-host.md."""

    daemon_mib = 70
    idle_seconds = 20

    @contextmanager
    def run_daemon(self, engine: DockerEngine, logs: Path, /) -> Iterator[int | None]:
        (logs / CONFIGURATION).parent.mkdir()
        (logs / CONFIGURATION).write_text(yaml.safe_dump(EVICTD_SETTINGS))
        with run_single_container(engine, logs) as stack:
            new_file = yaml.safe_load(engine.docker(*IN_SINGLE, "init", "-"))
            (logs / CONFIGURATION).write_text(yaml.safe_dump(new_file | EVICTD_SETTINGS))
            engine.docker(*IN_SINGLE, "reload")
            yield stack.inspect("evictd")["State"]["Pid"]


POLICIES = {
    "evictd": Evictd("evictd"),
    "none": Policy("No daemon"),
    "earlyoom": Earlyoom("earlyoom", "nginx"),
    "earlyoom-any": Earlyoom("earlyoom, not sparing nginx"),
    "earlyoom-avoid": Earlyoom("earlyoom, sparing data stores", "nginx", *DATA_STORES.values()),
    "mem-limit": MemLimit("`mem_limit`"),
}
WITHOUT_DAEMON = ("none", "mem-limit")
"""These wait for the kernel's kill, before which a host or a container can thrash."""
DEFAULT_POLICIES = ("evictd", "none", "earlyoom", "mem-limit")
"""Whether nginx or the data stores are spared matters only where one of them is the cause."""
