"""Save across restarts how long each image has been unused, which disk cleanup relies on.

The state file stores ages rather than timestamps, and elapsed time is measured on the boot clock.
Neither a wrong wall clock nor time spent powered off makes an image older. A corrupt, oversized or
incompatible file is treated as missing.
"""

from collections.abc import Callable
from pathlib import Path
from zlib import crc32

import msgspec
from msgspec import Raw, Struct

from evictd.core import structs
from evictd.runtimes.docker.reclaim.image_uses import boot_seconds
from evictd.system.concurrency import RunBlocking
from evictd.system.kernel_values import read_boot_id
from evictd.system.storage.state_file import StateFile

FILE_NAME = "image-uses"
"""Name of the image usage file in the state directory. It grows to a few MB."""
FORMAT_VERSION = 1
READ_SECONDS = 10.0
"""Generous read timeout: disks are busy at startup, and a failed read resets all image ages."""
WRITE_SECONDS = 0.5
"""Short write timeout, so that a hung disk cannot delay shutdown."""


class DirectoryStamp(Struct, frozen=True, kw_only=True):
    """A directory's inode and mtime, used to detect added or removed entries."""

    inode: int
    changed_nanoseconds: int


class LastEvent(Struct, frozen=True, kw_only=True):
    """Identifies the last engine event that was processed."""

    time_nano: int
    action: str
    container_id: str


class UsageSnapshot(Struct, frozen=True, kw_only=True):
    """The saved number of seconds for which each image has been unused.

    `last_event` and `directory` (the stamp of the engine's containers) show after a restart
    whether events could have been missed.
    """

    unused_seconds: dict[str, float]
    last_event: LastEvent | None = None
    directory: DirectoryStamp | None = msgspec.field(default=None, name="folder")
    arrived_seconds: dict[str, float] = {}
    pulled: tuple[str, ...] = ()
    reserved: dict[str, tuple[str, ...]] = {}
    """The image ID and name of each stopped workload whose container is gone, by runtime ID."""


class _Content(Struct, frozen=True, kw_only=True):
    boot_id: str
    boot_seconds: float
    remembered: UsageSnapshot


class _File(Struct, frozen=True, kw_only=True):
    """The format version, CRC-32 and content of the image usage file.

    Without the checksum, one corrupt digit could make an image look long unused and get it deleted.
    """

    format: int
    check: int
    content: Raw


class ImageUsageStore:
    """Persists image usage, unless the path is None. `seconds` returns the time since boot."""

    def __init__(
        self,
        path: Path | None,
        proc: Path,
        run_blocking: RunBlocking,
        seconds: Callable[[], float] = boot_seconds,
    ) -> None:
        self._file = StateFile(path, run_blocking)
        self._proc = proc
        self._clock = seconds

    async def load(self) -> UsageSnapshot | None:
        """Load how long each image has been unused, adding the time since the file was saved.

        Returns None if the file is missing or invalid.
        """
        return await self._file.read(self._decode, READ_SECONDS)

    async def save(self, snapshot: UsageSnapshot) -> None:
        """Write the usage snapshot atomically."""
        await self._file.write(lambda: self._encode(snapshot), WRITE_SECONDS)

    def _decode(self, file: bytes) -> UsageSnapshot | None:
        """Decode the state file. Blocks to read the boot ID; raises `ValueError` if corrupt."""
        envelope = msgspec.json.decode(file, type=_File)
        if envelope.format != FORMAT_VERSION:
            return None
        if crc32(envelope.content) != envelope.check:
            raise ValueError("checksum mismatch")
        return self._add_elapsed_time(msgspec.json.decode(envelope.content, type=_Content))

    def _add_elapsed_time(self, content: _Content) -> UsageSnapshot:
        elapsed, saved = self._elapsed_seconds(content), content.remembered
        return structs.replace(
            saved,
            unused_seconds={key: age + elapsed for key, age in saved.unused_seconds.items()},
            arrived_seconds={key: age + elapsed for key, age in saved.arrived_seconds.items()},
        )

    def _elapsed_seconds(self, content: _Content) -> float:
        """Return a lower bound on the time since the file was saved; 0 without boot IDs."""
        boot_id = read_boot_id(self._proc)
        if not boot_id or not content.boot_id:
            return 0.0
        since = content.boot_seconds if content.boot_id == boot_id else 0.0
        return max(0.0, self._clock() - since)

    def _encode(self, snapshot: UsageSnapshot) -> bytes:
        """Encode the state file. Blocks to read the boot ID."""
        content = msgspec.json.encode(
            _Content(
                boot_id=read_boot_id(self._proc), boot_seconds=self._clock(), remembered=snapshot
            )
        )
        file = _File(format=FORMAT_VERSION, check=crc32(content), content=Raw(content))
        return msgspec.json.encode(file)
