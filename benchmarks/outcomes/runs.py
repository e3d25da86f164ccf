"""What the outcome benchmarks share: their options, each run's files, and the summary."""

import argparse
import shutil
import subprocess
import tempfile
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Protocol

from benchmarks.sandbox import PROCESS_NAME

KEPT_FILES = ("*.log", "*.csv", "**/events.jsonl", "result.json", "evictd.yaml")


def earlyoom_command(*protected: str) -> list[str]:
    """Return earlyoom's command line. It spares these processes, the engine and the benchmark."""
    names = (*protected, "dockerd", "containerd.*", PROCESS_NAME)
    return ["earlyoom", "--avoid", f"^({'|'.join(names)})$"]


class Result(Protocol):
    """What the summary counts of one run."""

    @property
    def is_right(self) -> bool: ...
    @property
    def has_service_survived(self) -> bool: ...
    @property
    def bystanders_lost(self) -> int: ...
    @property
    def oom_kills(self) -> int: ...


def build_parser(
    description: str | None, scenarios: Collection[str], policies: Collection[str]
) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=description)
    add = parser.add_argument
    add("--scenarios", nargs="+", choices=scenarios, default=list(scenarios), metavar="NAME")
    add("--policies", nargs="+", choices=policies, default=policies)
    add("--rounds", type=int, default=1, help="runs of each scenario and policy (default 1)")
    add("--logs", type=Path, metavar="DIRECTORY", help="keep each run's logs and events")
    return parser


@contextmanager
def run_directory(logs: Path | None, name: str) -> Iterator[Path]:
    """Yield a temporary directory. Unless `logs` is None, keep its logs there under `name`."""
    with tempfile.TemporaryDirectory() as temporary:
        directory = Path(temporary)
        directory.chmod(0o755)  # PostgreSQL and the broker run as other users
        try:
            yield directory
        finally:
            if logs is not None:
                (logs / name).mkdir(parents=True, exist_ok=True)
                for file in (file for pattern in KEPT_FILES for file in directory.glob(pattern)):
                    shutil.copy(file, logs / name)


@contextmanager
def run_logged(
    command: Sequence[str | Path], log: Path, environment: Mapping[str, str] | None = None
) -> Iterator[subprocess.Popen[bytes]]:
    """Run a program in the background with its output in `log`, and kill it on exit."""
    with (
        log.open("wb") as output,
        subprocess.Popen(command, stdout=output, stderr=output, env=environment) as process,
    ):
        try:
            yield process
        finally:
            process.kill()


def print_summary(outcomes: Mapping[str, Sequence[Result]]) -> None:
    print("\n| Policy | Right | Service survived | Bystanders lost | Kernel OOM kills |")
    print("|---|---|---|---|---|")
    for policy, runs in outcomes.items():
        cells = (
            f"{sum(run.is_right for run in runs)}/{len(runs)}",
            f"{sum(run.has_service_survived for run in runs)}/{len(runs)}",
            sum(run.bystanders_lost for run in runs),
            sum(run.oom_kills for run in runs),
        )
        print(f"| {policy} | {' | '.join(map(str, cells))} |")
