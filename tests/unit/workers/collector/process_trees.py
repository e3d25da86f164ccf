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
from pathlib import Path

SIZE = 24 << 20
PROGRAM = [sys.executable, "-I", "-S", __file__]
SOCKETS = []
START_METHODS = ("fork", "spawn", "forkserver")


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


def rename(name, then):
    Path("/proc/self/comm").write_text(name)
    then()


def execute(shape="alone", *, passes_socket=False, wrapper=()):
    descriptors = [os.pipe()[0], SOCKETS[0].fileno()] if passes_socket else []
    subprocess.run([*wrapper, *PROGRAM, shape], pass_fds=descriptors, check=False)


def pool(method):
    multiprocessing.get_context(method).Pool(1).apply(grow)


def fork_job_worker(then):
    if os.fork() == 0:
        signal.pause()
    then()


def serve(then):
    return partial(listen, partial(fork, then))


SHAPES = {
    "alone": grow,
    "server": serve(grow),
    "unix-server": lambda: listen(partial(fork, grow), socket.AF_UNIX, ""),
    "spawning-server": partial(listen, partial(execute, passes_socket=True)),
    "server-with-control-pipe": partial(listen, partial(pool, "fork")),
    "server-with-job-worker": partial(listen, partial(fork_job_worker, partial(pool, "fork"))),
    "helper": serve(execute),
    "helper-under-shell": serve(partial(execute, wrapper=("sh", "-c", '"$@"; true', "sh"))),
    "shared-memory": serve(partial(grow, is_shared=True)),
    "cluster": partial(listen, partial(execute, wrapper=("env", "NODE_UNIQUE_ID=1"))),
    "launcher": execute,
    "idle-php-fpm": partial(rename, "php-fpm8.4", grow),
    "supervisor-with-control-socket": lambda: listen(execute, socket.AF_UNIX, ""),
    "supervisor-with-control-port": partial(listen, execute),
    "supervisord-sharing-a-socket": lambda: rename("supervisord", SHAPES["spawning-server"]),
    "forking-supervisor": lambda: rename("honcho", partial(fork, execute)),
    "supervised-server": partial(listen, partial(execute, "server")),
    "subshell": partial(execute, wrapper=("sh", "-c", '("$@"; true); true', "sh")),
    "queue-worker": partial(fork, grow),
    "executor-with-metrics-port": partial(
        listen, lambda: ProcessPoolExecutor(1).submit(grow).result()
    ),
}
for start_method in START_METHODS:
    SHAPES[f"{start_method}-pool"] = run_pool = partial(pool, start_method)
    SHAPES[f"{start_method}-pool-with-port"] = partial(listen, run_pool)
    SHAPES[f"{start_method}-pool-in-server"] = serve(run_pool)

if __name__ == "__main__":
    signal.alarm(120)
    SHAPES[sys.argv[1]]()
