"""The incidents that starve the database, and the controls in which nothing may stop."""

import os
from dataclasses import dataclass, replace


@dataclass(frozen=True, kw_only=True)
class Scenario:
    """What `worker` does on a host of 2Gi, beside a database with 900Mi of files."""

    is_harmful: bool = False
    seconds: int = 90
    available_mib: int = 1400
    """At the start. It includes the page cache."""
    job: str
    """An order for `lab/programs/batch_job.py`."""
    clients: int = 32
    requests_per_second: int = 30
    app_job: str | None = None
    worker_limit_mib: int | None = None
    archive_mib: int = 0
    release_at: int | None = None
    """The second at which the job frees its memory."""
    cold_start_at: int | None = None
    """The second at which the database is restarted with an empty cache."""


SQUEEZE = Scenario(is_harmful=True, job="grow 1090")
"""Leaves 15% available."""
BACKUP = Scenario(available_mib=1050, job="read_sequentially 3", archive_mib=1024)
LARGE_DATABASE = Scenario(available_mib=600, job="grow 60")

SCENARIOS = {
    "squeeze": SQUEEZE,
    "busy-squeeze": replace(SQUEEZE, app_job=f"spin {2 * len(os.sched_getaffinity(0))}"),
    "shallow-squeeze": replace(SQUEEZE, job="grow 600"),
    "short-squeeze": replace(SQUEEZE, release_at=45),
    "recurring-squeeze": replace(SQUEEZE, job=f"{SQUEEZE.job} repeats", seconds=600),
    "backup": BACKUP,
    "backup-and-growth": replace(BACKUP, available_mib=1350, app_job="grow 300"),
    "own-limit": Scenario(job="read_randomly 256", archive_mib=256, worker_limit_mib=128),
    "mild-squeeze": Scenario(job="grow 510"),
    "cold-start": Scenario(job="grow 300", cold_start_at=15),
    "large-database": replace(LARGE_DATABASE, requests_per_second=5),
    "disk-bound-database": replace(LARGE_DATABASE, clients=4),
}
