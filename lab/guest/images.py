"""Builds a disk with a Docker data root that holds the images of the Compose stack.

The lab's engine builds the images on the host. The guest mounts the disk instead of running
`docker load`, which would take minutes under emulation.
"""

import hashlib
import tempfile
from pathlib import Path

import yaml

from lab.compose_stack import FULL, build_stack
from lab.docker_engine import ENGINE_CACHE, ENGINE_SCRIPT, PREPARATION_SECONDS, make_engine
from lab.paths import ROOT

CACHE = ENGINE_CACHE / "guest-images"
DISK_SIZE = "4G"  # sparse; also holds swap and data files
DATA_ROOT_MIB = 1024
INPUTS = ("Dockerfile", *FULL, "lab/engine", "lab/guest/images.py")
"""What the disk depends on, besides the build context that `.dockerignore` lists."""


def ensure_image_disk() -> Path:
    """Return the disk for the current checkout, replacing any outdated one."""
    disk = CACHE / f"{_hash_inputs()}.ext4"
    if not disk.exists():
        CACHE.mkdir(parents=True, exist_ok=True)
        for outdated in CACHE.glob("*.ext4"):
            outdated.unlink(missing_ok=True)
        with tempfile.TemporaryDirectory(dir=CACHE) as directory:
            archive, partial = Path(directory, "images.tar"), Path(directory, "disk")
            _build_images(archive)
            _write_disk(archive, partial)
            partial.rename(disk)
    return disk


def _hash_inputs() -> str:
    patterns = (ROOT / ".dockerignore").read_text().splitlines()
    context = [pattern[1:] for pattern in patterns if pattern.startswith("!")]
    digest = hashlib.sha256()
    for name in (*INPUTS, *context):
        for file in (ROOT / name, *sorted((ROOT / name).rglob("*"))):
            if file.is_file() and "__pycache__" not in file.parts:
                digest.update(bytes(file.relative_to(ROOT)) + b"\0" + file.read_bytes())
    return digest.hexdigest()[:16]


def _build_images(archive: Path) -> None:
    broker = yaml.safe_load((ROOT / FULL[0]).read_text())["services"]["bus"]["image"]
    with make_engine() as engine:
        engine.run(str(ENGINE_SCRIPT), "images", seconds=PREPARATION_SECONDS)
        build_stack(engine)
        images = ("evictd:local", broker, engine.image)
        engine.docker("save", f"--output={archive}", *images, seconds=PREPARATION_SECONDS)


def _write_disk(archive: Path, disk: Path) -> None:
    """Load the images into an empty data root, which has no build cache, and copy that."""
    with make_engine(ENGINE_DATA_MIB=str(DATA_ROOT_MIB)) as engine:
        engine.docker("load", f"--input={archive}", seconds=PREPARATION_SECONDS)
        data_root = engine.docker("info", "--format={{.DockerRootDir}}").strip()
        command = ("mkfs.ext4", "-q", "-d", data_root, str(disk), DISK_SIZE)
        engine.run(str(ENGINE_SCRIPT), "beside", *command, seconds=PREPARATION_SECONDS)
