"""Tests for the command responder, with real processes and real time."""

import os
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import anyio
from tests.waiting import until

from evictd.responder import Responder
from evictd.testing import ResponderHarness, responder_harness
from evictd.workers.responder.hooks.command_hook import Command, CommandSlots
from evictd_schemas import Reason
from evictd_schemas.configuration import Configuration

NAME = "acme.io/script"


def script(text: str, *, seconds: float = 30.0, **settings: Any) -> Responder:
    """Build a responder that runs a shell script."""
    return command_responder(("sh", "-c", text), seconds=seconds, **settings)


def command_responder(
    command: Sequence[str], *, seconds: float = 30.0, **settings: Any
) -> Responder:
    return Responder(
        name=NAME, respond=Command(command, timeout_seconds=seconds).respond, **settings
    )


async def final_message(harness: ResponderHarness, name: str = "web") -> str:
    """Wait for the responder to finish and return its last message."""
    await harness.until(lambda: harness.state(name) in ("Completed", "Interrupted"), 20)
    return harness.reports(name)[-1].message


async def test_last_output_line_is_final_message() -> None:
    async with responder_harness(script("echo one; echo two >&2; echo; printf three")) as harness:
        await harness.evict("web")
        assert await final_message(harness) == "three"


async def test_silent_command_reports_done() -> None:
    async with responder_harness(script("true")) as harness:
        await harness.evict("web")
        assert await final_message(harness) == "done"


async def test_environment_has_eviction_details_and_no_evictd_settings(
    tmp_path: Path, monkeypatch: Any
) -> None:
    for key in Configuration.__struct_encode_fields__:
        monkeypatch.setenv(f"EVICTD_{key.upper()}", "secret")
        monkeypatch.setenv(f"EVICTD_{key.upper()}_FILE", "/etc/secret")
    env_file = tmp_path / "env"
    async with responder_harness(script(f'env -0 >"{env_file}"')) as harness:
        pod = await harness.add("web")
        await harness.evict("web", reason=Reason(signal="memory.available", message="low; rm -rf"))
        await final_message(harness)
    text = (await anyio.Path(env_file).read_text()).rstrip("\0")
    lines = dict(line.split("=", 1) for line in text.split("\0"))
    variables = {name: value for name, value in lines.items() if name.startswith("EVICTION_")}
    assert variables == {
        "EVICTION_NODE": "stage-1",
        "EVICTION_NAMESPACE": "shop",
        "EVICTION_POD": "web",
        "EVICTION_UID": pod.uid,
        "EVICTION_CONTAINER_ID": "",
        "EVICTION_CONTAINER_NAME": "",
        "EVICTION_NAME": "pod-1-web",
        "EVICTION_TYPE": "Soft",
        "EVICTION_SIGNAL": "memory.available",
        "EVICTION_REASON": "low; rm -rf",
        "EVICTION_REQUESTERS": "stage.evictd.io/mover",
        "EVICTION_DEADLINE": "",
        "EVICTION_DRY_RUN": "",
        "EVICTION_RESUMED": "",
    }
    assert lines["PATH"] == os.environ["PATH"]
    assert not [name for name in lines if name.startswith("EVICTD_")]


async def test_nonzero_exit_is_reported_as_failure() -> None:
    async with responder_harness(script("echo disk full; exit 3")) as harness:
        await harness.evict("web")
        assert await final_message(harness) == "HostError: sh exited with 3: disk full"


async def test_missing_command_is_reported_as_failure() -> None:
    async with responder_harness(command_responder(("/no/such/command",))) as harness:
        await harness.evict("web")
        message = await final_message(harness)
        assert message.startswith("HostError: cannot run /no/such/command: No such")


async def test_timeout_kills_process_group(tmp_path: Path) -> None:
    child = tmp_path / "child"
    text = f'sh -c "echo \\$\\$ >{child}; exec sleep 1000" & echo waiting; wait'
    async with responder_harness(script(text, seconds=2)) as harness:
        await harness.evict("web")
        assert await final_message(harness) == "TimeoutError: timed out after 2 s: waiting"
        await until(lambda: anyio.to_thread.run_sync(has_exited, child))


async def test_canceled_command_gets_sigterm_then_sigkill(tmp_path: Path) -> None:
    pid_file, signal_log = tmp_path / "pid", tmp_path / "signals"
    text = f'trap "echo term >>{signal_log}" TERM; echo $$ >{pid_file}; while :; do sleep 0.1; done'
    async with responder_harness(script(text)) as harness:
        await harness.evict("web")
        await until(lambda: anyio.to_thread.run_sync(pid_file.exists))
        await harness.withdraw("web")
        await until(lambda: anyio.to_thread.run_sync(has_exited, pid_file))
        assert await anyio.Path(signal_log).read_text() == "term\n"
        assert harness.state("web") == "Canceled"


async def test_background_child_holding_pipe_does_not_block_completion(
    tmp_path: Path,
) -> None:
    child = tmp_path / "child"
    text = f'sleep 1000 & echo $! >{child}; echo "left it behind"'
    async with responder_harness(script(text)) as harness:
        await harness.evict("web")
        assert await final_message(harness) == "left it behind"
        assert not await anyio.to_thread.run_sync(has_exited, child)
    os.kill(int(await anyio.Path(child).read_text()), 9)


async def test_large_output_is_consumed_and_truncated() -> None:
    flood = "import sys; sys.stdout.write('x' * 10_000_000); sys.stdout.write('\\n' * 100_000)"
    async with responder_harness(command_responder((sys.executable, "-c", flood))) as harness:
        await harness.evict("web")
        assert await final_message(harness) == "x" * 4_000


async def test_concurrency_is_limited_and_queue_position_is_reported(tmp_path: Path) -> None:
    go = tmp_path / "go"
    text = f'until [ -e "{go}.$EVICTION_POD" ]; do sleep 0.05; done; echo saved'
    command = Command(("sh", "-c", text), timeout_seconds=30.0, slots=CommandSlots(2))
    wanted = {
        "one": "running sh",
        "two": "running sh",
        "three": "waiting for a command slot: queue position 1",
    }

    def has_expected_reports(harness: ResponderHarness) -> bool:
        latest = {
            name: reports[-1].message for name in wanted if (reports := harness.reports(name))
        }
        return all(latest.get(name, "").startswith(text) for name, text in wanted.items())

    responder = Responder(name=NAME, respond=command.respond, heartbeat_seconds=0.1)
    async with responder_harness(responder) as harness:
        for name in wanted:
            await harness.evict(name)
        await harness.until(lambda: has_expected_reports(harness), 20)
        for name in ("three", "two"):
            await anyio.Path(f"{go}.{name}").touch()
        assert await final_message(harness, "two") == "saved"
        assert await final_message(harness, "three") == "saved"
        assert harness.state("one") == "Active"
        await anyio.Path(f"{go}.one").touch()
        assert await final_message(harness, "one") == "saved"


async def test_dry_run_sets_environment_variable() -> None:
    command = script('echo "would save, dry: $EVICTION_DRY_RUN"', supports_dry_run=True)
    async with responder_harness(command) as harness:
        await harness.evict("web", dry_run=True)
        assert await final_message(harness) == "would save, dry: true"


def has_exited(file: Path) -> bool:
    """Whether the process whose PID is in the file has exited."""
    number = file.read_text().strip() if file.exists() else ""
    if not number:
        return False
    try:
        state = Path(f"/proc/{number}/stat").read_text().rpartition(")")[2].split()[0]
    except FileNotFoundError, ProcessLookupError:  # Reaped before the open, or before the read.
        return True
    return state == "Z"
