"""Programs that use memory, for containers and units in the guest: `memory_user.py NAME MIB`.

    serve        hold MIB and read all of it every few seconds
    leak         allocate steadily up to MIB; SIGUSR1 frees everything
    thrash       allocate up to MIB, then write to random pages
    thrash-file  allocate up to MIB, then read random pages of /data
    query        read all of /data, create /warm, then keep reading MIB of it at random
    work         allocate up to MIB, and keep all of it in use
    prefork      answer requests in workers, which are replaced; the request `leak` makes one leak

Each exits on SIGTERM, and waits until the file `START_FILE` exists if that variable is set. Only
the standard library is imported.
"""

import mmap
import os
import random
import signal
import socket
import sys
import time
from pathlib import Path

MIB = 1 << 20
BLOCK_BYTES = 256 << 10
LEAK_MIB_PER_SECOND = 4
"""Leaves about 25 s after the hard threshold, since an emulated sample can take several."""
THRASH_MIB_PER_SECOND = 40
THRASH_PROCESSES = 16
SERVE_INTERVAL_SECONDS = 5
PREFORK_PORT, PREFORK_WORKERS = 8000, 3
CONTENT = (os.urandom(mmap.PAGESIZE // 4).ljust(mmap.PAGESIZE, b"x")) * (MIB // mmap.PAGESIZE)
"""One MiB whose pages compress to about a quarter in zram."""


def allocate(mebibytes: int, mib_per_second: float) -> list[mmap.mmap]:
    """Allocate in blocks of one MiB. A stall is not made up for with a burst."""
    blocks = []
    for _ in range(mebibytes):
        due = time.monotonic() + 1 / mib_per_second
        blocks.append(mmap.mmap(-1, MIB, flags=mmap.MAP_PRIVATE))
        blocks[-1].write(CONTENT)
        time.sleep(max(0.0, due - time.monotonic()))
    return blocks


def serve(mebibytes: int) -> None:
    blocks = allocate(mebibytes, float("inf"))
    while True:
        time.sleep(SERVE_INTERVAL_SECONDS)
        for block in blocks:
            _ = block[:: mmap.PAGESIZE]


def leak(mebibytes: int) -> None:
    signal.signal(signal.SIGUSR1, signal.default_int_handler)
    try:
        _blocks = allocate(mebibytes, LEAK_MIB_PER_SECOND)
        signal.pause()
    except KeyboardInterrupt:
        _blocks = []
    signal.pause()


def fork_thrashers() -> random.Random:
    """Continue in several processes, so that every CPU has a stalled one."""
    for _ in range(THRASH_PROCESSES - 1):
        if os.fork() == 0:
            break
    return random.Random(os.getpid())  # noqa: S311 - not for security


def thrash(mebibytes: int) -> None:
    choices = fork_thrashers()
    blocks = allocate(mebibytes // THRASH_PROCESSES, THRASH_MIB_PER_SECOND / THRASH_PROCESSES)
    while True:
        choices.choice(blocks)[choices.randrange(0, MIB, mmap.PAGESIZE)] = 0


def thrash_file(mebibytes: int) -> None:
    _blocks = allocate(mebibytes, THRASH_MIB_PER_SECOND)
    choices = fork_thrashers()
    with Path("/data").open("rb") as file:
        data = mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ)
    while True:
        _ = data[choices.randrange(len(data))]


def query(mebibytes: int) -> None:
    """Read in large blocks. With single pages, the emulated CPU would be slower than the disk."""
    descriptor = os.open("/data", os.O_RDONLY)
    offsets = range(0, os.fstat(descriptor).st_size, BLOCK_BYTES)
    buffers = [bytearray(BLOCK_BYTES)]
    for offset in (*offsets, *offsets):  # The kernel counts a page as in use from its second read.
        os.preadv(descriptor, buffers, offset)
    os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_RANDOM)
    Path("/warm").touch()
    while True:
        for offset in random.sample(offsets, mebibytes * MIB // BLOCK_BYTES):
            os.preadv(descriptor, buffers, offset)
        time.sleep(0.1)


def work(mebibytes: int) -> None:
    blocks = allocate(mebibytes, THRASH_MIB_PER_SECOND)
    while True:
        for block in blocks:
            _ = block[:: mmap.PAGESIZE]
        time.sleep(0.5)


def prefork(mebibytes: int) -> None:
    listener = socket.create_server(("127.0.0.1", PREFORK_PORT))
    started = 0
    while os.fork():
        started += 1
        if started >= PREFORK_WORKERS:
            os.wait()
    while True:
        with listener.accept()[0] as connection:
            request = connection.recv(64)
            connection.sendall(b"ok\n")
        if request.strip() == b"leak":
            leak(mebibytes)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    while not Path(os.environ.get("START_FILE", "/")).exists():
        time.sleep(0.2)
    if "START_FILE" in os.environ:
        Path(os.environ["START_FILE"]).unlink()  # so that a restored instance stays idle
    programs = (serve, leak, thrash, thrash_file, query, work, prefork)
    {item.__name__.replace("_", "-"): item for item in programs}[sys.argv[1]](int(sys.argv[2]))
