"""Follow docs/operating/protect-your-first-host.md from top to bottom, with its own commands.

The lab differs from the reader's host in three ways. Its engine has no network, so the checkout's
Dockerfile only relabels an image that was built beforehand. Notifications go to a loopback server.
`lastResort` stays `none`, because the container sees the machine's real processes.
"""

from __future__ import annotations

import re
import shutil
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest
import yaml
from tests.lab.compose_checkout import IDLE, run_on_host, running_workloads
from tests.lab.compose_stack import IMAGE, ROOT, build_stack
from tests.lab.conftest import ENGINE_SCRIPT
from tests.lab.notification_receiver import receive_notifications
from tests.lab.single_container import SINGLE, SingleContainer

pytestmark = pytest.mark.timeout(600, func_only=True)

GUIDE = (ROOT / "docs/operating/protect-your-first-host.md").read_text()
BUILT_IMAGE = "evictd:built"
SHOP = {"shop-app-1", "shop-db-1", "shop-worker-1"}


@dataclass(frozen=True, kw_only=True)
class Reader:
    """Takes the guide's code blocks in order, so that none can be left out."""

    host: SingleContainer
    checkout: Path
    blocks: list[tuple[str, str]]

    def take(self, language: str, containing: str = "") -> str:
        found, text = self.blocks.pop(0)
        assert (found, containing in text) == (language, True), text
        return text

    def run(self, containing: str, suffix: str = "") -> str:
        """Run the next block. One that builds the image starts in the checkout."""
        script = self.take("sh", containing).rstrip() + suffix
        directory = self.checkout if "docker build" in script else self.host.checkout
        command = (str(ENGINE_SCRIPT), "inside", "sh", "-ec", script)
        return str(
            self.host.engine.run(
                *command, directory=directory, variables=self.host.variables, seconds=180
            )
        )

    def read_settings(self) -> dict[str, Any]:
        return dict(yaml.safe_load(self.take("yaml")))


def publish_release(reader: Reader, release: int) -> None:
    """Commit a release to the repository from which the checkout is cloned."""
    upstream = reader.checkout.with_name("upstream")
    (upstream / "deploy").mkdir(parents=True, exist_ok=True)
    shutil.copy(SINGLE, upstream / "deploy")
    (upstream / "Dockerfile").write_text(f"FROM {BUILT_IMAGE}\nLABEL release={release}\n")
    commit = "git -c user.name=lab -c user.email=lab@example.com commit --message release"
    run_on_host(replace(reader.host, checkout=upstream), f"git init; git add .; {commit}")


@pytest.fixture
def reader(docker_engine: Any, tmp_path: Path) -> Iterator[Reader]:
    """Provide a checkout, and a host that runs the guide's three workloads."""
    variables = build_stack(docker_engine).variables | {
        "HOME": str(tmp_path),
        "DOCKER_BUILDKIT": "0",  # BuildKit would look the base image up in a registry.
    }
    docker_engine.docker("tag", IMAGE, BUILT_IMAGE)
    docker_engine.docker("image", "rm", IMAGE)
    host = SingleContainer(
        engine=docker_engine,
        variables=variables,
        project="evictd-host",
        checkout=tmp_path / "evictd-host",
    )
    blocks = re.findall(r"^```(\w+)\n(.*?)^```", GUIDE, re.MULTILINE | re.DOTALL)
    reader = Reader(host=host, checkout=tmp_path / "checkout", blocks=blocks)
    publish_release(reader, 1)
    docker_engine.run("git", "clone", "upstream", "checkout", directory=tmp_path)

    service = {"image": docker_engine.image, "command": ["sh", "-c", IDLE], "network_mode": "none"}
    services = dict.fromkeys(("app", "db", "worker"), service | {"labels": ["test-workload"]})
    (tmp_path / "shop.yml").write_text(yaml.safe_dump({"services": services}))
    docker_engine.docker("compose", "-p", "shop", "-f", str(tmp_path / "shop.yml"), "up", "-d")
    yield reader
    docker_engine.docker("rm", "--force", *docker_engine.docker("ps", "--all", "--quiet").split())


def install_and_list_workloads(reader: Reader) -> None:
    host = reader.host
    # Other modules run their own evictd on this machine, which `doctor` rightly reports.
    report = reader.run("evictd doctor", suffix=" || [ $? = 1 ]")
    assert re.search(r"\d+ ok \(-o wide lists them\)", report), report
    assert not re.search(r"^ok |CPU quota", report, re.MULTILINE), report
    problems = re.findall(r"^ *problem +(.+?)  ", report, re.MULTILINE)
    assert set(problems) <= {"evictd instances"}, report
    assert "mode observe" in host.evictd("status")
    assert "<html" in run_on_host(host, "curl -sf http://127.0.0.1:18880/")

    reader.run("evictd init")
    written = yaml.safe_load(host.configuration.read_text())
    assert written["workloads"] == reader.read_settings()["workloads"]
    host.configure(lastResort="none")
    reader.run("evictd rank")
    report = host.attempt("docker", "exec", "evictd", "evictd", "doctor").stdout
    states = re.findall(r"^(problem|note|ok) ", report, re.MULTILINE)
    assert states == sorted(states, key=["problem", "note", "ok"].index)
    assert re.search(r"^ok +process eviction ", report, re.MULTILINE), report
    host.until("worker is first", lambda: re.search(r"1\. +shop/worker", host.evictd("rank")))


def watch_leak(reader: Reader, read_messages: Callable[[], str]) -> None:
    host = reader.host
    reader.run("--name leaker")
    shown = re.escape(reader.take("console").strip()).replace(r"151\.6Mi", r"[\d.]+Mi")
    host.until("the restart is notified", lambda: re.search(shown, read_messages()), seconds=120)
    state = ("inspect", "--format={{.State.Running}} {{.State.OOMKilled}}", "leaker")
    host.until("it runs again", lambda: host.engine.docker(*state).split() == ["true", "false"])
    assert "restartAbove" in reader.run("evictd history")
    assert "leaker reached its" not in read_messages()
    assert "mode observe" in host.evictd("status")


def test_guide_sets_up_upgrades_and_removes_a_host(reader: Reader, tmp_path: Path) -> None:
    host, docker = reader.host, reader.host.engine.docker

    def describe_state() -> tuple[str, str, bool]:
        is_stopped = re.search(r"^stopped: +shop/worker", host.evictd("status"), re.MULTILINE)
        return host.evictd("history", "-o", "json"), host.evictd("client-config"), bool(is_stopped)

    install_and_list_workloads(reader)
    with receive_notifications(tmp_path / "notifications", host) as (url, read_messages):
        settings = reader.read_settings()
        settings["notifications"]["urls"] = [url]
        host.configure(**settings)
        assert ": sent" in reader.run("notify test")
        assert "Notifications work" in read_messages()
        watch_leak(reader, read_messages)

        reader.run("evictd report")
        host.configure(**reader.read_settings() | {"lastResort": "none"})
        assert "mode act" in reader.run("evictd status")

        host.evictd("request", "shop/worker", "--wait")
        host.until("the stop is recorded", lambda: describe_state()[2])
        state = describe_state()

        publish_release(reader, 2)
        reader.run("git pull")
        assert docker("inspect", "--format={{.Config.Labels.release}}", "evictd").strip() == "2"
        assert describe_state() == state

        reader.run(">state.tar.gz")
        reader.run("<state.tar.gz")
        assert describe_state() == state
        assert running_workloads(host) == SHOP - {"shop-worker-1"}

        reader.run("restore --all")
    assert set(docker("ps", "--all", "--format={{.Names}}").split()) == SHOP
    assert running_workloads(host) == SHOP
    assert docker("volume", "ls", "--quiet") == docker("images", "--quiet", IMAGE) == ""
    assert reader.blocks == []
