"""`evictd config check` calls a file valid only if the workers could start with it."""

import pytest

from evictd.config import ConfigurationError
from evictd.system import apprise_installation

NO_ENGINE = "sources: {runtimes: {docker: {enabled: false}}}\nnode: edge\n"


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("gateway: {tokenFile: DIR/missing}", "gateway.tokenFile: cannot read"),
        ("gateway: {tokenFile: DIR/empty}", "must have 8 to 512"),
        ("notifications: {urls: ['json://127.0.0.1:9']}", "Apprise is not installed"),
        ("brokerTls: {ca: missing}\nbroker: mqtts://127.0.0.1:9", "brokerTls.ca cannot be read"),
        ("bridge: {broker: 'mqtts://127.0.0.1:9', tls: {ca: empty}}", "bridge.tls.ca is not a"),
    ],
)
def test_check_fails_if_a_worker_could_not_start(run, tmp_path, monkeypatch, text, reason):
    monkeypatch.setattr(apprise_installation, "is_installed", lambda: False)
    (tmp_path / "empty").touch()
    file = tmp_path / "evictd.yaml"
    file.write_text(NO_ENGINE + text.replace("DIR", str(tmp_path)))
    error = run("config", "check", file).exception
    assert isinstance(error, ConfigurationError)
    assert str(error).startswith(f"{file}:3:")
    assert reason in str(error)
    assert run("config", "check", file, "--node", "other").exit_code == 0


@pytest.mark.parametrize(
    "settings", ["{enabled: false, tokenFile: missing}", "{requireToken: true, listen: ':0'}"]
)
def test_gateway_needs_no_configured_token(run, tmp_path, settings):
    file = tmp_path / "evictd.yaml"
    file.write_text(NO_ENGINE + f"gateway: {settings}")
    assert run("config", "check", file).exit_code == 0
