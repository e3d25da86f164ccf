"""`access-list`, `node-name`, and errors when the broker cannot be used."""

from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from evictd.bus.broker import access_list
from evictd.bus.broker.acl import USERS, WORKLOAD
from evictd.core.errors import HostError, InputError, PeerError
from evictd.interfaces.cli.config import access_list_command

TOPIC_RESPONDER_CONFIG = """\
responders:
  - {name: acme.io/ask, topic: "plant/{namespace}/{name}/evict"}
"""


def run_access_list(directory: Path, *logins: str) -> Result:
    file = directory / "evictd.yaml"
    file.write_text(TOPIC_RESPONDER_CONFIG)
    return CliRunner().invoke(access_list_command, ["--config", str(file), *logins])


def block(text: str, user: str) -> list[str]:
    """Return the ACL lines of one user."""
    return text.partition(f"\nuser {user}\n")[2].partition("\n\n")[0].splitlines()


def test_only_the_topic_responder_gets_workload_topics(tmp_path: Path) -> None:
    result = run_access_list(tmp_path, "asker=acme.io/ask", "mover=acme.io/move")
    assert result.exit_code == 0
    topics = ["topic write plant/+/+/evict", "topic read plant/+/+/evict/answer"]
    assert block(result.stdout, "asker")[-2:] == topics
    assert not set(topics) & set(block(result.stdout, "mover"))
    assert block(result.stdout, WORKLOAD) == [
        "topic read plant/+/+/evict",
        "topic write plant/+/+/evict/answer",
    ]


@pytest.mark.parametrize("user", [*USERS, WORKLOAD])
def test_reserved_users_are_rejected(tmp_path: Path, user: str) -> None:
    result = run_access_list(tmp_path, f"{user}=acme.io/x")
    assert result.exit_code == 2
    assert f"the login {user} is reserved for evictd; choose another" in result.stderr


@pytest.mark.parametrize(
    "name",
    [
        "evictd.io/node-pressure",
        "evictd.io/local-storage",
        "evictd.io/restart-above",
        "evictd.io/gateway",
        "imperative-eviction.k8s.io/evictor",
    ],
)
def test_reserved_participant_names_are_rejected(tmp_path: Path, name: str) -> None:
    result = run_access_list(tmp_path, f"mine={name}")
    assert result.exit_code == 2
    assert f"{name} is reserved for evictd" in result.stderr


@pytest.mark.parametrize(
    ("logins", "expected"),
    [
        (("mover",), "is not USER=DOMAIN/KEY, such as mover=acme.io/mover"),
        (("=acme.io/move",), "is not USER=DOMAIN/KEY, such as mover=acme.io/mover"),
        (("mover=acme.io",), "is not USER=DOMAIN/KEY, such as mover=acme.io/mover"),
        (("mover=acme.io/+",), "is not USER=DOMAIN/KEY, such as mover=acme.io/mover"),
        (("a:b=acme.io/move",), "a login must not contain a colon or control characters"),
        (
            ("a\nuser operator=acme.io/move",),
            "a login must not contain a colon or control characters",
        ),
        (("mover=acme.io/a", "mover=acme.io/b"), "each USER may be given only once"),
    ],
)
def test_malformed_logins_are_rejected(
    tmp_path: Path, logins: tuple[str, ...], expected: str
) -> None:
    result = run_access_list(tmp_path, *logins)
    assert result.exit_code == 2
    assert expected in " ".join(result.stderr.split())


Run = Callable[..., Result]


def test_access_list_prints_the_default_acl(run: Run) -> None:
    assert run("access-list").stdout == access_list()


def test_external_user_may_request_only_under_its_own_name(run: Run) -> None:
    lines = run("access-list", "mover=acme.io/mover").stdout.partition("user mover\n")[2]
    assert "topic write evictd/v1/+/evictionrequests/acme.io/mover/+/+\n" in lines
    assert "readwrite" not in lines


@pytest.mark.parametrize("text", ["mover", "mover=acme.io", "=acme.io/mover", "mover=acme.io/a/b"])
def test_malformed_participant_name_is_a_usage_error(run: Run, text: str) -> None:
    result = run("access-list", text)
    assert result.exit_code == 2
    assert "is not USER=DOMAIN/KEY, such as mover=acme.io/mover" in result.stderr


def test_node_name_is_printed_or_written_world_readable(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("EVICTD_NODE", "edge-7")
    assert run("node-name").stdout == "edge-7\n"
    assert run("node-name", "--write", tmp_path / "name").stdout == ""
    assert (tmp_path / "name").read_text() == "edge-7\n"
    assert (tmp_path / "name").stat().st_mode & 0o777 == 0o644
    monkeypatch.delenv("EVICTD_NODE")
    monkeypatch.setenv("EVICTD_NODE_FILE", str(tmp_path / "name"))
    assert run("node-name").stdout == "edge-7\n"


def test_unwritable_node_name_file_is_reported(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("EVICTD_NODE", "edge-7")
    result = run("node-name", "--write", tmp_path / "absent" / "name")
    assert isinstance(result.exception, HostError)
    assert f"cannot write {tmp_path}/absent/name" in str(result.exception)


@pytest.mark.parametrize("words", [("request", "shop/web"), ("withdraw", "--ended")])
def test_read_only_user_is_rejected_before_connecting(
    run: Run, monkeypatch: pytest.MonkeyPatch, words: tuple[str, str]
) -> None:
    monkeypatch.setenv("EVICTD_BROKER", "mqtt://controller:secret@127.0.0.1:1")
    result = run(*words)
    assert isinstance(result.exception, InputError)
    assert str(result.exception) == (
        "broker user controller is read-only; use the operator login, for example with "
        "`docker compose run --rm cli`"
    )


def test_stopped_local_broker_suggests_evictd_up(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("EVICTD_STATEFOLDER", str(tmp_path))
    (tmp_path / "broker-record.json").write_text('{"port": 1}')
    (tmp_path / "broker-logins.json").write_text('{"operator": "secret"}')
    result = run("get", "nodes", "--timeout", "1")
    assert isinstance(result.exception, PeerError)
    assert str(result.exception).endswith(
        "; is evictd running on this host? Start it with `evictd up`"
    )
