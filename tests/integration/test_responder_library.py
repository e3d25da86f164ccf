"""Custom responder processes and `evictd respond` with a real controller and broker."""

import re
import signal
import sys
import textwrap
from pathlib import Path
from typing import Any

import pytest
from tests.integration.deployment import Deployment, until
from tests.integration.responder_harness import ResponderHarness, run_harness
from tests.integration.scenarios.conftest import DEMO, settings

from evictd.bus.broker.acl import access_list

DRAIN, NEXT = "acme.io/drain", "imperative-eviction.k8s.io/evictor"
DECLARES_DRAIN = {"evictionResponders": [{"name": DRAIN, "priority": 10000}]}
PROGRAM = textwrap.dedent("""\
    import asyncio, os, sys
    from pathlib import Path
    from evictd.responder import Responder, Work, run

    def trace(text):
        with open(os.environ["TRACE"], "a") as file:
            file.write(text + "\\n")

    async def drain(work):
        trace(f"begin {work.pod.name}")
        try:
            while not Path(os.environ["DONE"]).exists():
                await asyncio.sleep(0.05)
                work.progress("draining")
        except asyncio.CancelledError:
            trace(f"{work.cancel_reason} {work.pod.name}")
            raise
        trace(f"end {work.pod.name}")
        return "done"

    run(Responder(name="acme.io/drain", respond=drain), *sys.argv[1:])
    """)


class ScriptedResponder:
    """A responder that runs until `finish` is called, and traces its lifecycle to a file."""

    def __init__(self, harness: ResponderHarness, directory: Path, broker: Any) -> None:
        self._harness = harness
        self._broker = broker
        self._program = directory / "program.py"
        self._program.write_text(PROGRAM)
        self._trace, self._done = directory / "trace", directory / "done"
        self._trace.touch()

    @property
    def trace(self) -> list[str]:
        return self._trace.read_text().splitlines()

    def running(self, node: str = DEMO, name: str = "responder", url: str | None = None) -> Any:
        command = (sys.executable, str(self._program), url or self._broker.url, node)
        variables = {"TRACE": str(self._trace), "DONE": str(self._done)}
        return self._harness.spawn(*command, name=name, **variables)

    def finish(self) -> None:
        """Allow the handler to return."""
        self._done.touch()


def start_eviction(
    harness: ResponderHarness, responder: ScriptedResponder, name: str = "web"
) -> None:
    """Request the eviction of a workload that declares the responder, and wait for the handler."""
    harness.await_ready(DRAIN)
    harness.add(name, **DECLARES_DRAIN)
    harness.request(name)
    until("the handler starts", lambda: f"begin {name}" in responder.trace)


def count_completions(harness: ResponderHarness, name: str = "web") -> int:
    return sum(1 for item in harness.reports(name, DRAIN) if item["completionTime"])


def test_killed_responder_is_interrupted_by_last_will(tmp_path: Path, broker: Any) -> None:
    with run_harness(tmp_path, broker) as harness:
        responder = ScriptedResponder(harness, tmp_path, broker)
        with responder.running() as process:
            start_eviction(harness, responder)
            process.kill()
            until(
                "the last will is published",
                lambda: harness.registration(DRAIN)["status"] == "lost",
            )
            assert harness.state("web", DRAIN) == "Active"
            harness.await_state("web", NEXT, "Active")
            assert harness.entry("web", DRAIN)["interruptedReason"] == "ResponderLost"


def test_restarted_responder_resumes(tmp_path: Path, broker: Any) -> None:
    with run_harness(tmp_path, broker) as harness:
        responder = ScriptedResponder(harness, tmp_path, broker)
        with responder.running() as process:
            start_eviction(harness, responder)
            process.kill()
            process.wait()
        with responder.running():
            until("the handler restarts", lambda: responder.trace.count("begin web") == 2)
            responder.finish()
            harness.await_state("web", DRAIN, "Completed")
            assert count_completions(harness) == 1


def test_handler_survives_controller_crash(tmp_path: Path, broker: Any) -> None:
    with run_harness(tmp_path, broker) as harness:
        responder = ScriptedResponder(harness, tmp_path, broker)
        with responder.running():
            start_eviction(harness, responder)
            harness.deployment.kill("controller")
            harness.deployment.start("controller")
            harness.deployment.await_ready("controller")
            responder.finish()
            harness.await_state("web", DRAIN, "Completed")
            assert responder.trace == ["begin web", "end web"]


def test_work_completed_during_controller_outage_is_not_repeated(
    tmp_path: Path, broker: Any
) -> None:
    """A restarted responder finds its predecessor's retained report and skips the work."""
    with run_harness(tmp_path, broker) as harness:
        responder = ScriptedResponder(harness, tmp_path, broker)
        with responder.running():
            start_eviction(harness, responder)
            harness.deployment.kill("controller")
            responder.finish()
            until("completion is reported", lambda: count_completions(harness) == 1)
        with responder.running():
            until(
                "the responder is ready again",
                lambda: harness.registration(DRAIN)["status"] == "ready",
            )
            harness.deployment.start("controller")
            harness.await_state("web", DRAIN, "Completed")
            assert responder.trace == ["begin web", "end web"]
            assert count_completions(harness) == 1


def test_handler_survives_broker_data_loss(tmp_path: Path, broker: Any) -> None:
    with run_harness(tmp_path, broker) as harness:
        responder = ScriptedResponder(harness, tmp_path, broker)
        with responder.running():
            start_eviction(harness, responder)
            broker.kill()
            broker.start()
            harness.deployment.await_subscribed()
            harness.await_ready(DRAIN)
            responder.finish()
            harness.await_state("web", DRAIN, "Completed")
            assert responder.trace == ["begin web", "end web"]
            assert count_completions(harness) == 1


def test_completion_is_reported_after_reconnect(tmp_path: Path, broker: Any) -> None:
    with run_harness(tmp_path, broker) as harness:
        responder = ScriptedResponder(harness, tmp_path, broker)
        with responder.running():
            start_eviction(harness, responder)
            broker.kill()
            responder.finish()
            until("the handler returns", lambda: responder.trace[-1] == "end web")
            broker.start()
            harness.await_state("web", DRAIN, "Completed")
            assert responder.trace == ["begin web", "end web"]


@pytest.mark.slow
def test_long_broker_outage_cancels_handler(tmp_path: Path, broker: Any) -> None:
    """Another responder may have become Active. The handler restarts after reconnecting."""
    with run_harness(tmp_path, broker) as harness:
        responder = ScriptedResponder(harness, tmp_path, broker)
        with responder.running():
            start_eviction(harness, responder)
            broker.kill()
            until("the handler is cancelled", lambda: responder.trace[-1] == "out of contact web")
            broker.start()
            until("the handler restarts", lambda: responder.trace[-1] == "begin web", seconds=40)
            responder.finish()
            harness.await_state("web", DRAIN, "Completed")


def test_hung_broker_cancels_handler(tmp_path: Path, broker: Any) -> None:
    with run_harness(tmp_path, broker) as harness:
        responder = ScriptedResponder(harness, tmp_path, broker)
        with responder.running():
            start_eviction(harness, responder)
            broker.signal(signal.SIGSTOP)
            until("the handler is cancelled", lambda: responder.trace[-1] == "out of contact web")
            broker.signal(signal.SIGCONT)
            until("the handler restarts", lambda: responder.trace[-1] == "begin web", seconds=40)


def test_newer_process_replaces_older(tmp_path: Path, broker: Any) -> None:
    """The old process cancels its handler before the new process starts one."""
    with run_harness(tmp_path, broker) as harness:
        responder = ScriptedResponder(harness, tmp_path, broker)
        with responder.running() as older:
            start_eviction(harness, responder)
            with responder.running(name="newer"):
                assert older.wait(20) == 9
                until(
                    "the new process starts its handler",
                    lambda: responder.trace.count("begin web") == 2,
                )
                assert responder.trace == ["begin web", "stopping web", "begin web"]
                responder.finish()
                harness.await_state("web", DRAIN, "Completed")
                assert count_completions(harness) == 1


def test_shutdown_cancels_handler_and_disconnects(tmp_path: Path, broker: Any) -> None:
    with run_harness(tmp_path, broker) as harness:
        responder = ScriptedResponder(harness, tmp_path, broker)
        with responder.running() as process:
            start_eviction(harness, responder)
        assert process.returncode == 0
        assert responder.trace == ["begin web", "stopping web"]
        until(
            "the responder disconnects",
            lambda: harness.registration(DRAIN)["status"] == "disconnected",
        )
        assert count_completions(harness) == 0


def test_wildcard_serves_discovered_nodes(tmp_path: Path, broker: Any) -> None:
    with run_harness(tmp_path, broker) as harness:
        responder = ScriptedResponder(harness, tmp_path, broker)
        with responder.running("+"):
            harness.deployment.publish(f"evictd/v1/{DEMO}/pressure", {"node": DEMO}, retain=True)
            start_eviction(harness, responder)
            responder.finish()
            harness.await_state("web", DRAIN, "Completed")


def test_registration_with_future_epoch_is_superseded(tmp_path: Path, broker: Any) -> None:
    """A clock reset or a manual publish can leave an epoch that the next process must exceed."""
    with run_harness(tmp_path, broker) as harness:
        topic = f"evictd/v1/{DEMO}/responders/{DRAIN}"
        future = {"status": "disconnected", "epoch": 1 << 50}
        harness.deployment.publish(topic, future, retain=True)
        responder = ScriptedResponder(harness, tmp_path, broker)
        with responder.running():
            start_eviction(harness, responder)
            assert harness.registration(DRAIN)["epoch"] > 1 << 50


@pytest.mark.parametrize("selector_flags", [("--select", "drain=yes"), ("--every",), ()])
def test_respond_runs_a_command(
    tmp_path: Path, broker: Any, selector_flags: tuple[str, ...]
) -> None:
    output = tmp_path / "output"
    script = f'echo "$EVICTION_NAMESPACE/$EVICTION_POD" >>"{output}"; echo "saved $EVICTION_POD"'
    command = (sys.executable, "-m", "evictd", "respond", "--name", DRAIN, "--node", DEMO)
    with run_harness(tmp_path, broker) as harness:
        with harness.spawn(*command, *selector_flags, "--", "sh", "-c", script) as process:
            harness.await_ready(DRAIN)
            harness.add(
                "web", **({"labels": {"drain": "yes"}} if selector_flags else DECLARES_DRAIN)
            )
            harness.request("web")
            harness.await_state("web", DRAIN, "Completed")
            assert harness.entry("web", DRAIN)["message"] == "saved web"
            assert output.read_text() == "shop/web\n"
        assert process.returncode == 0


def test_respond_discovers_owned_broker(tmp_path: Path) -> None:
    """`evictd respond` reads the broker credentials from the state directory of `evictd up`."""
    deployment = Deployment(directory=tmp_path, settings=settings())
    command = (sys.executable, "-m", "evictd", "respond", "--name", DRAIN, "--node", "+")
    with deployment.running("up"):
        harness = ResponderHarness(deployment)
        harness.add("web", **DECLARES_DRAIN)
        with harness.spawn(*command, "--", "echo", "saved"):
            harness.await_ready(DRAIN)
            harness.request("web")
            harness.await_state("web", DRAIN, "Completed")
            assert harness.entry("web", DRAIN)["message"] == "saved"


def test_generated_acl_suffices_for_responder(tmp_path: Path, broker: Any) -> None:
    """Grant only the rules that `evictd access-list drainer=acme.io/drain` generates."""
    rules = access_list({"drainer": ("acme.io", "drain")})
    (user_rules,) = re.findall(r"^user drainer\n(.*?)(?:\n\n|\Z)", rules, re.DOTALL | re.MULTILINE)
    acl = f"topic readwrite #\n\nuser drainer\n{user_rules}\n"
    broker.kill()
    broker.start(acl=acl)
    with run_harness(tmp_path, broker) as harness:
        responder = ScriptedResponder(harness, tmp_path, broker)
        url = broker.url.replace("//", "//drainer@")
        with responder.running(url=url):
            start_eviction(harness, responder)
            responder.finish()
            harness.await_state("web", DRAIN, "Completed")


def test_respond_runs_all_configured_responders(tmp_path: Path, broker: Any) -> None:
    move = "acme.io/move"
    entries = [
        {"name": DRAIN, "command": ["echo", "drained"], "selector": {}, "priority": 20000},
        {"name": move, "command": ["echo", "moved"], "selector": {}},
    ]
    deployment = Deployment(
        directory=tmp_path, settings=settings(responders=entries), broker=broker.url
    )
    with deployment.running("controller"):
        harness = ResponderHarness(deployment)
        with harness.spawn(sys.executable, "-m", "evictd", "respond", "--node", DEMO) as process:
            harness.await_ready(DRAIN)
            harness.await_ready(move)
            harness.add("web")
            harness.request("web")
            harness.await_state("web", NEXT, "Active")
            assert harness.entry("web", DRAIN)["message"] == "drained"
            assert harness.entry("web", move)["message"] == "moved"
        assert process.returncode == 0
