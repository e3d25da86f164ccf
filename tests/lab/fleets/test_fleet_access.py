"""The logins of a generated central broker, checked against the real Mosquitto."""

from collections.abc import Iterator

import pytest
from tests.lab.fleet import Fleet, create_network, run_center

from evictd.interfaces.fleet.logins import Login, LoginRole
from lab.paths import ROOT
from lab.worker_processes import until

REQUEST = "evictionrequests/acme.io/mover/shop/web"
RESPONSES = ("responders/acme.io/save", "evictions/shop/web/responders/acme.io/save")
PATHS = (
    REQUEST,
    *RESPONSES,
    f"{REQUEST}/status",
    "evictionrequests/evictd.io/node-pressure/shop/web",
    "evictions/shop/web/responders/imperative-eviction.k8s.io/evictor",
    "evictions/shop/web",
    "wishes/acme.io/mover/hold",
    "orders/restore",
    "observation",
    "bridge",
)


def expand(paths: tuple[str, ...], nodes: tuple[str, ...] = ("a", "ab")) -> set[str]:
    return {f"evictd/v1/{node}/{path}" for node in nodes for path in paths}


EVERYTHING, OWN = expand(PATHS), expand(PATHS, ("a",))
MATRIX = {
    Login(name="a", role=LoginRole.NODE): (OWN, OWN),
    Login(name="ab", role=LoginRole.VIEWER): (EVERYTHING, set()),
    Login(name="mover", role=LoginRole.REQUESTER, participant="acme.io/mover"): (
        EVERYTHING,
        expand((REQUEST,)),
    ),
    Login(name="saver", role=LoginRole.RESPONDER, participant="acme.io/save"): (
        EVERYTHING,
        expand(RESPONSES),
    ),
    Login(name="ada", role=LoginRole.OPERATOR): (EVERYTHING, EVERYTHING),
}
"""The topics that each login may read and write."""


@pytest.fixture(scope="module")
def center(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    directory = tmp_path_factory.mktemp("center") / "with space"
    with create_network() as network, run_center(directory, network, "localhost") as fleet:
        for login in MATRIX:
            fleet.directory.add(login)
        assert fleet.directory.reload_broker()
        until("the logins apply", lambda: fleet.login("logins/ada.yaml").publish(min(OWN), 1))
        assert all(fleet.login().publish(topic, 1) for topic in EVERYTHING)
        yield fleet


@pytest.mark.parametrize("login", MATRIX, ids=lambda login: login.role)
def test_login_reads_and_writes_only_its_topics(center: Fleet, login: Login) -> None:
    client = center.login(str(login.file))
    written = {topic for topic in (*EVERYTHING, "other/topic") if client.publish(topic, 1)}
    assert (set(client.retained("#")), written) == MATRIX[login]


def test_read_only_login_gets_an_error_instead_of_a_dropped_request(center: Fleet) -> None:
    result = center.evictd("request", "shop/web", file="logins/ab.yaml")
    assert result.returncode == 3
    assert "a viewer login cannot" in result.stderr


def test_client_config_gives_mosquitto_clients_the_ca(center: Fleet) -> None:
    center.evictd("client-config").check_returncode()
    result = center.network.run(
        str(ROOT / "sub"), "-C", "1", "-t", min(OWN), env=center.environment()
    )
    assert result.stdout == "1\n", result.stderr
