"""Prepare what all runs share: an engine's programs, and a data root that holds the images.

They are in a tmpfs, so no host pays for them, and a full host cannot push them out of memory. It
would otherwise thrash, which takes all of the machine's cores and disk from the other hosts.
"""

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from benchmarks.outcomes.docker.disk.host import DISK, enter_disk_host
from benchmarks.outcomes.docker.engine import load_images, start_dockerd
from benchmarks.outcomes.docker.parallel import start_module
from benchmarks.sandbox import make_mounts_private
from lab.docker_engine import PREPARATION_SECONDS, run_builder
from lab.servers import IMAGE, build_servers

POSTGRES_IMAGE = "benchmark/postgres"
"""The image of the servers, under a name that `evictd init` recognizes."""
ARCHIVE, DATA_ROOT, ENGINE = "servers.tar", "docker", "bin"
ENGINE_PROGRAMS = "docker dockerd docker-proxy containerd containerd-shim-runc-v2 runc"


@contextmanager
def create_template() -> Iterator[str]:
    """Yield the template's directory, which only this process and its children see."""
    with tempfile.TemporaryDirectory() as temporary:
        template = Path(temporary, "template")
        _save_servers(template.with_name(ARCHIVE))
        make_mounts_private()
        subprocess.run(["mount", "--mkdir", "-t", "tmpfs", "tmpfs", template], check=True)
        try:
            with start_module(__name__, str(template)) as process:
                if process.wait():
                    sys.exit("failed to load the images")
            template.with_name(ARCHIVE).unlink()
            yield str(template)
        finally:
            subprocess.run(["umount", "--lazy", template], check=True)


def _save_servers(archive: Path) -> None:
    with run_builder() as builder:
        build_servers(builder)
        builder.docker("save", f"--output={archive}", IMAGE, seconds=PREPARATION_SECONDS)


def _fill(template: Path) -> None:
    cgroup = enter_disk_host()
    scratch = Path(tempfile.mkdtemp())  # removed with the sandbox
    (template / ENGINE).mkdir()
    for program in filter(None, map(shutil.which, ENGINE_PROGRAMS.split())):
        shutil.copy(program, template / ENGINE)
    engine, dockerd = start_dockerd(cgroup, scratch, template / DATA_ROOT)
    load_images(engine, scratch)
    engine.docker("load", f"--input={template.with_name(ARCHIVE)}", seconds=PREPARATION_SECONDS)
    engine.docker("tag", IMAGE, POSTGRES_IMAGE)
    dockerd.terminate()
    dockerd.wait(60)
    shutil.rmtree(template / DATA_ROOT / "volumes")  # holds a device node


def install_template(template: Path, *, can_thrash: bool) -> Path:
    """Give the sandbox its own data root, and return that.

    It links to the template's layers, unless the host is to read its programs from the disk.
    """
    subprocess.run(["mount", "--bind", tempfile.mkdtemp(), DISK], check=True)
    if can_thrash:
        subprocess.run(["cp", "--archive", template / DATA_ROOT, DISK], check=True)
        return DISK / DATA_ROOT
    os.environ["PATH"] = f"{template / ENGINE}:{os.environ['PATH']}"
    layers = set(template.glob(f"{DATA_ROOT}/overlay2/*/diff"))
    shutil.copytree(
        template / DATA_ROOT,
        DISK / DATA_ROOT,
        symlinks=True,
        ignore=lambda parent, names: [name for name in names if Path(parent, name) in layers],
    )
    for layer in layers:
        (DISK / layer.relative_to(template)).symlink_to(layer)
    return DISK / DATA_ROOT


if __name__ == "__main__":
    _fill(Path(sys.argv[1]))
