"""TLS settings against a Mosquitto that requires client certificates."""

import asyncio
import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from aiomqtt import MqttError

from evictd.app.credentials import bridge_settings, broker_address
from evictd.bus import client as mqtt
from evictd.bus.broker import OwnedBroker
from evictd.client import connect
from evictd.config import load
from evictd.config.credential_redaction import redact_for_display, redact_for_export
from evictd.core.errors import EvictdError
from evictd.interfaces.fleet.certificates import create_certificates
from evictd_schemas.configuration import Configuration
from lab.ports import free_port
from lab.worker_processes import TIMEOUT_SECONDS, until

VALID = {"ca": "ca.crt", "certificate": "client.crt", "key": "client.key"}
Broker = tuple[Path, int]


@pytest.fixture(scope="module")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Broker]:
    directory, port = tmp_path_factory.mktemp("tls"), free_port()
    for name, text in create_certificates("127.0.0.1").items():
        (directory / name).write_text(text)
    for command in (
        "req -x509 -nodes -newkey ed25519 -subj /CN=a -keyout client.key -out client.crt",
        "pkey -in client.key -aes128 -passout pass:secret -out locked.key",
    ):
        subprocess.run(["openssl", *command.split()], cwd=directory, check=True)
    (directory / "broker.conf").write_text(
        f"listener {port} 127.0.0.1\ncertfile server.crt\nkeyfile server.key\ncafile client.crt\n"
        "require_certificate true\nuse_identity_as_username true\nuser root\nlog_dest file log\n"
    )
    (directory / "log").touch()
    with subprocess.Popen(["mosquitto", "-c", "broker.conf"], cwd=directory) as process:
        try:
            until("the broker runs", lambda: " running" in (directory / "log").read_text())
            yield directory, port
        finally:
            process.kill()


def configure(directory: Path, **settings: Any) -> Configuration:
    (directory / "evictd.yaml").write_text(json.dumps(settings))
    return load(directory / "evictd.yaml").configuration


async def log_in(configuration: Configuration) -> None:
    async with mqtt.connect(await asyncio.to_thread(broker_address, configuration), "test"):
        pass


@pytest.mark.parametrize(
    ("origin", "settings", "cause"),
    [
        ("mqtt://127.0.0.1", {}, "needs an mqtts:// URL"),
        ("mqtt://127.0.0.1", VALID, "starts with mqtts://"),
        ("mqtts://localhost", VALID, "host name that the broker's certificate lists"),
        *(
            ("mqtts://127.0.0.1", VALID | change, cause)
            for change, cause in (
                ({"ca": None}, "set brokerTls.ca"),
                ({"ca": "absent"}, "brokerTls.ca cannot be read"),
                ({"ca": "ca.key"}, "brokerTls.ca is not a certificate"),
                ({"key": None}, "both `certificate` and `key`"),
                ({"key": "ca.crt"}, "not a private key"),
                ({"key": "ca.key"}, "key cannot be used with"),
                ({"key": "locked.key"}, "has a passphrase"),
                ({"key": None, "certificate": None}, "set a client certificate"),
                ({"key": "ca.key", "certificate": "ca.crt"}, "rejected this client"),
            )
        ),
    ],
)
def test_error_names_the_cause(secured: Broker, origin: str, settings: Any, cause: str) -> None:
    directory, port = secured
    with pytest.raises((EvictdError, MqttError), match=cause):
        asyncio.run(log_in(configure(directory, broker=f"{origin}:{port}", brokerTls=settings)))


def test_inline_key_works_without_memfd_create(
    secured: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr("os.memfd_create", raising=False)
    directory, port = secured
    tls = {key: (directory / name).read_text() for key, name in VALID.items()}
    earlier_logins = (directory / "log").read_text().count("New client connected")
    asyncio.run(log_in(configure(directory, broker=f"mqtts://127.0.0.1:{port}", brokerTls=tls)))
    assert (directory / "log").read_text().count("New client connected") > earlier_logins


@pytest.mark.parametrize("is_inline", [False, True])
def test_bridge_and_client_use_certificates(
    secured: Broker, tmp_path: Path, is_inline: bool
) -> None:
    directory, port = secured
    url, node = f"mqtts://127.0.0.1:{port}", f"inline-{is_inline}"
    tls = {
        key: (directory / name).read_text() if is_inline else name for key, name in VALID.items()
    }
    configuration = configure(
        directory, node=node, broker=url, brokerTls=tls, bridge={"broker": url, "tls": tls}
    )
    address = broker_address(configuration)

    async def run() -> None:
        async with asyncio.timeout(TIMEOUT_SECONDS), connect(address) as center:
            async with OwnedBroker(tmp_path, bridge=bridge_settings(configuration)):
                await asyncio.to_thread(until, "it connects", lambda: node in str(center._bridges))
                assert not center.is_bridge_down(node)
            await asyncio.to_thread(until, "it disconnects", lambda: center.is_bridge_down(node))

    asyncio.run(run())
    assert "BEGIN" not in f"{redact_for_display(configuration)} {redact_for_export(configuration)}"
