"""Run `./install` in a clone, on a lab engine that runs a small Compose project.

The engine has no network, so the clone's Dockerfile only extends an image that was built
beforehand. That is also where the lab's two settings are: the engine's capped cgroup stands for
the host, and `lastResort` is `none`, because the container sees the machine's real processes.
"""

import json
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import yaml
from tests.lab.accounts import Account, build_login, create_accounts
from tests.lab.compose_checkout import IDLE
from tests.lab.single_container import SingleContainer

from lab.compose_stack import IMAGE, build_stack, load_release
from lab.docker_engine import ENGINE_SCRIPT
from lab.paths import ROOT

BUILT_IMAGE = "evictd:built"
SHOP = {"shop-app-1", "shop-db-1", "shop-worker-1"}
SCRIPT_SECONDS = 300
FILES_UNDER_TEST = (
    *(ROOT / name for name in ("install", "deploy/compose.single.yml", "deploy/evictd-command.sh")),
    *(ROOT / "deploy/installer").glob("*.*"),
)


@dataclass(frozen=True, kw_only=True)
class Operator:
    """A user with an empty home directory, a clone and access to the engine."""

    host: SingleContainer
    clone: Path
    login: tuple[str, ...] = ()

    @property
    def directory(self) -> Path:
        return self.host.checkout

    @property
    def home(self) -> Path:
        return self.clone.parent

    def switch_to(self, account: Account) -> Operator:
        """Return the operator of `prepare_account` with other access to the same installation."""
        return replace(self, login=build_login(self.host.engine, self.home.parent, account))

    def attempt(self, script: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Run a script in the clone, with stderr merged into stdout."""
        environment = self.host.engine.environment | self.host.variables
        del environment["DOCKER_CONTAINERS"]  # for the script to find
        return subprocess.run(
            (ENGINE_SCRIPT, "inside", *self.login, "sh", "-ec", script),
            env=environment,
            cwd=self.clone,
            input=stdin,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=SCRIPT_SECONDS,
            check=False,
        )

    def run(self, script: str, stdin: str = "") -> str:
        result = self.attempt(script, stdin)
        assert result.returncode == 0, f"{script}\n{result.stdout}"
        return result.stdout

    def run_failing(self, script: str, stdin: str = "") -> str:
        result = self.attempt(script, stdin)
        assert result.returncode == 1, f"{script}: {result.returncode}\n{result.stdout}"
        return result.stdout

    def write_release(self, *instructions: str, base: str = BUILT_IMAGE) -> None:
        """Make the clone build an image with further Dockerfile instructions."""
        sources = {
            "procPath": "/host/proc",
            "cgroupPath": "/host/sys/fs/cgroup",
            "rootPath": "/host",
            "fileSystems": {"nodefs": "/host/var/lib", "imagefs": "/var/lib/evictd"},
            "memory": {"cgroup": f"/{self.host.engine.cgroup}"},
        }
        settings = f"ENV EVICTD_LAST_RESORT=none EVICTD_SOURCES='{json.dumps(sources)}'"
        lines = (f"FROM {base}", settings, *instructions)
        (self.clone / "Dockerfile").write_text("\n".join(lines) + "\n")

    def install_release(self, commit: str) -> None:
        """Install and enable an earlier release, with its own script and image."""
        self.write_release(base=load_release(self.host.engine, commit))
        self.run(
            f"mkdir ~/old; git archive {commit} install deploy | tar -x -C ~/old;"
            " cp Dockerfile ~/old; ~/old/install; ~/old/install --act"
        )
        self.write_release()

    def inspect(self, template: str, container: str = "evictd") -> str:
        output = self.host.engine.docker("container", "inspect", f"--format={template}", container)
        return str(output.strip())

    def describe_state(self) -> tuple[str, str, list[str]]:
        """Return the history, the broker's login and the stopped workloads."""
        evictd = self.host.evictd
        stopped = re.findall(r"^stopped: +(\S+/\S+)", evictd("status"), re.MULTILINE)
        return evictd("history", "-o", "json"), evictd("client-config"), stopped

    def stop_worker(self) -> None:
        self.host.evictd("request", "shop/worker", "--wait")
        self.host.until("the stop is recorded", lambda: self.describe_state()[2])

    def read_files(self) -> dict[str, bytes]:
        """Return the content of every file in the installation's directory."""
        files = (path for path in self.directory.rglob("*") if path.is_file())
        return {str(path.relative_to(self.directory)): path.read_bytes() for path in files}


def load_built_image(engine: Any) -> None:
    """Give the engine the checkout's image, under a name that the installation does not use."""
    build_stack(engine)
    engine.docker("tag", IMAGE, BUILT_IMAGE)
    engine.docker("image", "rm", IMAGE)


def start_shop(engine: Any, home: Path) -> None:
    """Start the containers of `SHOP` as a Compose project."""
    service = {"image": engine.image, "command": ["sh", "-c", IDLE], "network_mode": "none"}
    services = dict.fromkeys(("app", "db", "worker"), service | {"labels": ["test-workload"]})
    (home / "shop.yml").write_text(yaml.safe_dump({"services": services}))
    engine.docker("compose", "-p", "shop", "-f", str(home / "shop.yml"), "up", "-d")


@contextmanager
def prepare_operator(engine: Any, home: Path) -> Iterator[Operator]:
    """Clone the repository and start the project `shop`. Leaves only images on the engine."""
    clone = home / "clone"
    engine.run("git", "-c", "safe.directory=*", "clone", "--quiet", str(ROOT), str(clone))
    for file in FILES_UNDER_TEST:  # with uncommitted changes, but the committed permissions
        shutil.copyfile(file, clone / file.relative_to(ROOT))
    # An evictd in the test's own virtual environment would count as another program.
    path = engine.environment["PATH"].split(":")
    path = [f"{home}/.local/bin", *(item for item in path if not Path(item, "evictd").exists())]
    variables = {
        "HOME": str(home),
        "PATH": ":".join(path),
        "DOCKER_BUILDKIT": "0",  # BuildKit would look the base image up in a registry.
    }
    host = SingleContainer(
        engine=engine, variables=variables, project="evictd-host", checkout=home / "evictd-host"
    )
    operator = Operator(host=host, clone=clone)
    operator.write_release()
    start_shop(engine, home)
    try:
        yield operator
    finally:
        engine.docker("rm", "--force", *engine.docker("ps", "--all", "--quiet").split())
        for volume in engine.docker("volume", "ls", "--quiet").split():
            engine.docker("volume", "rm", volume)
        if engine.docker("images", "--quiet", IMAGE):
            engine.docker("image", "rm", IMAGE)


@contextmanager
def prepare_account(engine: Any, account: Account) -> Iterator[Operator]:
    """Like `prepare_operator`, with a real account. Only root could enter pytest's directories."""
    with TemporaryDirectory(prefix="evictd-accounts-") as name:
        machine = Path(name)
        machine.chmod(0o755)
        home = machine / ("root" if account is Account.ROOT else "user")
        owner = home if account is Account.DOCKER_GROUP else machine / "root"
        with prepare_operator(engine, home) as operator:
            create_accounts(engine, machine)
            host = replace(operator.host, checkout=owner / "evictd-host")
            yield replace(operator, host=host).switch_to(account)
