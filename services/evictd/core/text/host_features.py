"""Describe the kernel features that a host lacks, alike in the collector's events and `doctor`."""

PSI_PARAMETER = "psi=1"
MEMORY_CGROUP_PARAMETERS = "cgroup_enable=memory cgroup_memory=1"
"""Kernel parameters that enable the memory cgroup on both old and new Raspberry Pi kernels."""
NO_MEMORY_ACCOUNTING = (
    "Each workload's memory is only estimated, because cgroup memory accounting is disabled. "
    f"Evictions still work. To enable it, boot with `{MEMORY_CGROUP_PARAMETERS}` (on a Raspberry "
    "Pi, in cmdline.txt)"
)


def suggest_psi_remedy(
    *, has_file: bool, is_system_container: bool, has_cgroup: bool, boot_parameter: str | None
) -> str:
    """Say how to get memory pressure stall information (PSI) on a node that has none.

    - `has_file`: the monitored cgroup's PSI file is readable, or the host's if there is none.
    - `is_system_container`: `/proc/meminfo` describes only a container, as under LXC.
    - `has_cgroup`: `sources.memory.cgroup` is set.
    - `boot_parameter`: the last `psi=` on the kernel command line.
    """
    if has_file and has_cgroup:
        return "set sources.memory.cgroup to a v2 cgroup, or remove it to monitor the host"
    if has_file:
        return "run evictd on the host, or set sources.memory.cgroup to this container's cgroup"
    kernel = "the kernel must be 4.20 or later, built with CONFIG_PSI"
    if is_system_container:
        return f"enable PSI on the host of this container, and then run `evictd doctor`; {kernel}"
    if boot_parameter == PSI_PARAMETER:
        return f"{kernel}; in a container, mount the host's /proc"
    return f"add `{PSI_PARAMETER}` to the kernel command line and reboot; {kernel}"
