"""Detect the AppArmor profile that keeps Mosquitto out of evictd's state directory. Blocking.

The upstream profile (apparmor/apparmor, profiles/apparmor.d/mosquitto) allows configuration only
below /etc/mosquitto and includes local/mosquitto for site rules. evictd prints the rule it needs
and leaves changes of the security policy to the operator.
"""

import re
import shlex
from pathlib import Path

PROFILE = "etc/apparmor.d/mosquitto"
LOCAL_RULES = "etc/apparmor.d/local/mosquitto"


def find_remedy(directory: Path, root: Path = Path("/")) -> str | None:
    """Return a command that lets Mosquitto use `directory`, or None if none is needed."""
    if not _is_enforced(root):
        return None
    pattern = re.sub(r'[\\"*?\[\]{}^]', r"\\\g<0>", str(directory.resolve()))
    rule = f'file "{pattern}/{{,**}}" rwk,'
    if rule in _read_lines(root / LOCAL_RULES):
        return None
    return (
        f"printf '\\n%s\\n' {shlex.quote(rule)} | sudo tee -a /{LOCAL_RULES} "
        f"&& sudo apparmor_parser -r /{PROFILE}"
    )


def _is_enforced(root: Path) -> bool:
    if loaded := _read_lines(root / "sys/kernel/security/apparmor/profiles"):
        return "mosquitto (enforce)" in loaded
    # Listing loaded profiles needs privileges, so fall back to the installed files.
    profile = _read_lines(root / PROFILE)
    return (
        _read_lines(root / "sys/module/apparmor/parameters/enabled") == ["Y"]
        and any(line.startswith("profile ") and "complain" not in line for line in profile)
        and not _read_lines(root / "etc/apparmor.d/disable/mosquitto")
    )


def _read_lines(path: Path) -> list[str]:
    try:
        return [line.strip() for line in path.read_text(errors="replace").splitlines()]
    except OSError:
        return []
