"""The systemd units that evictd never stops, regardless of configuration.

Patterns are matched against a unit's name and all of its aliases.

A `StopSet` is a unit together with everything that systemd stops with it.
"""

from collections.abc import Callable, Iterable
from fnmatch import fnmatchcase

from evictd.runtimes.systemd.units import StopSet, Unit

LOGIN = "it provides login access"
SYSTEM = "it is part of systemd"
BUS = "it provides D-Bus, polkit or udev"
NETWORK = "it provides host networking"
ENGINE = "it is a container engine"
CONTAINER = "it belongs to a container engine"
GUESTS = "it hosts containers or virtual machines"
EVICTD = "it is evictd"
BROKER = "it may be evictd's MQTT broker"

PROTECTED_UNITS: tuple[tuple[str, tuple[str, ...]], ...] = (
    (
        LOGIN,
        (
            "ssh*",
            "dropbear*",
            "tailscaled*",
            "getty*",
            "serial-getty*",
            "console-getty*",
            "container-getty*",
            "autovt*",
            "user@*",
            "user-*.slice",
            "user-runtime-dir@*",
            "user.slice",
            "session-*.scope",
            "display-manager*",
        ),
    ),
    (
        SYSTEM,
        (
            "systemd-*",
            "init.scope",
            "system.slice",
            "-.slice",
            "emergency*",
            "rescue*",
            "initrd-*",
            "dracut-*",
            "debug-shell*",
            "plymouth*",
        ),
    ),
    (BUS, ("dbus*", "messagebus*", "polkit*", "udev*")),
    (
        NETWORK,
        (
            "NetworkManager*",
            "networking*",
            "network.service",
            "network-manager*",
            "wpa_supplicant*",
            "connman*",
            "dhcpcd*",
            "dhclient*",
            "udhcpc*",
            "ifup@*",
            "iwd*",
            "ModemManager*",
            "netplan*",
            "wicked*",
            "hostapd*",
            "resolvconf*",
            "nftables*",
            "iptables*",
            "firewalld*",
            "ufw.*",
            "wg-quick@*",
            "openvpn*",
        ),
    ),
    (
        ENGINE,
        (
            "docker.*",
            "dockerd*",
            "docker-socket-proxy*",
            "containerd*",
            "podman.*",
            "podman@*",
            "podman-restart*",
            "podman-auto-update*",
            "crio*",
            "cri-docker*",
            "kubelet*",
            "k3s*",
            "k0s*",
            "rke2*",
            "microk8s*",
            "snap.microk8s.*",
            "snap.docker.*",
            "kubepods*",
            "balena*",
            "nomad.*",
            "buildkit*",
            "lxd*",
            "snap.lxd.*",
            "incus*",
            "libvirtd*",
            "virtqemud*",
        ),
    ),
    (
        CONTAINER,
        (
            "docker-*.scope",
            "libpod*.scope",
            "libpod*.slice",
            "crio-*.scope",
            "cri-containerd-*.scope",
            "nerdctl-*.scope",
            "buildkit-*.scope",
        ),
    ),
    (
        GUESTS,
        (
            "machine.slice",
            "machine-*.slice",
            "machine-*.scope",
            "lxc*",
            "systemd-nspawn@*",
            "libvirt*",
        ),
    ),
    (EVICTD, ("evictd*",)),
)
"""Protection reasons with their unit name patterns. The first match applies."""


def check_names(names: Iterable[str]) -> str | None:
    """Return the reason a unit with these names is protected, or None."""
    aliases = tuple(names)
    return next((why for why, patterns in PROTECTED_UNITS if matches(aliases, patterns)), None)


def check_stop_set(
    stop_set: StopSet, reason_of: Callable[[Unit], str | None] | None = None
) -> str | None:
    """Return the reason the unit, or any unit that would stop with it, is protected, or None.

    `reason_of` checks a single unit and defaults to `check_unit`.
    """
    check = reason_of or check_unit
    if (why := check(stop_set.unit)) is not None:
        return why
    for unit in stop_set.along:
        if (why := check(unit)) is not None:
            relation = "is in this slice" if unit in stop_set.contents else "would also stop"
            return f"{unit.id} {relation}, and {why}"
    return None


def check_unit(unit: Unit) -> str | None:
    """Return the reason a unit is protected by its name or by `RefuseManualStop=`, or None."""
    if (why := check_names(unit.names)) is not None:
        return why
    return "it has RefuseManualStop=yes" if unit.refuses_stop else None


def matches(names: Iterable[str], patterns: Iterable[str]) -> bool:
    """Return whether any name matches any glob pattern."""
    globs = tuple(patterns)
    return any(fnmatchcase(name, pattern) for name in names for pattern in globs)


def is_container(name: str) -> bool:
    """Return whether an engine created this unit for a container. Such units are not listed."""
    return check_names((name,)) == CONTAINER
