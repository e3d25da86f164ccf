"""A workload that allocates MIB_PER_SECOND (or `inf`) after reading a line from standard input.

It prints an empty line when ready, and the monotonic time when it receives SIGTERM.
"""

import mmap
import os
import signal
import sys
import time
from pathlib import Path

BLOCK_MIB = 2


def report_and_exit(*_: object) -> None:
    os.write(1, b"%f\n" % time.monotonic())
    os._exit(0)


def main(mib_per_second: float, total_mib: int) -> None:
    signal.signal(signal.SIGTERM, report_and_exit)
    Path("/proc/self/oom_score_adj").write_text("1000")  # for earlyoom and the kernel
    block = b"x" * (BLOCK_MIB << 20)
    blocks = []
    print(flush=True)
    input()
    start = time.monotonic()
    for allocated_mib in range(BLOCK_MIB, total_mib, BLOCK_MIB):
        blocks.append(mmap.mmap(-1, len(block), flags=mmap.MAP_PRIVATE))
        blocks[-1].write(block)
        if (delay := start + allocated_mib / mib_per_second - time.monotonic()) > 0:
            time.sleep(delay)


if __name__ == "__main__":
    main(float(sys.argv[1]), int(sys.argv[2]))
