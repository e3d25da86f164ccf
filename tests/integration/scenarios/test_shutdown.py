"""Process exit on replacement, signals and invalid configuration."""

import signal
import time

import pytest
from tests.integration.deployment import ROLES, STOP_SECONDS, Deployment, until
from tests.integration.scenarios.conftest import DEMO, ObservationFactory, pod

EXIT_REPLACED = 9
EXIT_INVALID_CONFIG = 3


@pytest.mark.parametrize(
    ("older", "newer"),
    [
        ("controller", "controller"),
        ("evictor", "evictor"),
        ("evaluator", "up"),
        ("up", "responder"),
        ("up", "up"),
    ],
)
def test_a_newer_process_of_a_role_replaces_the_older_one(
    older: str, newer: str, separate: Deployment
) -> None:
    """The old process exits with code 9 and does not overwrite the new process's status."""
    with separate.running(older):
        first = separate.processes.pop(older)
        epoch = separate.status(older)["epoch"]
        directory = separate.directory / "another"
        separate.start(
            newer,
            EVICTD_STATEFOLDER=str(directory / "state"),
            RUNTIME_DIRECTORY=str(directory / "run"),
        )
        separate.await_ready(newer, after_epoch=epoch)
        assert first.wait(STOP_SECONDS) == EXIT_REPLACED
        assert "a newer process with the same role serves this node" in separate.log(older)
        assert "Traceback" not in separate.log(older)
        separate.await_subscribed()
        separate.await_ready(newer, after_epoch=epoch)
        # The old process can reconnect once before the new one has announced itself. It then sees
        # the new one's will, and exits.
        assert separate.status(newer)["connection"] <= 2
        assert separate.processes[newer].poll() is None


def test_replacement_continues_eviction(separate: Deployment) -> None:
    """A second `evictd up` with empty state takes over the eviction without repeating it."""
    factory = ObservationFactory()
    victim = pod("web", usage_mib=512, request_mib=256)
    with separate.running("up"):
        separate.publish(factory.topic, factory.observation(0, 400, victim), retain=True)
        until("the eviction starts", lambda: separate.subscriber.events(DEMO, "ResponderActive"))
        first = separate.processes.pop("up")
        epoch = separate.status("up")["epoch"]
        separate.start("up", EVICTD_STATEFOLDER=str(separate.directory / "another"))
        separate.await_ready("up", after_epoch=epoch)
        assert first.wait(STOP_SECONDS) == EXIT_REPLACED
        separate.publish(factory.topic, factory.observation(10, 912), retain=True)
        until("the eviction completes", lambda: separate.subscriber.events(DEMO, "Evicted"))
        assert len(separate.subscriber.events(DEMO, "EvictionRequested")) == 1
        assert len(separate.subscriber.below(f"evictd/v1/{DEMO}/evictions/")) <= 1


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
@pytest.mark.parametrize("workers", [ROLES, ("up",)], ids=["separate", "combined"])
def test_signal_causes_clean_shutdown(
    workers: tuple[str, ...], number: signal.Signals, separate: Deployment
) -> None:
    """Each process publishes `disconnected`, and no last will overwrites that status."""
    with separate.running(*workers):
        start = time.monotonic()
        for process in separate.processes.values():
            process.send_signal(number)
        codes = {name: process.wait(STOP_SECONDS) for name, process in separate.processes.items()}
        assert time.monotonic() - start < STOP_SECONDS
        assert set(codes.values()) == {0}
        separate.await_subscribed()
        statuses = {name: separate.status(name)["status"] for name in workers}
        assert set(statuses.values()) == {"disconnected"}
        assert all("Traceback" not in separate.log(name) for name in workers)


@pytest.mark.parametrize("command", [("up",), ("run", "evictor")])
def test_invalid_config_prevents_startup(command: tuple[str, ...], separate: Deployment) -> None:
    """Every error is printed with its location, and a service manager can use the exit code."""
    file = separate.directory / "evictd.yaml"
    file.write_text("mode: acting\nevictionHard:\n  memory.availble: 500Mi\n")
    result = separate.ends(*command)
    assert result.returncode == EXIT_INVALID_CONFIG
    lines = [line for line in result.stderr.splitlines() if not line.startswith("warning: ")]
    assert [line.split(": ")[0] for line in lines] == [f"{file}:1:7", f"{file}:3:3"]
    assert "memory.available" in lines[1]
    assert not (separate.directory / "state").exists()
    assert result.stdout == ""
