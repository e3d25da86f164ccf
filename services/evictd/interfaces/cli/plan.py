"""`evictd plan POD`: preview a workload's responder chain and deadlines."""

from collections.abc import Sequence

import click

from evictd.config.validation.budgets import compile_budgets
from evictd.core.compiled_config import Budget
from evictd.interfaces.cli.config_loading import load_active_config
from evictd.interfaces.cli.connection import BusOptions, bus_options, run_async
from evictd.interfaces.cli.options import namespace_options
from evictd.interfaces.cli.output import output_option
from evictd.interfaces.operations.name_lookup import find_running_pod
from evictd.interfaces.views.predictions.eviction_plan import (
    EvictionPlan,
    build_plan,
    build_plan_document,
    format_plan,
)
from evictd.interfaces.views.text.formatting import Output, format_document


@click.command("plan")
@click.argument("pod")
@namespace_options("pod")
@output_option(Output.TABLE, Output.JSON, Output.YAML)
@bus_options()
def plan_command(bus: BusOptions, pod: str, output: str) -> None:
    """Show the responders that a soft eviction of POD would run, and how long they may take.

    Also shows whether each disruption budget that covers POD allows the eviction now. Nothing is
    evicted.
    """
    budgets = compile_budgets(load_active_config(bus.file, bus.broker))
    plan = run_async(fetch_plan(bus, pod, budgets))
    if output == Output.TABLE:
        click.echo("\n".join(format_plan(plan)))
    else:
        click.echo(format_document(build_plan_document(plan), output))


async def fetch_plan(bus: BusOptions, name: str, budgets: Sequence[Budget]) -> EvictionPlan:
    """Read the bus and preview the eviction of workload `name`. Raises `NotFoundError`."""
    async with bus.connect(bus.connect_seconds) as cache:
        node, pod = find_running_pod(cache, name)
        return build_plan(cache, node, pod, budgets)
