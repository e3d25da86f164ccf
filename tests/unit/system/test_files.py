"""Atomic file writes, and parsing of kernel files, broker state files and broker output."""

import asyncio
import json
import os
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.corruption import BAD_TOKENS, single_corruptions

from evictd.bus.broker import mosquitto, owned_address
from evictd.bus.broker.directory import BrokerDirectory
from evictd.core.errors import EvictdError, HostError, InputError
from evictd.system import files
from evictd.system.files import (
    COUNTER_MAX,
    PROCESS_ID_MAX,
    parse_number,
    parse_pid,
    split_lines,
    try_parse_number,
)
from evictd.system.procfs import parse_process_stat

STAT = "7 (a ) name) S 1 1 1 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 4711 0 0\n"
RECORD = json.dumps({"port": 45_123, "pid": 4711, "started": 99})


@given(st.integers(0, COUNTER_MAX))
def test_every_unsigned_64_bit_number_is_parsed(number: int) -> None:
    assert try_parse_number(str(number)) == number == parse_number(str(number), "here")


@given(st.text() | st.sampled_from(BAD_TOKENS) | st.integers().map(str))
def test_invalid_number_error_names_its_source(word: str) -> None:
    if (parsed := try_parse_number(word)) is not None:
        assert 0 <= parsed <= COUNTER_MAX
        return
    with pytest.raises(HostError, match=r"^here: .{1,250} is (not a number|too large)$"):
        parse_number(word, "here")


def test_pid_must_fit_a_signed_32_bit_integer() -> None:
    assert parse_pid(str(PROCESS_ID_MAX), "here") == PROCESS_ID_MAX
    with pytest.raises(HostError, match="too large"):
        parse_pid(str(PROCESS_ID_MAX + 1), "here")


def test_lines_are_split_only_at_newlines() -> None:
    """A process name containing a form feed must not be able to inject a field."""
    assert split_lines("Name:\ta\x0cRssAnon:\nRssAnon:\t4 kB\n") == [
        "Name:\ta\x0cRssAnon:",
        "RssAnon:\t4 kB",
    ]
    assert split_lines("one\n\ntwo") == ["one", "", "two"]


def test_process_stat_is_parsed_or_the_error_names_its_source() -> None:
    parsed = parse_process_stat(STAT, "here")
    assert (parsed.state, parsed.start_ticks) == ("S", 4711)
    for text in single_corruptions(STAT):
        try:
            assert 0 <= parse_process_stat(text, "here").start_ticks <= COUNTER_MAX
        except HostError as error:
            message = str(error)
            assert message.startswith("here: ")


def test_damaged_broker_record_never_yields_an_invalid_port_or_pid(
    tmp_path: Path,
) -> None:
    directory = BrokerDirectory(tmp_path)
    for text in (
        *single_corruptions(RECORD),
        '{"port": 70000}',
        '{"pid": -1, "port": true}',
        "[" * 100_000,
    ):
        (tmp_path / "broker-record.json").write_text(text)
        try:
            record = directory.record()
        except EvictdError:
            continue
        assert 0 <= record.get("port", 0) < 65_536
        assert 0 <= record.get("pid", 0) <= PROCESS_ID_MAX


def test_invalid_recorded_port_is_reported_as_no_broker_started(tmp_path: Path) -> None:
    (tmp_path / "broker-record.json").write_text('{"port": 70000, "pid": 1}')
    (tmp_path / "broker-logins.json").write_text('{"operator": "secret"}')
    with pytest.raises(InputError, match="evictd has not yet started a broker"):
        owned_address(tmp_path, "operator")


async def test_overlong_broker_log_line_does_not_block_later_lines() -> None:
    """A client ID can be 64 KiB long, and the broker blocks if its output is not read."""
    output = asyncio.StreamReader(limit=100)
    output.feed_data(b"x" * 150)
    too_long = await mosquitto._read_line(output)
    output.feed_data(b"y" * 150 + b"\nshort\n")
    output.feed_eof()
    assert too_long == mosquitto.LONG_LINE_PLACEHOLDER == await mosquitto._read_line(output)
    assert await mosquitto._read_line(output) == b"short\n"
    assert await mosquitto._read_line(output) == b""


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "file"
    path.write_bytes(b"before")
    return path


@pytest.mark.parametrize("mode", [0o600, 0o644])
def test_atomic_write_sets_content_and_mode_regardless_of_umask(file: Path, mode: int) -> None:
    before = os.umask(0o077)
    try:
        files.write_atomically(file, b"after", mode)
    finally:
        os.umask(before)
    assert file.read_bytes() == b"after"
    assert file.stat().st_mode & 0o777 == mode
    assert [path.name for path in file.parent.iterdir()] == ["file"]


def test_leftover_temporary_file_is_replaced_without_following_symlinks(file: Path) -> None:
    elsewhere = file.with_name("elsewhere")
    elsewhere.write_bytes(b"theirs")
    file.with_name("file.new").symlink_to(elsewhere)
    files.write_atomically(file, b"after")
    assert (file.read_bytes(), elsewhere.read_bytes()) == (b"after", b"theirs")


def test_failed_write_keeps_the_old_content(file: Path) -> None:
    file.with_name("file.new").mkdir()
    with pytest.raises(OSError, match="directory"):
        files.write_atomically(file, b"after")
    assert file.read_bytes() == b"before"


def test_only_a_durable_write_syncs_the_content_and_then_the_rename(
    file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    synced: list[tuple[int, bytes]] = []
    monkeypatch.setattr(
        os, "fsync", lambda number: synced.append((os.fstat(number).st_ino, file.read_bytes()))
    )
    files.write_atomically(file, b"quick")
    files.write_atomically(file, b"safe", durable=True)
    assert synced == [(file.stat().st_ino, b"quick"), (file.parent.stat().st_ino, b"safe")]
