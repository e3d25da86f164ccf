"""PostgreSQL's files, and the load that `pgbench` puts on it."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from benchmarks.outcomes.runs import run_logged
from lab.cgroups import MEMORY_CGROUPS

PORT = 5432
USER = "postgres"
SCALE = 60
"""Gives a table and an index of 900Mi together."""
REQUEST = "SELECT look_up()"
LOOK_UP = f"""
CREATE FUNCTION look_up() RETURNS bigint LANGUAGE sql AS $$
  SELECT sum(abalance) FROM pgbench_accounts WHERE aid = ANY (ARRAY(
    SELECT 1 + floor(random() * {SCALE * 100_000})::int FROM generate_series(1, 300)))
$$"""  # noqa: S608 - a constant
CONNECTION = ("--host=127.0.0.1", f"--username={USER}")
SERVER_OPTIONS = ("-c", "unix_socket_directories=", "-c", "listen_addresses=127.0.0.1")
LOAD_LOG = "pgbench.log"


def find_program(name: str) -> str:
    """Return the path of a program in Debian's newest PostgreSQL, or else the name."""
    paths = Path("/usr/lib/postgresql").glob(f"*/bin/{name}")
    return str(max(paths, key=lambda path: float(path.parts[-3]), default=name))


def create_database(directory: Path) -> None:
    """Create and fill a cluster with default settings. Call this in the sandbox."""

    def run(name: str, *arguments: str) -> None:
        command = (find_program(name), *arguments)
        subprocess.run(command, user=USER, cwd="/", check=True, stdout=subprocess.DEVNULL)

    directory.mkdir()
    shutil.chown(directory, USER, USER)
    data = f"--pgdata={directory}"
    run("initdb", data, "--auth=trust", "--locale=C", "--no-sync")
    options = (*SERVER_OPTIONS, "-c fsync=off -c wal_level=minimal -c max_wal_senders=0")
    run("pg_ctl", data, f"--options={' '.join(options)}", "start")
    run("pgbench", *CONNECTION, "--initialize", "--quiet", f"--scale={SCALE}")
    run("psql", *CONNECTION, f"--command={LOOK_UP}")
    run("pg_ctl", data, "stop")


def drop_from_cache(directory: Path) -> None:
    """Free the files' cached pages. As after a boot, reading them again is not a refault."""
    for path in filter(Path.is_file, directory.rglob("*")):
        with path.open("rb") as file:
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@contextmanager
def run_load(clients: int, per_second: int, logs: Path) -> Iterator[None]:
    """Send requests from outside the host's memory limit, and reconnect after a restart.

    A request that waits a second for a free connection is skipped, so no backlog builds up.
    """
    script = logs / "request.sql"
    script.write_text(REQUEST)
    pgbench = (
        *(find_program("pgbench"), *CONNECTION, "--no-vacuum", f"--file={script}"),
        *(f"--client={clients}", f"--rate={per_second}", "--latency-limit=1000"),
        *("--time=3600", "--progress=1", "--progress-timestamp", USER),
    )
    loop = 'echo 0 >"$0"; while :; do setpriv --pdeathsig KILL "$@"; sleep 0.5; done'
    with run_logged(("sh", "-c", loop, MEMORY_CGROUPS / "cgroup.procs", *pgbench), logs / LOAD_LOG):
        yield
