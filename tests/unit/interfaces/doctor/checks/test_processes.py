"""Doctor checks of OOM killers, containers, duplicate instances and the configuration."""

import pytest

from evictd.core.errors import PeerError
from evictd.interfaces.doctor.checks import config, engine, oom
from evictd.interfaces.doctor.checks.config import ConfigFacts
from evictd.interfaces.doctor.checks.engine import OnlineWorker
from evictd.interfaces.doctor.checks.findings import Finding, Severity
from evictd.interfaces.doctor.checks.oom import (
    EssentialProcess,
    HardThresholds,
    OomKiller,
    ProtectionFacts,
)
from evictd.interfaces.doctor.probes.engine_api import Container, EngineProbe, ProbedConfig
from evictd.interfaces.doctor.probes.processes import EvictdInstance
from evictd.runtimes.docker.labels import KNOWN_LABELS
from evictd.runtimes.docker.models.containers import ContainerState

THRESHOLDS = HardThresholds(memory_percent=5.0, memory_total_mib=8192.0, stall_percent=40.0)
NOHANG = "## a comment = 1\nsoft_threshold_min_mem = {} \nhard_threshold_min_mem = 2 %\n"
KUBELET_HARD = "--eviction-hard=memory.available<"


@pytest.mark.parametrize(
    ("killer", "state", "expected"),
    [
        (OomKiller(name="earlyoom"), Severity.PROBLEM, "at 10% available memory, evictd at 5%"),
        (OomKiller(name="earlyoom", arguments=("-m", "3,1", "-s", "5")), Severity.OK, "at 3%"),
        (OomKiller(name="earlyoom", arguments=("-m4", "-r", "60")), Severity.OK, "at 4%"),
        (OomKiller(name="earlyoom", arguments=("-M", "102400,51200")), Severity.OK, "at 1.2%"),
        (OomKiller(name="earlyoom", arguments=("-M", "1048576")), Severity.PROBLEM, "at 12.5%"),
        (
            OomKiller(name="earlyoom", arguments=("-m", "20", "-M", "102400")),
            Severity.OK,
            "at 1.2%",
        ),
        (OomKiller(name="nohang"), Severity.PROBLEM, "at 5% available memory"),
        (OomKiller(name="nohang", configuration=NOHANG.format("4 %")), Severity.OK, "at 4%"),
        (OomKiller(name="nohang", configuration=NOHANG.format("8 %")), Severity.PROBLEM, "at 8%"),
        (OomKiller(name="nohang", configuration=NOHANG.format("300 M")), Severity.OK, "at 3.7%"),
        (OomKiller(name="systemd-oomd"), Severity.OK, "at 60% stall time for 30s"),
        (
            OomKiller(
                name="systemd-oomd",
                configuration="[OOM]\n#SwapUsedLimit=90%\nDefaultMemoryPressureLimit=10%\n"
                "DefaultMemoryPressureDurationSec=10s\n",
            ),
            Severity.PROBLEM,
            "at 10% stall time for 10s",
        ),
        (OomKiller(name="psi-monitor"), Severity.OK, "at 40% stall time"),
        (OomKiller(name="kubelet"), Severity.OK, "at 1.2% available memory"),
        (
            OomKiller(name="kubelet", configuration="evictionHard:\n  memory.available: 10%\n"),
            Severity.NOTE,
            "at 10% available memory",
        ),
        (
            OomKiller(
                name="k3s-server",
                arguments=("--kubelet-arg=eviction-hard=memory.available<1Gi,nodefs.available<5%",),
            ),
            Severity.NOTE,
            "at 12.5% available memory",
        ),
        (OomKiller(name="kubelet", arguments=(KUBELET_HARD + "1G",)), Severity.NOTE, "at 11.6%"),
        (
            OomKiller(name="kubelet", arguments=(KUBELET_HARD + "1073741824",)),
            Severity.NOTE,
            "at 12.5%",
        ),
        (OomKiller(name="kubelet", arguments=(KUBELET_HARD + "0%",)), Severity.OK, "at 0%"),
        (
            OomKiller(name="kubelet", arguments=(KUBELET_HARD + "much",)),
            Severity.NOTE,
            "is running",
        ),
        (
            OomKiller(name="oomd", configuration='{"rulesets": []}'),
            Severity.NOTE,
            "custom configuration",
        ),
        (OomKiller(name="low-memory-monitor"), Severity.NOTE, "is running"),
        (OomKiller(name="lmkd"), Severity.NOTE, "is running"),
    ],
)
def test_oom_killer_that_acts_first_is_reported(
    killer: OomKiller, state: Severity, expected: str
) -> None:
    (finding,) = oom.check_oom_killers((killer,), THRESHOLDS)
    assert (finding.check, finding.state) == (f"killer {killer.name}", state)
    assert expected in finding.text
    assert state is Severity.OK or finding.remedy


@pytest.mark.parametrize(
    ("configuration", "state", "expected"),
    [
        ("", Severity.PROBLEM, "at 10% available memory and swap for managed units"),
        ("[OOM]\nSwapUsedLimit=97%\n", Severity.OK, "at 3% available memory"),
    ],
)
def test_systemd_oomd_swap_limit_is_checked_if_host_has_swap(
    configuration: str, state: Severity, expected: str
) -> None:
    """systemd-oomd limits the used percentage, whereas evictd limits the available one."""
    killer = OomKiller(name="systemd-oomd", configuration=configuration)
    with_swap = HardThresholds(memory_percent=5.0, stall_percent=40.0, swap=True)
    _, swap = oom.check_oom_killers((killer,), with_swap)
    assert (swap.check, swap.state) == ("killer systemd-oomd", state)
    assert expected in swap.text
    assert len([*oom.check_oom_killers((killer,), THRESHOLDS)]) == 1


@pytest.mark.parametrize("name", ["earlyoom", "systemd-oomd"])
def test_oom_killer_without_matching_threshold_is_a_note(name: str) -> None:
    (finding,) = oom.check_oom_killers((OomKiller(name=name),), HardThresholds())
    assert finding.state is Severity.NOTE
    assert f"only {name} decides" in finding.means


def test_host_without_oom_killers_passes() -> None:
    assert [item.state for item in oom.check_oom_killers((), THRESHOLDS)] == [Severity.OK]


def container(
    name: str = "/shop-web-1",
    image: str = "web:1",
    *variables: str,
    command: tuple[str, ...] = (),
    project: str | None = None,
) -> Container:
    """Build a running container."""
    labels = {} if project is None else {"com.docker.compose.project": project}
    settings = ProbedConfig(image=image, env=variables, cmd=command, labels=labels)
    return Container(
        id=name, name=name, state=ContainerState(reported_running=True), config=settings
    )


def engine_probe(*containers: Container) -> EngineProbe:
    return EngineProbe(containers=containers)


@pytest.mark.parametrize(
    ("variable", "label"),
    [
        ("EVICTD_PRIORITY=high", "evictd.priority"),
        ("evictd.protect=true", "evictd.protect"),
        ("EVICTD_DEPENDS_ON=db", "evictd.depends-on"),
        ("Evictd.Restore=auto", "evictd.restore"),
    ],
)
def test_label_set_as_environment_variable_is_a_problem(variable: str, label: str) -> None:
    (finding,) = engine.check_labels(engine_probe(container("/c", "web:1", variable, "PATH=/")), ())
    assert finding.state is Severity.PROBLEM
    assert variable.partition("=")[0] in finding.text
    assert f"--label {label}=" in finding.remedy


def test_legitimate_environment_variables_are_not_reported() -> None:
    probe = engine_probe(
        container("/evictd-1", "evictd:local", "EVICTD_RESTORE=auto"),
        container("/web-1", "web:1", "PRIORITY=1", "EVICTD_URL=http://gateway"),
    )
    assert [item.state for item in engine.check_labels(probe, ())] == [Severity.OK]


def test_runtime_label_error_is_a_problem() -> None:
    message = "shop/web: label evictd.prioity is not known; is evictd.priority meant?"
    (finding,) = engine.check_labels(engine_probe(container()), (message,))
    assert (finding.state, finding.text) == (Severity.PROBLEM, message)


def test_every_known_label_is_detected_as_a_variable() -> None:
    for name in KNOWN_LABELS:
        wrong = name.upper().replace(".", "_").replace("-", "_") + "=1"
        (finding,) = engine.check_labels(engine_probe(container("/c", "web:1", wrong)), ())
        assert name in finding.remedy


@pytest.mark.parametrize(
    ("image", "variables", "state"),
    [
        ("willfarrell/autoheal:1.2.0", (), Severity.NOTE),
        ("containrrr/watchtower", (), Severity.NOTE),
        ("containrrr/watchtower", ("WATCHTOWER_REVIVE_STOPPED=true",), Severity.PROBLEM),
        ("containrrr/watchtower", ("WATCHTOWER_REVIVE_STOPPED=false",), Severity.NOTE),
        ("pyouroboros/ouroboros", (), Severity.NOTE),
    ],
)
def test_restart_tools_are_reported(
    image: str, variables: tuple[str, ...], state: Severity
) -> None:
    (finding,) = engine.check_restart_tools(engine_probe(container("/healer", image, *variables)))
    assert finding.state is state
    assert "healer" in finding.text


def test_ordinary_container_is_not_a_restart_tool() -> None:
    assert [*engine.check_restart_tools(engine_probe(container()))] == []


def responder(name: str, project: str) -> Container:
    return container(name, "evictd:local", command=("run", "responder"), project=project)


@pytest.mark.parametrize(
    ("probe", "instances", "state"),
    [
        (engine_probe(), (), Severity.OK),
        (engine_probe(responder("/a-responder-1", "a")), (), Severity.OK),
        (engine_probe(), (EvictdInstance(pid=7),), Severity.OK),
        (
            engine_probe(responder("/a-responder-1", "a")),
            (EvictdInstance(pid=7, container="a" * 64),),
            Severity.OK,
        ),
        (
            engine_probe(responder("/a-responder-1", "a"), responder("/b-1", "b")),
            (),
            Severity.PROBLEM,
        ),
        (
            engine_probe(responder("/a-responder-1", "a")),
            (EvictdInstance(pid=7),),
            Severity.PROBLEM,
        ),
        (
            engine_probe(),
            (
                EvictdInstance(pid=7, state_directory="/a"),
                EvictdInstance(pid=8, state_directory="/b"),
            ),
            Severity.PROBLEM,
        ),
        (
            engine_probe(container("/g", "evictd:local", command=("run", "gateway"))),
            (),
            Severity.OK,
        ),
    ],
)
def test_duplicate_evictd_instances_are_a_problem(
    probe: EngineProbe, instances: tuple[EvictdInstance, ...], state: Severity
) -> None:
    (finding,) = engine.check_duplicate_instances(probe, instances)
    assert finding.state is state


@pytest.mark.parametrize(
    ("workers", "expected"),
    [
        ([], []),
        ([OnlineWorker(node="edge-7", worker="all", machine="m1")], []),
        ([OnlineWorker(node="edge-8", worker="all", machine="m2")], []),
        (
            [OnlineWorker(node="old-name", worker="all", machine="m1")],
            ["node names: edge-7, old-name"],
        ),
        ([OnlineWorker(node="edge-7", worker="all", machine="m2")], ["in use by another host"]),
        ([OnlineWorker(node="edge-7", worker="all", machine="")], []),
    ],
)
def test_node_name_conflicts_are_reported(workers: list[OnlineWorker], expected: list[str]) -> None:
    findings = [*engine.check_node_name("edge-7", "m1", workers)]
    problems = [item.text for item in findings if item.state is Severity.PROBLEM]
    assert len(problems) == len(expected)
    assert all(word in text for word, text in zip(expected, problems, strict=True))


@pytest.mark.parametrize(("home", "other"), [("fleet-center", "hub"), ("hub", "fleet-center")])
def test_central_host_can_also_be_a_node(home, other):
    workers = [OnlineWorker(node=other, worker="all", machine="m1")]
    (finding,) = engine.check_node_name(home, "m1", workers)
    assert finding.state is Severity.OK


def check_protection(
    *processes: EssentialProcess, swap_total: int = 0, acts: bool = True
) -> list[Finding]:
    facts = ProtectionFacts(processes=processes, swap_total=swap_total, acts=acts)
    return [*oom.check_oom_protection(facts)]


@pytest.mark.parametrize(
    ("process", "state"),
    [
        (EssentialProcess(part="evictd", pid=7, oom_score_adj=-900), Severity.OK),
        (EssentialProcess(part="evictd", pid=7, oom_score_adj=0), Severity.PROBLEM),
        (EssentialProcess(part="evictd", pid=7), Severity.NOTE),
        (EssentialProcess(part="broker", pid=8, oom_score_adj=0), Severity.NOTE),
        (EssentialProcess(part="engine", pid=9, oom_score_adj=-500), Severity.OK),
    ],
)
def test_unprotected_oom_score_is_reported(process: EssentialProcess, state: Severity) -> None:
    finding = next(
        item for item in check_protection(process) if item.check == f"protection of {process.part}"
    )
    assert finding.state is state


def test_processes_are_grouped_by_component_and_score() -> None:
    workers = [EssentialProcess(part="evictd", pid=pid, oom_score_adj=0) for pid in (7, 8)]
    findings = check_protection(
        *workers, EssentialProcess(part="evictd", pid=9, oom_score_adj=-900)
    )
    assert [item.text for item in findings] == [
        "processes 7, 8: oom_score_adj is 0",
        "process 9: oom_score_adj is -900",
    ]


def test_long_pid_list_is_truncated() -> None:
    findings = check_protection(
        *(EssentialProcess(part="broker", pid=pid, oom_score_adj=0) for pid in range(1, 14))
    )
    (message,) = (item.text for item in findings if item.check == "protection of broker")
    assert message == "processes 1, 2, 3, 4, 5, 6, 7, 8, 9, 10 and 3 more: oom_score_adj is 0"


def test_unprotected_evictd_is_only_a_note_outside_act_mode() -> None:
    (finding,) = check_protection(
        EssentialProcess(part="evictd", pid=7, oom_score_adj=0), acts=False
    )
    assert finding.state is Severity.NOTE


def test_stopped_evictd_is_a_note() -> None:
    assert [(item.state, item.check) for item in check_protection()] == [
        (Severity.NOTE, "protection of evictd")
    ]


def test_unlocked_workers_are_reported() -> None:
    *_, finding = check_protection(
        EssentialProcess(part="evictd", pid=7, locked_kib=0),
        EssentialProcess(part="evictd", pid=8, locked_kib=40_000),
        EssentialProcess(part="broker", pid=9, locked_kib=0),
    )
    assert (finding.state, finding.text) == (Severity.NOTE, "process 7: memory is not locked")


def test_swap_protection_is_checked_only_if_host_has_swap() -> None:
    unprotected = EssentialProcess(part="evictd", pid=7, oom_score_adj=-900, swapped_kib=4096)
    reserved = EssentialProcess(part="evictd", pid=7, oom_score_adj=-900, reserved_bytes=128 << 20)
    assert [item.state for item in check_protection(unprotected)] == [Severity.OK]
    assert check_protection(unprotected, swap_total=1 << 30)[1].text == (
        "process 7 may be swapped out (4 MiB currently in swap)"
    )
    assert [item.state for item in check_protection(reserved, swap_total=1 << 30)] == [
        Severity.OK,
        Severity.OK,
    ]


@pytest.mark.parametrize(
    ("facts", "checks"),
    [
        (ConfigFacts(mode="act", lines=8), ["ok configuration", "ok mode"]),
        (ConfigFacts(lines=8), ["ok configuration", "note mode"]),
        (ConfigFacts(errors=("evictd.yaml:3:1: no",), lines=8), ["problem configuration"]),
        (
            ConfigFacts(mode="act", lines=8, warnings=("too high",)),
            ["ok configuration", "note configuration", "ok mode"],
        ),
        (ConfigFacts(mode="act"), ["ok configuration", "ok mode", "problem lines"]),
        (
            ConfigFacts(mode="act", lines=8, failures={"memory": "no such file"}),
            ["ok configuration", "ok mode", "problem sources"],
        ),
    ],
)
def test_configuration_findings_reflect_errors_mode_and_thresholds(
    facts: ConfigFacts, checks: list[str]
) -> None:
    assert [f"{item.state} {item.check}" for item in config.check_config(facts)] == checks


def test_failed_source_keeps_its_own_remedy():
    error = PeerError("refused; twice").with_remedy("correct it; then reload")
    facts = ConfigFacts(failures={"kubelet": str(error)}, diagnoses={"kubelet": error.diagnosis})
    *_, finding = config.check_config(facts)
    assert finding.text == "kubelet cannot be read: refused; twice"
    assert finding.remedy == "correct it; then reload"
