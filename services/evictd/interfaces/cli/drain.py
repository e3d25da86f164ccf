"""`evictd drain`: evict every eligible workload of a node.

This module parses the options and prints. `operations.drain_plan` makes one *step* for each
workload, and `operations.drain` carries the steps out. A *loss* is what the eviction of a
Kubernetes pod would destroy, and must be accepted with a flag.
"""

import asyncio
import math
import shlex
import signal
import sys
from collections import Counter
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from functools import partial

import anyio
import click

from evictd.app.host_discovery import node_name_for_checks
from evictd.client import Cache
from evictd.config import rules_of
from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.errors import EvictdError, HostError, NotFoundError
from evictd.core.protocol.annotations import RequestAnnotations
from evictd.core.protocol.constants import CENTRAL_NODE
from evictd.core.protocol.drains import format_restore_command
from evictd.core.text.formatting import format_names, sanitize_text
from evictd.core.text.redaction import redact
from evictd.core.workloads.pods import KUBERNETES_RUNTIME, pod_reference
from evictd.interfaces.cli.config_loading import load_active_config
from evictd.interfaces.cli.connection import BusOptions, bus_options, run_async, utc_now
from evictd.interfaces.cli.output import output_option, print_notice, print_result
from evictd.interfaces.cli.parameter_types import Duration
from evictd.interfaces.cli.request import expiration_option, strict_option
from evictd.interfaces.cli.request_progress import WORK_LOST, warn_without_terminal
from evictd.interfaces.operations.drain import Drain, explain_undrainable
from evictd.interfaces.operations.drain_plan import (
    LOSS_DESCRIPTIONS,
    DrainRisk,
    DrainState,
    DrainStep,
    block_unaccepted_losses,
    list_losses,
    plan_drain,
    predict_budget_refusals,
)
from evictd.interfaces.operations.eviction_requests import RequestOptions
from evictd.interfaces.operations.reply_watcher import TimedOutError
from evictd.interfaces.views.health.node_health import rule_out_clock_skew
from evictd.interfaces.views.predictions.eviction_plan import list_node_workloads
from evictd.interfaces.views.predictions.node_snapshot import with_published_candidates
from evictd.interfaces.views.resources.holds import list_holds
from evictd.interfaces.views.text.formatting import EMPTY_CELL, STRUCTURED, Output, format_table
from evictd_schemas import topics
from evictd_schemas.values.decision import Candidates
from evictd_schemas.values.eviction import RequestType
from evictd_schemas.values.observation import RestorePolicy


class _DrainCommand(click.Command):
    """Requires `--node`, since a default could drain the wrong host.

    The error shows the complete command to run, with the local node's name filled in.
    """

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        typed = list(args)
        rest = super().parse_args(ctx, args)
        if ctx.params["node"] is None and not ctx.resilient_parsing:
            node = CENTRAL_NODE
            with suppress(EvictdError):
                node = node_name_for_checks(
                    load_active_config(ctx.params["file"], ctx.params["broker"])
                )
            words = ("evictd", "drain", "--node", "NAME" if node == CENTRAL_NODE else node, *typed)
            command = shlex.join(map(redact, words))
            raise click.UsageError(
                f"--node is required; run `{command}`. `evictd get nodes` lists the nodes", ctx
            )
        return rest


@click.command("drain", cls=_DrainCommand)
@click.option("--dry-run", is_flag=True, help="Print the plan without requesting anything.")
@click.option(
    "--include-unlabelled", is_flag=True, help="Also evict workloads that have not opted in."
)
@click.option("--force", is_flag=True, help="Also evict Kubernetes pods that have no controller.")
@click.option(
    "--delete-emptydir-data", is_flag=True, help="Also evict Kubernetes pods that use an emptyDir."
)
@click.option(
    "--ignore-daemonsets",
    is_flag=True,
    expose_value=False,
    help="Accepted as in kubectl. DaemonSet pods are skipped without it too.",
)
@click.option("--deadline", type=Duration(), help="Time that each workload's responders get.")
@click.option(
    "--grace", "--grace-period", type=Duration(whole=True), help="Grace period of each stop."
)
@expiration_option
@strict_option
@click.option("--reason", default="node drain", help="Human-readable reason for the evictions.")
@output_option(Output.TABLE, *STRUCTURED)
@bus_options(
    node="none; it is required", timeout="for the drain, retrying refusals. Default: no limit"
)
def drain_command(
    bus: BusOptions,
    *,
    dry_run: bool,
    include_unlabelled: bool,
    force: bool,
    delete_emptydir_data: bool,
    deadline: float | None,
    grace: int | None,
    expiration_time: datetime | None,
    reason: str,
    strict: bool,
    output: str,
) -> None:
    """Evict every eligible workload of a node, dependents before their dependencies.

    The workloads stay stopped until `evictd restore --all`. Exits with code 1 if a disruption
    budget or hold keeps one running. A timeout (code 6) or Ctrl-C withdraws unfinished requests.

    Kubernetes pods are deleted and cannot be restored. As with `kubectl drain`, nothing is evicted
    if a pod needs --force or --delete-emptydir-data and that flag is missing.
    """
    assert bus.node is not None  # noqa: S101 - checked by `_DrainCommand`
    if not dry_run:
        warn_without_terminal()
    configuration = load_active_config(bus.file, bus.broker)
    rules = rules_of(configuration, bus.node)
    if dry_run and bus.node != node_name_for_checks(configuration):
        print_notice(f"note: budgets that are configured only on {bus.node} are not previewed")
    options = RequestOptions(
        pod="",
        uid=None,
        kind=RequestType.SOFT if deadline is None else RequestType.SOFT_WITH_DEADLINE,
        deadline=deadline,
        grace=grace,
        reason=reason,
        dry_run=dry_run,
        expiration_time=expiration_time,
    )
    flags = {DrainRisk.POD: force, DrainRisk.EMPTY_DIR: delete_emptydir_data}
    accepted = [loss for loss, is_set in flags.items() if is_set]
    drain = _drain(
        bus, rules, options, output, accepted, include_unlabelled=include_unlabelled, strict=strict
    )
    sys.exit(run_async(drain))


async def _drain(
    bus: BusOptions,
    rules: Rules,
    options: RequestOptions,
    output: str,
    accepted: Collection[DrainRisk],
    *,
    include_unlabelled: bool,
    strict: bool,
) -> int:
    node = rules.node
    async with bus.connect(writable=not options.dry_run) as cache:
        if (observation := cache.get(topics.OBSERVATION, node)) is None:
            raise NotFoundError(f"node {node!r} was not found; `evictd get nodes` lists the nodes")
        await rule_out_clock_skew(cache, node, math.inf if bus.timeout is None else bus.timeout)
        rules = with_published_candidates(cache, rules)
        if include_unlabelled:
            rules = structs.replace(rules, candidates=Candidates.ALL)
        workloads = list_node_workloads(cache, node)
        commands = [hold.message for hold in list_holds(cache, node, utc_now())]
        steps = plan_drain(rules, workloads, commands, utc_now())
        refusal = block_unaccepted_losses(steps, accepted)
        problem = explain_undrainable(cache, node) or workloads.problem
        if _has_kubernetes_pods(steps):
            print_notice(f"note: new pods can be scheduled here until `kubectl cordon {node}`")
        if options.dry_run:
            for reason in filter(None, (problem, refusal)):
                print_notice(f"warning: {node} cannot be drained now: {reason}")
            _warn_about_losses(steps)
            predict_budget_refusals(steps, rules.budgets, workloads)
            _print_steps(node, steps, output, dry_run=True)
            _print_hints(cache, rules, steps)
            return 0
        if problem:
            raise HostError(f"cannot drain {node}: {problem}")
        planned = [step for step in steps if step.state is DrainState.PLANNED]
        if refusal:
            for step in planned:
                step.state, step.message = DrainState.CANCELED, "not requested"
            _print_steps(node, steps, output, dry_run=False)
            raise HostError(f"cannot drain {node}, so nothing was evicted: {refusal}")
        _warn_about_losses(steps)
        annotations = RequestAnnotations(drain_boot_id=observation.boot_id or "")
        drain = Drain(
            cache=cache,
            node=node,
            steps=steps,
            options=replace(options, annotations=annotations),
            retries_refusals=bus.timeout is not None,
            on_progress=partial(_print_progress, planned),
        )
        print_notice(f"draining {node}: evicting {len(planned)} of {len(steps)} workloads")
        try:
            await _run(drain, bus.timeout)
        finally:
            _print_steps(node, steps, output, dry_run=False)
            _print_hints(cache, rules, steps)
    if not _is_drained(steps):
        return 1
    return WORK_LOST if strict and any(step.warnings for step in steps) else 0


async def _run(drain: Drain, seconds: float | None) -> None:
    """Run a drain, treating SIGTERM like Ctrl-C so that its requests are withdrawn."""
    asyncio.get_running_loop().add_signal_handler(
        signal.SIGTERM, signal.raise_signal, signal.SIGINT
    )
    with anyio.move_on_after(seconds):
        if problem := await drain.run():
            raise HostError(f"stopped draining {drain.node}: {problem}")
        return
    raise TimedOutError(f"timed out after {seconds:g} s")


def _warn_about_losses(steps: Sequence[DrainStep]) -> None:
    for step in steps:
        if step.state is DrainState.PLANNED and (losses := list_losses(step.pod)):
            reasons = "; ".join(LOSS_DESCRIPTIONS[loss] for loss in losses)
            print_notice(f"warning: {step.name}: {reasons}")


def _has_kubernetes_pods(steps: Sequence[DrainStep]) -> bool:
    return any(step.pod.runtime == KUBERNETES_RUNTIME for step in steps)


def _is_drained(steps: Sequence[DrainStep]) -> bool:
    return all(step.state in (DrainState.EVICTED, DrainState.SKIPPED) for step in steps)


def _print_progress(planned: Sequence[DrainStep], step: DrainStep) -> None:
    evicted = sum(other.state is DrainState.EVICTED for other in planned)
    print_notice(sanitize_text(f"[{evicted}/{len(planned)}] {step.name}: {step.message}"))


def _print_steps(node: str, steps: Sequence[DrainStep], output: str, *, dry_run: bool) -> None:
    items, rows = [], []
    for step in steps:
        after = [dependent.name for dependent in step.after]
        pod = pod_reference(step.pod)
        items.append(
            {
                "pod": pod,
                "state": step.state,
                "after": after,
                "message": step.message,
                "warnings": step.warnings,
            }
        )
        message = step.message or (f"after {', '.join(after)}" if after else EMPTY_CELL)
        rows.append((step.name, step.state, message))
    document = {"node": node, "dryRun": dry_run, "drained": _is_drained(steps), "workloads": items}
    print_result(output, document, *format_table(("WORKLOAD", "STATE", "MESSAGE"), rows))
    counts = Counter(step.state for step in steps)
    summary = ", ".join(f"{counts[state]} {state.lower()}" for state in DrainState if counts[state])
    print_notice(f"{node}: {summary or 'no running workloads'}{' (dry run)' if dry_run else ''}")


def _print_hints(cache: Cache, rules: Rules, steps: Sequence[DrainStep]) -> None:
    states = {step.state for step in steps}
    if warned := [step.name for step in steps if step.warnings]:
        print_notice(f"warning: work may have been lost in {format_names(warned)}")
    if DrainState.CANCELED in states:
        print_notice("unfinished requests are withdrawn; a stop that has begun still completes")
    has_unlabelled = any(not step.pod.labelled and not step.pod.protected for step in steps)
    if has_unlabelled and rules.candidates is not Candidates.ALL:
        print_notice("--include-unlabelled also evicts the workloads that have not opted in")
    for entry in cache.objects(topics.STOPPED, rules.node):
        if entry.message.restore == RestorePolicy.AUTO:
            print_notice(
                f"{entry.parsed_topic.namespaced_name} was stopped for resource pressure and will "
                "be restored automatically; `evictd hold` prevents that"
            )
    if DrainState.EVICTED in states and not _has_kubernetes_pods(steps):
        print_notice(f"to start the workloads again: {format_restore_command(rules.node)}")
