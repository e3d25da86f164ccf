"""Credentials never reach command output, errors, logs or recordings."""

import json
import stat
import subprocess
import sys
import traceback
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path

import pytest
from click.testing import Result

from evictd.bus.address import parse_address
from evictd.config import ConfigurationError, load_text
from evictd.core.errors import InputError
from evictd.core.text.redaction import redact
from evictd.interfaces.cli.simulate import create_recording_file
from evictd.interfaces.simulation.recording import encode_header, parse_recording

CONFIGURATION = """
node: edge
broker: mqtt://user:EXAMPLE EXAMPLE@broker.invalid:1883
brokerPassword: EXAMPLE
responders:
  - {name: acme.io/a, webhook: "https://user:EXAMPLE@hook.invalid/x?t=EXAMPLE&EXAMPLE#EXAMPLE"}
  - {name: acme.io/b, webhook: "https://hook.invalid/x?to=a@b&key=EXAMPLE"}
  - {name: acme.io/c, webhook: "https://hook.invalid/services/EXAMPLE0123456789abcdefg"}
  - {name: acme.io/d, command: [curl, -u, "a:EXAMPLE", -H, "Authorization: Bearer EXAMPLE"]}
  - {name: acme.io/e, command: [sh, -c, "PGPASSWORD='a EXAMPLE' psql pg://a:EXAMPLE@db"]}
  - {name: acme.io/f, exec: [drain, --password, EXAMPLE, --api-key=EXAMPLE]}
"""


@pytest.mark.parametrize("output", ["table", "json", "yaml"])
def test_config_show(run: Callable[..., Result], tmp_path: Path, output: str) -> None:
    (tmp_path / "f").write_text(CONFIGURATION)
    shown = run("config", "show", "--config", tmp_path / "f", "-o", output).output
    assert "@broker.invalid:1883" in shown
    assert "EXAMPLE" not in shown


def test_recording_header() -> None:
    text = CONFIGURATION + "  - {name: acme.io/g, command: [redis-cli, -a, EXAMPLE]}"
    head = encode_header(load_text(text, "f").configuration, "1", datetime(2026, 1, 1, tzinfo=UTC))
    assert b"EXAMPLE" not in head
    assert len(parse_recording([head], "f").header.configuration.responders) == 7


@pytest.mark.parametrize("exists", [False, True])
def test_recording_is_private(tmp_path: Path, *, exists: bool) -> None:
    file = tmp_path / "recording"
    if exists:
        file.touch(0o644)
    with create_recording_file(file, force=exists):
        assert stat.S_IMODE(file.stat().st_mode) == 0o600


@pytest.mark.parametrize(
    ("url", "remedy"),
    [
        ("mqtt://user:12#EXAMPLE@broker.invalid:1883", "percent-encode"),
        ("mqtt://user:12?EXAMPLE@broker.invalid", "percent-encode"),
        ("mqtt://user:EXAMPLE/EXAMPLE@broker.invalid", "percent-encode"),
        ("mqtt://user:a@EXAMPLE#EXAMPLE@broker.invalid", "percent-encode"),
        ("mqtt://user:[EXAMPLE]@broker.invalid", "percent-encode"),
        ("mqtt://user:EXAMPLE", "port"),
        ("user:EXAMPLE@broker.invalid:1883", "mqtt://"),
    ],
)
def test_invalid_broker_url(url: str, remedy: str) -> None:
    for parse in (parse_address, lambda text: load_text("", "f", flags={"broker": text})):
        with pytest.raises(InputError, match=remedy) as raised:
            parse(url)
        assert "EXAMPLE" not in "".join(traceback.format_exception(raised.value))


def test_percent_encoded_password_is_accepted() -> None:
    parsed = parse_address("mqtt://user:12%23EXAMPLE@broker.invalid")
    assert (parsed.host, parsed.password) == ("broker.invalid", "12#EXAMPLE")
    assert "EXAMPLE" not in repr(parsed)


@pytest.mark.parametrize(
    "text",
    [
        "brokerPassword: !EXAMPLE",
        "brokerPassword: &EXAMPLE",
        "brokerPassword: *EXAMPLE",
        "brokerPassword: !EXAMPLE!x",
        "{brokerPassword:EXAMPLE}",
        "mode: mqtt://user:EXAMPLE@broker.invalid",
        "responders: [{name: acme.io/a, webhook: 'https://user:12#EXAMPLE@hook.invalid'}]",
    ],
)
def test_configuration_error(text: str) -> None:
    with pytest.raises(ConfigurationError) as raised:
        load_text(text, "f")
    assert "EXAMPLE" not in str(raised.value)


def test_logs() -> None:
    script = """
import logging, structlog
from evictd.system import logs
logs.configure(worker="w", node="n")
url = "https://user:EXAMPLE@hook.invalid/?t=EXAMPLE"
structlog.get_logger().warning(url, nested={"a": [url]}, error=OSError(url))
logging.getLogger("library").error("GET %s", url, exc_info=OSError(url))
"""
    logged = subprocess.run(
        [sys.executable, "-c", script], capture_output=True, text=True, check=True
    ).stderr
    assert [json.loads(line)["level"] for line in logged.splitlines()] == ["warning", "error"]
    assert logged.count("hook.invalid") == 5
    assert "EXAMPLE" not in logged


@pytest.mark.parametrize(
    "text",
    [
        "no broker at mqtt://[::1]:1883: refused; see job@1.service",
        "(mqtt://bus:1883) or `mqtt://HOST:PORT`",
        "did you mean mqtt://(not shown)@bus?",
        "'https://(not shown)@hook.invalid/x?token=(not shown)' failed",
        "unix:///run/user@1000/docker.sock",
        "brokerPassword: has no value",
    ],
)
def test_text_without_credentials_is_unchanged(text: str) -> None:
    assert redact(text) == text
