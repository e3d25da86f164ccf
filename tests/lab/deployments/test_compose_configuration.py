"""The shipped Compose file with a gateway that cannot start, and with a lost configuration."""

import os
import re
import shutil
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.lab.compose_checkout import CONNECT, OWNER, copy_clients, run_cli, run_on_host

from lab.compose_stack import FULL, ComposeStack, build_stack
from lab.paths import ROOT

pytestmark = pytest.mark.timeout(600, func_only=True)

LOCAL = "deploy/evictd.local.yaml"
SETTINGS = "mode: dry-run\nlastResort: none\n"


@pytest.fixture
def stack(recent_engine: Any, tmp_path: Path) -> Iterator[ComposeStack]:
    shutil.copytree(ROOT / "deploy", tmp_path / "deploy")
    shutil.copy(ROOT / FULL[0], tmp_path)
    system = replace(build_stack(recent_engine), checkout=tmp_path)
    try:
        yield system
    finally:
        system.compose("down", "--volumes", "--timeout", "0")


def test_up_fails_until_the_gateway_has_its_token_and_a_lost_file_changes_nothing(
    stack: ComposeStack,
) -> None:
    section = (ROOT / "docs/reference/gateway.md").read_text().partition("### Token file")[2]
    commands, example = re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)[:2]
    (stack.checkout / LOCAL).write_text(SETTINGS + example)
    up = (*stack.command, "up", "-d", "--no-build")

    assert "startup-check" in stack.attempt(*up).stderr.splitlines()[-1]
    failure = "the gateway does not work: gateway.tokenFile"
    assert failure in stack.compose("logs", "startup-check")
    assert failure in run_cli(stack, "status")
    assert failure in stack.attempt(*stack.command, "run", "--rm", "-T", "cli", "doctor").stdout

    run_on_host(stack, commands.replace("sudo ", ""))
    assert stack.attempt(*up).returncode == 0
    assert "evictor, gateway, responder\n" in run_cli(stack, "status")
    assert stack.inspect("gateway")["RestartCount"] == 0

    (stack.checkout / LOCAL).unlink()
    stack.compose("restart", *stack.workers)
    assert stack.attempt(*up).returncode != 0
    log = stack.compose("logs", "config-check")
    assert "is missing, but evictd last used it" in log
    assert re.search("keeps running with the last valid configuration .* in mode dry-run", log)
    saved = stack.compose(
        "exec", "-T", "responder", "cat", "responder.last-valid-configuration.json"
    )
    assert "mode: dry-run" in saved


def test_private_checkout_keeps_the_settings_of_a_lost_file_until_a_reload(
    stack: ComposeStack,
) -> None:
    """Most workers cannot even see that the file is gone, and rely on its copy."""

    def read_copy() -> str:
        return stack.compose("exec", "-T", "evictor", "cat", "/logins/evictd.yaml")

    (stack.checkout / LOCAL).write_text(SETTINGS)
    (stack.checkout / "deploy").chmod(0o700)
    os.chown(stack.checkout / "deploy", OWNER, OWNER)
    stack.compose("up", "-d", "--no-build")
    (stack.checkout / LOCAL).unlink()
    stack.compose("stop")
    stack.attempt(*stack.command, "up", "-d", "--no-build")
    assert read_copy() == SETTINGS
    stack.until("the mode is kept", lambda: "mode dry-run" in run_cli(stack, "status"))

    run_cli(stack, "reload")
    stack.compose("up", "-d", "--no-build")
    assert read_copy() == (ROOT / "deploy/evictd.yaml").read_text()
    assert "mode observe" in run_cli(stack, "status")


def test_stack_starts_without_a_bridge_whose_certificate_is_missing(stack: ComposeStack) -> None:
    bridge = "node: edge\nbridge: {broker: 'mqtts://127.0.0.1:8883', tls: {ca: missing.crt}}\n"
    (stack.checkout / LOCAL).write_text(SETTINGS + bridge)
    assert stack.attempt(*stack.command, "up", "-d", "--no-build").returncode != 0
    log = stack.compose("logs", "config-check")
    assert "keeps running without the bridge on node edge in mode dry-run" in log
    assert "bridge.tls.ca cannot be read" in run_cli(stack, "status")

    saved = stack.compose(
        "exec", "-T", "gateway", "sh", "-c", "cat /state/*/*-references.json || :"
    )
    assert "/logins/" not in saved, "the gateway can read another worker's password"


def test_malformed_keep_entry_fails_config_check_but_not_up(stack: ComposeStack) -> None:
    reclaim = "reclaim: {unusedImages: {enabled: true, keep: ['a, b', shop/absent]}}\n"
    (stack.checkout / LOCAL).write_text(SETTINGS + reclaim)
    stack.compose("up", "-d", "--no-build")
    assert "reclaim.unusedImages is suspended" in stack.compose("logs", "startup-check")
    assert "'shop/absent' matches no image" in stack.compose("logs", *stack.workers)
    check = stack.attempt(*stack.command, "run", "--rm", "-T", "cli", "config", "check")
    assert (check.returncode, "can never match" in check.stderr) == (3, True)


def test_new_file_serves_demo_nodes_and_needs_no_restart(stack: ComposeStack) -> None:
    shutil.copytree(ROOT / "examples/messages", stack.checkout / "examples/messages")
    copy_clients(stack.checkout)
    variables = {
        **stack.variables,
        "COMPOSE_PROJECT_NAME": stack.project,
        "XDG_CONFIG_HOME": str(stack.checkout / "clients"),
    }
    stack = replace(stack, variables=variables)
    stack.compose("up", "-d", "--no-build")
    run_cli(stack, "init", LOCAL, "--update")
    text = (stack.checkout / LOCAL).read_text()
    assert "demo" not in text
    text += "reclaim: {deadContainers: {enabled: true}}\n"
    (stack.checkout / LOCAL).write_text(text + "notifications: {urls: ['json://127.0.0.1:1']}\n")
    output = run_cli(stack, "reload")
    assert "reclaim.deadContainers.enabled: false -> true" in output
    assert "notifications.urls: changed" in output
    assert "needs restart" not in output

    stack.compose("restart", *stack.workers)
    run_cli(stack, "wait")
    readme = (ROOT / "README.md").read_text()
    publish = re.findall(r"^\./pub .*examples/messages/.*$", readme, re.MULTILINE)[0]
    run_on_host(stack, f"{CONNECT}\n{publish}")
    stack.until("the demo evicts", lambda: "shop/web" in run_cli(stack, "get", "evictions"))
