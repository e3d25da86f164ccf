"""Describe a boot of the guest: its size, its process 1 and what it runs."""

from dataclasses import dataclass
from pathlib import Path

PLAIN_INIT, SYSTEMD_INIT = "/sbin/guest-plain", "/sbin/init"


@dataclass(frozen=True, kw_only=True)
class Boot:
    """One boot configuration. `scenarios` are pytest paths or node IDs, run in order."""

    name: str
    init: str
    memory_mib: int
    scenarios: tuple[str, ...]
    seconds_max: int
    """Timeout for the whole guest run, allowing for a busy host."""
    extra_paths: tuple[Path, ...] = ()
    """Further files and directories to copy into the guest's working directory."""
    script: str | None = None
    """Shell commands to run instead of the scenarios."""
    qemu_options: tuple[str, ...] = ()
    counts_instructions: bool = False
    """Whether it has one CPU, whose instructions drive the clock. Emulation then delays nothing."""
    has_images: bool = False
    """Whether a third disk holds the images of the Compose stack."""
    is_exclusive: bool = False
    """Whether it runs after the other boots instead of beside them."""
