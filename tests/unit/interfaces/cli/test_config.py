"""The `config`, `schema` and `version` commands, and configuration warnings at startup."""

import asyncio
import importlib
import json
import subprocess
import time
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path

import pytest
from click.testing import Result
from tests.unit.interfaces.cli.journals import commit_rows

from evictd.app.bootstrap import ROLES, Application
from evictd.app.config_files import save_config_path
from evictd.app.host_sample import sample_host
from evictd.app.live_configuration import LiveConfiguration
from evictd.config import ConfigurationError, load_text
from evictd.core.effects import Publish
from evictd.core.errors import InputError
from evictd.framework.journal.interface import Row
from evictd.interfaces.cli.startup_checks import print_host_warnings
from evictd.interfaces.views.configuration.effective import host_warnings
from evictd.system import logs
from evictd.workers.collector.sampler import SOURCE_WAIT_SECONDS
from evictd_schemas import Stopped, topics
from evictd_schemas.configuration import Configuration
from evictd_schemas.export import documents
from evictd_schemas.topics import Role

Run = Callable[..., Result]
WARNING = 'workloads["jobs/DB"]: matches no running workload, so it protects nothing'


@pytest.fixture
def file(tmp_path: Path) -> Path:
    """Write a configuration that protects `jobs/DB` on a host without workloads."""
    path = tmp_path / "evictd.yaml"
    path.write_text(
        "node: demo-server\nprofile: kubelet\nbroker: mqtt://broker.invalid\n"
        "sources: {runtimes: {docker: {enabled: false}}}\nworkloads: {jobs/DB: {protect: true}}\n"
        "nodes: [{match: demo-*, demo: true, mode: act}]\n"
    )
    return path


@pytest.mark.parametrize("command", [("up",), ("run", "collector")])
def test_startup_warns_about_unmatched_protection(
    run: Run, file: Path, monkeypatch: pytest.MonkeyPatch, command: tuple[str, ...]
) -> None:
    async def exit_at_once(*_arguments: object, **_options: object) -> None:
        """Replace the workers, which would run until a signal arrives."""

    monkeypatch.setattr(Application, "run", exit_at_once)
    monkeypatch.setattr(logs, "configure", lambda **_: None)
    result = run(*command, "--config", file)
    assert result.exit_code == 0
    assert WARNING in result.stderr


def test_check_reads_stopped_workloads_from_the_journal(
    offline_run: Run, host_root: Path, file: Path
) -> None:
    journal = host_root / "state/responder.journal"
    journal.write_text("damaged")
    assert WARNING in offline_run("config", "check", file).stderr
    journal.unlink()
    record = Publish(
        topic=topics.STOPPED.at("demo-server", namespace="jobs", name="DB"),
        message=Stopped(uid="1", time=datetime(2026, 1, 1, tzinfo=UTC)),
    )
    asyncio.run(commit_rows(journal, Row(key="stop", state=None, effects=[record])))
    result = offline_run("config", "check", file)
    assert result.exit_code == 0
    assert WARNING not in result.stderr


def test_startup_does_not_miss_a_stopped_workload(
    host_root: Path, file: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    loaded = load_text(f"{file.read_text()}stateFolder: {host_root}/state\n", "test")
    print_host_warnings(loaded, "demo-server")
    assert WARNING in capsys.readouterr().err
    record = Publish(
        topic=topics.STOPPED.at("demo-server", namespace="jobs", name="DB"),
        message=Stopped(uid="1", time=datetime(2026, 1, 1, tzinfo=UTC)),
    )
    row = Row(key="stop", state=None, effects=[record])
    asyncio.run(commit_rows(host_root / "state/responder.journal", row))
    print_host_warnings(loaded, "demo-server")
    assert WARNING not in capsys.readouterr().err


def test_check_prints_json(run: Run, file: Path) -> None:
    result = json.loads(run("config", "check", file, "-o", "json").stdout)
    assert (result["node"], result["mode"]) == ("demo-server", "observe")
    assert WARNING in result["warnings"][0]


@pytest.mark.parametrize(("node", "mode"), [("demo-7", "act"), ("demo-server", "observe")])
def test_show_applies_demo_entry_to_other_nodes(run: Run, file: Path, node: str, mode: str) -> None:
    rows = json.loads(run("config", "show", "--config", file, "--node", node, "-o", "json").stdout)
    assert {row["path"]: row["value"] for row in rows}["mode"] == mode


Process = Callable[..., subprocess.CompletedProcess[str]]
ROOT = Path(__file__).parents[4]


def test_valid_file_passes(run: Run, tmp_path: Path) -> None:
    (tmp_path / "evictd.yaml").write_text("mode: act\n")
    result = run("config", "check", "--node", "demo-1", tmp_path / "evictd.yaml")
    assert (result.exit_code, result.stdout) == (
        0,
        f"{tmp_path}/evictd.yaml: valid; 7 thresholds active\n",
    )


MEMINFO = """\
MemTotal:       16777216 kB
MemFree:         1048576 kB
MemAvailable:    8388608 kB
SwapTotal:             0 kB
SwapFree:              0 kB
"""


@pytest.fixture
def host_config(tmp_path: Path) -> str:
    """Configure a fake 16 GiB host without swap, pressure stall information or runtimes."""
    proc = tmp_path / "proc"
    (proc / "sys/kernel").mkdir(parents=True)
    (proc / "self").mkdir()
    (proc / "meminfo").write_text(MEMINFO)
    (proc / "loadavg").write_text("0.1 0.2 0.3 1/300 4321\n")
    (proc / "vmstat").write_text("oom_kill 0\n")
    (proc / "self/mountinfo").write_text("20 1 8:1 / / rw - ext4 /dev/sda1 rw\n")
    (proc / "sys/kernel/pid_max").write_text("32768\n")
    (tmp_path / "cgroup").mkdir()
    return (
        f"sources: {{procPath: {proc}, cgroupPath: {tmp_path / 'cgroup'}, "
        "runtimes: {docker: {enabled: false}}}\nnode: edge-7\n"
    )


def test_check_shows_absolute_thresholds(run: Run, host_config: str, tmp_path: Path) -> None:
    (tmp_path / "e.yaml").write_text(
        f"{host_config}"
        "evictionHard: {memory.available: 10%, swap.available: 5%, pid.available: 5%}\n"
        "evictionSoft: {}\n"
    )
    result = run("config", "check", tmp_path / "e.yaml")
    assert result.exit_code == 0
    assert result.stdout.splitlines()[2:] == [
        (
            "on this host (edge-7): profile host, mode observe, candidates labelled; "
            "conditions clear 300 s after their signals recover"
        ),
        "",
        "In act mode:",
        "  Protected:              no workload",
        "  May be stopped:         no workload",
        "  Last resort:            an unlisted container, a build or a host process that",
        "                          exhausts memory becomes the kernel's first victim",
        "  Deleted on a low disk:  dangling images, unused build cache",
        "",
        "THRESHOLD             KIND  VALUE  CAPACITY  AVAILABLE  STATE",
        "memory.available<10%  hard  1.6Gi  16Gi      8Gi        clear",
        "pid.available<5%      hard  1,638  32,768    32,468     clear",
        "swap.available<5%     hard  -      -         -          not observed",
    ]
    assert "swap.available: this host has no swap, so the threshold is never met" in result.stderr


def test_check_shows_image_garbage_collection(run: Run, host_config: str, tmp_path: Path) -> None:
    file = tmp_path / "e.yaml"
    file.write_text(f"{host_config}reclaim: {{unusedImages: {{enabled: true}}}}\n")
    words = run("config", "check", file).stdout.split()
    assert "from 85% disk usage down to 80%" in " ".join(words)


def test_check_lists_configured_responders(run: Run, host_config: str, tmp_path: Path) -> None:
    file = tmp_path / "e.yaml"
    file.write_text(f"{host_config}responders: [{{name: acme.io/save, command: [save]}}]\n")
    expected = "responders that run before a workload is stopped: acme.io/save"
    assert expected in run("config", "check", file).stdout.splitlines()


def test_check_reports_unreadable_source(run: Run, host_config: str, tmp_path: Path) -> None:
    (tmp_path / "proc/meminfo").unlink()
    (tmp_path / "e.yaml").write_text(host_config)
    result = run("config", "check", tmp_path / "e.yaml")
    assert result.exit_code == 0
    assert "\nmemory cannot be read: " in result.stdout


@pytest.mark.parametrize("source", ["pids", "psi", "disk"])
def test_check_waits_for_a_slow_source(
    run: Run, host_config: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, source: str
) -> None:
    (tmp_path / "e.yaml").write_text(f"{host_config}evictionHard: {{pid.available: 5%}}\n")
    (tmp_path / "proc/pressure").mkdir()
    (tmp_path / "proc/pressure/memory").write_text(
        "some avg10=0.00 avg60=0.00 avg300=0.00 total=0\n"
        "full avg10=0.00 avg60=0.00 avg300=0.00 total=0\n"
    )
    configuration = load_text(host_config, "test").configuration
    expected = sample_host(configuration, "edge-7", with_workloads=False).observation.signals
    module = importlib.import_module(f"evictd.workers.collector.sources.{source}")
    read = module.read

    def read_slowly(*arguments: object) -> object:
        time.sleep(3 * SOURCE_WAIT_SECONDS)
        return read(*arguments)

    monkeypatch.setattr(module, "read", read_slowly)
    sample = sample_host(configuration, "edge-7", with_workloads=False, seconds=30)
    assert sample.observation.signals.keys() == expected.keys()
    assert "not observed" not in run("config", "check", tmp_path / "e.yaml").stderr


def test_startup_prints_each_warning_once(
    run: Run, host_config: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def exit_at_once(_application: Application) -> None:
        """Replace the workers, which would run until a signal arrives."""

    def build(configuration: Configuration, _startup: object, roles: list[Role]) -> Application:
        return Application(live=LiveConfiguration(configuration, "edge-7"), roles=roles)

    monkeypatch.setattr("evictd.interfaces.cli.run.run_with_broker", exit_at_once)
    monkeypatch.setattr("evictd.interfaces.cli.run.build_application", build)
    file = tmp_path / "e.yaml"
    file.write_text(
        "mergeDefaultEvictionSettings: true\n"
        "evictionHard: {memory.available: 12Gi, pid.available: 10}\n"
        f"stateFolder: {tmp_path / 'state'}\n{host_config}"
    )
    result = run("up", "--config", file)
    assert result.exit_code == 0
    assert result.stderr.replace(f"warning: {file}:", "").splitlines() == [
        "2:55: evictionHard.pid.available: is 10 PIDs; did you mean 10%?",
        "2:34: evictionHard.memory.available: 12Gi is already met: 8Gi of 16Gi available",
    ]


def test_check_reads_kubelet_flags_from_a_unit_file(run: Run, tmp_path: Path) -> None:
    unit = tmp_path / "10-kubelet.conf"
    unit.write_text("[Service]\nExecStart=/usr/bin/kubelet --eviction-hard=nodefs.inodesFree<10\n")
    result = run("config", "check", "--kubelet", "--node", "edge-7", unit)
    assert result.exit_code == 0
    assert "evictionHard.nodefs.inodesFree: is 10 inodes; did you mean 10%?" in result.stderr


def test_invalid_file_lists_every_error_and_exits_3(
    evictd_process: Process, tmp_path: Path
) -> None:
    (tmp_path / "e.yaml").write_text("modus: act\nevictionMinimumReclaim: {pid.available: 1K}\n")
    result = evictd_process("config", "check", "e.yaml")
    assert (result.returncode, result.stdout) == (3, "")
    assert result.stderr.splitlines() == [
        "e.yaml:1:1: modus: unknown key; did you mean mode?",
        (
            "e.yaml:2:41: evictionMinimumReclaim.pid.available: "
            "'1K' is not a valid quantity; did you mean 1Ki?"
        ),
    ]


def test_warnings_go_to_stderr(run: Run, tmp_path: Path) -> None:
    (tmp_path / "e.yaml").write_text("evictionHard: {}\n")
    result = run("config", "check", "--node", "demo-1", tmp_path / "e.yaml")
    assert result.exit_code == 0
    assert result.stderr == (
        f"warning: {tmp_path}/e.yaml:1:1: evictionHard: "
        "is empty, which disables all hard thresholds\n"
    )


def test_show_prints_effective_values_with_origin(evictd_process: Process, tmp_path: Path) -> None:
    file = tmp_path / "evictd.yaml"
    file.write_text(
        "nodes:\n- match: edge-*\n  mode: act\n  profile: kubelet\n"
        "  evictionHard:\n    memory.available: 500Mi\n"
    )
    result = evictd_process(
        "config", "show", "--origin", "--node", "edge-1", "--config", file,
        EVICTD_SETTLESECONDS="2.5", EVICTD_BROKERPASSWORD="correct horse",
    )  # fmt: skip
    rows = dict(line.split("  # ") for line in result.stdout.splitlines())
    shown = {name.strip(): origin.replace(str(tmp_path), "") for name, origin in rows.items()}
    assert shown["mode: act"] == "/evictd.yaml:3:9"
    assert shown["evictionHard.memory.available: 500Mi"] == "/evictd.yaml:6:23"
    assert shown["evictionHardGracePeriod: 1"] == "default of profile kubelet"
    assert shown["settleSeconds: 2.5"] == "environment EVICTD_SETTLESECONDS"
    assert shown["brokerPassword: (not shown)"] == "environment EVICTD_BROKERPASSWORD"
    assert shown["broker: owned"] == "default"
    assert "correct horse" not in result.stdout + result.stderr


def test_default_file_is_the_last_one_started_with(evictd_process: Process, tmp_path: Path) -> None:
    file = tmp_path / "e.yaml"
    file.write_text("mode: dry-run\n")
    save_config_path(tmp_path, file)
    shown = evictd_process("config", "show", "--origin", EVICTD_STATEFOLDER=str(tmp_path))
    assert f"{file}:1:7" in next(line for line in shown.stdout.splitlines() if "mode:" in line)
    checked = evictd_process("config", "check", EVICTD_STATEFOLDER=str(tmp_path))
    assert checked.stdout.startswith(f"{file}: valid; ")


def test_show_redacts_url_credentials(run: Run, tmp_path: Path) -> None:
    (tmp_path / "e.yaml").write_text(
        "broker: mqtt://me:secret@bus:1883\n"
        "responders: [{name: acme.io/x, webhook: 'https://me:secret@mover/x'}]\n"
    )
    result = run("config", "show", "--config", tmp_path / "e.yaml")
    assert "broker: mqtt://(not shown)@bus:1883\n" in result.stdout
    assert '"webhook":"https://(not shown)@mover/x"' in result.stdout
    assert "secret" not in result.stdout + result.stderr


@pytest.mark.parametrize("command", [("up",), *(("run", role.value) for role in ROLES)])
def test_worker_commands_validate_config_broker_and_node(
    command: tuple[str, ...], run: Run, tmp_path: Path
) -> None:
    """All errors are reported together, before any worker starts."""
    (tmp_path / "e.yaml").write_text("modus: act\n")
    flags = ("--config", tmp_path / "e.yaml", "--broker", "bus:1883", "--node", "a/b")
    result = run(*command, *flags)
    assert isinstance(result.exception, ConfigurationError)
    assert result.exception.exit_code == 3
    places = [line.split(": ")[0] for line in str(result.exception).splitlines()]
    assert places == [f"{tmp_path}/e.yaml:1:1", "flag --broker", "flag --node"]


def test_missing_config_file_prints_one_error_line(evictd_process: Process) -> None:
    result = evictd_process("config", "show", "--config", "absent.yaml")
    assert result.returncode == 3
    assert result.stderr == ("evictd: absent.yaml: cannot be read: No such file or directory\n")


def test_schema_rejects_unknown_keys(run: Run) -> None:
    schema = json.loads(run("config", "schema").stdout)
    assert schema["$defs"]["Configuration"]["additionalProperties"] is False
    assert "evictionHard" in schema["$defs"]["Configuration"]["properties"]


def test_schema_export_writes_every_document(run: Run, tmp_path: Path) -> None:
    result = run("schema", "export", tmp_path)
    assert result.exit_code == 0
    for path, text in documents():
        assert (tmp_path / path).read_text() == text


def test_unknown_command_is_a_usage_error(evictd_process: Process) -> None:
    result = evictd_process("rnu")
    assert result.returncode == 2
    assert "No such command 'rnu'" in result.stderr


def test_help_lists_commands(evictd_process: Process) -> None:
    result = evictd_process("help", "--all")
    assert result.returncode == 0
    assert "health" in result.stdout
    assert "client-config" in result.stdout


def test_missing_file_raises_input_error(run: Run, tmp_path: Path) -> None:
    result = run("config", "check", tmp_path / "absent.yaml")
    assert isinstance(result.exception, InputError)


def test_skipped_workload_listing_causes_no_warning(host_config: str) -> None:
    """A sample taken without workloads must not be mistaken for a host that has none."""
    config = load_text(f"mode: act\n{host_config}", "f")
    sample = sample_host(config.configuration, "edge-7", with_workloads=False)
    assert sample.observation.pods is None
    assert [note for note in host_warnings(config, sample.observation) if "mode" in str(note)] == []


def test_check_does_not_suggest_merging_defaults_into_a_flag(run: Run, tmp_path: Path) -> None:
    unit = tmp_path / "kubelet.service"
    unit.write_text("[Service]\nExecStart=/usr/bin/kubelet --eviction-hard=memory.available<1Gi\n")
    result = run("config", "check", "--kubelet", "--node", "edge-7", unit)
    assert result.stderr.endswith("imagefs.inodesFree 5%; list them here too to keep them\n")


def test_check_names_thresholds_in_a_narrow_table(
    run: Run, host_config: str, tmp_path: Path
) -> None:
    file = tmp_path / "e.yaml"
    file.write_text(f"{host_config}thresholds: [{{name: mine, signal: pid.available, below: 9%}}]")
    lines = run("config", "check", file, "--formulas").stdout.partition("THRESHOLD")[2].splitlines()
    assert lines[1].split()[:2] == ["mine", "hard"]
    assert "  mine: pid.available<9%" in lines
    assert max(map(len, lines)) <= 100
    assert "  nodefs-low (containerfs): containerfs.available<min(10%,20Gi)" in lines


@pytest.mark.parametrize("options", [(), ("--node", "edge")])
@pytest.mark.parametrize("has_own_selectors", [False, True])
def test_check_names_the_responders_beyond_the_limit(
    run: Run, file: Path, options: tuple[str, ...], has_own_selectors: bool
) -> None:
    entries = [
        {
            "name": f"acme.io/{key}",
            "webhook": "http://127.0.0.1/",
            "selector": {"matchLabels": {"app": key if has_own_selectors else "web"}},
        }
        for key in "abcdefghijkl"
    ]
    file.write_text(f"{file.read_text()}responders: {json.dumps(entries)}\n")

    result = run("config", "check", file, *options)
    assert result.exit_code == 0
    assert result.stderr.count("acme.io/k, acme.io/l will not run") == (not has_own_selectors)


def test_check_shows_formulas_only_on_request(run: Run, file: Path) -> None:
    file.write_text(file.read_text().replace("profile: kubelet\n", ""))
    assert "min(max(" not in run("config", "check", file).stdout
    assert "min(max(" in run("config", "check", file, "--formulas").stdout
