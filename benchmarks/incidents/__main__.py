"""Run the incident benchmark: `python -m benchmarks.incidents --help`."""

from collections.abc import Sequence
from math import inf

import click

from benchmarks.incidents.report import format_tables
from lab.incidents.generator import CAUSES, Incident, generate
from lab.incidents.host import Host
from lab.incidents.patterns import GIB
from lab.incidents.policies import POLICIES, run_policy
from lab.incidents.scoring import GroundTruth, Score


def describe(incident: Incident) -> str:
    return (
        f"seed {incident.seed} ({incident.cause}, {incident.memory / GIB:g}Gi, "
        f"{incident.swap_kind} swap, {'PSI' if incident.has_psi else 'no PSI'}, "
        f"release {incident.release_seconds:g} s)"
    )


@click.command()
@click.option("--first", default=0, help="The first seed.")
@click.option("--count", default=1000, type=click.IntRange(min=1), help="The number of seeds.")
@click.option("--seed", type=int, help="Run only this seed, and print its timeline.")
@click.option("--policy", "policies", multiple=True, default=POLICIES, type=click.Choice(POLICIES))
@click.option(
    "--cause", "causes", multiple=True, default=list(CAUSES), type=click.Choice(list(CAUSES))
)
@click.option(
    "--interval",
    default=inf,
    type=click.FloatRange(min=10),
    help="The most seconds between samples. By default, slow phases are sampled sparsely.",
)
def main(
    *,
    first: int,
    count: int,
    seed: int | None,
    policies: Sequence[str],
    causes: Sequence[str],
    interval: float,
) -> None:
    """Score eviction policies on seeded incidents, and list the first policy's misses."""
    scores: dict[str, list[Score]] = {policy: [] for policy in policies}
    for incident in map(generate, range(first, first + count) if seed is None else [seed]):
        if incident.cause not in causes:
            continue
        truth = GroundTruth(incident)
        for policy, results in scores.items():
            if seed is not None:
                click.echo(
                    "\n".join([f"{policy}: {describe(incident)}", *map(str, incident.consumers)])
                )
            host = Host(incident)
            outcome = run_policy(policy, host, None if seed is None else click.echo, interval)
            for message in outcome.notifications if seed is not None else ():
                click.echo(f"notification: {message}")
            results.append(truth.score(host, outcome))
        if misses := scores[policies[0]][-1].misses:
            click.echo(f"{describe(incident)}: {', '.join(misses)}")
    click.echo(format_tables(scores))


if __name__ == "__main__":
    main()
