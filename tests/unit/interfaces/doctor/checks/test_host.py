"""Doctor checks of the host's kernel, disks, clock and container environment."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from msgspec import structs

from evictd.interfaces.doctor.checks import disks, host
from evictd.interfaces.doctor.checks.disks import ImageFacts, StateFacts
from evictd.interfaces.doctor.checks.findings import Finding, Severity
from evictd.interfaces.doctor.checks.host import (
    CgroupFacts,
    ClockFacts,
    EnvironmentFacts,
    PsiFacts,
    Sysctls,
)
from evictd.interfaces.doctor.probes.host import probe_psi
from evictd_schemas.sources import Sources

FULL_ACCOUNTING = CgroupFacts(version="v2", memory=True, pids=True, swap=True)
NOW = datetime(2026, 11, 30, 8, tzinfo=UTC)
PSI_PATH = "/proc/pressure/memory"


def worst(findings: list[Finding]) -> Finding:
    """Return the first finding with the highest severity."""
    order = [Severity.PROBLEM, Severity.NOTE, Severity.OK]
    return min(findings, key=lambda item: order.index(item.state))


def test_unreadable_journal_is_a_problem() -> None:
    facts = StateFacts(directory=DIRECTORY, writable=True, journals=("the journal x is damaged",))
    finding, directory = disks.check_state_directory(facts)
    assert (finding.state, finding.text) == (Severity.PROBLEM, "the journal x is damaged")
    assert "restart evictd" in finding.remedy
    assert directory.state is Severity.OK


def test_full_cgroup_accounting_passes() -> None:
    assert {item.state for item in host.check_cgroups(FULL_ACCOUNTING)} == {Severity.OK}


@pytest.mark.parametrize(
    ("facts", "check", "state", "expected"),
    [
        (CgroupFacts(), "cgroups", Severity.PROBLEM, "sources.cgroupPath"),
        (
            CgroupFacts(version="v2", memory=True, pids=True, machine_root=False),
            "cgroup scope",
            Severity.PROBLEM,
            "/sys/fs/cgroup:/host/cgroup:ro",
        ),
        (
            CgroupFacts(version="v1", pids=True, boot_file="/boot/firmware/cmdline.txt"),
            "memory cgroup",
            Severity.PROBLEM,
            "cgroup_memory=1` to the single line in /boot/firmware/cmdline.txt",
        ),
        (
            CgroupFacts(version="v1", pids=True, model="Raspberry Pi 4 Model B Rev 1.4"),
            "memory cgroup",
            Severity.PROBLEM,
            "/boot/firmware/cmdline.txt",
        ),
        (
            CgroupFacts(version="v1", pids=True, boot_words=("cgroup_disable=memory",)),
            "memory cgroup",
            Severity.PROBLEM,
            "GRUB_CMDLINE_LINUX",
        ),
        (
            CgroupFacts(version="v1", memory=True),
            "pids cgroup",
            Severity.PROBLEM,
            "cgroup_enable=pids",
        ),
        (
            CgroupFacts(version="v1", memory=True, pids=True, swap=False, swap_total=1 << 30),
            "swap accounting",
            Severity.NOTE,
            "swapaccount=1",
        ),
    ],
)
def test_missing_cgroup_support_has_specific_remedy(
    facts: CgroupFacts, check: str, state: Severity, expected: str
) -> None:
    finding = worst([*host.check_cgroups(facts)])
    assert (finding.check, finding.state) == (check, state)
    assert expected in finding.remedy


def test_other_worker_containers_refer_to_the_collector() -> None:
    facts = CgroupFacts(version="v2", memory=True, pids=True, machine_root=False, watches=False)
    finding = worst([*host.check_cgroups(facts)])
    assert (finding.check, finding.state) == ("cgroup scope", Severity.NOTE)
    assert "docker compose exec collector evictd doctor" in finding.remedy


def test_kernel_parameter_disabling_memory_cgroup_is_named() -> None:
    facts = CgroupFacts(version="v1", pids=True, boot_words=("quiet", "cgroup_disable=memory"))
    assert "cgroup_disable=memory" in worst([*host.check_cgroups(facts)]).text


@pytest.mark.parametrize(("watched", "state"), [(False, Severity.NOTE), (True, Severity.OK)])
def test_unmonitored_pid_limit_is_a_note(*, watched: bool, state: Severity) -> None:
    """The pods' shared limit is reached while the host still has free PIDs."""
    budget = host.CgroupPidLimit(group="/kubepods", threads=1000, watched=watched)
    facts = structs.replace(FULL_ACCOUNTING, thread_budgets=(budget,))
    (finding,) = (item for item in host.check_cgroups(facts) if item.check == "pids budget")
    assert finding.state is state
    assert watched or finding.remedy == "sources: {pids: {cgroup: /kubepods}}"


def test_swap_accounting_is_not_required_without_swap() -> None:
    facts = CgroupFacts(version="v1", memory=True, pids=True, swap=False)
    assert {item.state for item in host.check_cgroups(facts)} == {Severity.OK}


@pytest.mark.parametrize(
    ("facts", "check", "state"),
    [
        (Sysctls(panic_on_oom=0, pid_max=4194304), "sysctls", Severity.OK),
        (Sysctls(), "sysctls", Severity.NOTE),
        (Sysctls(panic_on_oom=1), "vm.panic_on_oom", Severity.PROBLEM),
        (Sysctls(panic_on_oom=2), "vm.panic_on_oom", Severity.PROBLEM),
        (Sysctls(panic_on_oom=0, overcommit_memory=2), "vm.overcommit_memory", Severity.NOTE),
        (
            Sysctls(panic_on_oom=0, oom_kill_allocating_task=1),
            "vm.oom_kill_allocating_task",
            Severity.NOTE,
        ),
        (Sysctls(pid_max=4096), "kernel.pid_max", Severity.NOTE),
    ],
)
def test_harmful_sysctls_are_reported(facts: Sysctls, check: str, state: Severity) -> None:
    (finding,) = host.check_sysctls(facts)
    assert (finding.check, finding.state) == (check, state)


@pytest.mark.parametrize(
    ("file", "label", "is_confined"),
    [
        ("apparmor/current", "docker-default (enforce)\n", True),
        ("current", "docker-default (enforce)\n", True),
        ("apparmor/current", "docker-default (complain)\n", False),
        ("apparmor/current", "unconfined\n", False),
        ("current", "system_u:system_r:container_t:s0\0", False),
    ],
)
def test_missing_psi_trigger_names_the_apparmor_option(
    tmp_path: Path, file: str, label: str, is_confined: bool
) -> None:
    (tmp_path / "self/attr/apparmor").mkdir(parents=True)
    (tmp_path / "self/attr" / file).write_text(label)
    profile = probe_psi(Sources(proc_path=str(tmp_path))).apparmor_profile
    _, trigger = host.check_psi(PsiFacts(path=PSI_PATH, exists=True, apparmor_profile=profile))
    assert ("docker-default" in trigger.text) == is_confined
    assert ("apparmor=unconfined" in trigger.remedy) == is_confined


def test_psi_parameter_is_not_suggested_if_already_set() -> None:
    (without,) = host.check_psi(PsiFacts(path=PSI_PATH))
    (with_it,) = host.check_psi(PsiFacts(path=PSI_PATH, boot_word="psi=1"))
    assert "add `psi=1`" in without.remedy
    assert "add" not in with_it.remedy


@pytest.mark.parametrize(
    ("facts", "states", "expected"),
    [
        (PsiFacts(path=PSI_PATH, exists=True, trigger_seconds=1), ["ok", "ok"], "within 1 s"),
        (
            PsiFacts(path=PSI_PATH, exists=True, trigger_seconds=2),
            ["ok", "note"],
            "allowed is 2 s",
        ),
        (PsiFacts(path=PSI_PATH, exists=True), ["ok", "note"], "cannot register a PSI trigger"),
        (PsiFacts(path=PSI_PATH), ["problem"], "does not exist"),
        (
            PsiFacts(
                path=PSI_PATH, exists=True, error="Operation not supported", boot_word="psi=0"
            ),
            ["problem"],
            "Operation not supported (psi=0",
        ),
        (
            PsiFacts(path=PSI_PATH, exists=True, private_memory=True),
            ["note"],
            "only this container",
        ),
        (
            PsiFacts(
                path=PSI_PATH, exists=True, private_memory=True, group="/pods", trigger_seconds=1
            ),
            ["ok", "ok"],
            "within 1 s",
        ),
    ],
)
def test_psi_scope_and_trigger_window_are_reported(
    facts: PsiFacts, states: list[str], expected: str
) -> None:
    findings = [*host.check_psi(facts)]
    assert [item.state for item in findings] == states
    assert expected in findings[-1].text


@pytest.mark.parametrize(
    ("facts", "state", "expected"),
    [
        (EnvironmentFacts(), Severity.OK, "directly on the host"),
        (EnvironmentFacts(container="docker"), Severity.OK, "memory statistics cover the host"),
        (EnvironmentFacts(kernel_release="5.15.90-Microsoft-standard-WSL2"), Severity.NOTE, "WSL"),
        (EnvironmentFacts(container="lxc", private_memory=True), Severity.NOTE, "LXC"),
        (EnvironmentFacts(container="lxc"), Severity.PROBLEM, "whole host's memory"),
    ],
)
def test_scope_of_memory_statistics_is_reported(
    facts: EnvironmentFacts, state: Severity, expected: str
) -> None:
    (finding,) = host.check_environment(facts)
    assert finding.state is state
    assert expected in finding.text


def test_non_root_user_gets_a_note() -> None:
    assert [item.check for item in host.check_environment(EnvironmentFacts(root=False))] == [
        "surroundings",
        "user",
    ]


@pytest.mark.parametrize(
    ("facts", "state", "expected"),
    [
        (ClockFacts(now=NOW, synchronised=True), Severity.OK, "is synchronized"),
        (ClockFacts(now=NOW), Severity.OK, "is plausible"),
        (ClockFacts(now=NOW, synchronised=False), Severity.NOTE, "is not synchronized"),
        (ClockFacts(now=NOW.replace(year=1970)), Severity.PROBLEM, "1970-11-30 is implausible"),
        (
            ClockFacts(now=NOW, synchronised=True, newest_file=NOW + timedelta(days=1)),
            Severity.PROBLEM,
            "last state write at 2026-12-01",
        ),
        (ClockFacts(now=NOW, synchronised=True, newest_file=NOW), Severity.OK, "is synchronized"),
    ],
)
def test_clock_is_checked_for_synchronization_and_plausibility(
    facts: ClockFacts, state: Severity, expected: str
) -> None:
    (finding,) = host.check_clock(facts)
    assert finding.state is state
    assert expected in finding.text


DIRECTORY = "/var/lib/evictd"
AMPLE_BYTES = 10 << 30


@pytest.mark.parametrize(
    ("facts", "state", "expected"),
    [
        (StateFacts(directory=DIRECTORY), Severity.OK, "does not exist yet"),
        (StateFacts(directory=DIRECTORY, may_be_made=False), Severity.NOTE, "cannot create it"),
        (
            StateFacts(directory=DIRECTORY, error="Permission denied"),
            Severity.NOTE,
            "Permission denied",
        ),
        (
            StateFacts(directory=DIRECTORY, writable=False),
            Severity.NOTE,
            "not writable by this user",
        ),
        (
            StateFacts(directory=DIRECTORY, writable=True, free_bytes=AMPLE_BYTES, kind="ext4"),
            Severity.OK,
            "10240 MiB free",
        ),
        (
            StateFacts(directory=DIRECTORY, writable=True, kind="nfs4"),
            Severity.PROBLEM,
            "is on nfs4",
        ),
        (
            StateFacts(directory=DIRECTORY, writable=True, kind="tmpfs"),
            Severity.PROBLEM,
            "erased on reboot",
        ),
        (
            StateFacts(directory=DIRECTORY, writable=True, free_bytes=10 << 20, kind="ext4"),
            Severity.PROBLEM,
            "has only 10 MiB free",
        ),
    ],
)
def test_state_directory_must_be_persistent_with_free_space(
    facts: StateFacts, state: Severity, expected: str
) -> None:
    (finding,) = disks.check_state_directory(facts)
    assert finding.state is state
    assert expected in finding.text


ROOT = "/var/lib/docker"


@pytest.mark.parametrize(
    ("facts", "states"),
    [
        (ImageFacts(), []),
        (ImageFacts(data_root=ROOT, imagefs=ROOT), [Severity.OK]),
        (ImageFacts(data_root=ROOT, nodefs_device="8:1"), [Severity.NOTE]),
        (ImageFacts(data_root=ROOT, data_device="8:1", nodefs_device="8:1"), [Severity.OK]),
        (ImageFacts(data_root=ROOT, data_device="8:2", nodefs_device="8:1"), [Severity.PROBLEM]),
    ],
)
def test_separate_image_filesystem_must_be_monitored(
    facts: ImageFacts, states: list[Severity]
) -> None:
    findings = [*disks.check_image_storage(facts)]
    assert [item.state for item in findings] == states
    if states == [Severity.PROBLEM]:
        assert f"imagefs: {ROOT}" in findings[0].remedy
