"""The `request` and `withdraw` commands, which create and cancel eviction requests."""

import asyncio
import sys
from datetime import datetime
from functools import partial

import click

from evictd.app.host_discovery import local_node_name
from evictd.cli.connection import BusOptions, bus_options, run_async, utc_now
from evictd.cli.options import namespace_options
from evictd.cli.output import output_option, print_notice, print_result
from evictd.cli.parameter_types import Choice, Duration
from evictd.client import Cache
from evictd.core.protocol.constants import RequestType
from evictd.core.time import add_seconds
from evictd.infra.concurrency import in_thread
from evictd.operations.eviction_requests import (
    RequestHandle,
    RequestOptions,
    RequestWatcher,
    build_handle,
    check_expiration_support,
    clear_if_final,
    describe_delay,
    describe_pending,
    describe_wait,
    format_progress,
    publish_request,
    resolve_target,
    wait_for_first_status,
    wait_for_outcome,
    withdraw_requests,
)
from evictd.views.formatting import STRUCTURED, Output, format_stream_document
from evictd.views.node_health import rule_out_clock_skew
from evictd_schemas import topics

LIVE_OBSERVATION_SECONDS = 2.0

expiration_option = click.option(
    "--expires-in",
    "expiration_time",
    type=Duration(positive=True),
    callback=lambda _context, _option, seconds: seconds and add_seconds(utc_now(), seconds),
    help="Begin no stop after this time. Default: no limit.",
)


@click.command("request")
@click.argument("pod", metavar="NAMESPACE/POD")
@click.option("--uid", help="Evict only the instance with this UID. Default: the running one.")
@click.option(
    "--type",
    "kind",
    type=Choice(RequestType),
    help="How long to wait for responders. Default: Soft, or SoftWithDeadline with --deadline.",
)
@click.option("--deadline", type=Duration(), help="Stop waiting for responders after this time.")
@click.option(
    "--grace", "--grace-period", type=Duration(whole=True), help="Grace period of the stop."
)
@expiration_option
@click.option("--reason", help="Human-readable reason for the eviction.")
@click.option("--dry-run", is_flag=True, help="Simulate the eviction without stopping anything.")
@click.option("--wait", is_flag=True, help="Print progress until the eviction finishes.")
@namespace_options("pod")
@output_option(Output.TABLE, *STRUCTURED)
@bus_options(timeout="for the eviction with --wait. Default: no limit")
def request_command(
    bus: BusOptions,
    *,
    pod: str,
    uid: str | None,
    kind: str | None,
    deadline: float | None,
    grace: int | None,
    expiration_time: datetime | None,
    reason: str | None,
    output: str,
    dry_run: bool,
    wait: bool,
) -> None:
    """Request the eviction of NAMESPACE/POD, as requester evictd.io/cli.

    Prints the request's topic. With --wait, exits with code 0 if the workload was evicted, 1 if the
    request was refused or expired, or 6 on timeout, which leaves the request pending.
    """
    if kind is None:
        kind = RequestType.SOFT if deadline is None else RequestType.SOFT_WITH_DEADLINE
    if (kind == RequestType.SOFT_WITH_DEADLINE) != (deadline is not None):
        raise click.UsageError("--deadline and --type SoftWithDeadline must be used together")
    options = RequestOptions(
        pod=pod,
        uid=uid,
        kind=kind,
        deadline=deadline,
        grace=grace,
        reason=reason,
        dry_run=dry_run,
        expiration_time=expiration_time,
    )
    sys.exit(run_async(submit_request(bus, options, output, wait=wait)))


async def submit_request(
    bus: BusOptions, options: RequestOptions, output: str, *, wait: bool
) -> int:
    """Publish an eviction request, print its progress and return the exit code."""
    async with bus.connect(writable=True) as cache:
        observed_node, target = resolve_target(cache, options)
        node = observed_node or bus.node
        if node is None:
            node = await in_thread(lambda: local_node_name(bus.configuration()))
        check_expiration_support(cache, node, options)
        request = build_handle(node, target, options)
        await rule_out_clock_skew(cache, node, LIVE_OBSERVATION_SECONDS)
        watcher = RequestWatcher(cache, request)
        try:
            await publish_request(cache, request, watcher, options.build_request(target))
            if output not in STRUCTURED:
                click.echo(request.topic)
            if delay := describe_delay(cache, request, utc_now()):
                hint = "" if options.expiration_time else "; --expires-in sets a limit"
                print_notice(f"warning: {delay}{hint}")
            outcome = await (
                wait_for_outcome(
                    cache,
                    request,
                    watcher,
                    bus.timeout,
                    partial(print_progress, cache, request, output),
                )
                if wait
                else wait_for_first_status(watcher)
            )
            if outcome is None:
                print_outcome(cache, request, _format_current_progress(cache, request), output)
                return 0
            print_outcome(cache, request, outcome.text, output)
            clear_if_final(cache, request, outcome)
        except asyncio.CancelledError:
            print_notice(describe_pending(request))
            raise
        finally:
            await watcher.close()
        return outcome.exit_code


def print_progress(cache: Cache, request: RequestHandle, output: str) -> None:
    """Print a request's progress as JSON or YAML to stdout, or as text to stderr."""
    if output in STRUCTURED:
        click.echo(_format_state(cache, request, output))
    else:
        print_notice(_format_current_progress(cache, request))


def print_outcome(cache: Cache, request: RequestHandle, text: str, output: str) -> None:
    """Print an eviction request's result message to stderr.

    With JSON or YAML output, first print the request's status and its Eviction to stdout.
    """
    if output in STRUCTURED:
        click.echo(_format_state(cache, request, output))
    print_notice(text)


def _format_current_progress(cache: Cache, request: RequestHandle) -> str:
    status, now = request.status(cache), utc_now()
    text = format_progress(status, request.eviction(cache), now)
    if status is None and not describe_delay(cache, request, now):
        return f"{text}; if the node has just disconnected, {describe_wait(request)}"
    return text


def _format_state(cache: Cache, request: RequestHandle, output: str) -> str:
    state = {"status": request.status(cache), "eviction": request.eviction(cache)}
    return format_stream_document({**state, "topic": request.topic}, output)


@click.command("withdraw")
@click.argument("name", required=False)
@click.option("--ended", is_flag=True, help="Clear all finished requests made with the CLI.")
@namespace_options("name")
@output_option(Output.TABLE, *STRUCTURED)
@bus_options()
def withdraw_command(bus: BusOptions, name: str | None, *, ended: bool, output: str) -> None:
    """Withdraw the eviction request NAME and print its topic.

    NAME is a request or its target workload, with or without the namespace. The eviction is
    canceled unless it has other requesters.
    """
    if (name is None) != ended:
        raise click.UsageError("expected either a request NAME or --ended")
    cleared = run_async(withdraw(bus, name))
    print_result(output, {"removed": cleared}, *cleared)


async def withdraw(bus: BusOptions, name: str | None) -> list[str]:
    """Connect, withdraw the selected requests and return their topics."""
    async with bus.connect(bus.connect_seconds, writable=True) as cache:
        cleared = withdraw_requests(cache, name)
        nodes = {parsed.node for parsed in map(topics.parse, cleared) if parsed is not None}
        for node in sorted(filter(cache.is_bridge_down, nodes)):
            print_notice(
                f"warning: the bridge of {node} is disconnected; a request that has already "
                "reached the node applies until it reconnects"
            )
    if not cleared:
        print_notice("no finished CLI requests")
    return cleared
