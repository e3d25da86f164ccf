"""The embedded broker starts despite damaged state files and explains AppArmor denials."""

import asyncio
import socket
import subprocess
from pathlib import Path

import pytest

from evictd.bus.broker import OwnedBroker, apparmor
from evictd.bus.broker.directory import BrokerDirectory
from evictd.core.errors import PeerError
from evictd.interfaces.doctor.probes.broker_connection import probe_broker
from evictd.system.files import find_quarantined, write_atomically


async def can_publish(directory: Path, port: int | None = None) -> bool:
    async with OwnedBroker(directory, port) as broker:
        return (await probe_broker(broker.address("operator"))).came_back


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("broker-logins.json", b""),
        ("broker-logins.json", b'{"a:b": "c"}'),
        ("broker-record.json", b"\xff\0"),
        ("broker-record.json", b"[]"),
        ("broker/mosquitto.db", bytes(200)),
        ("broker/mosquitto.db", b"\0\xb5\0mosquitto db\0\0"),
    ],
    ids=lambda value: value if isinstance(value, str) else str(len(value)),
)
def test_damaged_file_is_set_aside(tmp_path: Path, name: str, content: bytes) -> None:
    path = tmp_path / name
    path.parent.mkdir(exist_ok=True)
    path.write_bytes(content)
    assert asyncio.run(can_publish(tmp_path))
    assert [copy.read_bytes() for copy in find_quarantined(path.parent)] == [content]


def test_damaged_database_is_kept_although_the_broker_replaces_it(tmp_path: Path) -> None:
    """Mosquitto 2.1 saves an empty database when it exits."""
    directory = BrokerDirectory(tmp_path)
    directory.path.mkdir()
    directory.database.write_bytes(b"damaged")

    directory.preserve_database()
    write_atomically(directory.database, b"empty")
    directory.discard_database("unreadable")

    assert [path.read_bytes() for path in directory.path.iterdir()] == [b"damaged"]


def test_started_broker_keeps_no_link_to_its_old_database(tmp_path: Path) -> None:
    for _ in range(2):
        assert asyncio.run(can_publish(tmp_path))
    assert [path.name for path in tmp_path.glob("broker/mosquitto.db*")] == ["mosquitto.db"]


def test_other_failures_keep_the_database_and_show_the_apparmor_remedy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert asyncio.run(can_publish(tmp_path))
    monkeypatch.setattr(apparmor, "_is_enforced", lambda _: True)
    with socket.socket() as occupied:
        occupied.bind(("127.0.0.1", 0))
        with pytest.raises(PeerError, match="apparmor_parser -r"):
            asyncio.run(can_publish(tmp_path, occupied.getsockname()[1]))
    assert find_quarantined(tmp_path / "broker") == []


LOADED = "sys/kernel/security/apparmor/profiles"
ENABLED = "sys/module/apparmor/parameters/enabled"
INSTALLED = {ENABLED: "Y", apparmor.PROFILE: "profile mosquitto /usr/sbin/mosquitto {"}


def write_files(root: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


@pytest.mark.parametrize(
    ("files", "enforced"),
    [
        ({}, False),
        ({LOADED: "mosquitto (enforce)"}, True),
        (INSTALLED, True),
        (INSTALLED | {LOADED: "mosquitto (complain)"}, False),
        (INSTALLED | {ENABLED: "N"}, False),
        (INSTALLED | {"etc/apparmor.d/disable/mosquitto": "profile"}, False),
    ],
)
def test_apparmor_detection(tmp_path: Path, files: dict[str, str], enforced: bool) -> None:
    write_files(tmp_path, files)
    assert (apparmor.find_remedy(tmp_path / "broker", tmp_path) is not None) == enforced


def test_printed_apparmor_rule_resolves_the_problem(tmp_path: Path) -> None:
    directory = Path("/srv/it's [a] $state/broker")
    write_files(tmp_path, INSTALLED)
    print_rule, _ = str(apparmor.find_remedy(directory, tmp_path)).split(" | ")
    rule = subprocess.check_output(["sh", "-c", print_rule], text=True)
    assert rule.strip() == r"""file "/srv/it's \[a\] $state/broker/{,**}" rwk,"""
    write_files(tmp_path, {apparmor.LOCAL_RULES: rule})
    assert apparmor.find_remedy(directory, tmp_path) is None
