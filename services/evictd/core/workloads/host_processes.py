"""Treat a process outside all workloads as an eviction target, and say which ones are exempt."""

import re
from collections.abc import Sequence
from fnmatch import fnmatchcase
from functools import lru_cache

from evictd_schemas import MemoryStatistics, Observation, Pod, PodStatistics, TrackedProcess

PROCESS_RUNTIME = "process"
"""The `Pod.runtime` of a host process."""
PROCESS_NAMESPACE = "host"
NAME_LENGTH_MAX = 15
"""The kernel cuts a process's name to this length."""

BROKERS = ("mosquitto*", "emqx*", "nanomq*", "vernemq*", "rabbitmq*", "hivemq*", "bifromq*")
"""The names of MQTT brokers and of their systemd units."""
_ESSENTIAL_NAMES = {
    "it provides login access": ("sshd*", "dropbear", "tailscaled", "login", "agetty"),
    "it is part of the system": ("systemd*", "(sd-pam)", "dbus-*", "NetworkManager", "lxcfs"),
    "it is a container engine": (
        *("docker", "dockerd", "docker-proxy", "containerd*", "rootlesskit", "runc*"),
        *("podman", "conmon", "crun", "crio", "kubelet", "k3s*"),
    ),
    "it runs or manages guests": (
        *("qemu-system-*", "qemu-kvm", "kvm", "libvirtd", "virtqemud", "virtlxcd", "virtiofsd"),
        *("incusd", "lxd", "lxc-*", "pvedaemon*", "pmxcfs"),
    ),
}
_OWN_PROCESS = "it is evictd"
_ESSENTIAL_SERVICES = {"it may be evictd's MQTT broker": BROKERS, _OWN_PROCESS: ("evictd*",)}
"""These are also recognized by their unit, because some run under an interpreter's name.

Login units are not, since the commands of a logged-in user can run in them.
"""
_UNSAFE_CHARACTERS = re.compile(r"[^A-Za-z0-9_.-]")


def is_host_process(pod: Pod) -> bool:
    """Whether the pod stands for a process outside all workloads."""
    return pod.runtime == PROCESS_RUNTIME


def is_own_process(pod: Pod) -> bool:
    """Whether the pod stands for one of evictd's commands or workers on the host."""
    return is_host_process(pod) and pod.protected_reason == _OWN_PROCESS


def explain_exemption(process: TrackedProcess, excluded: Sequence[str] = ()) -> str | None:
    """Return why evictd must leave a process alone, or None. `excluded` is `lastResortExclude`."""
    if process.pid == 1:
        return "it is PID 1"
    if process.oom_score_adj < 0:
        return "it has a negative oom_score_adj"
    return _explain_name(process.name, process.unit, tuple(excluded))


@lru_cache(maxsize=32)  # The same few processes are in every observation.
def _explain_name(name: str, unit: str, excluded: tuple[str, ...]) -> str | None:
    for reason, patterns in _ESSENTIAL_NAMES.items():
        if matches_name(name, patterns):
            return reason
    services = {**_ESSENTIAL_SERVICES, "it is in lastResortExclude": excluded}
    for reason, patterns in services.items():
        if matches_name(name, patterns) or any(fnmatchcase(unit, item) for item in patterns):
            return reason
    return None


def matches_name(name: str, patterns: Sequence[str]) -> bool:
    """Match a process's name, allowing for the end that the kernel has cut off."""
    is_cut = len(name) == NAME_LENGTH_MAX
    return any(
        fnmatchcase(name, pattern) or (is_cut and pattern.startswith(name)) for pattern in patterns
    )


def name_process(program: str, pid: int) -> str:
    """Return `NAME-PID` in a form that is valid in a topic."""
    return f"{_UNSAFE_CHARACTERS.sub('_', program[:NAME_LENGTH_MAX])}-{pid}"


def process_pod(process: TrackedProcess, excluded: Sequence[str] = ()) -> Pod:
    """Describe a host process as the pod `host/NAME-PID`, which is never restored."""
    exemption = explain_exemption(process, excluded)
    memory = MemoryStatistics(
        working_set_bytes=process.memory_bytes, rss_bytes=process.memory_bytes
    )
    return Pod(
        namespace=PROCESS_NAMESPACE,
        name=name_process(process.name, process.pid),
        uid=process.uid,
        runtime=PROCESS_RUNTIME,
        runtime_id=str(process.pid),
        start_time=process.start_time,
        restore="never",
        protected=exemption is not None,
        protected_reason=exemption,
        stats=PodStatistics(memory=memory),
    )


def process_pods(observation: Observation, excluded: Sequence[str] = ()) -> tuple[Pod, ...]:
    """Return the observation's tracked host processes as pods."""
    return tuple(process_pod(item, excluded) for item in observation.tracked_processes or ())


def process_uids(observation: Observation) -> set[str]:
    """Return the UIDs of the observation's processes, both outside and inside workloads."""
    inside = {process.uid for process in observation.workload_processes or ()}
    return inside | {process.uid for process in observation.tracked_processes or ()}
