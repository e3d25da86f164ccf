"""Doctor checks of broker probe results and Mosquitto configuration files."""

from pathlib import Path
from typing import Any

import pytest

from evictd.bus.broker.directory import CONFIGURATION
from evictd.interfaces.doctor.checks import broker
from evictd.interfaces.doctor.checks.broker import BrokerFacts
from evictd.interfaces.doctor.checks.findings import Finding, Severity
from evictd.interfaces.doctor.probes.broker_connection import BrokerProbe

ROOT = Path(__file__).parents[5]
FIXTURES = ROOT / "tests" / "fixtures" / "mosquitto"
URL = "mqtt://127.0.0.1:1883"
HEALTHY = BrokerProbe(seconds=0.01, listed=40, came_back=True)
REFUSED = BrokerProbe(failure="[code:135] Not authorized")


def facts(trial: BrokerProbe | None = HEALTHY, **fields: Any) -> BrokerFacts:
    """Build facts for a local broker probed as the operator, with optional overrides."""
    values = {"url": URL, "here": True, "login": "operator", "anonymous": REFUSED, **fields}
    return BrokerFacts(trial=trial, **values)


def findings_by_check(broker_facts: BrokerFacts) -> dict[str, Finding]:
    return {item.check: item for item in broker.check_broker(broker_facts)}


def test_healthy_local_broker_passes() -> None:
    assert {item.state for item in broker.check_broker(facts())} == {Severity.OK}


def test_missing_broker_suggests_evictd_up() -> None:
    (finding,) = broker.check_broker(BrokerFacts(missing="no broker has run yet"))
    assert (finding.state, finding.text) == (Severity.PROBLEM, "no broker has run yet")
    assert "evictd up" in finding.remedy


@pytest.mark.parametrize(
    ("failure", "fields", "expected"),
    [
        ("[code:135] Not authorized", {}, "the username operator or its password"),
        ("[code:135] Not authorized", {"login": None}, "requires credentials"),
        ("[Errno 111] Connection refused", {"owned": True}, "run `evictd up`"),
        ("Operation timed out", {"owned": True, "running": True}, "kill the hung broker"),
        ("[Errno 111] Connection refused", {}, "rather than WebSockets"),
        ("Operation timed out", {}, "accepts remote connections"),
    ],
)
def test_unreachable_broker_reports_likely_cause(
    failure: str, fields: dict[str, Any], expected: str
) -> None:
    (finding,) = broker.check_broker(facts(BrokerProbe(failure=failure), **fields))
    assert finding.state is Severity.PROBLEM
    assert failure in finding.text
    assert expected in finding.remedy


@pytest.mark.parametrize(
    ("trial", "state", "expected"),
    [
        (BrokerProbe(listed=790, came_back=True), Severity.OK, "received all"),
        (BrokerProbe(listed=850, came_back=True), Severity.NOTE, "at most 1000"),
        (
            BrokerProbe(listed=1020, listed_in_parts=3000, came_back=True),
            Severity.PROBLEM,
            "1020 of 3000",
        ),
        (
            BrokerProbe(listed=3000, listed_in_parts=3000, came_back=True),
            Severity.OK,
            "received all",
        ),
    ],
)
def test_truncated_retained_snapshot_is_detected(
    trial: BrokerProbe, state: Severity, expected: str
) -> None:
    listed = findings_by_check(facts(trial))["broker list"]
    assert listed.state is state
    assert expected in listed.text
    assert state is Severity.OK or "max_queued_messages 100000" in listed.remedy


@pytest.mark.parametrize(
    ("login", "came_back", "state"),
    [
        ("operator", True, Severity.OK),
        ("operator", False, Severity.PROBLEM),
        ("collector", False, Severity.OK),
        ("collector", True, Severity.PROBLEM),
        ("viewer", True, Severity.PROBLEM),
        ("custom", False, Severity.PROBLEM),
        ("custom", True, Severity.OK),
    ],
)
def test_acl_must_restrict_workers_and_allow_operator(
    login: str, came_back: bool, state: Severity
) -> None:
    trial = BrokerProbe(listed=1, came_back=came_back)
    assert findings_by_check(facts(trial, login=login))["broker access"].state is state


@pytest.mark.parametrize(
    ("fields", "state"),
    [
        ({}, Severity.OK),
        ({"anonymous": HEALTHY}, Severity.PROBLEM),
        ({"anonymous": BrokerProbe(listed=3)}, Severity.PROBLEM),
        ({"login": None, "anonymous": None}, Severity.NOTE),
        ({"login": None, "anonymous": None, "here": False}, Severity.PROBLEM),
        ({"login": None, "anonymous": None, "here": None}, Severity.PROBLEM),
    ],
)
def test_anonymous_access_is_a_problem_unless_local_and_intended(
    fields: dict[str, Any], state: Severity
) -> None:
    assert findings_by_check(facts(**fields))["broker strangers"].state is state


@pytest.mark.parametrize(
    ("fields", "states"),
    [
        ({"here": True}, {"broker place": Severity.OK}),
        ({"here": None}, {}),
        ({"here": False}, {"broker place": Severity.NOTE, "broker way": Severity.NOTE}),
        ({"here": False, "tls": True}, {"broker place": Severity.NOTE}),
        (
            {"here": False, "tls": True, "separate": True},
            {"broker place": Severity.PROBLEM},
        ),
    ],
)
def test_remote_broker_is_a_problem_for_separate_workers(
    fields: dict[str, Any], states: dict[str, Severity]
) -> None:
    findings = findings_by_check(facts(**fields))
    actual = {
        name: findings[name].state for name in ("broker place", "broker way") if name in findings
    }
    assert actual == states


def test_slow_broker_is_a_note() -> None:
    slow = BrokerProbe(seconds=2.5, listed=1, came_back=True)
    assert findings_by_check(facts(slow))["broker"].state is Severity.NOTE


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        (
            "websockets-on-1883.conf",
            [
                (Severity.PROBLEM, "port 1883 is configured for WebSockets"),
                (Severity.PROBLEM, "configuration file, /mosquitto/conf/mosquitto.conf"),
                (Severity.PROBLEM, "allow_anonymous is true"),
                (Severity.NOTE, "no acl_file"),
                (Severity.NOTE, "max_queued_messages is not set"),
            ],
        ),
        (
            "autosave-on-changes.conf",
            [
                (Severity.NOTE, "max_queued_messages is not set"),
                (Severity.NOTE, "queue_qos0_messages"),
                (Severity.PROBLEM, "autosave_on_changes is true"),
            ],
        ),
        (
            "huge-queue.conf",
            [
                (Severity.PROBLEM, "max_queued_messages is 1000000"),
                (Severity.NOTE, "autosave_interval is 30"),
            ],
        ),
    ],
)
def test_known_mosquitto_mistakes_are_detected(
    name: str, expected: list[tuple[Severity, str]]
) -> None:
    findings = [*broker.check_mosquitto_config((FIXTURES / name).read_text(), name)]
    assert [item.state for item in findings] == [state for state, _ in expected]
    pairs = zip(findings, expected, strict=True)
    assert not [(item.text, text) for item, (_, text) in pairs if text not in item.text]


@pytest.mark.parametrize(
    "text",
    [
        CONFIGURATION.format(
            port=1883,
            interface="127.0.0.1",
            directory="/broker",
            database_directory="/broker",
            persistence="true",
        ),
        (ROOT / "deploy" / "mosquitto" / "mosquitto.conf").read_text(),
    ],
)
def test_shipped_mosquitto_configurations_pass(text: str) -> None:
    (finding,) = broker.check_mosquitto_config(text, "mosquitto.conf")
    assert (finding.state, finding.text) == (Severity.OK, "mosquitto.conf: no problems found")


def test_small_max_packet_size_is_a_problem() -> None:
    text = "max_queued_messages 100000\nmax_packet_size 65536\n"
    (finding,) = broker.check_mosquitto_config(text, "mosquitto.conf")
    assert (finding.state, finding.text) == (Severity.PROBLEM, "max_packet_size is 65536")


@pytest.mark.parametrize("amount", ["²", "many", "-1", "", "1 000"])
def test_non_numeric_option_is_treated_as_unset(amount: str) -> None:
    text = f"max_queued_messages 100000\nmax_packet_size {amount}\nautosave_interval {amount}\n"
    assert [item.state for item in broker.check_mosquitto_config(text, "mosquitto.conf")] == [
        Severity.OK
    ]


def test_loopback_listener_may_allow_anonymous_clients() -> None:
    text = "listener 1883 127.0.0.1\nallow_anonymous true\nmax_queued_messages 100000\n"
    assert [item.state for item in broker.check_mosquitto_config(text, "mosquitto.conf")] == [
        Severity.OK
    ]


@pytest.mark.parametrize(("is_central", "state"), [(True, Severity.OK), (False, Severity.NOTE)])
def test_only_a_central_broker_should_save_often(is_central, state):
    queues = "max_queued_messages 100000\nmax_queued_bytes 67108864\n"
    text = f"{queues}persistence true\nautosave_interval 30\n"
    (finding,) = broker.check_mosquitto_config(text, "mosquitto.conf", is_central=is_central)
    assert finding.state is state
