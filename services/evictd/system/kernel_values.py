"""Read kernel files that hold a single value.

Files such as `oom_score_adj` are formatted again for each `read` call, so reading until the end of
the file can join the old value to the end of a new one. Numeric sysctls, cgroup files and tables
such as `meminfo` do not have this problem.
"""

from pathlib import Path

BOOT_ID = "sys/kernel/random/boot_id"
VALUE_BYTES_MAX = 4096


def read_kernel_value(path: Path) -> str:
    """Read a short kernel file with one system call, and strip whitespace. Raises `OSError`."""
    with path.open("rb", buffering=0) as file:
        return file.read(VALUE_BYTES_MAX).decode(errors="replace").strip()


def read_kernel_integer(path: Path) -> int:
    """Read a kernel file that holds one integer. Raises `OSError`."""
    return int(read_kernel_value(path))


def read_boot_id(proc: Path) -> str:
    """Return the kernel's boot ID, or an empty string if it cannot be read."""
    try:
        return read_kernel_value(proc / BOOT_ID)
    except OSError, ValueError:  # ValueError: the path is invalid
        return ""
