"""`evictd fleet` without a running broker."""

import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from click.testing import CliRunner

from evictd.config import load
from evictd.config.credential_redaction import redact_for_display
from evictd.core.errors import HostError, InputError
from evictd.interfaces.cli.fleet import fleet_command
from evictd.interfaces.fleet.directory import FleetDirectory
from evictd.interfaces.fleet.logins import Login, LoginRole


def run(command: str, directory: Path, *arguments: str) -> str:
    result = CliRunner().invoke(
        fleet_command, [command, str(directory), *arguments], catch_exceptions=False
    )
    assert result.exit_code == 0, result.output
    return result.stdout


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    run("init", tmp_path, "--host", "::1")
    return tmp_path


@pytest.mark.parametrize("name", ["edge-1.lan", "007", "null"])
def test_node_file_is_private_and_keeps_its_name_under_compose(directory: Path, name: str) -> None:
    file = Path(run("add-node", directory, name).strip())
    (directory / "name").write_text("host")
    loaded = load(file, variables={"EVICTD_NODE_FILE": str(directory / "name")}).configuration
    assert file == directory / "nodes" / name / "evictd.yaml"
    assert file.stat().st_mode & 0o777 == 0o600
    assert (loaded.node, loaded.bridge.broker) == (name, "mqtts://[::1]:8883")
    assert str(loaded.bridge.password) not in repr(redact_for_display(loaded))


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("init", "--host", "localhost"), "already exists"),
        (("init", "--host", "hub:8883"), "not a DNS name"),
        (("init", "--host", "::"), "at which nodes reach"),
        *((("add-node", name), "not a valid name") for name in ("..", "a/b", "+", "a\n", "")),
        (("add-node", "operator"), "already exists"),
        (("add-login", "x", "--role", "responder"), "needs --as"),
        (("add-login", "x", "--role", "requester", "--as", "+/+"), "needs --as"),
        (("add-login", "x", "--role", "requester", "--as", "evictd.io/node-pressure"), "reserved"),
        (("revoke", "operater"), "did you mean"),
    ],
)
def test_bad_input_changes_nothing(
    directory: Path, arguments: tuple[str, ...], message: str
) -> None:
    before = (directory / "fleet.json").read_text()
    with pytest.raises(InputError, match=message):
        run(arguments[0], directory, *arguments[1:])
    assert (directory / "fleet.json").read_text() == before


def test_nodes_can_be_added_in_parallel(directory: Path) -> None:
    logins = [Login(name=f"n{number}", role=LoginRole.NODE) for number in range(20)]
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(FleetDirectory(directory).add, logins))
    assert len(json.loads(run("list", directory, "-o", "json"))["items"]) == 21


def test_damaged_registry_is_reported(directory: Path) -> None:
    (directory / "fleet.json").write_text("[")
    with pytest.raises(HostError, match="is damaged"):
        run("add-node", directory, "a")
