"""`evictd sign-in` prints a link to the dashboard, or the token."""

import pytest

from evictd.app.config_files import save_config_path
from evictd.app.gateway_token import generate_token, is_code_valid
from evictd.core.errors import HostError


@pytest.fixture(autouse=True)
def state_directory(run, tmp_path, monkeypatch):
    """Follows `run`, which sets another one."""
    monkeypatch.setenv("EVICTD_STATEFOLDER", str(tmp_path))


@pytest.mark.parametrize("is_compose", [False, True])
def test_link_has_a_code_but_not_the_token(run, tmp_path, monkeypatch, is_compose):
    directory = tmp_path / "volumes/gateway" if is_compose else tmp_path
    if is_compose:
        monkeypatch.setenv("EVICTD_WORKER_STATE", str(directory.parent))
        monkeypatch.setenv("EVICTD_GATEWAY", "{listen: ':80', published: '127.0.0.1:18880'}")
    token = generate_token(directory)

    url, _, code = run("sign-in").stdout.strip().partition("#code=")

    assert url == "http://127.0.0.1:18880/"
    assert is_code_valid(token, code)
    assert token not in code
    assert run("sign-in", "--token").stdout == f"{token}\n"


def test_configured_token_wins(run, tmp_path, monkeypatch):
    generate_token(tmp_path)
    monkeypatch.setenv("EVICTD_GATEWAY", "{token: configured}")
    assert run("sign-in", "--token").stdout == "configured\n"


def test_missing_token_names_the_place_and_the_remedy(run, tmp_path):
    error = run("sign-in").exception
    assert isinstance(error, HostError)
    assert f"{tmp_path}; start evictd" in str(error)


def test_typo_in_a_new_file_does_not_lock_the_dashboard(run, tmp_path, monkeypatch):
    monkeypatch.setenv("EVICTD_KEEP_LAST_VALID_CONFIG", "true")
    file = tmp_path / "evictd.yaml"
    file.write_text("mdoe: act\ngateway: {token: configured}\n")
    assert run("sign-in", "--token", "--config", file).stdout == "configured\n"


def test_link_follows_the_file_that_the_node_uses(run, tmp_path):
    file = tmp_path / "evictd.yaml"
    file.write_text("gateway: {listen: '127.0.0.1:4321', token: configured}\n")
    save_config_path(tmp_path, file)
    assert run("sign-in").stdout.startswith("http://127.0.0.1:4321/#code=")
