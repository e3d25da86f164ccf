"""Count the misses that no policy can avoid: `python -m benchmarks.incidents.bounds --help`.

Each bounded exempt leak has an equally likely twin that never stops growing. The two are identical
until the host is exhausted, so a policy makes the same first stop in both, or none in either.
"""

from copy import deepcopy
from dataclasses import replace
from math import inf

import click

from benchmarks.incidents.generator import Incident, generate
from benchmarks.incidents.scoring import USEFUL_DELAY_SECONDS, GroundTruth


def is_undecidable(leak: Incident) -> bool:
    """Whether any first stop for this bounded leak would be needless in its unbounded twin."""
    twin = deepcopy(leak)
    for consumer in twin.consumers:
        if consumer.growth:
            consumer.growth = replace(consumer.growth, limit=inf, end=inf)
    truth = GroundTruth(twin)
    latest = max(truth.exhaustion_time([candidate.name]) for candidate in twin.candidates)
    return latest - truth.exhaustion_time(()) < USEFUL_DELAY_SECONDS


@click.command()
@click.option("--first", default=0, help="The first seed.")
@click.option("--count", default=1000, type=click.IntRange(min=1), help="The number of seeds.")
def main(*, first: int, count: int) -> None:
    """Classify the relievable exempt leaks from the ground truth alone, without a policy."""
    relievable = undecidable = several = either = 0
    for incident in map(generate, range(first, first + count)):
        truth, names = GroundTruth(incident), [item.name for item in incident.candidates]
        if incident.cause != "exempt-leak" or not truth.survives(names):
            continue
        has_needless_twin = is_undecidable(incident)
        needs_several = not any(truth.survives([name]) for name in names)
        relievable += 1
        undecidable += has_needless_twin
        several += needs_several
        either += has_needless_twin or needs_several
    click.echo(f"Relievable exempt leaks in {count} incidents: {relievable}")
    click.echo(f"Any first stop is needless if the growth continues: {undecidable}")
    click.echo(f"One stop is not enough: {several}")
    click.echo(f"Either: {either}")


if __name__ == "__main__":
    main()
