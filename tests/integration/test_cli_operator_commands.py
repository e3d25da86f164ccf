"""`evictd restore`, `forget` and `hold`, with the test acting as the built-in responder."""

import json
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

import pytest
from tests.integration.cli_user import DB, ROOT, CliUser
from tests.integration.deployment import LOCAL_NODE, TIMEOUT_SECONDS, Deployment, until
from tests.integration.scenarios.conftest import DEMO, pod, settings, uid

from evictd.core.protocol.constants import CENTRAL_NODE


@pytest.fixture(scope="module")
def deployment(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    """One `evictd up` process shared by this module; each test uses a separate workload."""
    instance = Deployment(directory=tmp_path_factory.mktemp("host"), settings=settings())
    with instance.running("up"):
        yield instance


class Operator(CliUser):
    """A CLI user whose workload has been stopped by evictd."""

    def __init__(self, deployment: Deployment) -> None:
        super().__init__(deployment)
        self.record = f"{ROOT}/stopped/shop/{self.name}"
        self.observe(DB)

    def publish_stopped(self, **fields: Any) -> None:
        """Publish a Stopped record, as the built-in responder would."""
        now = datetime.now(UTC).isoformat()
        record = {"uid": uid(self.name), "time": now, "signal": "memory.available", **fields}
        self.deployment.publish(self.record, record, retain=True)
        until(
            "the Stopped record is published",
            lambda: self.deployment.subscriber.latest(self.record),
        )

    def order(self, name: str) -> Any:
        """Return the evictor's order for this workload, or None if there is none."""
        order = self.deployment.subscriber.latest(f"{ROOT}/orders/{name}")
        return order if order and order["target"]["name"] == self.name else None

    def pending_commands(self) -> list[str]:
        """Return the topics of pending CLI commands that target this workload or the whole node."""
        return [
            topic
            for topic in self.deployment.subscriber.below(f"{ROOT}/wishes/evictd.io/cli")
            if self.name in topic or topic.endswith(("/hold", "/restore"))
        ]


@pytest.fixture
def operator(deployment: Deployment) -> Operator:
    return Operator(deployment)


def test_forget_clears_stopped_record(operator: Operator) -> None:
    """The evictor orders the responder to delete the record, and the command is then cleared."""
    operator.publish_stopped()
    with operator.spawn("forget", operator.name) as process:
        until("the forget order is published", lambda: operator.order("forget"))
        operator.deployment.publish(operator.record, b"", retain=True)
        out, err = process.communicate(timeout=TIMEOUT_SECONDS)
    assert (process.returncode, out) == (
        0,
        f"shop/{operator.name} is forgotten and will not be restored\n",
    )
    assert err == f"shop/{operator.name} is about to be forgotten\n"
    until(
        "the command and the order are cleared",
        lambda: not operator.pending_commands() and not operator.order("forget"),
    )
    operator.observe(DB)
    expected = f"shop/{operator.name} will not be restored: an operator asked evictd to forget it"

    def is_reported() -> bool:
        events = operator.deployment.subscriber.events(DEMO, "Forgotten")
        return expected in [event["data"]["message"] for event in events]

    until("the Forgotten event is published", is_reported)


def test_manual_restore(operator: Operator) -> None:
    """An explicit restore overrides the restore policy and prints the outcome."""
    operator.publish_stopped(restore="manual", signal="nodefs.available")
    with operator.spawn("restore", operator.name) as process:
        until("the restore command is published", operator.pending_commands)

        def poll_order() -> Any:
            operator.observe(DB)
            return operator.order("restore")

        until("the restore order is published", poll_order)
        status = {"orderUid": operator.order("restore")["uid"], "state": "Finished"}
        operator.deployment.publish(operator.record, b"", retain=True)
        operator.deployment.publish(f"{ROOT}/orders/restore/status", status, retain=True)
        out, err = process.communicate(timeout=TIMEOUT_SECONDS)
    assert process.returncode == 0, err
    assert re.fullmatch(rf"shop/{operator.name} was restored, \d+ s after it was stopped\n", out)
    assert f"restore of shop/{operator.name} queued" in err
    until("the restore command is cleared", lambda: not operator.pending_commands())


@pytest.mark.parametrize("scope", ["one", "--all"])
def test_blocked_restore_is_explained_and_can_be_cancelled(operator: Operator, scope: str) -> None:
    """The restore stays pending after the CLI times out."""
    operator.observe(DB, operator.web)  # an instance that is still running blocks the restore
    operator.publish_stopped(restore="never")
    name = (operator.name,) if scope == "one" else ()
    with operator.spawn("restore", *(name or (scope,)), "--timeout", "8") as process:
        until("the restore command is published", operator.pending_commands)
        operator.observe(DB, operator.web)
        out, err = process.communicate(timeout=TIMEOUT_SECONDS)
    assert (process.returncode, out) == (6, "")
    assert "is waiting: its eviction has not finished" in err
    assert "timed out after 8 s; the restore is still pending" in err
    assert len(operator.pending_commands()) == 1
    cancelled = operator.run("restore", "--end", *name).stdout
    target = f"shop/{operator.name}" if name else "all workloads"
    assert cancelled.startswith(f"cancelled the restore of {target} on ")
    until("the restore command is cleared", lambda: not operator.pending_commands())
    operator.deployment.publish(operator.record, b"", retain=True)


@pytest.mark.parametrize("scope", ["one", "--all"])
def test_held_restore_says_how_to_end_the_hold(operator: Operator, scope: str) -> None:
    operator.publish_stopped(restore="never")
    operator.run("hold", "1h", operator.name)
    target = operator.name if scope == "one" else scope
    with operator.spawn("restore", target, "--timeout", "2") as process:
        _, err = process.communicate(timeout=TIMEOUT_SECONDS)
    operator.run("restore", "--end")
    operator.run("hold", "--end", operator.name)
    operator.deployment.publish(operator.record, b"", retain=True)
    assert err.count("stopped for another ") == 1
    assert f"to end it, run `evictd hold --end shop/{operator.name}`." in err


def test_ctrl_c_leaves_restore_pending(operator: Operator) -> None:
    operator.observe(DB, operator.web)  # an instance that is still running blocks the restore
    operator.publish_stopped(restore="never")
    with operator.spawn("restore", operator.name) as process:
        until("the restore command is published", operator.pending_commands)
        assert process.stderr is not None
        assert "queued" in process.stderr.readline()
        process.send_signal(signal.SIGINT)
        out, err = process.communicate(timeout=TIMEOUT_SECONDS)
    assert (process.returncode, out) == (130, "")
    assert err.splitlines()[-1].startswith("the restore is still pending")
    assert operator.run("restore", "--end").returncode == 0
    operator.deployment.publish(operator.record, b"", retain=True)


def test_restore_and_forget_require_stopped_workload(operator: Operator) -> None:
    for subcommand in ("restore", "forget"):
        result = operator.run(subcommand, "shop/missing")
        assert (result.returncode, result.stdout) == (4, "")
        assert operator.run(subcommand).returncode == 2


def test_workload_hold_can_be_set_and_removed(operator: Operator) -> None:
    operator.observe(operator.web, DB)
    held = operator.run("hold", "1h", operator.name, "--include-hard")
    assert held.returncode == 0, held.stderr
    operator.deployment.await_subscribed()
    assert held.stdout.startswith(f"{DEMO}: shop/{operator.name} is on hold until 20")
    (topic,) = operator.pending_commands()
    hold = operator.deployment.subscriber.latest(topic)
    assert (hold["verb"], hold["target"], hold["includeHard"]) == (
        "Hold",
        f"shop/{operator.name}",
        True,
    )
    remaining = datetime.fromisoformat(hold["until"]) - datetime.now(UTC)
    assert 3500 < remaining.total_seconds() <= 3600
    assert (
        f"held:        shop/{operator.name} is on hold until"
        in operator.run("status", "--node", DEMO).stdout
    )
    released = operator.run("hold", "--end", operator.name)
    assert released.stdout.startswith(f"Hold on shop/{operator.name} removed.")
    until("the hold is cleared", lambda: not operator.pending_commands())
    assert operator.run("hold", "--end", operator.name).returncode == 4


def test_hold_and_its_end_are_confirmed_without_a_sample(operator: Operator) -> None:
    def list_held() -> list[str]:
        decision = operator.deployment.subscriber.latest(f"{ROOT}/decision")
        return [entry.get("target") for entry in decision.get("wishes", ())]

    operator.observe(operator.web, DB)
    assert operator.run("hold", "1h", operator.name).returncode == 0
    until("the Decision lists the hold", lambda: f"shop/{operator.name}" in list_held())
    assert "not confirmed" not in operator.run("status", "--node", DEMO).stdout
    ended = operator.run("hold", "--end", operator.name)
    assert (ended.stdout, ended.stderr) == (f"Hold on shop/{operator.name} removed.\n", "")
    assert operator.run("hold", "--end", operator.name, "--node", DEMO).returncode == 4


def test_local_hold_file_works_without_broker(operator: Operator, unreachable_url: str) -> None:
    """`hold --end` removes both the retained message and the hold file."""
    (journal,) = operator.deployment.directory.rglob("responder.journal")
    file = journal.parent / "hold"
    assert operator.run("hold", "30m").returncode == 0
    operator.deployment.await_subscribed()
    assert operator.deployment.subscriber.latest(
        f"evictd/v1/{LOCAL_NODE}/wishes/evictd.io/cli/hold"
    )
    (hold,) = json.loads(file.read_text())
    assert hold["verb"] == "Hold"
    assert operator.run("hold", "--end").returncode == 0
    assert not file.exists()
    until(
        "the hold is cleared",
        lambda: (
            not operator.deployment.subscriber.latest(
                f"evictd/v1/{LOCAL_NODE}/wishes/evictd.io/cli/hold"
            )
        ),
    )
    offline = operator.run("hold", "30m", "shop/web", "--broker", unreachable_url)
    assert offline.returncode == 0, offline.stderr
    assert "saved only in the hold file" in offline.stdout
    assert "no broker at" in offline.stderr
    assert operator.run("hold", "1h", "--file", "--node", "demo-7").returncode == 2
    assert operator.run("hold", "1h", "--file").returncode == 0
    released = operator.run("hold", "--end", "web", "--broker", unreachable_url)
    assert released.returncode == 5
    assert released.stdout.startswith("Hold on shop/web removed from the hold file.")
    assert operator.run("hold", "30m", "shop/web", "--file").returncode == 0
    assert {hold["target"] for hold in json.loads(file.read_text())} == {"shop/web", None}
    assert operator.run("hold", "--end", "--file").returncode == 0
    assert not file.exists()


def test_hold_file_is_visible_from_a_host_that_cannot_change_it(
    operator: Operator, unreachable_url: str
) -> None:
    topic = f"evictd/v1/{LOCAL_NODE}/workers/all"

    def run_at_center(*arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [sys.executable, "-m", "evictd", *arguments, "--node", LOCAL_NODE],
            env={**operator.deployment.environment, "EVICTD_NODE": CENTRAL_NODE},
            check=False,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
        )

    assert operator.run("hold", "1h").returncode == 0
    offline = operator.run("hold", "--end", "--broker", unreachable_url)
    assert offline.returncode == 5
    assert offline.stdout == "Hold removed from the hold file, but still in force.\n"
    assert "keeps it across restarts" in offline.stderr

    assert operator.run("hold", "1h").returncode == 0
    until("the file is reported", lambda: operator.deployment.subscriber.latest(topic)["fileHolds"])
    ended = run_at_center("hold", "--end")
    assert ended.returncode == 1
    assert "still in force through the hold file" in ended.stdout
    assert "by the node's hold file" in run_at_center("status").stdout
    again = run_at_center("hold", "--end")
    assert (again.returncode, "cannot be changed from here" in again.stderr) == (4, True)

    assert operator.run("hold", "--end").stdout == "Hold removed.\n"
    until(
        "the file is no longer reported",
        lambda: operator.deployment.subscriber.latest(topic)["fileHolds"] == [],
    )


@pytest.mark.parametrize(
    ("words", "code"),
    [((), 2), (("soon",), 2), (("1h", "web", "db"), 2), (("31d",), 3), (("2000h",), 3)],
)
def test_hold_requires_valid_duration(
    operator: Operator, words: tuple[str, ...], code: int
) -> None:
    assert operator.run("hold", *words).returncode == code


def test_status_explains_blocked_restore(operator: Operator) -> None:
    operator.publish_stopped(lastUsage=1 << 50)
    other = pod("other", usage_mib=1, request_mib=1)
    operator.observe(DB, other)
    latest = operator.deployment.subscriber.latest
    until(
        "the evictor has seen the observation",
        lambda: (
            (latest(f"{ROOT}/decision") or {}).get("sequence")
            == latest(f"{ROOT}/pressure")["sequence"]
        ),
    )
    output = operator.run("status", "--node", DEMO).stdout
    assert re.search(
        rf"^stopped: +shop/{operator.name} for \d+s, low memory.available; "
        r"will be restored later \(not enough headroom for the 512Ti that it is expected to use, "
        r"since 550Mi must remain available\)$",
        output,
        re.MULTILINE,
    )
    operator.deployment.publish(operator.record, b"", retain=True)
