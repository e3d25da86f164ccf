"""Run the unmodified examples against a real controller and broker."""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from tests.integration.deployment import TIMEOUT_SECONDS, Deployment, until
from tests.integration.responder_harness import ResponderHarness, run_harness
from tests.integration.scenarios.conftest import DEMO, settings

EXAMPLES = Path(__file__).parents[2] / "examples"
DRAIN_LABELS = {"labels": {"drain": "yes"}}
DRAIN, SCRIPT = "acme.io/drain", "acme.io/script"


def python_example(harness: ResponderHarness, broker: Any) -> Any:
    """Run `drain_responder.py` as its docstring describes."""
    return harness.spawn(sys.executable, str(EXAMPLES / "drain_responder.py"), broker.url, DEMO)


def shell_example(harness: ResponderHarness, broker: Any, *command: str) -> Any:
    """Run `responder.sh` as its header comment describes."""
    options = ("-V", "5", "-h", "127.0.0.1", "-p", str(broker.port), "--")
    return harness.spawn(
        "sh", str(EXAMPLES / "responder.sh"), *options, *command, NODE=DEMO, PATH="/usr/bin:/bin"
    )


def test_python_example_completes_before_the_stop(tmp_path: Path, broker: Any) -> None:
    with run_harness(tmp_path, broker) as harness, python_example(harness, broker):
        harness.await_ready(DRAIN)
        harness.add("web", **DRAIN_LABELS)
        harness.add("db")
        harness.request("web")
        harness.request("db")
        harness.await_state("web", DRAIN, "Completed")
        assert harness.entry("web", DRAIN)["message"] == "everything is saved"
        assert harness.entry("web", DRAIN)["expectedCompletionTime"]
        assert harness.state("web", "imperative-eviction.k8s.io/evictor") == "Active"
        assert harness.state("db", DRAIN) is None
        completions = [item for item in harness.reports("web", DRAIN) if item["completionTime"]]
        assert len(completions) == 1


def test_python_example_disconnects_cleanly(tmp_path: Path, broker: Any) -> None:
    with run_harness(tmp_path, broker) as harness:
        with python_example(harness, broker) as process:
            harness.await_ready(DRAIN)
        assert process.returncode == 0
        until(
            "the responder disconnects",
            lambda: harness.registration(DRAIN)["status"] == "disconnected",
        )


def test_the_python_example_is_thirty_lines() -> None:
    assert len((EXAMPLES / "drain_responder.py").read_text().splitlines()) <= 30


def test_the_shell_example_runs_its_command_for_the_target(tmp_path: Path, broker: Any) -> None:
    output = tmp_path / "output"
    command = ("sh", "-c", f'echo "$NAMESPACE/$POD $POD_UID" >>"{output}"; sleep 0.5')
    with run_harness(tmp_path, broker) as harness, shell_example(harness, broker, *command):
        harness.await_ready(SCRIPT)
        harness.add("web", **DRAIN_LABELS)
        harness.add("db")
        harness.request("web")
        harness.request("db")
        harness.await_state("web", SCRIPT, "Completed")
        assert harness.entry("web", SCRIPT)["message"] == "exited with 0"
        (target,) = output.read_text().splitlines()
        web = harness.eviction("web")["spec"]["target"]["pod"]["uid"]
        assert target == f"shop/web {web}"
        assert [item.get("completionTime") is None for item in harness.reports("web", SCRIPT)] == [
            True,
            False,
        ]


def test_shell_example_cancels_command_on_withdrawal(tmp_path: Path, broker: Any) -> None:
    trace = tmp_path / "trace"
    script = f'trap "echo ended >>{trace}; exit" TERM; echo begun >>{trace}; '
    command = ("sh", "-c", f"{script} while :; do sleep 0.1; done")
    with run_harness(tmp_path, broker) as harness, shell_example(harness, broker, *command):
        harness.await_ready(SCRIPT)
        harness.add("web", **DRAIN_LABELS)
        harness.request("web")
        until("the command starts", lambda: trace.exists() and trace.read_text() == "begun\n")
        harness.withdraw("web")
        until("the command is terminated", lambda: trace.read_text() == "begun\nended\n")
        harness.await_state("web", SCRIPT, "Canceled")
        reports = harness.reports("web", SCRIPT)
        assert reports
        assert all("completionTime" not in item for item in reports)


def test_shell_example_does_not_repeat_work_after_restart(tmp_path: Path, broker: Any) -> None:
    output = tmp_path / "output"
    command = ("sh", "-c", f'echo "$POD" >>"{output}"')
    with run_harness(tmp_path, broker) as harness:
        with shell_example(harness, broker, *command) as process:
            harness.await_ready(SCRIPT)
            harness.add("web", **DRAIN_LABELS)
            harness.request("web")
            harness.await_state("web", SCRIPT, "Completed")
        assert process.returncode == 0
        until(
            "the responder disconnects",
            lambda: harness.registration(SCRIPT)["status"] == "disconnected",
        )
        with shell_example(harness, broker, *command):
            harness.await_ready(SCRIPT)
            harness.add("cache", **DRAIN_LABELS)
            harness.request("cache")
            harness.await_state("cache", SCRIPT, "Completed")
        assert output.read_text().split() == ["web", "cache"]


@pytest.mark.parametrize("name", ["drain_responder.py", "responder.sh", "asked_workload.sh"])
def test_examples_import_only_the_public_api(name: str) -> None:
    """Examples must keep working when copied out of the repository."""
    text = (EXAMPLES / name).read_text()
    imports = [line for line in text.splitlines() if "evictd." in line and "import" in line]
    assert all("evictd.responder import" in line for line in imports)


ASK, NOTICE_TOPIC = "acme.io/ask", "plant/shop/web/evict"
TOPIC_RESPONDER = {
    "name": ASK,
    "topic": "plant/{namespace}/{name}/evict",
    "selector": {"matchLabels": {"ask": "yes"}},
    "timeoutSeconds": 30,
}


@contextmanager
def run_topic_responder(directory: Path, broker: Any) -> Iterator[ResponderHarness]:
    """Run a controller and `evictd respond`, configured as `asked_workload.sh` describes."""
    deployment = Deployment(
        directory=directory, settings=settings(responders=[TOPIC_RESPONDER]), broker=broker.url
    )
    command = (sys.executable, "-m", "evictd", "respond", "--node", DEMO)
    with deployment.running("controller"):
        harness = ResponderHarness(deployment)
        with harness.spawn(*command, name="responder"):
            harness.await_ready(ASK)
            yield harness


def workload_example(harness: ResponderHarness, broker: Any, directory: Path, script: str) -> Any:
    """Run `asked_workload.sh` as its header comment describes.

    Its session is subscribed in advance, so that it cannot miss a notice while it starts.
    """
    address = ("-V", "5", "-h", "127.0.0.1", "-p", str(broker.port))
    (directory / "mosquitto_sub").write_text("-c\n-i workload\n-x 600\n")
    environment = {"PATH": "/usr/bin:/bin", "XDG_CONFIG_HOME": str(directory)}
    subscribe = ("mosquitto_sub", *address, "-q", "1", "-t", NOTICE_TOPIC, "-E")
    subprocess.run(subscribe, env=environment, check=True, timeout=TIMEOUT_SECONDS)
    command = ("sh", str(EXAMPLES / "asked_workload.sh"), *address, "--", "sh", "-c", script)
    return harness.spawn(*command, name="workload", TOPIC=NOTICE_TOPIC, **environment)


def test_mqtt_workload_saves_before_the_stop(tmp_path: Path, broker: Any) -> None:
    output = tmp_path / "output"
    with run_topic_responder(tmp_path, broker) as harness:
        with workload_example(harness, broker, tmp_path, f"echo saved >>{output}") as process:
            harness.add("web", labels={"ask": "yes"})
            harness.add("db")
            harness.request("web")
            harness.request("db")
            harness.await_state("web", ASK, "Completed")
            assert harness.entry("web", ASK)["message"] == "exited with 0"
            assert output.read_text() == "saved\n"
            assert harness.state("web", "imperative-eviction.k8s.io/evictor") == "Active"
            assert harness.state("db", ASK) is None
        assert process.returncode == 0


def test_mqtt_workload_can_use_the_workload_login(tmp_path: Path) -> None:
    """The managed broker's ACL permits the exchange, and `client-config` writes the credentials."""
    deployment = Deployment(directory=tmp_path, settings=settings(responders=[TOPIC_RESPONDER]))
    evictd = (sys.executable, "-m", "evictd")
    with deployment.running("up"):
        harness = ResponderHarness(deployment)
        clients = tmp_path / "clients"
        subprocess.run(
            (*evictd, "client-config", "--login", "workload", "--folder", str(clients)),
            env=deployment.environment,
            check=True,
            timeout=TIMEOUT_SECONDS,
        )
        workload = ("sh", str(EXAMPLES / "asked_workload.sh"), "--", "echo", "saved")
        variables = {"TOPIC": NOTICE_TOPIC, "XDG_CONFIG_HOME": str(clients)}
        with (
            harness.spawn(*evictd, "respond", "--node", DEMO, name="responder"),
            harness.spawn(*workload, name="workload", **variables),
        ):
            harness.await_ready(ASK)
            harness.add("web", labels={"ask": "yes"})
            harness.request("web")
            until(
                "the responder completes",
                lambda: harness.state("web", ASK) == "Completed",
                seconds=45,
            )
            assert harness.entry("web", ASK)["message"] == "exited with 0"


@pytest.mark.slow
def test_mqtt_workload_is_notified_of_cancellation(tmp_path: Path, broker: Any) -> None:
    trace = tmp_path / "trace"
    script = (
        f'trap "echo ended >>{trace}; exit" TERM; echo begun >>{trace}; while :; do sleep 0.1; done'
    )
    with (
        run_topic_responder(tmp_path, broker) as harness,
        workload_example(harness, broker, tmp_path, script),
    ):
        harness.add("web", labels={"ask": "yes"})
        harness.request("web")
        until("the command starts", lambda: trace.exists() and trace.read_text() == "begun\n")
        until(
            "the workload reports progress",
            lambda: harness.entry("web", ASK).get("message") == "saving",
            40,
        )
        harness.withdraw("web")
        until("the command is terminated", lambda: trace.read_text() == "begun\nended\n")
        harness.await_state("web", ASK, "Canceled")
