"""Doctor's note on a stop signal that ends at a shell, from a container's files in /proc."""

from signal import SIGQUIT, SIGTERM

import pytest

from evictd.interfaces.doctor.checks.stop_signals import check_stop_signals
from evictd.interfaces.doctor.probes.engine_api import Container, ProbedConfig
from evictd.interfaces.doctor.probes.processes import list_processes
from evictd.interfaces.doctor.probes.stop_signals import find_lost_signals
from evictd.runtimes.interface import Workload, WorkloadPaths
from evictd_schemas import Pod

ID = "a" * 64
SHELL, NODE = ("/bin/sh", "-c", "node app --token=hunter2"), ("node", "app", "--token=hunter2")


def write_process(proc, pid, parent, command, *, trap=None, cgroup=ID):
    files = {
        "comm": command[0].rpartition("/")[2],
        "cmdline": "\0".join(command),
        "cgroup": f"0::/docker/{cgroup}\n",
        "stat": f"{pid} (name) S {'0 ' * 18}{pid}",
        "status": f"PPid:\t{parent}\nSigCgt:\t{1 << trap - 1 if trap else 0:016x}\n",
    }
    (proc / str(pid)).mkdir()
    for name, content in files.items():
        (proc / str(pid) / name).write_text(content)


def diagnose(proc, chain, *, protected=False, stop_signal=None, **process):
    """Examine a container in which each command is the parent of the next."""
    for pid, command in enumerate(chain, start=10):
        write_process(proc, pid, pid - 1, command, **process)
    pod = Pod(namespace="shop", name="web", uid="web", runtime_id=ID, protected=protected)
    workload = Workload(pod=pod, paths=WorkloadPaths(main_process_id=10))
    container = Container(id=ID, config=ProbedConfig(stop_signal=stop_signal))
    lost = find_lost_signals([workload], [container], list_processes(proc), proc)
    return list(check_stop_signals(list(lost)))


@pytest.mark.parametrize(
    ("chain", "expected"),
    [
        ([SHELL, NODE], "sh"),
        ([("bash", "/start.sh"), NODE], "bash"),
        ([("npm start hunter2/x",), SHELL, NODE], "sh under npm"),
        ([("node", "/opt/yarn/bin/yarn.js", "start"), SHELL, NODE], "sh under yarn"),
        ([("/sbin/docker-init", "--", *SHELL), SHELL, NODE], "sh under docker-init"),
    ],
)
def test_shell_without_a_trap_is_named_without_arguments(tmp_path, chain, expected):
    (finding,) = diagnose(tmp_path, chain)
    assert finding.text == f"{expected} does not pass SIGTERM on in shop/web"
    assert "hunter2" not in repr(finding)


def test_trap_must_be_for_the_containers_own_signal(tmp_path):
    (finding,) = diagnose(tmp_path, [SHELL, NODE], trap=SIGTERM, stop_signal="QUIT")
    assert "SIGQUIT" in finding.text


@pytest.mark.parametrize(
    ("chain", "options"),
    [
        ([], {}),
        ([("bash",)], {}),
        ([("npm start",), NODE], {}),
        ([("postgres",), SHELL, ("cp",)], {}),
        ([("tini", "--"), NODE, SHELL, ("ffmpeg",)], {}),
        ([SHELL, NODE], {"trap": SIGTERM}),
        ([SHELL, NODE], {"trap": SIGQUIT, "stop_signal": 3}),
        ([SHELL, NODE], {"stop_signal": "SIGKILL"}),
        ([SHELL, NODE], {"protected": True}),
        ([SHELL, NODE], {"cgroup": "b" * 64}),
    ],
)
def test_other_containers_get_no_note(tmp_path, chain, options):
    assert not diagnose(tmp_path, chain, **options)


def test_orphan_below_an_init_is_not_its_program(tmp_path):
    write_process(tmp_path, 20, 10, SHELL)
    write_process(tmp_path, 21, 20, ("ffmpeg",))
    assert not diagnose(tmp_path, [("tini", "--"), NODE])
