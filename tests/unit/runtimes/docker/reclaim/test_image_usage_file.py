"""The image usage state file: validation and ageing across restarts."""

import asyncio
from pathlib import Path

import pytest
import structlog
from msgspec import structs
from structlog.testing import capture_logs

from evictd.runtimes.docker.reclaim.image_usage import read_directory_stamp
from evictd.runtimes.docker.reclaim.image_usage_file import (
    DirectoryStamp,
    ImageUsageStore,
    LastEvent,
    UsageSnapshot,
)
from evictd.runtimes.docker.reclaim.image_uses import IMAGES_MAX, ImageUses
from evictd.system.concurrency import in_thread
from evictd.system.kernel_values import BOOT_ID
from evictd.system.storage.state_file import FILE_BYTES_MAX

SNAPSHOT = UsageSnapshot(
    unused_seconds={"sha256:old": 500.0, "sha256:new": 0.0},
    last_event=LastEvent(time_nano=7, action="die", container_id="1"),
    directory=DirectoryStamp(inode=3, changed_nanoseconds=9),
)


class FakeHost:
    """A state file with a controllable boot ID and clock."""

    def __init__(self, directory: Path) -> None:
        self.file = directory / "image-uses"
        self.proc = directory / "proc"
        self.seconds = 1000.0
        (self.proc / BOOT_ID).parent.mkdir(parents=True)
        self.boot("first")

    def boot(self, boot_id: str) -> None:
        (self.proc / BOOT_ID).write_text(f"{boot_id}\n")

    @property
    def store(self) -> ImageUsageStore:
        return ImageUsageStore(self.file, self.proc, in_thread, lambda: self.seconds)

    def save(self, snapshot: UsageSnapshot) -> None:
        asyncio.run(self.store.save(snapshot))

    def load(self) -> UsageSnapshot | None:
        return asyncio.run(self.store.load())

    def ages(self) -> dict[str, float] | None:
        snapshot = self.load()
        return None if snapshot is None else snapshot.unused_seconds


@pytest.fixture
def host(tmp_path: Path) -> FakeHost:
    host = FakeHost(tmp_path)
    host.save(SNAPSHOT)
    return host


def test_saved_snapshot_is_loaded(host: FakeHost) -> None:
    assert host.load() == SNAPSHOT
    assert host.file.stat().st_mode & 0o777 == 0o600


def test_missing_file_loads_as_none(tmp_path: Path) -> None:
    assert FakeHost(tmp_path).load() is None
    nowhere = ImageUsageStore(None, Path("/proc"), in_thread)
    asyncio.run(nowhere.save(SNAPSHOT))
    assert asyncio.run(nowhere.load()) is None


@pytest.mark.parametrize(
    ("boot_id", "seconds", "elapsed"),
    [
        ("first", 1600.0, 600.0),
        ("first", 400.0, 0.0),
        ("second", 90.0, 90.0),
        ("", 90.0, 0.0),
    ],
    ids=["the same boot", "a clock that jumped back", "another boot", "no boot ID"],
)
def test_ages_grow_only_by_known_uptime(
    host: FakeHost, boot_id: str, seconds: float, elapsed: float
) -> None:
    host.boot(boot_id)
    host.seconds = seconds
    assert host.ages() == {"sha256:old": 500.0 + elapsed, "sha256:new": elapsed}


def test_ages_do_not_grow_without_saved_boot_id(host: FakeHost) -> None:
    host.boot("")
    host.save(SNAPSHOT)
    host.boot("first")
    host.seconds = 5000.0
    assert host.ages() == SNAPSHOT.unused_seconds


def test_corrupt_or_truncated_file_never_changes_ages(
    host: FakeHost,
) -> None:
    content = host.file.read_bytes()
    for offset in range(len(content)):
        host.file.write_bytes(content[:offset])
        assert host.ages() is None
        host.file.write_bytes(
            content[:offset] + bytes([content[offset] ^ 1]) + content[offset + 1 :]
        )
        assert host.ages() in (None, SNAPSHOT.unused_seconds)


@pytest.mark.parametrize("garbage", [b"", b"\0\xff", b"[]", b"{}", b"x" * (FILE_BYTES_MAX + 1)])
def test_garbage_file_is_ignored(host: FakeHost, garbage: bytes) -> None:
    host.file.write_bytes(garbage)
    assert host.ages() is None


def test_other_format_version_is_ignored(host: FakeHost) -> None:
    text = host.file.read_text()
    assert '"format":1,' in text
    host.file.write_text(text.replace('"format":1,', '"format":2,'))
    assert host.ages() is None


def test_maximum_image_count_fits_size_limit(host: FakeHost) -> None:
    ages = {f"sha256:{number:064x}": 123456789.123456 for number in range(IMAGES_MAX)}
    host.save(structs.replace(SNAPSHOT, unused_seconds=ages))
    assert host.file.stat().st_size < FILE_BYTES_MAX / 2
    assert host.ages() == ages


def test_write_failure_keeps_old_file_and_is_logged_once(
    host: FakeHost,
) -> None:
    structlog.reset_defaults()  # an earlier CLI test may have silenced the log
    (host.file.parent / "image-uses.new").mkdir()
    store = host.store
    with capture_logs() as logs:
        for _ in range(2):
            asyncio.run(store.save(UsageSnapshot(unused_seconds={})))
    assert [entry["event"] for entry in logs] == ["failed to save a state file"]
    assert host.load() == SNAPSHOT


def test_negative_age_is_clamped_to_zero() -> None:
    uses = ImageUses(lambda: 10.0)
    uses.load_ages({"old": 5.0, "odd": -5.0})
    assert uses.ages() == {"old": 5.0, "odd": 0.0}


def test_recently_changed_directory_has_no_stamp(tmp_path: Path) -> None:
    (tmp_path / "containers" / "1").mkdir(parents=True)
    assert read_directory_stamp(str(tmp_path), ["1"]) is None
    assert read_directory_stamp("", ["1"]) is None
