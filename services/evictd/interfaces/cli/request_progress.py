"""Publish one eviction request, and print its progress and result."""

import asyncio
import os
from functools import partial
from pathlib import Path

import click

from evictd.client import Cache
from evictd.core.text.formatting import sanitize_text
from evictd.interfaces.cli.connection import utc_now
from evictd.interfaces.cli.output import print_notice
from evictd.interfaces.operations.eviction_requests import (
    RequestHandle,
    RequestOutcome,
    RequestWatcher,
    clear_if_final,
    describe_delay,
    describe_pending,
    describe_wait,
    format_progress,
    publish_request,
    wait_for_first_status,
    wait_for_outcome,
)
from evictd.interfaces.views.text.formatting import STRUCTURED, format_stream_document, is_terminal
from evictd_schemas import EvictionRequest

LIVE_OBSERVATION_SECONDS = 2.0
"""How long to wait for a new observation from a node that looks silent only by its clock."""
WORK_LOST = 7
"""The exit code with `--strict` if a responder did not finish or the workload was killed."""
CONTAINER_MARKERS = ("/.dockerenv", "/run/.containerenv")


def warn_without_terminal() -> None:
    """Warn where Ctrl-C would end only `docker exec`, and leave the command running unseen."""
    if not os.isatty(0) and any(Path(marker).exists() for marker in CONTAINER_MARKERS):
        print_notice("note: without a terminal, Ctrl-C may not cancel this; use `docker exec -it`")


async def follow_request(
    cache: Cache,
    request: RequestHandle,
    message: EvictionRequest,
    output: str,
    *,
    wait: bool = True,
    seconds: float | None = None,
) -> RequestOutcome | None:
    """Return the request's outcome, or None if it is pending and `wait` is false."""
    watcher = RequestWatcher(cache, request)
    try:
        await publish_request(cache, request, watcher, message)
        if output not in STRUCTURED:
            print_notice(_describe_request(request, message))
            if not (wait or is_terminal()):
                click.echo(request.topic)
        if delay := describe_delay(cache, request, utc_now()):
            hint = "" if request.expiration_time else "; --expires-in sets a limit"
            print_notice(f"warning: {delay}{hint}")
        outcome = await (
            wait_for_outcome(
                cache,
                request,
                watcher,
                seconds,
                partial(print_progress, cache, request, output),
            )
            if wait
            else wait_for_first_status(watcher)
        )
        if outcome is None:
            print_outcome(cache, request, _format_current_progress(cache, request), output)
            return None
        print_outcome(cache, request, outcome.text, output)
        clear_if_final(cache, request, outcome)
    except asyncio.CancelledError:
        print_notice(describe_pending(request))
        if message.spec.restart:
            print_notice("once its stop has begun, the node starts the workload again in any case")
        raise
    finally:
        await watcher.close()
    return outcome


def _describe_request(request: RequestHandle, message: EvictionRequest) -> str:
    kind = "restart" if message.spec.restart else "eviction"
    subject = f"a dry run of the {kind}" if request.dry_run else f"the {kind}"
    return sanitize_text(
        f"requested {subject} of {request.namespace}/{request.pod} on {request.node}"
    )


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
