"""Start the workloads that evictd would have restored by itself. Exit with 1 if one stays stopped.

`./install --uninstall` runs this in the container.
"""

import asyncio
import json
import logging
import subprocess
import sys
import time
from collections.abc import Mapping

import structlog

from evictd.client import EvictdError, connect
from evictd_schemas import PendingRestore, Stopped, topics

EVICTION_SECONDS = 60
REVIEW_SECONDS = 5
"""The shortest interval between the responder's reviews of its records, and the time for one."""
SAMPLE_SECONDS = 120
START_SECONDS = 75
"""Longer than the responder may take for a start, so that its own error is shown."""
HELD_SECONDS = 10
"""A held workload is tried too, because its hold may have ended since the evictor's last pass."""


def run_evictd(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(("evictd", *arguments), capture_output=True, text=True, check=False)


def read_output(*arguments: str) -> str:
    result = run_evictd(*arguments)
    if result.returncode:
        sys.exit(f"`evictd {arguments[0]}` failed. {result.stderr}".strip())
    return result.stdout.strip()


def wait_for_evictions() -> None:
    """Wait until no workload is being stopped, since it has no record before that ends."""
    deadline = time.monotonic() + EVICTION_SECONDS
    while json.loads(read_output("status", "--output=json")).get("leaving"):
        if time.monotonic() > deadline:
            sys.exit("An eviction is still in progress; see `evictd status`.")
        time.sleep(1)


async def wait_for_review(url: str, node: str) -> None:
    """Let the responder notice a deployment or a stop from a moment ago, as it does on a sample."""
    await asyncio.sleep(REVIEW_SECONDS)
    async with connect(url, node) as cache:
        previous = cache.get(topics.OBSERVATION, node)
        for _ in range(SAMPLE_SECONDS):
            if cache.get(topics.OBSERVATION, node) != previous:
                break
            await asyncio.sleep(1)
    await asyncio.sleep(REVIEW_SECONDS)


def explain_staying(stopped: Stopped) -> str:
    """Say why evictd would not restore a workload even with room for it; empty if it would."""
    if stopped.wait is not None:
        return stopped.wait.message or stopped.wait.code
    return "" if stopped.restore == "auto" else "evictd would not have restored it by itself"


def choose_next(records: Mapping[str, Stopped]) -> str:
    """Return a workload that depends on none of the others, or else any member of a cycle."""
    return min(records, key=lambda name: len(records.keys() & records[name].depends_on))


async def read_stopped(url: str, node: str) -> tuple[dict[str, Stopped], dict[str, PendingRestore]]:
    """Return the record of each stopped workload, and the obstacles to its restore."""
    async with connect(url, node) as cache:
        entries = cache.objects(topics.STOPPED, node)
        decision = cache.get(topics.DECISION, node)
    records = {entry.parsed_topic.namespaced_name: entry.message for entry in entries}
    rows = decision.pending_restores if decision else ()
    return records, {f"{row.pod.namespace}/{row.pod.name}": row for row in rows}


def restore(node: str, name: str, row: PendingRestore | None) -> str:
    """Start a workload. Return why that failed, or an empty string."""
    if row and row.resource_obstacle:  # A start could make the kernel kill another workload.
        remedy = f"Make room for it, or start it anyway with `evictd restore {name}`."
        return f"{row.resource_obstacle}\n  {remedy}"
    print(f"Starting {name}")
    seconds = HELD_SECONDS if row and row.code == "Operator" else START_SECONDS
    result = run_evictd("restore", f"--node={node}", f"--timeout={seconds}s", name)
    if not result.returncode:
        print(result.stdout.strip())
        return ""
    run_evictd("restore", f"--node={node}", "--end", name)
    output = (result.stderr + result.stdout).partition("; the restore is still pending")[0]
    return "\n  ".join(dict.fromkeys(output.splitlines())) or "`evictd restore` failed"


def print_failure(name: str, error: str, record: Stopped | None) -> None:
    print(f"{name} could not be restored:\n  {error or 'It was stopped again.'}")
    if record is not None:
        if record.start_error:
            print(f"  Its last start failed: {record.start_error}")
        print(f"  If it may stay stopped, run `evictd forget {name}`.")


def finish_restores() -> bool:
    """Try each pending restore once, and return whether all have succeeded."""
    url = read_output("client-config", "--output=url")
    node = read_output("node-name")
    errors: dict[str, str] = {}
    records, _ = asyncio.run(read_stopped(url, node))
    if any(record.restore == "auto" for record in records.values()):
        print("Checking which restores are still wanted")
        asyncio.run(wait_for_review(url, node))
    while True:
        wait_for_evictions()
        # Each start can change what is wanted, and evictd keeps restoring in the meantime.
        records, obstacles = asyncio.run(read_stopped(url, node))
        reasons = {name: explain_staying(records[name]) for name in records}
        pending = {name: records[name] for name in records if not reasons[name]}
        untried = {name: record for name, record in pending.items() if name not in errors}
        if not untried:
            break
        name = choose_next(untried)
        errors[name] = restore(node, name, obstacles.get(name))
    # A failed start can also end the record, or turn it into one for a manual restore.
    failed = [name for name, error in errors.items() if error or name in pending]
    for name in sorted(records.keys() - failed):
        print(f"{name} stays stopped: {reasons[name]}")
        print("  `docker ps --all` lists its container, which you can start by hand.")
    for name in failed:
        print_failure(name, errors[name], pending.get(name))
    if not errors:
        print("No restore is pending.")
    return not failed


if __name__ == "__main__":
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))
    try:
        sys.exit(0 if finish_restores() else 1)
    except EvictdError as error:
        sys.exit(str(error))
