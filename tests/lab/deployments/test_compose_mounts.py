"""The shipped containers with default, linked and wrong paths of the host."""

import os
import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from lab.compose_stack import FULL, TOPICS, WITH_PROXY, ComposeStack, build_stack
from lab.paths import ROOT

pytestmark = pytest.mark.timeout(400, func_only=True)

ADVICE = "set DOCKER_SOCKET"


@pytest.fixture(scope="module")
def built(docker_engine: Any) -> ComposeStack:
    return build_stack(docker_engine)


@pytest.fixture
def blind(built: ComposeStack, tmp_path: Path) -> Iterator[ComposeStack]:
    """The stack with a socket path at which nothing exists."""
    stack = replace(built, variables={"DOCKER_SOCKET": str(tmp_path / "absent.sock")})
    yield stack
    stack.compose("down", "--volumes", "--remove-orphans")


def assert_reported(stack: ComposeStack, service: str, *evictd: str) -> None:
    status = stack.attempt(*evictd, "status")
    assert ADVICE in " ".join((status.stdout + status.stderr).split())
    doctor = stack.attempt(*evictd, "doctor")
    assert re.search(r"^problem +engine .*not a socket", doctor.stdout, re.MULTILINE), doctor.stdout
    assert (doctor.returncode, ADVICE in doctor.stdout) == (1, True)
    assert not stack.is_healthy(service)


def test_stack_names_a_wrong_socket_path_until_it_is_corrected(blind: ComposeStack) -> None:
    for node, service in (("", "node-name"), ("vm", "startup-check")):
        blind.variables["EVICTD_NODE"] = node
        assert blind.attempt(*blind.command, "up", "-d", "--no-build").returncode != 0
        assert ADVICE in blind.compose("logs", service)
    assert "evictd is ready" not in blind.compose("logs")
    assert_reported(blind, "collector", *blind.command, "run", "--rm", "-T", "cli")

    blind.variables["DOCKER_SOCKET"] = str(blind.engine.socket)
    blind.start()
    assert "DOCKER_SOCKET" not in blind.compose("run", "--rm", "-T", "cli", "status")


def test_single_container_names_a_wrong_socket_path(blind: ComposeStack, tmp_path: Path) -> None:
    (tmp_path / "compose.yml").write_text((ROOT / "deploy/compose.single.yml").read_text())
    blind.variables.update(DOCKER_CONTAINERS=str(tmp_path / "containers"))
    (tmp_path / "evictd-config").mkdir()
    (tmp_path / "evictd-config/evictd.yaml").write_text("node: vm\n")
    single = replace(blind, files=("compose.yml",), checkout=tmp_path)
    evictd = ("docker", "exec", "evictd", "evictd")
    try:
        single.start()
        waited = single.attempt(*evictd, "wait")
        assert (waited.returncode, ADVICE in waited.stderr) == (6, True)
        assert_reported(single, "evictd", *evictd)
    finally:
        single.compose("down", "--volumes")


@pytest.mark.parametrize(
    ("files", "target"),
    [(FULL, None), (WITH_PROXY, None), (FULL, "/dev/shm")],  # noqa: S108 - a separate file system
    ids=["default", "proxy", "link"],
)
def test_nodefs_is_measured(
    built: ComposeStack, files: tuple[str, ...], target: str | None, tmp_path: Path
) -> None:
    stack = replace(built, files=files, variables=built.variables | {"EVICTD_NODE": "vm"})
    if target is not None:
        (tmp_path / "link").symlink_to(target)
        stack.variables["EVICTD_FOLDER"] = str(tmp_path / "link")
    assert ("source: /var/lib" in stack.compose("config")) == (files == WITH_PROXY)
    disk = os.statvfs(target or "/var/lib")
    with stack.up():
        signals = (stack.retained(f"{TOPICS}/vm/observation") or {})["signals"]
        assert signals["nodefs.available"]["capacity"] == disk.f_blocks * disk.f_frsize
