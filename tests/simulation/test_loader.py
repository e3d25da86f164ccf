"""Loading scenario files: shorthand, referenced files and error locations."""

from pathlib import Path
from textwrap import dedent

import pytest

from evictd.config import ConfigurationError
from evictd.core.errors import InputError
from evictd.interfaces.simulation.loader import load_scenario, parse_scenario
from evictd.interfaces.simulation.report import TimelineEntry
from evictd.interfaces.simulation.runner import run_scenario
from evictd.interfaces.simulation.scenario import Scenario

NO_PRESSURE = "steps: [{signals: {memory.available: 3Gi of 4Gi}}]\n"


def read(text: str, directory: Path = Path()) -> Scenario:
    return parse_scenario(dedent(text), "s.yaml", directory)


def load_errors(text: str, directory: Path = Path()) -> list[str]:
    with pytest.raises(ConfigurationError) as caught:
        read(text, directory)
    return str(caught.value).splitlines()


def run_text(text: str, directory: Path = Path()) -> tuple[TimelineEntry, ...]:
    return run_scenario(read(text, directory))


def test_all_errors_are_reported_together() -> None:
    assert load_errors("""\
        titel: x
        evictionHard: {memory.available: 1Gi}
        configuration:
          profile: kubelt
          evictionHard: {memory.available: 1GB}
        pods:
          - {name: web, uses: 512MB, prio: 3}
          - {uses: 1Gi}
        steps:
          - {signals: {memory.available: 1Gi}, after: soon}
          - {proc: {meminfo: "MemTotal: 1 kB"}}
          - {summaryFile: nothing.json, observation: {signals: {}}}
          - pods: [{name: a, startTime: yesterday}]
        """) == [
        "s.yaml:1:1: titel: unknown key; did you mean title?",
        ("s.yaml:2:1: evictionHard: is a configuration key;"
        " did you mean configuration.evictionHard?"),
        "s.yaml:4:12: profile: 'kubelt' is not one of host, kubelet; did you mean kubelet?",
        ("s.yaml:5:36: evictionHard.memory.available:"
        " '1GB' is not a valid quantity; did you mean 1G?"),
        "s.yaml:7:23: pods[0].uses.memory: '512MB' is not a valid quantity; did you mean 512M?",
        "s.yaml:7:30: pods[0].prio: unknown key; did you mean priority?",
        "s.yaml:8:5: pods[1].name: is missing",
        ("s.yaml:10:16: steps[0].signals.memory.available:"
        " has no capacity; write `1Gi of 4Gi`, or set `capacities`"),
        "s.yaml:10:47: steps[0].after: 'soon' is not a valid duration, such as 10 or 1m30s",
        "s.yaml:11:6: steps[1].proc: meminfo: MemFree is missing",
        ("s.yaml:12:19: steps[2].summaryFile: nothing.json: cannot be read:"
        " No such file or directory"),
        ("s.yaml:12:33: steps[2].observation:"
        " cannot be combined with summaryFile; a step can have only one source"),
        ("s.yaml:13:33: steps[3].pods[0].startTime: 'yesterday' is not a valid timestamp,"
        " such as 2026-11-30T08:00:00Z"),
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("text", "line"),
    [
        ("title: x\n", "s.yaml:1:1: steps: is missing"),
        ("steps: 3\n", ("s.yaml:1:8: steps: expected a list, got a single value; "
                        "write a list as [a, b]")),
        ("[]\n", "s.yaml:1:1: expected a mapping, got a list"),
        ("configuration: absent.yaml\n" + NO_PRESSURE,
         "s.yaml:1:16: configuration: absent.yaml: cannot be read: No such file or directory"),
        ("steps: [{signals: {memory.available: much of 4Gi}}]\n",
         ("s.yaml:1:20: steps[0].signals.memory.available:"
         " 'much' is not a valid quantity, such as 512Mi")),
        ("steps: [{proc: {../secret: x}}]\n",
         "s.yaml:1:10: steps[0].proc: '../secret' is not a file path under /proc"),
        ("steps: [{summary: {node: {memory: {workingSetBytes: x}}}}]\n",
         ("s.yaml:1:53: steps[0].summary.node.memory.workingSetBytes: 'x' is not a valid quantity;"
         " use a value such as 500Mi or 2G")),
        ("node: a/b\n" + NO_PRESSURE,
         "s.yaml:1:7: node: 'a/b' is not a valid MQTT topic level: the name contains /, + or #"),
        ("steps: [{times: 100001}]\n",
         "s.yaml:1:1: steps: the scenario has more than 100000 steps"),
    ],
)  # fmt: skip
def test_error_includes_source_location(text: str, line: str) -> None:
    assert load_errors(text) == [line]


@pytest.mark.parametrize(
    ("text", "line"),
    [
        ("steps: [{gone: [missing]}]\n", "s.yaml:1:9: gone: pod 'missing' does not exist"),
        ("steps: [{pods: [{name: a, uid: b}]}]\n",
         "s.yaml:1:9: pods[0].uid: 'b' is not a lower-case UUID; omit it to have one generated"),
        ("steps: [{pods: [{name: a/b}]}]\n",
         "s.yaml:1:9: pods[0].name: 'a/b': the name contains /, + or #"),
    ],
)  # fmt: skip
def test_invalid_observation_is_reported_at_its_step(text: str, line: str) -> None:
    with pytest.raises(ConfigurationError) as caught:
        run_text(text)
    assert str(caught.value) == line


def test_missing_file_raises_input_error(tmp_path: Path) -> None:
    with pytest.raises(InputError, match=r"absent.yaml: cannot be read: No such file"):
        load_scenario(tmp_path / "absent.yaml")


def test_shorthand_equals_long_form() -> None:
    short = read("""\
        capacities: {memory.available: 4Gi}
        pods: [{name: web, uses: 512Mi, asks: 1Gi}]
        steps: [{signals: {memory.available: 25%}, after: 1m30s}]
        """)
    long = read("""\
        pods: [{name: web, uses: {memory: 536870912}, asks: {memory: 1073741824}}]
        steps:
          - {signals: {memory.available: {available: 1073741824, capacity: 4294967296}}, after: 90}
        """)
    assert short.pods == long.pods
    assert short.steps[0].signals == long.steps[0].signals
    assert short.steps[0].after_seconds == long.steps[0].after_seconds == 90


def test_configuration_can_be_a_separate_file(tmp_path: Path) -> None:
    (tmp_path / "evictd.yaml").write_text("mode: act\nnode: edge-7\n")
    rules = read("configuration: evictd.yaml\n" + NO_PRESSURE, tmp_path).rules
    assert (rules.node, rules.mode) == ("edge-7", "act")


def test_scenario_node_selects_node_overrides() -> None:
    configuration = "configuration: {nodes: [{match: demo-*, mode: act}]}\n"
    assert read(configuration + NO_PRESSURE).rules.mode == "observe"
    rules = read("node: demo-1\n" + configuration + NO_PRESSURE).rules
    assert (rules.node, rules.mode) == ("demo-1", "act")


def test_step_sources_can_be_separate_files(tmp_path: Path) -> None:
    (tmp_path / "summary.json").write_text(
        '{"node": {"fs": {"availableBytes": 5, "capacityBytes": 100, "odd": null}}, "pods": []}'
    )
    (tmp_path / "observation.json").write_text(
        '{"node": "x", "time": "2026-11-30T08:00:00Z", "sequence": 3,'
        ' "signals": {"pid.available": {"available": 7, "capacity": 100}},'
        ' "pods": [{"namespace": "shop", "name": "web",'
        ' "uid": "0d9f6a52-3a52-4f0e-9a43-1c8f6f2f2a11"}]}'
    )
    (tmp_path / "proc/pressure").mkdir(parents=True)
    (tmp_path / "proc/pressure/memory").write_text("some avg10=2.50 avg60=0 avg300=0 total=0\n")
    entries = run_text("""\
        configuration: {mode: act, candidates: all}
        steps:
          - summaryFile: summary.json
          - {after: 10, observationFile: observation.json}
          - {after: 10, procFolder: proc}
        """, tmp_path)  # fmt: skip
    assert [entry.signals for entry in entries] == [
        {"nodefs.available": 5},
        {"pid.available": 7},
        {"psi.memory.some.avg10": 97.5},
    ]


def test_pods_persist_until_a_step_changes_them() -> None:
    scenario = read("""\
        configuration: {profile: kubelet, evictionHard: {memory.available: 1Gi}}
        capacities: {memory.available: 4Gi}
        pods: [{name: a, uses: 1Gi, asks: 100Mi}, {name: b, uses: 2Gi, asks: 3Gi}]
        steps:
          - {signals: {memory.available: 500Mi}}
          - {after: 10, pods: [{name: b, asks: 1Gi}, {name: c, uses: {}}]}
          - {after: 10, gone: [a]}
        """)
    orders = [
        [row.pod.name for row in entry.decision.ranking]
        for entry in run_scenario(scenario)
        if entry.decision is not None
    ]
    assert orders == [["a", "b"], ["c", "b", "a"], ["c", "b"]]


def test_recreated_pod_gets_a_new_uid() -> None:
    entries = run_text("""\
        configuration: {profile: kubelet, evictionHard: {memory.available: 1Gi}}
        capacities: {memory.available: 4Gi}
        pods: [{name: a, uses: 1Gi}]
        steps:
          - {signals: {memory.available: 500Mi}}
          - {after: 10, gone: [default/a]}
          - {after: 10, pods: [{name: a, uses: 1Gi}]}
        """)
    uids = [row.pod.uid for entry in entries if entry.decision for row in entry.decision.ranking]
    assert len(set(uids)) == len(uids) == 2


def test_workload_settings_apply_to_scenario_pods() -> None:
    entries = run_text("""\
        configuration:
          mode: act
          evictionHard: {memory.available: 1Gi}
          workloads: {db: {priority: 9}, "shop/*": {protect: true}}
        capacities: {memory.available: 4Gi}
        pods: [{name: db, uses: 1Gi}, {name: other, uses: 1Gi}, {namespace: shop, name: x}]
        steps: [{signals: {memory.available: 2Gi}}, {after: 10, signals: {memory.available: 1}}]
        """)
    decision = entries[-1].decision
    assert decision is not None
    assert {row.pod.name: (row.verdict, row.priority) for row in decision.ranking} == {
        "other": ("Protected", 0),
        "x": ("Protected", 0),
        "db": ("Victim", 9),
    }


def test_unanswered_reclaim_times_out() -> None:
    entries = run_text("""\
        configuration: {profile: kubelet, mode: act, evictionHard: {nodefs.available: 10%}}
        capacities: {nodefs.available: 100Gi}
        pods: [{name: web, uses: {layer: 1Gi}}]
        steps:
          - {signals: {nodefs.available: 5Gi}, reclaim: {silent: true}}
          - {after: 10}
          - {after: 60}
        """)
    actions = [(entry.seconds, entry.decision.action) for entry in entries if entry.decision]
    assert actions[:2] == [(0, "Reclaim"), (60, "Evict")]


def test_times_repeats_a_step() -> None:
    entries = run_text("steps: [{signals: {memory.available: 3Gi of 4Gi}, after: 10, times: 3}]\n")
    assert [entry.seconds for entry in entries] == [10, 20, 30]
