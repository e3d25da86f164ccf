"""`init`, `rank` and `explain` say what keeps this host's evictd from using a setting."""

import os
import shlex
import shutil
import sys
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path

import pytest
from click.testing import Result
from tests.unit.interfaces.doctor.host_processes import (
    PTRACE,
    UNIT_CAPABILITIES,
    write_podman_monitor,
    write_service,
)

from evictd.app.config_files import save_config_path
from evictd.app.host_sample import HostSample
from evictd.config import load
from evictd.interfaces.cli import init, rank
from evictd.interfaces.cli.ranking_input import build_snapshot
from evictd.interfaces.doctor.probes import engine_choice
from evictd_schemas import Observation, Pod
from lab.paths import ROOT

Run = Callable[..., Result]
WEB = Pod(namespace="shop", name="web", uid="a")
OBSERVATION = Observation(node="edge", time=datetime.now(UTC), signals={}, pods=(WEB,))
NO_EFFECT = "evictProcesses has no effect, because the collector lacks CAP_SYS_PTRACE"


@pytest.fixture
def service_file(offline_run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The shipped file, on a host with one workload whose processes are below `proc`."""
    sample = HostSample(observation=OBSERVATION, failures={})
    monkeypatch.setattr(init, "sample_host", lambda *_, **__: sample)
    monkeypatch.setenv("EVICTD_SOURCES", f"{{procPath: {tmp_path}/proc}}")
    monkeypatch.delenv("SUDO_USER", raising=False)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "e t c").mkdir()
    return Path(shutil.copy(ROOT / "deploy/evictd.yaml", tmp_path / "e t c"))


@pytest.mark.parametrize("source", ["state directory", "unit", "variable"])
def test_init_gives_the_command_for_the_file_that_the_service_reads(
    offline_run: Run, service_file: Path, source: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    if source == "unit":
        write_service(Path("proc"), service_file)
    elif source == "variable":
        monkeypatch.setenv("EVICTD_CONFIG", str(service_file))
    else:
        save_config_path(Path("state").absolute(), service_file)
    written = offline_run("init")
    assert written.stdout == "wrote evictd.yaml\n"
    assert f"reads {service_file}, so evictd.yaml has no effect" in written.stderr
    assert "reload" not in written.stderr
    command = written.stderr.splitlines()[-1]
    assert command in offline_run("init", "--update").stderr
    assert command in str(offline_run("init").exception)

    followed = offline_run(*shlex.split(command)[1:])
    assert "then run `evictd reload`.\n" in followed.stderr
    configuration = load(service_file).configuration
    assert (list(configuration.workloads), configuration.evict_processes) == (["shop/web"], True)


def test_link_to_the_service_file_is_that_file(offline_run: Run, service_file: Path) -> None:
    save_config_path(Path("state").absolute(), service_file)
    Path("evictd.yaml").symlink_to(service_file)
    assert "then run `evictd reload`" in offline_run("init", "--update").stderr


def test_local_file_takes_the_place_of_the_one_that_the_service_started_with(
    offline_run: Run, service_file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    local = Path("evictd.yaml").absolute()
    monkeypatch.setenv("EVICTD_CONFIG", str(service_file))
    monkeypatch.setenv("EVICTD_LOCAL_CONFIG", str(local))
    save_config_path(Path("state").absolute(), service_file)
    assert offline_run("init", "other.yaml").stderr.endswith(f"init --update {local}\n")
    assert "then run `evictd reload`" in offline_run("init").stderr


def test_command_repeats_sudo_and_a_program_that_is_not_on_the_path(
    offline_run: Run, service_file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_service(Path("proc"), service_file)
    monkeypatch.setattr(sys, "argv", ["/opt/evictd/bin/evictd"])
    monkeypatch.setenv("PATH", "/nowhere")
    monkeypatch.setenv("SUDO_USER", "ada")
    assert (
        f"  sudo /opt/evictd/bin/evictd init --update '{service_file}'"
        in offline_run("init").stderr
    )


@pytest.mark.parametrize("has_ptrace", [False, True])
def test_rights_of_the_service_decide_whether_evict_processes_has_an_effect(
    offline_run: Run, service_file: Path, monkeypatch: pytest.MonkeyPatch, *, has_ptrace: bool
) -> None:
    write_service(Path("proc"), service_file, UNIT_CAPABILITIES | PTRACE * has_ptrace)
    written = offline_run("init", "--update", service_file).stderr
    snapshot = build_snapshot(load(service_file).configuration, OBSERVATION)
    monkeypatch.setattr(rank, "load_snapshot", lambda **_: snapshot)
    ranked, explained = offline_run("rank").stdout, offline_run("explain", "shop/web").stdout
    assert [NO_EFFECT in text for text in (written, ranked, explained)] == [not has_ptrace] * 3
    assert ("tries to end just one process" in ranked) == has_ptrace
    assert NO_EFFECT not in offline_run("rank", "--node", "elsewhere").stdout


def test_init_names_the_socket_of_running_podman_containers(
    offline_run: Run, service_file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_podman_monitor(Path("proc"))
    monkeypatch.setattr(engine_choice, "detect_engine", lambda _: "")
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    assert "systemctl enable --now podman.socket" in offline_run("init").stderr


def test_read_only_file_is_updated_through_the_checkout(
    offline_run: Run, service_file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("EVICTD_CONFIG", str(service_file))
    access = os.access
    monkeypatch.setattr(
        os, "access", lambda path, mode: path != service_file.parent and access(path, mode)
    )
    assert offline_run("init").stderr.endswith("  evictd init --update 'e t c/evictd.yaml'\n")
