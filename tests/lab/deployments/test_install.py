"""`./install` protects a new host and upgrades an old one, on both image stores."""

import json
import re
import stat
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import yaml
from tests.lab.compose_checkout import (
    host_observation,
    leak_script,
    running_workloads,
    wait_until_running,
)
from tests.lab.installer import SHOP, Operator, load_built_image, prepare_operator
from tests.lab.notification_receiver import receive_notifications
from tests.lab.single_container import find_example

from lab.compose_stack import IMAGE, load_release
from lab.docker_engine import ENGINE_SCRIPT, PREPARATION_SECONDS, make_engine
from lab.paths import ROOT

pytestmark = pytest.mark.timeout(1200, func_only=True)

ENGINES = {"classic store": {}, "containerd store": {"ENGINE_CONTAINERD_STORE": "1"}}
RELEASE = "ec25783d"
"""The last release without the script, whose guide set the directory up by hand."""
BEFORE_AUTO = "0193d45"
"""The last release without `candidates: auto`."""
SETTLING_TIME = timedelta(seconds=40)
"""Keeps a leak apart from the growth at start-up, so that the normal usage is known."""
TOPIC = "it's-a-$ecret"


@pytest.fixture(scope="module", params=ENGINES)
def engine(request: pytest.FixtureRequest) -> Iterator[Any]:
    with make_engine(**ENGINES[request.param]) as engine:
        for step in ("images", "reset"):
            engine.run(str(ENGINE_SCRIPT), step, seconds=PREPARATION_SECONDS)
        load_built_image(engine)
        yield engine


@pytest.fixture
def operator(engine: Any, tmp_path: Path) -> Iterator[Operator]:
    with prepare_operator(engine, tmp_path) as operator:
        yield operator


def test_two_commands_protect_a_host_from_a_leak(operator: Operator, tmp_path: Path) -> None:
    host = operator.host
    first, second = find_example((ROOT / "README.md").read_text(), "./install").splitlines()
    with receive_notifications(tmp_path / "notifications", host) as (url, read_messages):
        output = operator.run(first, stdin=f"{url}/{TOPIC}\r\n")
        assert "in mode observe; the dashboard is at http://127.0.0.1:18880/" in output
        assert "later containers (candidates: auto)" in output
        assert output.endswith("review the settings, and run ./install --act\n")
        assert "Notifications work" in read_messages()
        files, container = operator.read_files(), operator.inspect("{{.State.StartedAt}}")

        output += (acting := operator.run(second))
        assert re.search(r"May be stopped: +shop/app, shop/worker\n", acting)
        assert re.search(r"Deleted on a low disk: +dangling images", acting)
        assert "mode act" in operator.run("evictd status")
        name = "evictd-config/evictd.yaml"
        files[name] = files[name].replace(b"\nmode: observe\n", b"\nmode: act\n")
        assert operator.read_files() == files
        assert operator.inspect("{{.State.StartedAt}}") == container

        operator.run("evictd client-config -o script | sh")
        [app] = (pod for pod in host_observation(host)["pods"] if pod["name"] == "app")
        settled = datetime.fromisoformat(app["startTime"]) + SETTLING_TIME
        host.until("the start-up is over", lambda: datetime.now(UTC) > settled)
        host.engine.docker("exec", "--detach", "shop-app-1", "sh", "-c", leak_script(host))
        restored = re.compile("shop/app (restarted|is running again)")
        host.until("the restore is notified", lambda: restored.search(read_messages()), 240)
        assert "It grew from " in read_messages()
    assert running_workloads(host) == SHOP
    assert "shop/app" in operator.run("evictd history")

    secret_file = operator.directory / "evictd-config/notifications.yaml"
    assert yaml.safe_load(secret_file.read_text()) == {"urls": [f"{url}/{TOPIC}"]}
    assert stat.S_IMODE(secret_file.stat().st_mode) == 0o600
    assert [name for name, data in files.items() if b"ecret" in data] == [
        "evictd-config/notifications.yaml"
    ]
    assert "ecret" not in output + host.read_log() + operator.inspect("{{json .}}")
    mounts = {
        item["Destination"]: item for item in json.loads(operator.inspect("{{json .Mounts}}"))
    }
    assert mounts["/engine/containers"]["Source"] == host.engine.environment["DOCKER_CONTAINERS"]


def set_up_by_hand(operator: Operator, url: str) -> None:
    """Follow the release's guide, then edit its Compose file and add a service to it."""
    host, engine = operator.host, operator.host.engine
    operator.write_release(base=load_release(engine, RELEASE))
    shipped = operator.run(f"git show {RELEASE}:deploy/compose.single.yml")
    edited = shipped.replace("mem_limit: 384m", "mem_limit: 512m # raised by the operator").replace(
        "services:\n",
        f"services:\n  other: {{image: {engine.image}, command: sleep 900, network_mode: none}}\n",
    )
    (operator.directory / "evictd-config").mkdir(parents=True)
    (operator.directory / "compose.yml").write_text(edited)
    (operator.directory / ".env").write_text(
        f"DOCKER_SOCKET={engine.socket}\nDOCKER_CONTAINERS={engine.environment['DOCKER_CONTAINERS']}"
    )
    operator.run(f"docker build --tag {IMAGE} .; cd ~/evictd-host; docker compose up -d")
    host.wait_until_healthy()
    host.evictd("init")
    text = host.configuration.read_text().replace("\nmode: observe", "\nmode: act")
    host.configuration.write_text(f"{text}notifications: {{urls: ['{url}']}}  # by the operator\n")
    host.restart()


def test_upgrade_of_a_host_that_was_set_up_by_hand_loses_nothing(
    operator: Operator, tmp_path: Path
) -> None:
    host = operator.host
    with receive_notifications(tmp_path / "notifications", host) as (url, read_messages):
        set_up_by_hand(operator, url)
        operator.stop_worker()
        operator.run(
            f"docker run --detach --network none --name later {host.engine.image} sleep 900"
        )
        compose_file = operator.directory / "compose.yml"
        compose_file.write_text(compose_file.read_text().replace("sleep 900", "sleep 901"))
        state, files = operator.describe_state(), operator.read_files()
        version, other = host.evictd("version"), operator.inspect("{{.Id}}", "evictd-host-other-1")

        operator.write_release("USER 0", "RUN rm /usr/local/bin/mosquitto")
        output = operator.run_failing("./install")
        assert output.endswith("The upgrade failed. evictd runs with the previous image again.\n")
        assert (host.evictd("version"), operator.read_files()) == (version, files)
        assert operator.describe_state() == state

        operator.write_release()
        output = operator.run("./install")
        assert host.evictd("version") != version
        assert "Your compose.yml was kept" in output
        assert re.search(r"Unlisted, left running: _/later\n", output)
        assert re.search(r"^stopped: +shop/worker", output, re.MULTILINE)
        assert "in mode act" in output
        assert operator.read_files().items() > files.items()
        assert operator.inspect("{{.HostConfig.Memory}}") == str(512 << 20)
        assert operator.inspect("{{.Id}}", "evictd-host-other-1") == other
        assert operator.describe_state() == state
        assert running_workloads(host) == SHOP - {"shop-worker-1"}
        assert host.engine.docker("images", "--quiet", "evictd:previous") == ""

        operator.run("evictd restore shop/worker; evictd notify test")
        wait_until_running(host, SHOP)
        assert "Notifications work" in read_messages()


def test_upgrade_keeps_exactly_the_same_candidates(operator: Operator) -> None:
    host = operator.host
    start = "docker run --detach --init --network none --restart always --name"
    idle = f"{host.engine.image} sleep 900"

    def describe_candidates() -> tuple[list[str], str]:
        host.until("all are observed", lambda: "_/labeled" in host.evictd("rank"))
        ranked = re.findall(r"^ *\d+\. +(\S+)", host.evictd("rank"), re.MULTILINE)
        summary = host.evictd("config", "check").partition("In act mode:")[2]
        return sorted(ranked), summary.partition("\n\n")[0].strip()

    operator.run(f"docker tag {host.engine.image} nginx:lab; {start} front nginx:lab sleep 900")
    operator.install_release(BEFORE_AUTO)
    operator.run(f"{start} later {idle}; {start} labeled --label evictd.priority=low {idle}")
    before, settings = describe_candidates(), host.configuration.read_bytes()
    image = operator.inspect("{{.Image}}")
    assert before[0] == ["_/labeled", "shop/app", "shop/worker"]
    assert "Unlisted, left running: _/later" in before[1]

    assert "Covered automatically" not in operator.run("./install; ./install --act")
    assert operator.inspect("{{.Image}}") != image
    assert (describe_candidates(), host.configuration.read_bytes()) == (before, settings)
    assert "_/later" in operator.run("evictd init --update")
    assert "candidates" not in yaml.safe_load(host.configuration.read_text())
