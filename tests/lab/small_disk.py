"""A small ext4 file system that a test can fill or make read-only."""

import errno
import itertools
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

FAULTS = {
    "space": "the disk is full",
    "inodes": "the disk has no free inodes",
    "read-only": "the disk is read-only",
}
"""How evictd describes each fault."""


@dataclass(frozen=True, kw_only=True)
class SmallDisk:
    """`path` is the mount point in the namespace of the process `holder`."""

    path: Path
    holder: int

    @property
    def beside(self) -> tuple[str, ...]:
        """The prefix of a command that sees the disk."""
        return ("nsenter", "--mount", f"--target={self.holder}")

    @property
    def files(self) -> Path:
        """The disk's root directory, as seen from outside the namespace."""
        return Path(f"/proc/{self.holder}/root{self.path}")

    def break_with(self, fault: str) -> None:
        """Apply one of `FAULTS`. Repeat it to take what has been freed since."""
        if fault == "read-only":
            # As after a disk error: the file system is read-only, but its mounts are not.
            self._remount("ro")
            self._remount("bind,rw")
            return
        filler = self.files / "filler"
        filler.mkdir(exist_ok=True)
        if fault == "inodes":
            with _until_full():
                for number in itertools.count():
                    (filler / str(number)).touch()
            return
        with (filler / "large").open("ab", buffering=0) as file:
            for size in (1 << 20, 1 << 10):
                with _until_full():
                    while True:
                        file.write(bytes(size))
                os.sync()  # releases what ext4 has set aside for delayed allocation

    def repair(self) -> None:
        self._remount("rw")
        shutil.rmtree(self.files / "filler", ignore_errors=True)

    def _remount(self, option: str) -> None:
        subprocess.run([*self.beside, "mount", "-o", f"remount,{option}", self.path], check=True)


@contextmanager
def _until_full() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if error.errno != errno.ENOSPC:
            raise


def create_image(image: Path, mebibytes: int, inodes: int, reserved_percent: int = 0) -> None:
    options = ("-q", "-b4096", f"-N{inodes}", f"-m{reserved_percent}", "-O^has_journal")
    subprocess.run(["mkfs.ext4", *options, image, f"{mebibytes}M"], check=True, capture_output=True)


@contextmanager
def mount_small_disk(path: Path) -> Iterator[SmallDisk]:
    """Mount a disk in a private namespace, which ends with the test even if that is killed."""
    path.mkdir()
    image = path.with_suffix(".ext4")
    create_image(image, 16, 128)
    script = 'mount -o loop "$1" "$2" && echo mounted && exec cat'
    command = ["unshare", "--mount", "--propagation=private", "sh", "-c", script, "sh", image, path]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout is not None
        assert holder.stdout.readline() == b"mounted\n"
        yield SmallDisk(path=path, holder=holder.pid)
    image.unlink()
