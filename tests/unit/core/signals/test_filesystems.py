"""Which disk signals share a filesystem in each layout."""

import pytest

from evictd.core.signals.filesystems import signals_on_same_disk
from evictd_schemas import Layout

BYTES = ("nodefs.available", "imagefs.available", "containerfs.available")
ONE, IMAGES, WRITABLE, EACH = (
    Layout(),
    Layout(dedicated_image_fs=True),
    Layout(dedicated_container_fs=True),
    Layout(dedicated_image_fs=True, dedicated_container_fs=True),
)


@pytest.mark.parametrize(
    ("layout", "disks"),
    [
        (ONE, [BYTES]),
        (IMAGES, [BYTES[:1], BYTES[1:]]),
        (WRITABLE, [BYTES[:2], BYTES[2:]]),
        (EACH, [BYTES[:1], BYTES[1:2], BYTES[2:]]),
    ],
    ids=["one", "separate imagefs", "separate containerfs", "all separate"],
)
def test_layout_groups_signals_by_filesystem(layout: Layout, disks: list[tuple[str, ...]]) -> None:
    for disk in disks:
        for signal in disk:
            assert signals_on_same_disk(layout, signal) == disk
            inodes = tuple(name.replace("available", "inodesFree") for name in disk)
            assert signals_on_same_disk(layout, signal.replace("available", "inodesFree")) == inodes


def test_non_disk_signal_has_no_siblings() -> None:
    assert signals_on_same_disk(ONE, "memory.available") == ("memory.available",)
