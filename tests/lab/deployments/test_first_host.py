"""Follow docs/operating/protect-your-first-host.md from top to bottom, with its own commands.

Each kind of account does so, from the directory of another Compose project.
Notifications go to a loopback server. `tests/lab/installer.py` lists the lab's other differences.
"""

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml
from tests.lab.accounts import USER_ID, Account
from tests.lab.compose_checkout import running_workloads
from tests.lab.installer import SHOP, Operator, load_built_image, prepare_account
from tests.lab.notification_receiver import receive_notifications
from tests.lab.other_project import adapt, run_blog, write_blog

from lab.compose_stack import IMAGE
from lab.paths import ROOT

pytestmark = pytest.mark.timeout(900, func_only=True)

PAGE = (ROOT / "docs/operating/protect-your-first-host.md").read_text()
BACKUP = (ROOT / "docs/reference/operations.md").read_text().split("\n## Back up")[1]
GUIDE = PAGE.replace("\n## Uninstall", BACKUP.partition("\n## ")[0] + "\n## Uninstall")
"""The page, with the backup steps in the place where it links to them."""


@dataclass(frozen=True, kw_only=True)
class Reader:
    """Takes the guide's code blocks in order, so that none can be left out."""

    operator: Operator
    account: Account
    blocks: list[tuple[str, str]]

    def take(self, language: str, containing: str = "") -> str:
        found, text = self.blocks.pop(0)
        assert (found, containing in text) == (language, True), text
        return text

    def run(self, containing: str, stdin: str = "") -> str:
        return self.operator.run(adapt(self.take("sh", containing), self.account), stdin)

    def read_settings(self) -> dict[str, Any]:
        return dict(yaml.safe_load(self.take("yaml")))


@pytest.fixture(scope="module")
def engine(docker_engine: Any) -> Any:
    load_built_image(docker_engine)
    return docker_engine


@pytest.fixture(params=Account)
def reader(request: pytest.FixtureRequest, engine: Any) -> Iterator[Reader]:
    blocks = re.findall(r"^```(\w+)\n(.*?)^```", GUIDE, re.MULTILINE | re.DOTALL)
    with prepare_account(engine, request.param) as operator:
        write_blog(operator)
        yield Reader(operator=operator, account=request.param, blocks=blocks)


def publish_release(operator: Operator) -> None:
    """Give the clone an upstream that is one commit ahead, with an image that has a new label."""
    commit = "git -c user.name=lab -c user.email=lab@example.com commit --quiet --all --message lab"
    operator.run(f"git checkout --quiet -B installed; git add .; {commit}")
    operator.write_release("LABEL release=2")
    operator.run(f"{commit}; git branch next; git reset --hard HEAD~; git branch -u next")


def hide_sizes(output: str) -> str:
    """Replace each memory size, and the padding that depends on it."""
    return " ".join(re.sub(r"[\d.]+[KMG]i\b", "…", output).split())


def install_and_list_workloads(reader: Reader) -> None:
    host = reader.operator.host
    output = reader.run("./install")
    # Other modules run their own evictd on this machine, which `doctor` rightly reports.
    assert set(re.findall(r"^problem +(.+?)  ", output, re.MULTILINE)) <= {"evictd instances"}
    assert re.search(r"^\d+ problems?, \d+ notes?, \d+ ok$", output, re.MULTILINE), output
    assert re.sub(r"  Last resort:.*\n.*\n", "", reader.take("console")) in output
    assert "mode observe" in host.evictd("status")
    assert "<html" in reader.operator.run("curl -sf http://127.0.0.1:18880/")

    written = yaml.safe_load(host.configuration.read_text())
    defaults = {"mode": "observe", "candidates": "auto", "evictProcesses": True}
    assert written == defaults | reader.read_settings()
    assert hide_sizes(reader.run("evictd rank")).count(hide_sizes(reader.take("console"))) == 1
    report = reader.operator.attempt(adapt("evictd doctor 2>/dev/null", reader.account)).stdout
    states = re.findall(r"^(problem|note|ok) ", report, re.MULTILINE)
    assert states == sorted(states, key=["problem", "note", "ok"].index)
    assert re.search(r"^ok +process eviction ", report, re.MULTILINE), report
    assert "CPU quota" not in report


def enable_evictions(reader: Reader) -> None:
    reader.run("evictd report")
    reader.take("console", "would-be eviction")  # This host has had no incident yet.
    output = reader.run("./install --act")
    assert output.startswith("\n== Checking the host"), output
    assert "Evictions are enabled." in output
    status = reader.operator.host.configuration.stat()
    owner = USER_ID if reader.account is Account.DOCKER_GROUP else 0
    assert (status.st_uid, status.st_mode & 0o777) == (owner, 0o644)

    truncation = {"truncateLogs": {"enabled": True}}
    reader.operator.host.configure(lastResort="none", reclaim=truncation)
    output = reader.operator.run(adapt("evictd reload\nevictd config check", reader.account))
    assert re.search(r"^applied: +reclaim", output, re.MULTILINE), output
    assert "needs restart" not in output
    assert "the contents of unrotated logs" in " ".join(output.split())


def watch_leak(reader: Reader, read_messages: Callable[[], str]) -> None:
    host = reader.operator.host
    reader.run("--name leaker")
    shown = re.escape(reader.take("console").strip()).replace(r"151\.6Mi", r"[\d.]+Mi")
    shown = shown.replace("vps", r"\S+")
    host.until("the restart is notified", lambda: re.search(shown, read_messages()), seconds=120)
    state = ("{{.State.Running}} {{.State.OOMKilled}}", "leaker")
    host.until("it runs again", lambda: reader.operator.inspect(*state) == "true false")
    assert "restartAbove" in reader.run("evictd history")
    assert "The kernel" not in read_messages()


def test_guide_sets_up_upgrades_and_removes_a_host(reader: Reader, tmp_path: Path) -> None:
    operator = reader.operator
    host, docker = operator.host, operator.host.engine.docker

    has_access = operator.attempt("docker version").returncode == 0
    assert has_access == (reader.account is not Account.SUDO)
    install_and_list_workloads(reader)
    with (
        receive_notifications(tmp_path / "notifications", host) as (url, read_messages),
        run_blog(operator),
    ):
        assert ": sent" in reader.run("--notify", stdin=f"{url}\n")
        assert "Notifications work" in read_messages()
        enable_evictions(reader)
        watch_leak(reader, read_messages)

        operator.stop_worker()
        state, files = operator.describe_state(), operator.read_files()

        publish_release(operator)
        reader.run("git pull")
        assert operator.inspect("{{.Config.Labels.release}}") == "2"
        assert (operator.describe_state(), operator.read_files()) == (state, files)

        reader.run(">~/evictd-state")
        reader.run("<~/evictd-state")
        assert operator.describe_state() == state
        assert running_workloads(host) == SHOP - {"shop-worker-1"}

        output = reader.run("--uninstall")
        assert "shop/worker stays stopped" in output
        assert set(docker("ps", "--all", "--format={{.Names}}").split()) == {*SHOP, "blog-db-1"}
        assert running_workloads(host) == SHOP - {"shop-worker-1"}
        assert docker("images", "--quiet", IMAGE) == ""
        assert operator.attempt("command -v evictd").stdout == ""
        assert operator.read_files() == files

        operator.run("cd ~/blog" + output.partition("To delete them, run:")[2])
        assert docker("volume", "ls", "--quiet").split() == ["blog-data"]
        assert not operator.directory.exists()
    assert reader.blocks == []
