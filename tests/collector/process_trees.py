"""Small programs in the shapes of real services. Run with the name of one.

One process of each prints its PID, grows when it reads a line, and prints again.
"""

import mmap
import multiprocessing
import os
import signal
import socket
import subprocess
import sys
from concurrent.futures import ProcessPoolExecutor
from functools import partial

SIZE = 24 << 20
GROWER = [sys.executable, "-I", "-S", __file__, "alone"]
SOCKETS = []


def grow(*, is_shared=False):
    os.write(1, b"%d\n" % os.getpid())
    os.read(0, 1)
    memory = mmap.mmap(-1, SIZE, mmap.MAP_SHARED if is_shared else mmap.MAP_PRIVATE)
    for offset in range(0, SIZE, mmap.PAGESIZE):
        memory[offset] = 1
    os.write(1, b"grown\n")
    signal.pause()


def listen(then, family=socket.AF_INET, address=("127.0.0.1", 0)):
    SOCKETS.append(socket.create_server(address, family=family))
    then()


def fork(then):
    os.pipe()  # A master's wake-up pipe, of which its workers have both ends.
    if os.fork():
        os.wait()
    else:
        then()


def execute(*, passes_socket=False, wrapper=()):
    descriptors = [os.pipe()[0], SOCKETS[0].fileno()] if passes_socket else []
    subprocess.run([*wrapper, *GROWER], pass_fds=descriptors, check=False)


def pool(method="fork"):
    multiprocessing.get_context(method).Pool(1).apply(grow)


def serve(then):
    return partial(listen, partial(fork, then))


SHAPES = {
    "alone": grow,
    "server": serve(grow),
    "unix-server": lambda: listen(partial(fork, grow), socket.AF_UNIX, ""),
    "spawning-server": partial(listen, partial(execute, passes_socket=True)),
    "helper": serve(execute),
    "helper-under-shell": serve(partial(execute, wrapper=("sh", "-c", '"$@"; true', "sh"))),
    "shared-memory": serve(partial(grow, is_shared=True)),
    "cluster": partial(listen, execute),
    "launcher": execute,
    "subshell": partial(execute, wrapper=("sh", "-c", '("$@"; true); true', "sh")),
    "queue-worker": partial(fork, grow),
    "pool-with-metrics-port": partial(listen, pool),
    "executor-with-metrics-port": partial(
        listen, lambda: ProcessPoolExecutor(1).submit(grow).result()
    ),
    "pool-in-server": serve(pool),
    "spawned-pool-in-server": serve(partial(pool, "spawn")),
}

if __name__ == "__main__":
    signal.alarm(120)
    SHAPES[sys.argv[1]]()
