"""A job worker whose memory use is set by its options. Sizes are in MiB."""

import argparse
import mmap
import os
import pickle
import secrets
import signal
import time
from pathlib import Path

MIB = 1 << 20
NAME = os.environ["WORKLOAD"]
SLICES = 10


def allocate(mib: float) -> list[bytearray]:
    return [bytearray(b"\x01") * (MIB // 4) for _ in range(round(mib * 4))]


def map_index(mib: int) -> mmap.mmap:
    """Write a file and read it repeatedly, since only refaults of active pages count as stalls."""
    with Path(f"{NAME}.index").open("w+b") as file:
        file.writelines(b"\x01" * MIB for _ in range(mib))
        file.flush()
        os.fsync(file)
        for _ in range(3):
            file.seek(0)
            while file.read(MIB):
                pass
        index = mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ)
    index.madvise(mmap.MADV_RANDOM)
    return index


def run_jobs(options: argparse.Namespace, kept: list[bytearray]) -> None:
    deadline = time.monotonic()
    while True:
        kept += allocate(options.keep)
        if options.export:
            with Path("/dev/shm", NAME).open("ab") as file:  # noqa: S108 - a private tmpfs
                file.writelines(allocate(options.export))
        temporary: list[bytearray] = []
        for _ in range(SLICES):
            temporary += allocate(options.temporary / SLICES)
            deadline += options.period / SLICES
            time.sleep(max(0, deadline - time.monotonic()))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("size", type=float, help="held from the start")
    add("--period", type=float, default=0.1, help="seconds per job")
    add("--keep", type=float, default=0, help="leaked by each job")
    add("--temporary", type=float, default=0, help="used by each job and then freed")
    add("--export", type=float, default=0, help="written to /dev/shm by each job")
    add("--index", type=int, default=0, help="search a mapped file of this size instead")
    add("--shutdown", type=float, default=0, help="seconds from SIGTERM to the exit")
    add("--checkpoint", action="store_true", help="serialize all data on SIGTERM")
    options = parser.parse_args()
    kept = allocate(options.size)
    index = map_index(options.index) if options.index else None

    def shut_down(*_: object) -> None:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        if options.checkpoint:
            pickle.dumps(kept, protocol=5)
        time.sleep(options.shutdown)
        os._exit(0)

    signal.signal(signal.SIGTERM, shut_down)
    Path(f"{NAME}.ready").touch()
    while not Path("started").exists():
        time.sleep(0.1)
    while index is not None:
        index[secrets.randbelow(len(index))]
    run_jobs(options, kept)


if __name__ == "__main__":
    main()
