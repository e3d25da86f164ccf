"""Prepare what all runs share: a disk that holds the images, and the file from `evictd init`."""

import shutil
import sys
import tempfile
from pathlib import Path

from benchmarks.outcomes.docker.disk.host import enter_disk_host, format_disk, run_engine
from benchmarks.outcomes.docker.disk.project import Project
from benchmarks.outcomes.docker.engine import load_images
from benchmarks.outcomes.docker.single_container import CONFIGURATION, run_single_container
from benchmarks.reaction.compose import IN_SINGLE

DISK_IMAGE, STARTER_CONFIGURATION = "disk.img", "init.yaml"


def prepare(template: Path) -> None:
    cgroup = enter_disk_host()
    scratch = Path(tempfile.mkdtemp())  # removed with the sandbox
    format_disk(template / DISK_IMAGE)
    with run_engine(cgroup, template / DISK_IMAGE, scratch) as engine:
        load_images(engine, scratch)
        with Project(engine, scratch / "project").run(), run_single_container(engine, scratch):
            engine.docker(*IN_SINGLE, "init", "--update")
    shutil.copy(scratch / CONFIGURATION, template / STARTER_CONFIGURATION)


if __name__ == "__main__":
    prepare(Path(sys.argv[1]))
