"""Read from a finished run's logs what its client and the engine cannot see."""

import json
import re
from collections import Counter
from dataclasses import replace
from pathlib import Path

from benchmarks.outcomes.docker.downtime.scoring import Result
from lab.servers import CRASH_RECOVERY

SERVICES_LOG, EARLYOOM_LOG, EVENT_LOG = "services.log", "earlyoom.log", "events.jsonl"
EARLYOOM_SIGNAL = re.compile(r'sending SIG\w+ to process (\d+) uid \d+ "(.*?)"')


def add_log_counts(result: Result, logs: Path) -> Result:
    """Add the processes that a daemon ended, and PostgreSQL's crash recoveries."""
    events = (json.loads(line)["event"]["data"] for line in _read(logs / EVENT_LOG).splitlines())
    ended = Counter(event["program"] for event in events if event["reason"] == "ProcessEvicted")
    ended.update(dict(EARLYOOM_SIGNAL.findall(_read(logs / EARLYOOM_LOG))).values())
    recoveries = (logs / SERVICES_LOG).read_text().count(CRASH_RECOVERY)
    return replace(result, ended_processes=dict(ended), crash_recoveries=recoveries)


def _read(log: Path) -> str:
    return log.read_text() if log.exists() else ""
