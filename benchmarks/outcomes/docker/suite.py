"""The steps that the disk, downtime and thrashing suites have in common.

A suite prepares a template once. Each run is then a program of its own, which receives a `Run` as
JSON, and leaves its result in the run's directory.
"""

import argparse
import signal
import sys
import tempfile
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import msgspec

from benchmarks.outcomes.docker.options import build_docker_parser
from benchmarks.outcomes.docker.parallel import start_module
from benchmarks.outcomes.host import require_host
from benchmarks.reaction.compose import build_images
from benchmarks.sandbox import STOP_SIGNALS

EVICTD, NO_DAEMON = "evictd", "none"
RESULT = "result.json"


@dataclass(frozen=True)
class BaseRun:
    """The arguments that every suite's measuring program has."""

    scenario: str
    policy: str
    template: str
    logs: str


def build_suite_parser(
    description: str | None, scenarios: Collection[str], policies: Collection[str]
) -> argparse.ArgumentParser:
    parser = build_docker_parser(description, scenarios, policies)
    add = parser.add_argument
    add("--jobs", type=int, default=1, metavar="N", help="runs at the same time (default 1)")
    return parser


def parse_suite_options(parser: argparse.ArgumentParser) -> argparse.Namespace:
    options = parser.parse_args()
    if min(options.rounds, options.jobs) < 1:
        parser.error("--rounds and --jobs must be at least 1")
    return options


def prepare_suite(
    options: argparse.Namespace, programs: Collection[str] = (), packages: str = ""
) -> None:
    """Check for the sandbox's programs and `programs`, and build the images.

    `packages` provide `programs`. From here on, a signal ends the suite through its cleanup.
    """
    require_host(
        ("earlyoom", "lxcfs", "ip", *programs), f"earlyoom lxcfs iproute2 {packages}".strip()
    )
    for stop_signal in STOP_SIGNALS:
        signal.signal(stop_signal, lambda received, _frame: sys.exit(128 + received))
    build_images(options.images)


@contextmanager
def prepare_template(module: str, contents: str) -> Iterator[str]:
    """Yield a temporary directory that the program `module` has filled with `contents`."""
    with tempfile.TemporaryDirectory() as template:
        with start_module(module, template) as process:
            if process.wait():
                sys.exit(f"failed to prepare {contents}")
        yield template


def write_result(logs: Path, result: object) -> None:
    (logs / RESULT).write_bytes(msgspec.json.format(msgspec.json.encode(result)))


def read_result[T](kind: type[T], logs: Path) -> T:
    """Raises `FileNotFoundError` if the run did not finish."""
    return msgspec.json.decode((logs / RESULT).read_bytes(), type=kind)
