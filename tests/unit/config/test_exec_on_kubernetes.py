"""`exec` responders are valid on Kubernetes only with `allowExec`."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from evictd.config import ConfigurationError, load_text
from evictd.interfaces.cli.commands import evictd

RESPONDER = "responders: [{name: acme.io/save, exec: [redis-cli, save], container: db}]\n"


def test_exec_needs_the_option() -> None:
    sources = "sources: {runtimes: {kubernetes: {enabled: true, allowExec: %s}}}"
    assert load_text(RESPONDER + sources % "true", "test").configuration.responders
    with pytest.raises(
        ConfigurationError, match=r"responders\[0\].exec: needs pods/exec.*allowExec"
    ):
        load_text(RESPONDER + sources % "false", "test")


@pytest.mark.parametrize("text", [RESPONDER, RESPONDER.replace("exec", "command")])
def test_container_is_never_ignored(text: str) -> None:
    with pytest.raises(ConfigurationError, match="container: needs exec and Kubernetes"):
        load_text(text, "test")


def test_respond_command_needs_the_option(tmp_path: Path) -> None:
    (tmp_path / "config").write_text("sources: {runtimes: {kubernetes: {enabled: true}}}")
    options = (f"--config={tmp_path}/config", "--name=acme.io/save", "--exec", "--", "true")
    result = CliRunner().invoke(evictd, ["respond", *options])
    assert str(result.exception).startswith("--exec needs pods/exec")
