"""The ways to protect the host: settings in the Compose file, or a daemon."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

import yaml
from tests.lab.conftest import DockerEngine

from benchmarks.outcomes.docker.downtime.services import APP, DB, PROJECT, Service
from benchmarks.outcomes.docker.single_container import CONFIGURATION, run_single_container
from benchmarks.outcomes.runs import earlyoom_command, run_logged
from benchmarks.reaction.compose import IN_SINGLE


class Policy:
    """Restart policies alone, which every other policy has too."""

    daemon_mib = 0
    """About how much memory the daemon takes."""

    def configure(self, _name: str, _service: Service, /) -> Mapping[str, object]:
        """Return the keys to add to a Compose service."""
        return {}

    @contextmanager
    def run_daemon(self, _engine: DockerEngine, _logs: Path, /) -> Iterator[int | None]:
        """Yield the PID of the running daemon, or None if the policy has none."""
        yield None


class OomScoreAdj(Policy):
    """Raises every score but the database's, because lowering one needs `CAP_SYS_RESOURCE`."""

    def configure(self, name: str, _service: Service, /) -> Mapping[str, object]:
        return {} if name == DB else {"oom_score_adj": 500}


class MemLimit(Policy):
    def configure(self, _name: str, service: Service, /) -> Mapping[str, object]:
        return {} if service.limit_mib is None else {"mem_limit": f"{service.limit_mib}m"}


class Earlyoom(Policy):
    @contextmanager
    def run_daemon(self, _engine: DockerEngine, logs: Path, /) -> Iterator[int | None]:
        with run_logged(earlyoom_command(DB), logs / "earlyoom.log") as earlyoom:
            yield earlyoom.pid


class Evictd(Policy):
    """The shipped single container with empty state, set up as in docs/first-host.md."""

    daemon_mib = 70

    def __init__(self, **app_settings: str) -> None:
        self._app_settings = app_settings

    @contextmanager
    def run_daemon(self, engine: DockerEngine, logs: Path, /) -> Iterator[int | None]:
        with run_single_container(engine, logs) as stack:
            self._enable_evictions(engine, logs / CONFIGURATION)
            yield stack.inspect("evictd")["State"]["Pid"]

    def _enable_evictions(self, engine: DockerEngine, configuration: Path) -> None:
        engine.docker(*IN_SINGLE, "init", "--update")
        settings = yaml.safe_load(configuration.read_text())
        settings["workloads"][f"{PROJECT}/{APP}"] |= self._app_settings
        configuration.write_text(yaml.safe_dump(settings | {"mode": "act", "lastResort": "evict"}))
        engine.docker(*IN_SINGLE, "reload")


POLICIES = {
    "evictd": Evictd(),
    "earlyoom": Earlyoom(),
    "oom-score-adj": OomScoreAdj(),
    "mem-limit": MemLimit(),
    "evictd-restart": Evictd(action="restart"),
    "none": Policy(),
}
DEFAULT_POLICIES = ("evictd", "earlyoom", "oom-score-adj", "mem-limit")
EVICTD_POLICIES = [name for name, policy in POLICIES.items() if isinstance(policy, Evictd)]
