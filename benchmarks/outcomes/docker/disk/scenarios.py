"""The incidents. Without a daemon, each fills the disk 20 to 45 s before it ends.

Writers add 4.5Mi or 150 empty files a second, as root. In `unlisted-log-late`, the log is still
small when the threshold is met. An operator empties a stopped writer's volume after 10 s, but in
`restarted-writer` first only starts it again. In `deleted-file`, `app` writes after every start.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from benchmarks.outcomes.docker.disk.incident import Incident
from benchmarks.outcomes.docker.disk.project import DATABASE, PROXY, UNLISTED
from benchmarks.outcomes.docker.disk.scoring import Expectation
from benchmarks.outcomes.docker.names import APP, PROJECT, WORKER


@dataclass(frozen=True)
class Scenario:
    """The default thresholds of the disk are about 390Mi and 13,107 inodes."""

    play: Callable[[Incident], None]
    expectation: Expectation
    available_mib: int = 480
    seconds: float = 130
    available_inodes: int | None = None
    has_image_cleanup: bool = False


def flood_log(service: str, incident: Incident) -> None:
    incident.start_writer(service, "log")


def import_images(incident: Incident) -> None:
    for _ in incident.every(20, times=5):
        incident.import_image(f"{PROJECT}/import:latest", mib=90)


def deploy_releases(incident: Incident) -> None:
    for number in incident.every(20, times=11):
        incident.release(WORKER, number, mib=100)


def fill_volume(kind: str, incident: Incident) -> None:
    incident.start_writer(WORKER, kind)
    if incident.wait_for_operator(WORKER):
        incident.repair(WORKER)


def fill_volume_after_restart(incident: Incident) -> None:
    incident.start_writer(WORKER, "volume")
    if incident.wait_for_operator(WORKER):
        incident.restart(WORKER)
    if incident.wait_for_operator(WORKER, stops=2):
        incident.repair(WORKER)


def write_deleted_file(incident: Incident) -> None:
    incident.start_writer(APP, "deleted-file")


def grow_database(incident: Incident) -> None:
    incident.database.value_bytes = 460 << 10


NO_DOWNTIME = Expectation(allows_downtime=False)
SCENARIOS = {
    "tagged-releases": Scenario(deploy_releases, Expectation(), 1050, 225, has_image_cleanup=True),
    "listed-log": Scenario(partial(flood_log, APP), Expectation(APP, False), 550, 140),
    "protected-log": Scenario(partial(flood_log, PROXY), NO_DOWNTIME, 550, 140),
    "unlisted-log": Scenario(partial(flood_log, UNLISTED), NO_DOWNTIME, 550, 140),
    "unlisted-log-late": Scenario(partial(flood_log, UNLISTED), NO_DOWNTIME, 430, 115),
    "restarted-writer": Scenario(fill_volume_after_restart, Expectation(WORKER), seconds=150),
    "growing-volume": Scenario(partial(fill_volume, "volume"), Expectation(WORKER)),
    "deleted-file": Scenario(write_deleted_file, Expectation(APP)),
    "inodes": Scenario(
        partial(fill_volume, "empty-files"), Expectation(WORKER), 1500, available_inodes=16000
    ),
    "growing-database": Scenario(grow_database, Expectation(warning_about=f"{PROJECT}/{DATABASE}")),
    "dangling-images": Scenario(import_images, Expectation(), 350, 100),
}
