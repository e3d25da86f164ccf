"""Prepare what all runs share: a disk that holds the images, and the database's files."""

import sys
import tempfile
from pathlib import Path

from benchmarks.outcomes.docker.disk.host import enter_disk_host, format_disk, run_engine
from benchmarks.outcomes.docker.disk.template import DISK_IMAGE
from benchmarks.outcomes.docker.engine import load_images
from benchmarks.outcomes.docker.thrashing.database import create_database
from benchmarks.outcomes.docker.thrashing.project import DATABASE_FILES


def prepare(template: Path) -> None:
    cgroup = enter_disk_host()
    scratch = Path(tempfile.mkdtemp())  # removed with the sandbox
    template.chmod(0o755)  # PostgreSQL runs as another user
    create_database(template / DATABASE_FILES)
    format_disk(template / DISK_IMAGE)
    with run_engine(cgroup, template / DISK_IMAGE, scratch) as engine:
        load_images(engine, scratch)


if __name__ == "__main__":
    prepare(Path(sys.argv[1]))
