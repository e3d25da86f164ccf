"""Argument handling of `evictd respond`."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from click.testing import Result

from evictd.app.config_files import save_config_path
from evictd.core.errors import InputError

BROKER = ("--broker", "mqtt://127.0.0.1:9999")


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ((), "give --name and -- COMMAND..."),
        (("--", "true"), "give --name and -- COMMAND..."),
        (("--name", "acme.io/x"), "give either -- COMMAND... or --webhook URL"),
        (("--name", "acme.io/x", "--webhook", "http://x", "--", "true"), "give either"),
        (("--name", "acme.io/x", "--select", "drain", "--", "true"), "is not LABEL=VALUE"),
        (("--name", "acme.io/x", "--timeout", "0", "--", "true"), "must be greater than zero"),
    ],
)
def test_usage_errors_name_the_remedy(
    run: Callable[..., Result], arguments: tuple[str, ...], expected: str
) -> None:
    result = run("respond", *arguments)
    assert result.exit_code == 2
    assert expected in result.output


def test_invalid_responder_name_is_rejected(run: Callable[..., Result]) -> None:
    result = run("respond", "--name", "drain", "--", "true")
    assert isinstance(result.exception, InputError)
    assert "not a domain-prefixed name such as acme.io/drain" in str(result.exception)


def test_without_arguments_runs_responders_of_the_active_config(
    run: Callable[..., Result], monkeypatch: Any, tmp_path: Path
) -> None:
    captured: list[Any] = []

    async def capture(responders: Any, _address: Any, _node: str) -> None:
        captured.extend(responder.name for responder in responders)

    monkeypatch.setattr("evictd.interfaces.cli.respond.serve_until_signal", capture)
    monkeypatch.setenv("EVICTD_STATEFOLDER", str(tmp_path))
    file = tmp_path / "evictd.yaml"
    file.write_text("responders: [{name: acme.io/save, command: [save]}]")
    save_config_path(tmp_path, file)
    result = run("respond", *BROKER, "--node", "edge-7")
    assert result.exit_code == 0, result.output
    assert captured == ["acme.io/save"]


def test_arguments_after_double_dash_go_to_the_command(
    run: Callable[..., Result], monkeypatch: Any, tmp_path: Path
) -> None:
    captured: list[Any] = []

    async def capture(responders: Any, address: Any, node: str) -> None:
        captured.extend((responders[0].respond.__self__._command, address.port, node))

    monkeypatch.setattr("evictd.interfaces.cli.respond.serve_until_signal", capture)
    options = ("--node", "edge-7", "--name", "acme.io/x")
    result = run("respond", *BROKER, *options, "--", "save", "--name", "--all", tmp_path)
    assert result.exit_code == 0, result.output
    assert captured == [("save", "--name", "--all", str(tmp_path)), 9999, "edge-7"]


@pytest.mark.parametrize(
    ("timeout", "expected"),
    [((), 630.0), (("--timeout", "60"), 90.0), (("--timeout", "3600"), None)],
)
def test_short_timeout_shortens_the_registered_deadlines(
    run: Callable[..., Result], monkeypatch: Any, timeout: tuple[str, ...], expected: float | None
) -> None:
    """This keeps `plan` accurate and skips a hung responder. Long timeouts keep the defaults."""
    captured: list[Any] = []

    async def capture(responders: Any, _address: Any, _node: str) -> None:
        captured.extend(responders)

    monkeypatch.setattr("evictd.interfaces.cli.respond.serve_until_signal", capture)
    result = run("respond", *BROKER, "--name", "acme.io/x", *timeout, "--", "true")
    assert result.exit_code == 0, result.output
    registration = captured[0].registration("ready")
    assert (registration.start_deadline_seconds, registration.heartbeat_deadline_seconds) == (
        expected,
        expected,
    )


def test_command_responders_share_one_concurrency_limit(
    run: Callable[..., Result], monkeypatch: Any, tmp_path: Path
) -> None:
    captured: list[Any] = []

    async def capture(responders: Any, _address: Any, _node: str) -> None:
        captured.extend(responder.respond.__self__._slots for responder in responders)

    monkeypatch.setattr("evictd.interfaces.cli.respond.serve_until_signal", capture)
    file = tmp_path / "evictd.yaml"
    entries = (f"{{name: acme.io/{name}, command: [save]}}" for name in ("x", "y"))
    file.write_text(f"responders: [{', '.join(entries)}]\n")
    result = run("respond", *BROKER, "--config", file)
    assert result.exit_code == 0, result.output
    assert len(captured) == 2
    assert captured[0] is captured[1]


def test_flag_registers_support_for_dry_runs(run: Callable[..., Result], monkeypatch: Any) -> None:
    served: list[Any] = []

    async def record(responders: Any, _address: Any, _node: str) -> None:
        served.extend(responders)

    monkeypatch.setattr("evictd.interfaces.cli.respond.serve_until_signal", record)
    run("respond", *BROKER, "--name", "acme.io/x", "--supports-dry-run", "--exec", "--", "true")
    assert served[0].supports_dry_run
    assert type(served[0].respond.__self__).__name__ == "ContainerCommand"
