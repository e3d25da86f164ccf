"""The Compose project, and the slow disk that its containers share."""

import json
import os
import pwd
from contextlib import suppress
from pathlib import Path

from benchmarks.outcomes.docker.engine import HOST_PATHS
from benchmarks.outcomes.docker.names import APP, DB, FAULTS, PROJECT, WORKER
from benchmarks.outcomes.docker.thrashing import database
from benchmarks.outcomes.host import MIB
from lab.cgroups import CGROUPS
from lab.compose_stack import ComposeStack
from lab.docker_engine import DockerEngine
from lab.paths import PROGRAMS

BYSTANDER = "idle"
SERVICES = (DB, WORKER, APP, BYSTANDER)
READ_MIB_PER_SECOND = 30
DATABASE_FILES = "database"


class Project:
    """The project's files in `directory`, and its containers, which end with the sandbox."""

    def __init__(self, engine: DockerEngine, directory: Path) -> None:
        self.engine = engine
        self.directory = directory
        self.ids: dict[str, str] = {}
        (directory / FAULTS).mkdir(parents=True)
        (directory / "data").mkdir()

    def write_archive(self, mib: int) -> None:
        """Create the file that the jobs read."""
        with (self.directory / "data/archive").open("wb") as file:
            file.writelines([os.urandom(MIB)] * mib)

    def start(self, worker_limit_mib: int | None) -> None:
        services = {name: _define_job(name) for name in SERVICES} | {DB: _define_database()}
        for service in services.values():
            service |= {"restart": "unless-stopped", "network_mode": "host"}
        if worker_limit_mib is not None:
            services[WORKER]["mem_limit"] = f"{worker_limit_mib}m"
        file = self.directory / "compose.yml"
        file.write_text(json.dumps({"services": services}))
        ComposeStack(engine=self.engine, variables={}, files=(str(file),), project=PROJECT).start()
        names = (f"{PROJECT}-{name}-1" for name in SERVICES)
        ids = self.engine.docker("inspect", "--format={{.Id}}", *names).split()
        self.ids = dict(zip(SERVICES, ids, strict=True))

    def find_cgroup(self, hierarchy: str, service: str) -> Path:
        return CGROUPS / hierarchy / self.engine.cgroup / "docker" / self.ids[service]

    def warm_database(self) -> None:
        """Read the tables in the database's container, so that their cache is charged to it."""
        self.engine.docker("exec", self.ids[DB], "sh", "-c", "cat /data/base/*/[0-9]* >/dev/null")

    def throttle_reads(self) -> None:
        """Move the running containers into one throttled cgroup. Their children inherit it.

        A limit on their parent would not do, because throttling is not hierarchical on cgroup v1.
        """
        disk = CGROUPS / "blkio" / self.engine.cgroup / "disk"
        disk.mkdir(exist_ok=True)
        device = self.directory.stat().st_dev
        rule = f"{os.major(device)}:{os.minor(device)} {READ_MIB_PER_SECOND * MIB}"
        (disk / "blkio.throttle.read_bps_device").write_text(rule)
        for service in SERVICES:
            while pids := (self.find_cgroup("blkio", service) / "cgroup.procs").read_text().split():
                for pid in pids:
                    with suppress(ProcessLookupError):
                        (disk / "cgroup.procs").write_text(pid)

    def order(self, service: str, job: str) -> None:
        """Order a job of `lab/programs/batch_job.py`."""
        draft = self.directory / FAULTS / "draft"
        draft.write_text(job)
        draft.rename(draft.with_name(service))


def _define_database() -> dict[str, object]:
    """Run the host's PostgreSQL, since the lab has no registry."""
    programs = (f"{path}:{path}:ro" for path in HOST_PATHS if Path(path).exists())
    user = pwd.getpwnam(database.USER)
    return {
        "image": "empty",
        "user": f"{user.pw_uid}:{user.pw_gid}",
        "command": [database.find_program("postgres"), "-D", "/data", *database.SERVER_OPTIONS],
        "stop_signal": "SIGINT",
        "volumes": [*programs, f"./{DATABASE_FILES}:/data"],
    }


def _define_job(name: str) -> dict[str, object]:
    return {
        "image": DockerEngine.image,
        "command": ["python3", "-I", "-S", "/job.py", name],
        "volumes": [f"{PROGRAMS}/batch_job.py:/job.py:ro", f"./{FAULTS}:/faults", "./data:/data"],
    }
