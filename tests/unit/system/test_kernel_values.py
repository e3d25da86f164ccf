"""Kernel values are read with one system call."""

import os
from pathlib import Path

from evictd.system.kernel_values import read_kernel_integer


def test_data_from_a_second_read_is_not_appended() -> None:
    """A pipe in packet mode returns what `oom_score_adj` does when 0 changes to -900."""
    reader, writer = os.pipe2(os.O_DIRECT)
    try:
        os.write(writer, b"0\n")
        os.write(writer, b"00\n")
        assert read_kernel_integer(Path(f"/proc/self/fd/{reader}")) == 0
        assert os.read(reader, 16) == b"00\n"
    finally:
        os.close(reader)
        os.close(writer)
