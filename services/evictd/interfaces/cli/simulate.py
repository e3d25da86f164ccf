"""The `demo`, `simulate`, `record` and `replay` commands. None affects a real workload."""

import asyncio
import logging
import os
import sys
import tempfile
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from importlib.metadata import version
from pathlib import Path
from typing import BinaryIO

import anyio
import click

from evictd.app.credentials import operator_address, worker_address
from evictd.bus import Router
from evictd.bus.address import Address
from evictd.bus.mqtt import MqttLink
from evictd.config import is_owned
from evictd.core.errors import HostError, InputError
from evictd.interfaces.cli.config_loading import load_active_config, load_config, print_warnings
from evictd.interfaces.cli.options import active_config_option, process_options
from evictd.interfaces.cli.output import output_option, print_result
from evictd.interfaces.cli.parameter_types import Duration
from evictd.interfaces.simulation import demo, report
from evictd.interfaces.simulation.loader import load_scenario
from evictd.interfaces.simulation.node import run_simulated_node
from evictd.interfaces.simulation.recording import Recorder, encode_header, read_recording
from evictd.interfaces.simulation.replay import Difference, replay
from evictd.interfaces.simulation.runner import run_scenario
from evictd.interfaces.views.text.formatting import STRUCTURED, Output, format_document
from evictd.system import logs
from evictd.system.clock import SystemClock
from evictd.system.concurrency import in_thread, wait_for_stop_signal
from evictd_schemas.configuration import Configuration

CONNECT_SECONDS = 10.0
"""Time allowed to connect and receive retained messages, which normally takes under 1 s."""
FLUSH_INTERVAL_SECONDS = 0.5
"""Interval between writes to the recording, and so the most that a crash can lose."""
FILE_BYTES_MAX = 1 << 30
"""Recording stops at this size so that it does not fill the monitored disk."""
DIFFERENCE_LENGTH_MAX = 300
"""Longer replay differences are truncated in text output."""


@click.command("demo")
@click.option("--bus", is_flag=True, help="Run as node demo-1 on a broker until SIGTERM.")
@process_options
def demo_command(*, bus: bool, file: Path | None, broker: str | None, node: str | None) -> None:
    """Simulate a host that runs low on memory. No real workload is affected.

    With --bus the simulated node connects to the broker, and a running evictd makes the decisions.
    """
    if not bus:
        demo.run(click.echo)
        return
    configuration = load_config(file, broker=broker).configuration
    host = demo.build_machine(drains=False)
    host.node = node or demo.NODE
    owned = is_owned(configuration.broker)
    address = operator_address(configuration) if owned else worker_address(configuration, "demo")
    with tempfile.TemporaryDirectory() as directory:  # The simulated node keeps no state.
        asyncio.run(run_simulated_node(host, demo.rules_for(host.node), address, Path(directory)))


@click.command("record")
@click.argument("destination", metavar="FILE", type=click.Path(dir_okay=False, path_type=Path))
@active_config_option
@click.option("--broker", help="Broker URL. Default: the configured broker.")
@click.option("--node", default="+", help="Only this node. Default: every node.")
@click.option(
    "--seconds",
    "--duration",
    type=Duration(unlimited=True),
    help="Stop after this long. Default: at Ctrl-C.",
)
@click.option("--force", is_flag=True, help="Overwrite FILE.")
def record_command(
    destination: Path,
    file: Path | None,
    broker: str | None,
    node: str,
    seconds: float | None,
    *,
    force: bool,
) -> None:
    """Record all bus messages to FILE until Ctrl-C, for `evictd replay`.

    The recording includes the configuration, without credentials. If the workers run on another
    host, pass their configuration with --config.
    """
    configuration = load_active_config(file, broker)
    logs.configure(worker="record", node=node, level=logging.CRITICAL)
    address = operator_address(configuration)
    with create_recording_file(destination, force=force) as stream:
        count = asyncio.run(record(stream, configuration, address, node, seconds))
    click.echo(f"{destination}: {count} messages", err=True)


def create_recording_file(file: Path, *, force: bool) -> BinaryIO:
    """Open a file for writing. Raises `InputError` if it exists, unless `force` is set."""
    try:
        return open(file, "wb" if force else "xb", opener=_open_private)
    except FileExistsError:
        raise InputError(f"{file} already exists; use --force to overwrite it") from None
    except OSError as error:
        raise HostError(f"{file}: cannot be written: {error.strerror}") from error


def _open_private(path: str, flags: int) -> int:
    """Restrict the file to its owner: recorded names and messages may be confidential."""
    descriptor = os.open(path, flags, 0o600)
    if Path(path).is_file():
        with suppress(PermissionError):  # another user's file, or a file system without modes
            os.fchmod(descriptor, 0o600)
    return descriptor


async def record(
    stream: BinaryIO,
    configuration: Configuration,
    address: Address,
    node: str,
    seconds: float | None,
) -> int:
    """Record until `seconds` have passed or a stop signal arrives; return the message count.

    Raises `PeerError` if the broker is unreachable.
    """
    router = Router()
    link = MqttLink(router, address)
    recorder = Recorder(SystemClock(), node)
    router.attach(recorder)
    header = encode_header(configuration, version("evictd"), datetime.now(UTC))
    await in_thread(lambda: stream.write(header))
    async with link.running(CONNECT_SECONDS):
        count = await _write_batches(stream, recorder, seconds)
    if recorder.dropped:
        click.echo(f"warning: dropped {recorder.dropped} messages that arrived too fast", err=True)
    return count


async def _write_batches(stream: BinaryIO, recorder: Recorder, seconds: float | None) -> int:
    """Write recorded messages in a thread, so that a slow disk does not block receiving."""
    stopping = anyio.Event()
    count = 0
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(_await_end, stopping, seconds)
        while not stopping.is_set():
            with anyio.move_on_after(FLUSH_INTERVAL_SECONDS):
                await stopping.wait()
            count += len(recorder.waiting)
            text = recorder.take()
            await in_thread(partial(_append, stream, text))
            if stream.tell() > FILE_BYTES_MAX:
                click.echo(f"recording stopped at the limit of {FILE_BYTES_MAX} bytes", err=True)
                break
        tasks.cancel_scope.cancel()
    return count


def _append(stream: BinaryIO, text: bytes) -> None:
    stream.write(text)
    stream.flush()


async def _await_end(stopping: anyio.Event, seconds: float | None) -> None:
    with anyio.move_on_after(seconds if seconds is not None else float("inf")):
        await wait_for_stop_signal()
    stopping.set()


@click.command("replay")
@click.argument("file", type=click.Path(dir_okay=False, path_type=Path))
@click.option(
    "--config",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Replay with this configuration. Default: the recorded one.",
)
@output_option(Output.TABLE, *STRUCTURED)
def replay_command(file: Path, config: Path | None, output: str) -> None:
    """Replay the recording in FILE and print each decision that differs from the recorded one.

    Exits with code 1 if any differs. Use --config to test another configuration.
    """
    configuration = None if config is None else load_config(config).configuration
    report = replay(read_recording(file), configuration)
    print_result(
        output,
        {
            "compared": report.compared,
            "differences": report.differences,
            "otherRules": report.other_rules,
        },
        *(
            line
            for difference in report.differences
            for line in format_difference(file, difference)
        ),
    )
    for topic, count in report.compared.items():
        click.echo(f"{topic}: {count} replayed", err=True)
    if report.other_rules is not None:
        click.echo(
            f"the recording was made with different decision logic ({report.other_rules}); "
            "decisions may differ",
            err=True,
        )
    if not report.compared:
        click.echo("the recording contains no decisions", err=True)
    if report.differences:
        click.echo(f"differences: {len(report.differences)}", err=True)
        sys.exit(1)
    click.echo("no differences", err=True)


def format_difference(file: Path, difference: Difference) -> list[str]:
    """Return one line per differing field, prefixed with its location in the recording."""
    location = f"{file}:{difference.line}: {difference.topic} {difference.sequence}"
    return [f"{location}: {_truncate(text)}" for text in difference.what]


def _truncate(text: str) -> str:
    return text if len(text) <= DIFFERENCE_LENGTH_MAX else f"{text[:DIFFERENCE_LENGTH_MAX]}…"


@click.command("simulate")
@click.argument("file", type=click.Path(dir_okay=False, path_type=Path))
@output_option(Output.TABLE, Output.WIDE, *STRUCTURED)
def simulate_command(file: Path, output: str) -> None:
    """Run the scenario in FILE on a virtual clock and print each decision.

    A scenario contains a configuration, pods, and steps with statistics, raw /proc files or a
    kubelet Summary. If it is invalid, lists each error with its location and exits with code 3.
    """
    scenario = load_scenario(file)
    print_warnings(scenario.warnings)
    results = run_scenario(scenario)
    if output in STRUCTURED:
        click.echo(format_document(report.build_document(scenario, results), output))
    else:
        click.echo(report.format_table(scenario, results, wide=output == "wide"))
