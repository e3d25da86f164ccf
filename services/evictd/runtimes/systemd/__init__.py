"""Runtime for systemd services, scopes and slices, controlled through `systemctl`."""

from evictd.runtimes.systemd.runtime import Selection, SystemdPaths, SystemdRuntime
from evictd.runtimes.systemd.systemctl_client import Manager, Systemctl

__all__ = ["Manager", "Selection", "Systemctl", "SystemdPaths", "SystemdRuntime"]
