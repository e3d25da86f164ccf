"""The `request` and `withdraw` commands, which create and cancel eviction requests."""

import sys
from datetime import datetime

import click
import msgspec

from evictd.app.host_discovery import local_node_name
from evictd.core.text.formatting import sanitize_text
from evictd.core.time import add_seconds
from evictd.interfaces.cli.connection import BusOptions, bus_options, run_async, utc_now
from evictd.interfaces.cli.options import namespace_options
from evictd.interfaces.cli.output import output_option, print_notice, print_result
from evictd.interfaces.cli.parameter_types import Choice, Duration
from evictd.interfaces.cli.request_progress import (
    LIVE_OBSERVATION_SECONDS,
    WORK_LOST,
    follow_request,
    warn_without_terminal,
)
from evictd.interfaces.cli.restart import RollingRestart
from evictd.interfaces.operations.eviction_requests import (
    RequestOptions,
    build_handle,
    resolve_target,
)
from evictd.interfaces.operations.restarts import PAUSE_SECONDS, UNCHECKED_PAUSE_SECONDS
from evictd.interfaces.operations.withdrawals import (
    clear_request,
    find_own_request,
    list_finished_requests,
    withdraw_request,
)
from evictd.interfaces.views.health.node_health import rule_out_clock_skew
from evictd.interfaces.views.text.formatting import STRUCTURED, Output, is_terminal
from evictd.rules.host.restore.dependencies import READY_SECONDS
from evictd.system.concurrency import in_thread
from evictd_schemas.values.eviction import RequestType

strict_option = click.option(
    "--strict",
    is_flag=True,
    help=f"Wait, and exit with code {WORK_LOST} if a responder did not finish, "
    "or a workload was killed.",
)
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
@strict_option
@click.option("--restart", is_flag=True, help="Start it again, and wait until it is ready.")
@click.option(
    "--pause",
    type=Duration(),
    help=f"Time between restarted replicas. Default: {PAUSE_SECONDS:g}s, "
    f"or {UNCHECKED_PAUSE_SECONDS:g}s without a health check.",
)
@click.option(
    "--ready-timeout",
    type=Duration(positive=True),
    help=f"Time that a restarted replica gets to become ready. Default: {READY_SECONDS:g}s.",
)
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
    strict: bool,
    restart: bool,
    pause: float | None,
    ready_timeout: float | None,
) -> None:
    """Request the eviction of NAMESPACE/POD, as requester evictd.io/cli.

    With --wait, exits with code 0 if the workload was evicted, 1 if the request was refused or
    expired, or 6 on timeout, which leaves the request pending. A finished request is deleted.
    Without --wait, writes the request's topic to standard output, unless that is a terminal.

    With --restart, POD can be a service. Its replicas restart one at a time, and the command exits
    with code 1 at the first that does not become ready.
    """
    if not restart and (pause, ready_timeout) != (None, None):
        raise click.UsageError("--pause and --ready-timeout need --restart")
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
        restart=restart,
    )
    if restart:
        if not dry_run:
            warn_without_terminal()
        rolling = RollingRestart(
            options=options,
            output=output,
            pause_seconds=pause,
            ready_seconds=ready_timeout or READY_SECONDS,
            is_strict=strict,
        )
        sys.exit(run_async(rolling.run(bus)))
    sys.exit(run_async(submit_request(bus, options, output, wait=wait or strict, strict=strict)))


async def submit_request(
    bus: BusOptions, options: RequestOptions, output: str, *, wait: bool, strict: bool = False
) -> int:
    """Publish an eviction request, print its progress and return the exit code."""
    async with bus.connect(writable=True) as cache:
        observed_node, target = resolve_target(cache, options)
        node = observed_node or bus.node
        if node is None:
            node = await in_thread(lambda: local_node_name(bus.configuration()))
        request = build_handle(node, target, options)
        await rule_out_clock_skew(cache, node, LIVE_OBSERVATION_SECONDS)
        message = options.build_request(target)
        outcome = await follow_request(
            cache, request, message, output, wait=wait, seconds=bus.timeout
        )
    if outcome is None:
        return 0
    return outcome.exit_code or (WORK_LOST if strict and outcome.warnings else 0)


@click.command("withdraw")
@click.argument("name", required=False)
@click.option("--ended", is_flag=True, help="Clear all finished requests made with the CLI.")
@namespace_options("name")
@output_option(Output.TABLE, *STRUCTURED)
@bus_options()
def withdraw_command(bus: BusOptions, name: str | None, *, ended: bool, output: str) -> None:
    """Withdraw the eviction request NAME, and say whether the stop continues.

    NAME is a request or its target workload, with or without the namespace. The eviction is
    canceled unless it has other requesters, or is past its point of no return.

    Exits with code 0 once the request is withdrawn, even if the stop continues or the node has not
    confirmed it; `stopContinues` in -o json is then true or null. The code is 3 if the request has
    another requester or the login is read-only, 4 if NAME matches no request or several, and 5 if
    the broker is unreachable.
    """
    if (name is None) != ended:
        raise click.UsageError("expected either a request NAME or --ended")
    run_async(_clear_finished(bus, output) if name is None else _withdraw(bus, name, output))


async def _withdraw(bus: BusOptions, name: str, output: str) -> None:
    async with bus.connect(bus.connect_seconds, writable=True) as cache:
        request = find_own_request(cache, name)
        result = await withdraw_request(cache, request)
        if cache.is_bridge_down(node := request.parsed_topic.node):
            print_notice(
                f"warning: the bridge of {node} is disconnected; a request that has already "
                "reached the node applies until it reconnects"
            )
    lines = () if is_terminal() else (request.topic,)
    print_result(output, {"removed": [request.topic], **msgspec.to_builtins(result)}, *lines)
    print_notice(sanitize_text(result.message))


async def _clear_finished(bus: BusOptions, output: str) -> None:
    async with bus.connect(bus.connect_seconds, writable=True) as cache:
        finished = list(list_finished_requests(cache))
        for request in finished:
            clear_request(cache, request)
    if not (cleared := [request.topic for request in finished]):
        print_notice("no finished CLI requests")
    print_result(output, {"removed": cleared}, *cleared)
