"""Lifecycle, credentials and ACL of the Mosquitto process that evictd manages."""

import asyncio
import os
import pwd
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator, Iterator
from functools import partial
from pathlib import Path

import pytest
from aiomqtt import MqttError
from structlog.contextvars import bound_contextvars, merge_contextvars
from structlog.testing import capture_logs
from tests.integration.owned_broker import (
    DECISION,
    NODE,
    OBSERVATION,
    client,
    find_broker_uid,
    read_uid,
    retained,
)
from tests.waiting import until

from evictd.bus.address import Address
from evictd.bus.broker import OwnedBroker, access_list, account, mosquitto, owned_address
from evictd.bus.broker.acl import USERS, TopicResponder
from evictd.bus.broker.directory import BrokerDirectory
from evictd.bus.client import REFUSALS_MAX, connect
from evictd.client import connect as connect_cache
from evictd.core.errors import HostError, InputError, PeerError
from evictd.core.protocol.topic_templates import TopicPair
from evictd_schemas import topics
from evictd_schemas.topics import ALL, Role


@pytest.fixture
def directory() -> Iterator[Path]:
    """A state directory whose parent every user can traverse, like `/var/lib`."""
    with tempfile.TemporaryDirectory() as name:
        path = Path(name)
        path.chmod(0o755)
        yield path / "evictd"


@pytest.fixture
async def broker(directory: Path) -> AsyncIterator[OwnedBroker]:
    async with OwnedBroker(directory) as started:
        yield started


async def can_publish(broker: OwnedBroker, user: str, topic: str) -> bool:
    """Return whether `user` can publish to `topic`. A denial raises no error, so read it back."""
    async with client(broker.address(user)) as publisher:
        await publisher.publish(topic, user.encode(), qos=1, retain=True)
    return (await retained(broker)).get(topic) == user.encode()


STATUS = {role: topics.WORKER.at(NODE, worker=role) for role in (*topics.WORKERS, ALL)}
EVICTION = topics.EVICTION.at(NODE, namespace="shop", name="web")
REQUEST = {
    key: topics.REQUEST.at(NODE, domain="evictd.io", key=key, namespace="shop", name="web")
    for key in ("node-pressure", "gateway", "cli")
}
STOPPED = topics.STOPPED.at(NODE, namespace="shop", name="web")
PRESSURE = topics.PRESSURE.at(NODE)


@pytest.mark.parametrize(
    ("user", "allowed", "denied"),
    [
        ("collector", OBSERVATION, PRESSURE),
        ("evaluator", PRESSURE, DECISION),
        ("evictor", REQUEST["node-pressure"], REQUEST["gateway"]),
        ("controller", EVICTION, STOPPED),
        ("responder", STOPPED, EVICTION),
        ("gateway", REQUEST["gateway"], REQUEST["node-pressure"]),
        ("gateway", topics.OBSERVATION.at("demo-try"), OBSERVATION),
        ("all", EVICTION, STATUS[Role.CONTROLLER]),
        ("demo", topics.OBSERVATION.at("demo-1"), OBSERVATION),
        ("operator", REQUEST["cli"], "elsewhere/topic"),
    ],
)
async def test_user_can_publish_only_to_permitted_topics(
    broker: OwnedBroker, user: str, allowed: str, denied: str
) -> None:
    assert await can_publish(broker, user, allowed)
    assert not await can_publish(broker, user, denied)


@pytest.mark.parametrize("user", ["health", "viewer"])
async def test_read_only_user_cannot_publish(broker: OwnedBroker, user: str) -> None:
    assert not await can_publish(broker, user, OBSERVATION)


@pytest.mark.parametrize("user", [str(role) for role in (*topics.WORKERS, ALL)])
async def test_each_worker_writes_its_status_and_reads_everything(
    broker: OwnedBroker, user: str
) -> None:
    assert await can_publish(broker, user, topics.WORKER.at(NODE, worker=user))
    assert await can_publish(broker, "operator", DECISION)
    async with client(broker.address(user)) as reader:
        await reader.subscribe(DECISION, qos=1)
        async with asyncio.timeout(10):
            message = await anext(aiter(reader.messages))
        assert message.payload == b"operator"


async def test_missing_or_wrong_credentials_are_refused(
    broker: OwnedBroker,
) -> None:
    for address in (
        Address(host="127.0.0.1", port=broker.port),
        Address(host="127.0.0.1", port=broker.port, username="operator", password="guessed"),  # noqa: S106 - deliberately wrong
    ):
        with pytest.raises(MqttError):
            async with client(address):
                pass


async def test_refused_login_is_not_reported_as_a_missing_broker(broker: OwnedBroker) -> None:
    url = f"mqtt://ada:revoked@127.0.0.1:{broker.address(ALL).port}"
    with pytest.raises(PeerError, match=r"cannot log in to \S+ as ada: .*Not authorized"):
        await connect_cache(url, seconds=3).__aenter__()


async def test_refused_publish_is_logged_once_per_topic(
    broker: OwnedBroker,
) -> None:
    """The broker acknowledges a denied publish; only the reason code shows the denial."""
    with (
        capture_logs(processors=[merge_contextvars]) as logs,
        bound_contextvars(worker="publisher"),
    ):
        async with connect(broker.address(Role.COLLECTOR.value), "publisher") as publisher:
            for _ in range(2):
                await publisher.publish(DECISION, b"{}", qos=1, retain=True)
            await publisher.publish(OBSERVATION, b"{}", qos=1, retain=True)
            for number in range(2 * REFUSALS_MAX):
                await publisher.publish(f"plant/{number}", b"{}", qos=1)
    refused = [line["topic"] for line in logs if "refused" in line["event"]]
    assert refused == [DECISION, *(f"plant/{number}" for number in range(REFUSALS_MAX - 1))]
    assert {line["reason"] for line in logs} == {"Not authorized"}
    assert {line["worker"] for line in logs} == {"publisher"}


def test_acl_limits_external_users_to_their_names() -> None:
    text = access_list({"acme-mover": ("acme.io", "mover")})
    users = [line.split()[1] for line in text.splitlines() if line.startswith("user ")]
    assert users == [*USERS, "acme-mover"]
    mover = text.partition("user acme-mover\n")[2].splitlines()
    assert mover == [
        "topic read evictd/v1/#",
        "topic read $SYS/broker/version",
        "topic write evictd/v1/+/evictionrequests/acme.io/mover/+/+",
        "topic write evictd/v1/+/evictions/+/+/responders/acme.io/mover",
        "topic write evictd/v1/+/responders/acme.io/mover",
        "topic write evictd/v1/+/wishes/acme.io/mover/+",
    ]


TOPIC_RESPONDER = TopicResponder(
    responder="acme.io/ask",
    exchange=TopicPair(question="plant/{namespace}/{name}/evict", answer="plant/reply/{name}"),
)


def test_acl_grants_topic_responder_access() -> None:
    external_users = {"asker": ("acme.io", "ask"), "mover": ("acme.io", "mover")}
    plain, text = access_list(external_users), access_list(external_users, [TOPIC_RESPONDER])
    blocks = {block.split("\n")[0]: block.splitlines() for block in text.split("\n\n")}
    responder_rules = ["topic write plant/+/+/evict", "topic read plant/reply/+"]
    added = sorted(set(text.splitlines()) - set(plain.splitlines()))
    workload_rules = ["topic read plant/+/+/evict", "topic write plant/reply/+"]
    assert added == sorted([*responder_rules, *workload_rules, "user workload"])
    assert [user for user, lines in blocks.items() if responder_rules[0] in lines] == [
        "user responder",
        "user all",
        "user operator",
        "user asker",
    ]
    assert blocks["user workload"] == ["user workload", *workload_rules]


async def test_workload_user_is_limited_to_notice_and_reply_topics(directory: Path) -> None:
    async with OwnedBroker(directory, responders=[TOPIC_RESPONDER]) as broker:
        async with (
            client(broker.address("operator")) as responder,
            client(broker.address("workload")) as workload,
        ):
            await responder.subscribe("plant/#", qos=1)
            await workload.subscribe("#", qos=1)
            await responder.publish("plant/elsewhere", b"1", qos=1)
            await responder.publish("plant/shop/web/evict", b"2", qos=1)
            await workload.publish("plant/shop/web/evict", b"3", qos=1)
            await workload.publish(OBSERVATION, b"4", qos=1)
            await workload.publish("plant/reply/web", b"5", qos=1)
            async with asyncio.timeout(10):
                notice = await anext(aiter(workload.messages))
                reply = await anext(aiter(responder.messages))
        assert (notice.topic.value, notice.payload) == ("plant/shop/web/evict", b"2")
        assert (reply.topic.value, reply.payload) == ("plant/reply/web", b"5")
        assert await can_publish(broker, "operator", OBSERVATION)


async def test_port_credentials_and_messages_survive_restart(directory: Path) -> None:
    async with OwnedBroker(directory) as first:
        assert await can_publish(first, "collector", OBSERVATION)
    async with OwnedBroker(directory) as second:
        assert second.port == first.port
        assert second.address("operator").password == first.address("operator").password
        assert await retained(second) == {OBSERVATION: b"collector"}


async def test_another_process_finds_the_broker_with_a_login(
    broker: OwnedBroker, directory: Path
) -> None:
    address = await asyncio.to_thread(owned_address, directory, "operator")
    assert address == broker.address("operator")


def test_address_lookup_fails_before_first_start(tmp_path: Path) -> None:
    with pytest.raises(InputError, match="has not yet started a broker"):
        owned_address(tmp_path, "operator")


async def test_broker_files_are_private(broker: OwnedBroker, directory: Path) -> None:
    def modes() -> dict[str, int]:
        by_name = {
            path.name: path.stat().st_mode & 0o077 for path in (directory / "broker").iterdir()
        }
        return by_name | {"logins": (directory / "broker-logins.json").stat().st_mode & 0o077}

    assert set((await asyncio.to_thread(modes)).values()) == {0}
    assert broker.port > 0


async def test_broker_runs_as_mosquitto_or_current_user(broker: OwnedBroker) -> None:
    assert await read_uid(broker) == await asyncio.to_thread(find_broker_uid)


async def test_root_broker_in_a_private_state_directory_becomes_unprivileged(
    directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The directory stays closed, and the broker both reads and saves its retained messages."""
    await asyncio.to_thread(directory.mkdir, 0o700)
    with monkeypatch.context() as patch:
        patch.setattr(account, "USER", "no-such-user")
        async with OwnedBroker(directory) as first, client(first.address("operator")) as operator:
            assert await read_uid(first) == os.geteuid()
            await operator.publish(OBSERVATION, b"old", qos=1, retain=True)
    async with OwnedBroker(directory) as second, client(second.address("operator")) as operator:
        assert await read_uid(second) == await asyncio.to_thread(find_broker_uid)
        await operator.publish(DECISION, b"new", qos=1, retain=True)
    async with OwnedBroker(directory) as third:
        assert await retained(third) == {OBSERVATION: b"old", DECISION: b"new"}
    for path in (directory, directory / "broker"):
        assert (await asyncio.to_thread(path.stat)).st_mode & 0o777 == 0o700


@pytest.mark.parametrize(
    ("held", "uid_map", "mode"),
    [("a3", "0 0 65536", 0o755), ("e3", "0 1000 1", 0o755), ("e3", "0 0 65536", 0o700)],
    ids=["without CAP_SETGID", "unmapped account", "private program"],
)
def test_broker_keeps_the_user_if_it_could_not_run_as_another(
    directory: Path, monkeypatch: pytest.MonkeyPatch, held: str, uid_map: str, mode: int
) -> None:
    def find(held: str, uid_map: str, mode: int) -> object:
        (directory / "status").write_text(f"CapEff:\t{held}\n")
        (directory / "uid_map").write_text(uid_map)
        directory.chmod(mode)
        return account.find_account(program)

    directory.mkdir()
    (program := directory / "mosquitto").touch()
    program.chmod(0o755)
    monkeypatch.setattr(account, "OWN_PROCESS", directory)
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    assert find("e3", "0 0 65536", 0o755) == pwd.getpwnam("mosquitto")
    assert find(held, uid_map, mode) is None


async def test_crashed_broker_is_restarted(broker: OwnedBroker) -> None:
    port, pid = broker.port, broker.pid
    os.kill(pid, signal.SIGKILL)
    await until(lambda: broker.restarts == 1 and broker.pid != pid)

    async def accepts_connections() -> bool:
        try:
            return await can_publish(broker, "collector", OBSERVATION)
        except MqttError:
            return False

    await until(accepts_connections)
    assert broker.port == port


PARENT_PROGRAM = """
import asyncio, sys
from pathlib import Path
from evictd.system import logs
from evictd.bus.broker.mosquitto import OwnedBroker

logs.configure(worker="all", node="edge-7")

async def main():
    async with OwnedBroker(Path(sys.argv[1])) as broker:
        print(broker.pid, flush=True)
        await asyncio.Event().wait()

asyncio.run(main())
"""


async def test_broker_exits_when_evictd_is_killed(directory: Path) -> None:
    def kill_parent() -> tuple[int, int | None]:
        with subprocess.Popen(
            [sys.executable, "-c", PARENT_PROGRAM, directory],
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
        ) as owner:
            assert owner.stdout is not None
            try:
                pid = int(owner.stdout.readline())
                return pid, mosquitto.read_start_time(pid)
            finally:
                owner.kill()

    pid, started = await asyncio.to_thread(kill_parent)
    assert started is not None

    async def has_exited() -> bool:
        return await asyncio.to_thread(mosquitto.read_start_time, pid) != started

    await until(has_exited)
    async with OwnedBroker(directory) as restarted:
        assert await can_publish(restarted, "collector", OBSERVATION)


async def test_orphaned_broker_is_killed_unless_pid_was_reused(
    directory: Path,
) -> None:
    def start_orphan(started_offset: int) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(["sleep", "600"])
        started = mosquitto.read_start_time(process.pid)
        assert started is not None
        directory.mkdir(parents=True, exist_ok=True)
        BrokerDirectory(directory).keep_record(
            port=0, pid=process.pid, started=started + started_offset
        )
        return process

    for offset, expect_killed in ((0, True), (1, False)):
        process = await asyncio.to_thread(start_orphan, offset)
        async with OwnedBroker(directory):
            gone = await asyncio.to_thread(mosquitto.read_start_time, process.pid) is None
        process.kill()
        await asyncio.to_thread(process.wait)
        assert gone is expect_killed


async def test_state_directory_is_locked(broker: OwnedBroker, directory: Path) -> None:
    with pytest.raises(HostError, match="another evictd is using the state directory"):
        async with OwnedBroker(directory):
            pass
    assert await can_publish(broker, "collector", OBSERVATION)


@pytest.mark.parametrize("delay_seconds", [0, 0.5])
async def test_port_conflict_is_reported(
    directory: Path, monkeypatch: pytest.MonkeyPatch, delay_seconds: float
) -> None:
    """The other listener must not be mistaken for a Mosquitto that is slow to start."""
    script = f'sleep {delay_seconds}; exec "$@"'
    delayed = partial(asyncio.create_subprocess_exec, "sh", "-c", script, "sh")
    monkeypatch.setattr(asyncio, "create_subprocess_exec", delayed)
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        with pytest.raises(PeerError, match=rf"port {port}: .*Address already in use"):
            async with OwnedBroker(directory, port):
                pass


async def test_missing_mosquitto_error_suggests_package_and_compose(
    directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", "/nowhere")
    monkeypatch.setattr(mosquitto, "SBIN_DIRECTORIES", ())
    with pytest.raises(PeerError, match=r"package mosquitto .*docker compose up"):
        async with OwnedBroker(directory):
            pass


async def test_unusable_directory_is_an_error(tmp_path: Path) -> None:
    await asyncio.to_thread((tmp_path / "file").touch)
    with pytest.raises(HostError, match="cannot be used"):
        async with OwnedBroker(tmp_path / "file"):
            pass


async def test_chosen_port_that_is_taken_before_the_start_is_replaced(
    directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as other:
        taken, find = [other.getsockname()[1]], mosquitto.find_free_port
        monkeypatch.setattr(
            mosquitto, "find_free_port", lambda port: taken.pop() if taken else find(port)
        )
        async with OwnedBroker(directory) as started, client(started.address("operator")):
            assert started.port != other.getsockname()[1]
    assert not taken
