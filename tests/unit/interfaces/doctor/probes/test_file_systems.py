"""Doctor's report of the monitored file systems and their free space."""

import os
from datetime import UTC, datetime
from pathlib import Path

import pytest

from evictd.app.host_sample import sample_host
from evictd.config import load_text, rules_of
from evictd.core.signals.data_disks import name_disk
from evictd.interfaces.doctor.checks.disks import (
    FileSystemFacts,
    ImageFacts,
    check_filesystems,
    check_image_storage,
    check_unwatched,
)
from evictd.interfaces.doctor.checks.findings import Severity
from evictd.interfaces.doctor.probes.host import probe_filesystems
from evictd.interfaces.views.configuration.effective import ThresholdRow
from evictd.workers.collector.sources.data_disks import EXCLUDED
from evictd_schemas import Observation, SignalReading
from evictd_schemas.configuration import Configuration
from evictd_schemas.sources import FileSystemSources, Sources

GIB = 1 << 30
START = datetime(2026, 1, 1, tzinfo=UTC)
SPLIT = Sources(file_systems=FileSystemSources(imagefs="/proc"))


def threshold_row(text: str, state: str) -> ThresholdRow:
    return ThresholdRow(
        text=text,
        kind="hard",
        amount="",
        capacity="",
        left="",
        state=state,
        signals=(text.partition("<")[0].strip(),),
    )


def observed(**available: int) -> Observation:
    """Build an observation of 95 GiB file systems with the specified GiB available."""
    signals = {
        f"{name}.available": SignalReading(available=left * GIB, capacity=95 * GIB)
        for name, left in available.items()
    }
    inodes = SignalReading(available=31, capacity=100)
    signals["nodefs.inodesFree"] = inodes
    return Observation(node="edge", time=START, sequence=1, signals=signals)


def test_each_directory_is_reported_with_device_and_free_space() -> None:
    thresholds = (
        threshold_row("nodefs.available<10%", "clear"),
        threshold_row("imagefs.available<15%", "met"),
    )
    results = [
        *check_filesystems(
            probe_filesystems(SPLIT, observed(nodefs=77, imagefs=9, containerfs=9), thresholds)
        )
    ]
    assert [item.check for item in results] == [
        "file system nodefs",
        "file system imagefs containerfs",
    ]
    assert [item.state for item in results] == [Severity.OK, Severity.NOTE]
    assert results[0].text.startswith("/ (device ")
    assert results[0].text.endswith(
        "77Gi of 95Gi free (81 %), 31 % of inodes free; no threshold is met"
    )
    assert results[1].text.endswith("9Gi of 95Gi free (9 %); thresholds met: imagefs.available<15%")


def test_unrelated_thresholds_are_ignored() -> None:
    thresholds = (
        threshold_row("memory.available<1Gi", "met"),
        threshold_row("nodefs.inodesFree<5%", "not observed"),
    )
    (finding,) = check_filesystems(probe_filesystems(Sources(), observed(nodefs=77), thresholds))
    assert finding.state is Severity.OK


def test_filesystem_without_reading_is_skipped() -> None:
    assert [*check_filesystems(probe_filesystems(Sources(), observed(), ()))] == []


def test_directory_inside_the_docker_snap_is_reported_with_its_remedy(tmp_path: Path) -> None:
    (tmp_path / "self").mkdir()
    (tmp_path / "self/mountinfo").write_text(
        "1 0 7:2 /var/lib/misc /host/nodefs ro - squashfs /dev/loop2 ro,errors=continue\n"
        "2 0 8:1 /var/snap/docker /host/imagefs ro - ext4 /dev/sda1 rw\n"
    )
    directories = FileSystemSources(nodefs="/host/nodefs", imagefs="/host/imagefs")
    sources = Sources(proc_path=str(tmp_path), file_systems=directories)
    nodefs, imagefs = check_filesystems(probe_filesystems(sources, observed(imagefs=9), ()))
    assert (nodefs.state, imagefs.state) == (Severity.NOTE, Severity.OK)
    assert "EVICTD_FOLDER" in nodefs.remedy


def test_capacity_matches_statvfs() -> None:
    configuration = Configuration()
    observation = sample_host(configuration, "edge", with_workloads=False).observation
    facts = next(probe_filesystems(configuration.sources, observation, ()))
    stats = os.statvfs("/")
    assert facts.space is not None
    assert facts.space.capacity == stats.f_blocks * stats.f_frsize
    assert (facts.names, facts.path) == (("nodefs", "imagefs", "containerfs"), "/")


@pytest.mark.parametrize("point", ["/mnt/data", "/", "/media/My Disk #2.old", "/é", "/x" * 90])
def test_thresholds_suggested_for_a_data_disk_can_be_pasted(point: str) -> None:
    reading = SignalReading(available=0, capacity=GIB)
    facts = FileSystemFacts(
        names=(name_disk(point),),
        path=point,
        space=reading,
        inodes=reading,
        is_enforced=False,
    )
    (disk,) = check_filesystems([facts])
    assert disk.text.startswith(point)
    assert "sources.fileSystems.exclude" in disk.remedy
    loaded = load_text(disk.remedy.split("`")[1], "pasted")
    assert not loaded.warnings
    assert rules_of(loaded.configuration, "edge").enforced_disks == {point}


@pytest.mark.parametrize(("others", "state"), [((), Severity.PROBLEM), (("8:2",), Severity.OK)])
def test_data_root_apart_from_the_layers_needs_a_threshold(others, state) -> None:
    devices = dict.fromkeys(("nodefs_device", "layer_device", "containerfs_device"), "8:1")
    facts = ImageFacts(data_root="/data", data_device="8:2", other_devices=others, **devices)
    (finding,) = check_image_storage(facts)
    assert finding.state is state
    assert "the data root /data" in finding.text


def test_exclusion_that_names_no_data_disk_is_reported() -> None:
    excluded, mistyped = check_unwatched({"/mnt/a": EXCLUDED}, ("/mnt/a/", "/mnt/b, /mnt/c"))
    assert (excluded.state, mistyped.state) == (Severity.OK, Severity.NOTE)
    assert mistyped.text.startswith("/mnt/b, /mnt/c in sources.fileSystems.exclude has no effect")
