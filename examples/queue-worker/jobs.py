"""A job queue for one worker, in SQLite. It stands in for Redis, RabbitMQ or the like."""

import argparse
import sqlite3
from typing import NamedTuple

SCHEMA = """
CREATE TABLE IF NOT EXISTS jobs (
    id INTEGER PRIMARY KEY,
    seconds INTEGER NOT NULL,
    state TEXT NOT NULL DEFAULT 'waiting',
    attempts INTEGER NOT NULL DEFAULT 0
)
"""


class Job(NamedTuple):
    id: int
    seconds: int
    state: str
    attempts: int


class Queue:
    """Delivers each job until it is acknowledged, so an interrupted job runs again."""

    def __init__(self) -> None:
        self._database = sqlite3.connect("/queue/jobs.db", isolation_level=None)
        self._database.execute(SCHEMA)

    def add(self, seconds: int) -> None:
        self._database.execute("INSERT INTO jobs (seconds) VALUES (?)", (seconds,))

    def take(self) -> Job | None:
        """Start the oldest unfinished job, or return None if there is none."""
        rows = self._database.execute(
            "UPDATE jobs SET state = 'started', attempts = attempts + 1"
            " WHERE id = (SELECT min(id) FROM jobs WHERE state != 'done') RETURNING *"
        ).fetchall()
        return Job(*rows[0]) if rows else None

    def acknowledge(self, job: Job) -> None:
        self._database.execute("UPDATE jobs SET state = 'done' WHERE id = ?", (job.id,))

    def list_jobs(self) -> list[Job]:
        return [Job(*row) for row in self._database.execute("SELECT * FROM jobs ORDER BY id")]


def main() -> None:
    parser = argparse.ArgumentParser(description="List the jobs, after adding any new ones.")
    parser.add_argument("--add", nargs="+", type=int, default=[], metavar="SECONDS")
    arguments, queue = parser.parse_args(), Queue()
    for seconds in arguments.add:
        queue.add(seconds)
    for job in queue.list_jobs():
        print(f"job {job.id}: {job.state}, attempts: {job.attempts}")


if __name__ == "__main__":
    main()
