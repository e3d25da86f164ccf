"""Choose the unprivileged account for a broker that root starts. All functions block."""

import os
import pwd
import stat
from pathlib import Path

from evictd.system import capabilities

USER = "mosquitto"
"""The account that the Mosquitto package creates."""
REQUIRED_CAPABILITIES = (
    capabilities.CAP_CHOWN,
    capabilities.CAP_DAC_OVERRIDE,
    capabilities.CAP_KILL,
    capabilities.CAP_SETGID,
    capabilities.CAP_SETUID,
)
"""What it takes to start and stop another user's process, and to maintain its files."""
OWN_PROCESS = Path("/proc/self")


def find_account(needed: Path) -> pwd.struct_passwd | None:
    """Return the account to run Mosquitto as, or None if it has to keep evictd's user.

    `needed` is a program that the account must run, or a directory that it must pass through.
    """
    if os.geteuid() != 0:
        return None
    try:
        account = pwd.getpwnam(USER)
    except KeyError:
        return None
    held = capabilities.read_capabilities(OWN_PROCESS) or 0
    is_permitted = all(held >> number & 1 for number in REQUIRED_CAPABILITIES)
    return account if is_permitted and _is_mapped(account) and _is_public(needed) else None


def _is_mapped(account: pwd.struct_passwd) -> bool:
    """Return whether the account exists in this user namespace."""
    try:
        ranges = [line.split() for line in (OWN_PROCESS / "uid_map").read_text().splitlines()]
    except FileNotFoundError:  # The kernel has no user namespaces.
        return True
    return any(0 <= account.pw_uid - int(first) < int(count) for first, _, count in ranges)


def _is_public(needed: Path) -> bool:
    """Return whether other users can reach a path, unlike one in root's home directory."""
    real = needed.resolve()
    return all(path.stat().st_mode & stat.S_IXOTH for path in (real, *real.parents))
