"""The options of the Docker benchmarks, and the runs that they select."""

import argparse
from collections.abc import Collection
from pathlib import Path

from benchmarks.outcomes.runs import build_parser


def build_docker_parser(
    description: str | None, scenarios: Collection[str], policies: Collection[str]
) -> argparse.ArgumentParser:
    parser = build_parser(description, scenarios, policies)
    add = parser.add_argument
    add("--peer-rounds", type=int, metavar="N", help="fewer rounds for the policies without evictd")
    add("--images", type=Path, metavar="FILE", help="keep the images here for later runs")
    return parser


def list_runs(
    options: argparse.Namespace, evictd_policies: Collection[str]
) -> list[tuple[str, str, int]]:
    """Return each run's scenario, policy and round. Policies alternate, to see a similar load."""
    return [
        (scenario, policy, number)
        for number in range(options.rounds)
        for scenario in options.scenarios
        for policy in options.policies
        if policy in evictd_policies or number < (options.peer_rounds or options.rounds)
    ]
