"""`evictd simulate`, `replay`, `rank` and `explain` without a bus."""

import json
import subprocess
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import msgspec
import pytest
import yaml
from click.testing import Result

from evictd.app.config_files import save_config_path
from evictd.bus import Delivery
from evictd.config import load_text, rules_of
from evictd.core.errors import InputError, NotFoundError
from evictd.core.time import Now
from evictd.interfaces.simulation.recording import encode_header, to_recorded_message
from evictd.rules.eviction_manager.evaluation.state import EvaluatorState, ObservationUpdate
from evictd.workers.evaluator.step import evaluate
from evictd_schemas import Observation, topics
from evictd_schemas.configuration import Configuration

Run = Callable[..., Result]
Process = Callable[..., subprocess.CompletedProcess[str]]
SCENARIOS = Path(__file__).parents[3] / "simulation/scenarios"
SCENARIO = SCENARIOS / "hard-acts-while-soft-waits.yaml"
TABLE = """\
A hard threshold triggers during a soft grace period

TIME  memory.available  CONDITIONS      DECISION
  0s               3Gi  -               None
 10s             1.5Gi  MemoryPressure  Wait
 20s           921.6Mi  MemoryPressure  Evict shop/batch in 1 s
 80s               3Gi  MemoryPressure  Wait
380s               3Gi  -               None
"""
OBSERVATION = {
    "node": "edge-7",
    "time": "2026-11-30T08:00:00Z",
    "signals": {"memory.available": {"available": 402653184, "capacity": 4294967296}},
    "pods": [
        {
            "namespace": "shop",
            "name": name,
            "uid": f"00000000-0000-4000-8000-00000000000{number}",
            "priority": priority,
            "labelled": True,
            "stats": {"memory": {"workingSetBytes": used}},
            **more,
        }
        for number, (name, priority, used, more) in enumerate(
            (
                ("web", 0, 300 << 20, {}),
                ("batch", 0, 900 << 20, {}),
                ("db", 1000, 900 << 20, {"protected": True}),
            )
        )
    ],
}


@pytest.fixture
def observation(tmp_path: Path) -> Path:
    """Write an observation file as `mosquitto_sub` would print it."""
    file = tmp_path / "observation.json"
    file.write_text(json.dumps(OBSERVATION) + "\n")
    return file


def test_simulate_prints_a_table(run: Run) -> None:
    result = run("simulate", SCENARIO)
    assert (result.exit_code, result.stdout) == (0, TABLE)


@pytest.mark.parametrize(("extra", "time"), [(0, "51d20h"), (185, "51d20h3m5s")])
def test_simulate_prints_long_times_in_days(
    run: Run, tmp_path: Path, extra: int, time: str
) -> None:
    scenario = tmp_path / "long.yaml"
    seconds = (51 * 24 + 20) * 3600 + extra - 80  # The previous step is at 80 s.
    scenario.write_text(SCENARIO.read_text().replace("after: 300", f"after: {seconds}"))
    assert run("simulate", scenario).stdout.splitlines()[-1].split()[0] == time


def test_simulate_json_is_deterministic(run: Run) -> None:
    first, second = (run("simulate", SCENARIO, "-o", "json").stdout for _ in range(2))
    assert first == second
    steps = json.loads(first)["turns"]
    assert [step["decision"]["action"] for step in steps] == [
        "None",
        "Wait",
        "Evict",
        "Wait",
        "None",
    ]
    assert steps[2]["asked"][0]["pod"] == "shop/batch"


def test_invalid_scenario_prints_locations_and_exits_3(
    evictd_process: Process, tmp_path: Path
) -> None:
    (tmp_path / "s.yaml").write_text("steps: [{gone: [x]}]\ntitel: x\n")
    result = evictd_process("simulate", "s.yaml")
    assert (result.returncode, result.stdout) == (3, "")
    assert result.stderr == "s.yaml:2:1: titel: unknown key; did you mean title?\n"


def test_rank_prints_a_table(run: Run, observation: Path) -> None:
    result = run("rank", "--observation", observation)
    assert result.stdout == """\
edge-7: memory.available is 384Mi of 4Gi; no pressure
mode is observe; candidates: labelled
this is the order on a full host; a workload whose growth causes pressure goes first

    WORKLOAD    STATUS     PRIORITY  USAGE  REQUEST
1.  shop/batch  Next       0         900Mi  -
      stopping shop/batch would free 900Mi, shop/web 300Mi
2.  shop/web    Candidate  0         300Mi  -

Exempt from pressure evictions:
    WORKLOAD  STATUS     USAGE  REASON
    shop/db   Protected  900Mi  protected by a label or setting
"""  # fmt: skip


def test_rank_config_output_is_a_valid_configuration(run: Run, observation: Path) -> None:
    text = run("rank", "--observation", observation, "-o", "config").stdout
    workloads = load_text(text, "pasted").configuration.workloads
    assert list(yaml.safe_load(text)["workloads"]) == ["shop/batch", "shop/web", "shop/db"]
    assert (workloads["shop/db"].priority, workloads["shop/db"].protect) == (1000, True)
    assert workloads["shop/web"].protect is None


@pytest.fixture
def unlisted(tmp_path):
    images = {"app": "shop", "store": "postgres:17", "worker": "shop"}
    pods = [
        {"namespace": "shop", "name": name, "runtime": "docker", "image": image}
        for name, image in images.items()
    ]
    (tmp_path / "o.json").write_text(json.dumps({**OBSERVATION, "pods": pods}))
    return tmp_path / "o.json"


def test_rank_config_output_guesses_as_init_does(run, unlisted):
    assert yaml.safe_load(run("rank", "--observation", unlisted, "-o", "config").stdout)[
        "workloads"
    ] == {
        "shop/app": {"priority": "normal"},
        "shop/store": {"protect": True},
        "shop/worker": {"priority": "low"},
    }


def test_rank_and_explain_say_what_is_covered_automatically(run, unlisted, tmp_path):
    (tmp_path / "c.yaml").write_text("candidates: auto")
    options = ("--observation", unlisted, "--config", tmp_path / "c.yaml")
    as_cause, exempt = run("rank", *options).stdout.split("Exempt from")
    assert as_cause.count("covered automatically") == 2
    assert "covered automatically, and never stopped: runs postgres" in " ".join(exempt.split())
    assert "covered automatically" in run("explain", "app", *options).stdout
    assert "is a candidate" not in run("explain", "store", *options).stdout


def test_rank_prints_json(run: Run, observation: Path) -> None:
    document = json.loads(run("rank", "--observation", observation, "-o", "json").stdout)
    assert [row["pod"]["name"] for row in document["ranking"]] == ["batch", "web", "db"]
    assert document["ranking"][2]["beforeNext"] is None


def test_rank_uses_the_configured_profile(run: Run, observation: Path, tmp_path: Path) -> None:
    (tmp_path / "k.yaml").write_text("profile: kubelet\n")
    result = run("rank", "--observation", observation, "--config", tmp_path / "k.yaml")
    assert "usage above request: shop/batch 900Mi, shop/web 300Mi\n" in result.stdout


def test_rank_without_candidates_explains_how_to_opt_in(run: Run, tmp_path: Path) -> None:
    pods = [{**pod, "labelled": False} for pod in OBSERVATION["pods"]]
    file = tmp_path / "o.json"
    file.write_text(json.dumps({**OBSERVATION, "pods": pods}))
    assert (
        "No workload can be evicted. `evictd init --update`"
        in run("rank", "--observation", file).stdout
    )
    (tmp_path / "c.yaml").write_text(run("rank", "--observation", file, "-o", "config").stdout)
    again = run("rank", "--observation", file, "--config", tmp_path / "c.yaml").stdout
    assert [line.split()[1:3] for line in again.splitlines() if line[1:2] == "."] == [
        ["shop/batch", "Next"],
        ["shop/web", "Candidate"],
    ]


def test_one_workload_is_explained(run: Run, observation: Path) -> None:
    assert run("explain", "batch", "--observation", observation).stdout == """\
edge-7: memory.available is 384Mi of 4Gi; no pressure
mode is observe; candidates: labelled

shop/batch is evicted first for memory.available.
  uses 900Mi with no request; priority 0
  expected relief: 900Mi
  before shop/web: stopping shop/batch would free 900Mi, shop/web 300Mi

What would change it:
  priority: 1: shop/web is evicted before it
  request: {memory: 900Mi}: shop/web is evicted before it
  protect: true: it is never evicted
"""  # fmt: skip


def test_explain_does_not_deny_a_workload_while_the_list_is_incomplete(run, observation):
    observation.write_text(json.dumps({**OBSERVATION, "podsComplete": False}))
    assert run("explain", "web", "--observation", observation).exit_code == 0
    error = run("explain", "cache", "--observation", observation).exception
    assert (error.exit_code, "workloads of edge-7 are not all known" in str(error)) == (4, True)


def test_explain_rejects_an_unknown_workload(run: Run, observation: Path) -> None:
    result = run("explain", "shop/wbe", "--observation", observation)
    assert isinstance(result.exception, NotFoundError)
    assert result.exception.exit_code == 4
    assert str(result.exception) == (
        "there is no running workload 'shop/wbe'; available: edge-7 shop/batch, edge-7 shop/web, "
        "edge-7 shop/db; use --node for another node, or `evictd status` for stopped workloads. "
        "Did you mean 'shop/web'?"
    )


@pytest.mark.parametrize("signal", ["memory.availible", "psi.io.full.avg10"])
def test_rank_rejects_signals_that_cause_no_eviction(
    run: Run, observation: Path, signal: str
) -> None:
    result = run("rank", "--observation", observation, "--signal", signal)
    assert isinstance(result.exception, InputError)
    assert str(result.exception).startswith(f"{signal!r} is not an eviction signal; did you")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("[]", "invalid observation: "),
        (('{"node": "a/b", "time": "2026-11-30T08:00:00Z", "signals": {"x y": '
         '{"available": 1, "capacity": 1}}}'), "signals: 'x y' is not a valid signal name"),
    ],
)  # fmt: skip
def test_invalid_observation_is_rejected(run: Run, tmp_path: Path, text: str, message: str) -> None:
    (tmp_path / "o.json").write_text(text)
    result = run("rank", "--observation", tmp_path / "o.json")
    assert isinstance(result.exception, InputError)
    assert message in str(result.exception)


def test_without_a_broker_the_exit_code_is_5(evictd_process: Process) -> None:
    result = evictd_process("rank", "--node", "edge", "--broker", "mqtt://127.0.0.1:1")
    assert (result.returncode, result.stdout) == (5, "")
    assert result.stderr.startswith("evictd: no broker at mqtt://127.0.0.1:1: ")


def recording(file: Path, *, wrong: bool = False) -> None:
    """Write a recording of one observation and the resulting pressure message."""
    configuration = Configuration()
    time = datetime(2026, 11, 30, 8, tzinfo=UTC)
    found = msgspec.convert(OBSERVATION, Observation)
    now = Now(boot_seconds=1.0, utc=time)
    _, effects = evaluate(
        rules_of(configuration, "edge-7"),
        EvaluatorState(),
        ObservationUpdate(observation=found),
        now,
    )
    pressure = effects[0].message
    if wrong:
        pressure = msgspec.structs.replace(pressure, conditions=())
    lines = [
        to_recorded_message(Delivery(topic=topic, payload=msgspec.json.encode(message)), time, 1.0)
        for topic, message in (
            (topics.OBSERVATION.at("edge-7"), found),
            (topics.PRESSURE.at("edge-7"), pressure),
        )
    ]
    file.write_bytes(
        encode_header(configuration, "1", time)
        + b"".join(msgspec.json.encode(line) + b"\n" for line in lines)
    )


def test_identical_replay_exits_0(run: Run, tmp_path: Path) -> None:
    recording(tmp_path / "r.jsonl")
    result = run("replay", tmp_path / "r.jsonl")
    assert (result.exit_code, result.stdout) == (0, "")
    assert result.stderr == "evictd/v1/edge-7/pressure: 1 replayed\nno differences\n"


def test_replay_difference_prints_its_line_and_exits_1(run: Run, tmp_path: Path) -> None:
    recording(tmp_path / "r.jsonl", wrong=True)
    result = run("replay", tmp_path / "r.jsonl")
    assert result.exit_code == 1
    assert result.stdout.startswith(
        f"{tmp_path}/r.jsonl:3: evictd/v1/edge-7/pressure 1796025600000: conditions: live [],"
    )


def test_a_recording_is_not_overwritten(run: Run, tmp_path: Path) -> None:
    (tmp_path / "r.jsonl").write_text("mine")
    result = run("record", tmp_path / "r.jsonl", "--broker", "mqtt://127.0.0.1:1")
    assert isinstance(result.exception, InputError)
    assert (tmp_path / "r.jsonl").read_text() == "mine"


def test_recording_contains_the_active_configuration(
    run: Callable[..., Result], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    found: list[Any] = []

    async def capture(_stream: Any, configuration: Any, *_: Any) -> int:
        found.append(configuration.settle_seconds)
        return 0

    monkeypatch.setattr("evictd.interfaces.cli.simulate.record", capture)
    monkeypatch.setenv("EVICTD_STATEFOLDER", str(tmp_path))
    (tmp_path / "evictd.yaml").write_text("settleSeconds: 7")
    save_config_path(tmp_path, tmp_path / "evictd.yaml")
    result = run("record", tmp_path / "recording", "--broker", "mqtt://127.0.0.1:9999")
    assert (result.exit_code, found) == (0, [7.0])
