"""`evictd doctor` rejects a real RabbitMQ."""

import os
import signal
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.integration.doctor_runs import parse_findings, run_cli

from evictd.interfaces.doctor.probes.broker_features import Feature
from lab.ports import free_port
from lab.worker_processes import until


def is_listening(port: int) -> bool:
    with socket.socket() as connection:
        return connection.connect_ex(("127.0.0.1", port)) == 0


@pytest.fixture
def rabbitmq_url(tmp_path: Path) -> Iterator[str]:
    port, plugins, settings = free_port(), tmp_path / "plugins", tmp_path / "rabbitmq.conf"
    plugins.write_text("[rabbitmq_mqtt].")
    settings.write_text(f"listeners.tcp = none\nmqtt.listeners.tcp.default = 127.0.0.1:{port}\n")
    environment = {
        "PATH": os.environ["PATH"],
        "RABBITMQ_NODENAME": "test@localhost",
        "RABBITMQ_CONFIG_FILE": settings,
        "RABBITMQ_ENABLED_PLUGINS_FILE": plugins,
        **dict.fromkeys(("HOME", "RABBITMQ_MNESIA_BASE", "RABBITMQ_LOG_BASE"), tmp_path),
    }
    with subprocess.Popen(["rabbitmq-server"], env=environment, start_new_session=True) as server:
        try:
            until("RabbitMQ listens", lambda: is_listening(port), 240, 1)
            yield f"mqtt://127.0.0.1:{port}"
        finally:
            os.killpg(server.pid, signal.SIGKILL)


@pytest.mark.timeout(300)
def test_doctor_names_the_missing_features(rabbitmq_url: str, tmp_path: Path) -> None:
    result = run_cli(tmp_path, "--broker", rabbitmq_url, "-o", "json")
    assert result.returncode == 1
    findings = parse_findings(result)["broker features"]
    assert [(finding["state"], finding["text"]) for finding in findings] == [
        ("problem", f"the broker does not support {feature}")
        for feature in (Feature.WILDCARD_RETAINED, Feature.TOPIC_NAMES)
    ]
