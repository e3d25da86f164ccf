"""Doctor's report on the rights that `evictProcesses` needs, from the workers' files in /proc."""

import subprocess

import pytest
from tests.unit.interfaces.doctor.host_processes import write_service

from evictd.interfaces.doctor.checks.findings import Severity
from evictd.interfaces.doctor.checks.process_coverage import Coverage
from evictd.interfaces.doctor.checks.process_eviction import (
    ProcessEvictionFacts,
    check_process_eviction,
)
from evictd.interfaces.doctor.probes import processes

DAC_OVERRIDE, DAC_READ_SEARCH, KILL, SYS_PTRACE = 0x2, 0x4, 0x20, 0x80000
CONFINED = {"profile": "docker-default (enforce)"}
COVERED = (Coverage(workload="shop/db", service="shop/db", programs=("postgres",)),)


def write_worker(directory, worker, *, caps, pids="7", profile="unconfined"):
    (directory / "attr").mkdir(parents=True)
    (directory / "comm").write_text("evictd\n")
    (directory / "cmdline").write_text(f"evictd\0run\0{worker}")
    (directory / "status").write_text(f"NSpid:\t{pids}\nCapEff:\t{caps:016x}\n")
    (directory / "attr/current").write_text(f"{profile}\n")


def diagnose(proc, collector, responder, **settings):
    write_worker(proc / "7", "collector", **{"caps": DAC_OVERRIDE | SYS_PTRACE} | collector)
    write_worker(proc / "8", "responder", **{"caps": KILL} | responder)
    running = processes.list_processes(proc)
    rights = {
        name: processes.read_rights(running, proc, name) for name in ("collector", "responder")
    }
    return list(check_process_eviction(ProcessEvictionFacts(**rights, **settings)))


@pytest.mark.parametrize("settings", [{"is_enabled": True}, {"workloads": COVERED}])
@pytest.mark.parametrize(
    ("collector", "responder", "expected"),
    [
        ({"caps": DAC_OVERRIDE}, {}, "collector lacks CAP_SYS_PTRACE"),
        ({"caps": SYS_PTRACE}, {}, "collector lacks CAP_DAC_READ_SEARCH"),
        ({"pids": "7\t1"}, {}, "collector cannot see"),
        (CONFINED, {}, "docker-default confines the collector"),
        ({}, {"caps": 0}, "responder lacks CAP_KILL"),
        ({}, {"pids": "8\t1"}, "responder cannot see"),
        ({}, CONFINED, "docker-default confines the responder"),
    ],
)
def test_missing_right_is_a_note(tmp_path, collector, responder, expected, settings):
    (finding,) = diagnose(tmp_path, collector, responder, **settings)
    assert finding.state is Severity.NOTE
    assert expected in finding.text


@pytest.mark.parametrize("access", [DAC_OVERRIDE, DAC_READ_SEARCH])
def test_with_all_rights_the_covered_workloads_are_named(tmp_path, access):
    findings = diagnose(tmp_path, {"caps": access | SYS_PTRACE}, {}, workloads=COVERED)
    assert [finding.state for finding in findings] == [Severity.OK] * 2
    assert findings[1].text.endswith("can end one process of shop/db (postgres)")


def test_nothing_is_reported_without_the_setting_or_the_workers(tmp_path):
    assert not diagnose(tmp_path, {"caps": 0}, {"caps": 0})
    assert not list(check_process_eviction(ProcessEvictionFacts(is_enabled=True)))


@pytest.mark.parametrize(("host", "guest"), [("7", "8"), ("8", "7")])
def test_worker_of_a_guest_is_examined_only_from_within(tmp_path, host, guest):
    write_worker(tmp_path / host, "responder", caps=KILL)
    write_worker(tmp_path / guest, "responder", caps=0, pids=f"{guest}\t1")
    running = processes.list_processes(tmp_path)
    assert processes.find_worker(running, tmp_path, "responder") == tmp_path / host
    (tmp_path / guest / "cgroup").write_text("0::/guest\n")
    (tmp_path / "self").symlink_to(guest)
    assert processes.find_worker(running, tmp_path, "responder") == tmp_path / guest


def test_unit_gets_the_exact_drop_in(tmp_path):
    write_service(tmp_path, tmp_path / "evictd.yaml")
    collector = processes.read_rights(processes.list_processes(tmp_path), tmp_path, "collector")
    (finding,) = check_process_eviction(ProcessEvictionFacts(is_enabled=True, collector=collector))
    commands = finding.remedy.split("`")[1].split(" && ")
    printed, _, written = commands[1].partition(" | ")
    content = subprocess.check_output(["sh", "-c", printed], text=True)
    assert content == "[Service]\nCapabilityBoundingSet=CAP_SYS_PTRACE\n"
    assert written == "sudo tee /etc/systemd/system/evictd.service.d/ptrace.conf"
