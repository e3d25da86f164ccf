"""Doctor's report on the rights that `lastResort` needs, from a responder's files in /proc."""

import pytest

from evictd.core.compiled_config import LastResort
from evictd.interfaces.doctor.checks.findings import Severity
from evictd.interfaces.doctor.checks.last_resort import LastResortFacts, check_last_resort
from evictd.interfaces.doctor.probes import processes

ALL, KILL_ONLY, NONE = "000001ffffffffff", "0000000000000020", "0000000000000000"


def diagnose(proc, setting, *, acts=True, caps=ALL, pids="7", profile="unconfined", command="up"):
    directory = proc / "7"
    (directory / "attr").mkdir(parents=True)
    files = {
        "comm": "evictd\n",
        "cmdline": "\0".join(("evictd", *command.split())),
        "status": f"NSpid:\t{pids}\nCapEff:\t{caps}\n",
        "attr/current": f"{profile}\n",
    }
    for name, content in files.items():
        (directory / name).write_text(content)
    rights = processes.read_rights(processes.list_processes(proc), proc, "responder")
    facts = LastResortFacts(setting=LastResort(setting), acts=acts, responder=rights)
    return list(check_last_resort(facts))


@pytest.mark.parametrize(
    ("setting", "process", "expected"),
    [
        ("steer", {"caps": KILL_ONLY}, ["CAP_DAC_OVERRIDE"]),
        ("evict", {"caps": NONE}, ["CAP_DAC_OVERRIDE", "CAP_KILL"]),
        ("steer", {"pids": "7\t1", "command": "run responder"}, ["cannot see the host's"]),
        ("evict", {"profile": "docker-default (enforce)"}, ["AppArmor profile docker-default"]),
    ],
)
def test_missing_rights_are_problems(tmp_path, setting, process, expected):
    findings = diagnose(tmp_path, setting, **process)
    assert [finding.state for finding in findings] == [Severity.PROBLEM] * len(expected)
    assert all(text in finding.text for text, finding in zip(expected, findings, strict=True))


def test_missing_rights_are_notes_outside_act_mode(tmp_path):
    (finding,) = diagnose(tmp_path, "steer", acts=False, caps=NONE)
    assert finding.state is Severity.NOTE


def test_steering_needs_no_signals(tmp_path):
    (finding,) = diagnose(tmp_path, "steer", profile="docker-default (enforce)")
    assert finding.state is Severity.OK


@pytest.mark.parametrize(("setting", "command"), [("none", "up"), ("steer", "run evictor")])
def test_nothing_is_reported_without_the_setting_or_a_responder(tmp_path, setting, command):
    assert not diagnose(tmp_path, setting, caps=NONE, command=command)
