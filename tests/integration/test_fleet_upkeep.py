"""Replacing passwords and renewing certificates keeps every other setting."""

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner, Result

from evictd.config import load
from evictd.core.errors import InputError
from evictd.interfaces.cli.fleet import fleet_command
from evictd.interfaces.doctor.checks.certificates import check_certificates
from evictd.interfaces.doctor.probes.certificates import probe_certificates
from evictd.interfaces.fleet import certificates
from lab.ports import free_port
from lab.worker_processes import until

PROTECTION = "# The database must stay.\nworkloads: {shop/db: {protect: true}}  # agreed\n"


def run(command: str, directory: Path, *arguments: str) -> Result:
    return CliRunner().invoke(
        fleet_command, [command, str(directory), *arguments], catch_exceptions=False
    )


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Create a fleet with the node `a`, whose certificates expire in five days."""
    monkeypatch.setattr(certificates, "VALID_DAYS", 5)
    run("init", tmp_path, "--host", "127.0.0.1", "--port", str(free_port()))
    run("add-node", tmp_path, "a")
    return tmp_path


@pytest.fixture
def broker(directory: Path) -> Iterator[None]:
    with subprocess.Popen(["mosquitto", "-c", directory / "mosquitto.conf"]) as process:
        try:
            until("the broker starts", lambda: len(list_warnings(directory / "operator.yaml")) == 2)
            yield
        finally:
            process.kill()


def list_warnings(file: Path) -> list[str]:
    facts = probe_certificates(load(file).configuration)
    return [finding.text for finding in check_certificates(facts)]


def count_certificates(file: Path) -> int:
    return len(probe_certificates(load(file).configuration))


@pytest.mark.parametrize(
    ("command", "name", "path"),
    [
        (("add-node",), "a", "nodes/a/evictd.yaml"),
        (("add-login", "--role", "operator"), "operator", "operator.yaml"),
    ],
)
def test_new_password_changes_one_line(
    directory: Path, command: tuple[str, ...], name: str, path: str
) -> None:
    file = directory / path
    file.write_text(
        file.read_text().replace("  user:", "  # Our login.\n  user:") + f"\n{PROTECTION}"
    )
    before = file.read_text().splitlines()
    run("revoke", directory, name)
    run(command[0], directory, name, *command[1:])
    pairs = zip(before, file.read_text().splitlines(), strict=True)
    (changed,) = (new for old, new in pairs if old != new)
    assert "password" in changed.lower()


@pytest.mark.parametrize(
    "text",
    [
        PROTECTION,
        f"node: a\nbridge:\n{PROTECTION}",
        f"---\nbridge: {{}}\n{PROTECTION}",
        f"bridge:\n  password:\n  tls:\n    ca: ca.pem # a path\n{PROTECTION}",
        f"bridge: {{user: old}}\n{PROTECTION}".replace("\n", "\r\n"),
        json.dumps({"bridge": {"password": 1}, **yaml.safe_load(PROTECTION)}, indent=2),
    ],
)
def test_file_in_any_layout_keeps_its_settings(directory: Path, text: str) -> None:
    file = directory / "nodes/a/evictd.yaml"
    file.write_text(text)
    run("revoke", directory, "a")
    run("add-node", directory, "a")
    configuration = load(file).configuration
    assert configuration.workloads["shop/db"].protect
    assert (configuration.node, configuration.bridge.user) == ("a", "node.a")
    assert configuration.bridge.tls.ca == (directory / "ca.crt").read_text()
    assert file.read_text().count("#") == text.count("#")


@pytest.mark.parametrize(
    "text", ["workloads: {", "- a", "bridge: {password: &p x}\nbrokerPassword: *p\n"]
)
def test_file_that_cannot_be_updated_is_left_alone(directory: Path, text: str) -> None:
    file = directory / "nodes/a/evictd.yaml"
    file.write_text(text)
    run("revoke", directory, "a")
    with pytest.raises(InputError, match="keep its settings"):
        run("add-node", directory, "a")
    assert file.read_text() == text
    assert "node.a" not in run("list", directory).stdout


@pytest.mark.usefixtures("broker")
def test_certificates_are_renewed_on_a_running_broker(directory: Path) -> None:
    file, old_copy = directory / "nodes/a/evictd.yaml", directory / "old.yaml"
    file.write_text(f"{file.read_text()}\n{PROTECTION}")
    old_copy.write_text(file.read_text())
    assert run("list", directory).stderr.count("in 5 days; run `evictd fleet renew") == 2
    assert [text.split()[1] for text in list_warnings(file)] == ["broker", "CA"]

    run("renew", directory)
    until("only the CA expires", lambda: len(list_warnings(file)) == 1)
    assert "the CA certificate" in list_warnings(file)[0]

    run("renew", directory, "--ca")
    assert not run("list", directory).stderr
    assert not list_warnings(file) + list_warnings(directory / "operator.yaml")
    assert file.read_text().endswith(f"-----\n\n{PROTECTION}")
    assert len(list_warnings(old_copy)) == 1
    # The broker's certificate is listed only if the handshake verified it.
    assert (count_certificates(file), count_certificates(old_copy)) == (2, 2)


def test_renewal_needs_the_right_key(directory: Path) -> None:
    offline = (directory / "ca.key").rename(directory / "offline.key")
    before = (directory / "ca.crt").read_text()
    with pytest.raises(InputError, match="--ca-key"):
        run("renew", directory)
    with pytest.raises(InputError, match="does not belong"):
        run("renew", directory, "--ca", "--ca-key", str(directory / "broker/server.key"))
    assert (directory / "ca.crt").read_text() == before
    run("renew", directory, "--ca", "--ca-key", str(offline))
    assert (directory / "ca.crt").read_text() != before
