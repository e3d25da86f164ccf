"""Consistency and hardening checks of the Compose files and the broker configuration."""

import hashlib
import re
from pathlib import Path
from typing import Any

import pytest
import yaml

from evictd.bus.broker import USERS, access_list

ROOT = Path(__file__).parents[2]
SYSTEM = "docker-compose.yml"
SINGLE = "deploy/compose.single.yml"
SOCKET = "/var/run/docker.sock"
ONE_SHOT = {"bus-acl", "bus-init", "node-name"}
WORKERS = ("collector", "evaluator", "evictor", "controller", "responder", "gateway")


def services(file: str) -> dict[str, dict[str, Any]]:
    """The services of a Compose file, anchors resolved."""
    return dict(yaml.load((ROOT / file).read_text(), yaml.CSafeLoader)["services"])


def engine_users(file: str) -> set[str]:
    """The services that have the engine's socket."""
    return {
        name
        for name, service in services(file).items()
        if any(str(volume).endswith(SOCKET) for volume in service.get("volumes", []))
    }


EACH_SERVICE = [pytest.param(service, id=name) for name, service in services(SYSTEM).items()]


@pytest.mark.parametrize("service", EACH_SERVICE)
def test_services_are_unprivileged_and_resource_limited(service: dict[str, Any]) -> None:
    assert service["read_only"]
    assert service["cap_drop"] == ["ALL"]
    assert "privileged" not in service
    assert service["pids_limit"]
    assert service["mem_limit"]
    assert service["oom_score_adj"] == "${EVICTD_OOM_SCORE_ADJ:-0}"
    assert {"max-size", "max-file"} <= set(service["logging"]["options"])
    is_command = service["restart"] == "no" and "sleep" not in str(service["command"])
    role = {"evictd.role": "command"} if is_command else {}
    assert service["labels"] == {"evictd.protect": "true", **role}


@pytest.mark.parametrize("service", EACH_SERVICE)
def test_services_set_no_new_privs_themselves(service: dict[str, Any]) -> None:
    """The Docker snap cannot start a container with the engine's option."""
    assert "no-new-privileges" not in str(service.get("security_opt"))
    (image_entrypoint,) = re.findall(r"\nENTRYPOINT (.*)", (ROOT / "Dockerfile").read_text())
    default = yaml.safe_load(image_entrypoint) if "evictd" in service["image"] else []
    assert [*service.get("entrypoint", default), *service["command"]][:2] == ["setpriv", "--nnp"]


def test_only_engine_clients_run_without_apparmor() -> None:
    """Docker's default profile would deny the collector its PSI trigger."""
    options = {name: item.get("security_opt", []) for name, item in services(SYSTEM).items()}
    unconfined = {name for name in options if "apparmor:unconfined" in options[name]}
    assert unconfined == engine_users(SYSTEM)


@pytest.mark.parametrize("service", EACH_SERVICE)
def test_services_share_the_user_namespace_of_the_host(service: dict[str, Any]) -> None:
    assert service["userns_mode"] == "host"


def test_only_setup_cli_and_engine_clients_run_as_root() -> None:
    users = {name: service.get("user") for name, service in services(SYSTEM).items()}
    root = {"bus-acl", "bus-init", "cli"}
    holders = engine_users(SYSTEM) - root
    assert {name for name, user in users.items() if user == "0:0"} == root
    assert {users[name] for name in holders} == {"${EVICTD_ENGINE_USER:-0:0}"}
    assert {users[name] for name in set(users) - holders - root - {"bus"}} <= {None}


def test_workers_share_one_image_and_the_broker_is_pinned() -> None:
    full = services(SYSTEM)
    assert {tuple(full[worker]["command"][:2]) for worker in WORKERS} == {
        ("run", worker) for worker in WORKERS
    }
    assert full["demo"]["profiles"] == ["demo"]
    brokers = {full[name]["image"] for name in ("bus", "bus-init")}
    assert brokers == {"eclipse-mosquitto:2.1.4-alpine"}
    images = {item["image"] for name, item in full.items() if name not in ("bus", "bus-init")}
    assert images == {"${EVICTD_IMAGE:-evictd:local}"}
    assert "\nARG BASE=python:3.15-slim\n" in (ROOT / "Dockerfile").read_text()


def test_collector_sources_match_its_host_mounts() -> None:
    collector = services(SYSTEM)["collector"]
    mounts = dict(volume.removesuffix(":ro").rsplit(":", 1) for volume in collector["volumes"])
    seen = {source: target for source, target in mounts.items() if target.startswith("/host/")}
    assert seen == {
        "/proc": "/host/proc",
        "/sys/fs/cgroup": "/host/cgroup",
        "${EVICTD_FOLDER:-imagefs}": "/host/nodefs",
        "${EVICTD_IMAGEFS:-imagefs}": "/host/imagefs",
        "/": "/host/root",
    }
    sources = yaml.safe_load(collector["environment"]["EVICTD_SOURCES"])
    places = {
        sources["procPath"],
        sources["cgroupPath"],
        sources["rootPath"],
        *sources["fileSystems"].values(),
    }
    assert places == {*seen.values(), "/host/root/var/lib"} - {"/host/nodefs"}
    assert collector["pid"] == "host"


def test_host_mounts_are_read_only_and_state_uses_named_volumes() -> None:
    """The engine socket is exempt, because `:ro` does not restrict a socket."""
    volumes = yaml.safe_load((ROOT / SYSTEM).read_text())["volumes"]
    for name, service in services(SYSTEM).items():
        for volume in service.get("volumes", []):
            source = str(volume).removesuffix(":ro").rsplit(":", 1)[0]
            may_write = source in volumes or (name, volume) == ("cli", ".:/project")
            assert may_write or str(volume).endswith((":ro", ":ro,z", SOCKET)), f"{name}: {volume}"
    for name in WORKERS:
        state = f"{name}-state"
        assert f"{state}:/var/lib/evictd" in services(SYSTEM)[name]["volumes"]
        prepared = [volume.split(":")[0] for volume in services(SYSTEM)["bus-init"]["volumes"]]
        assert state in prepared, "bus-init sets the owner of a new volume"


def test_node_and_broker_can_be_set_in_the_environment() -> None:
    everything = services(SYSTEM)
    resolver = everything["node-name"]
    assert resolver["command"] == ["node-name", "--write", "/run/node/name"]
    assert resolver["environment"] == {"EVICTD_NODE": "${EVICTD_NODE:-}"}
    for name in set(everything) - {"bus", "oom-guard", "ready", *ONE_SHOT}:
        environment = everything[name]["environment"]
        assert environment["EVICTD_NODE_FILE"] == "/run/node/name"
        assert environment["EVICTD_BROKER"] == "${EVICTD_BROKER:-mqtt://bus:1883}"
        assert "node:/run/node:ro" in everything[name]["volumes"]


def test_engine_socket_is_mounted_only_where_needed() -> None:
    """Access to the socket is equivalent to root on the host."""
    workers = {"collector", "responder"}
    assert engine_users(SYSTEM) == {"node-name", "oom-guard", "cli", *workers}


def test_shipped_acl_is_up_to_date() -> None:
    """Regenerate it with `evictd access-list > deploy/mosquitto/acl`."""
    assert (ROOT / "deploy/mosquitto/acl").read_text() == access_list()


def test_broker_user_matches_the_password_file() -> None:
    """The user is explicit so that `evictd status` can log in from a worker's container."""
    environments = [service.get("environment", {}) for service in services(SYSTEM).values()]
    logins = [
        environment for environment in environments if "EVICTD_BROKERPASSWORD_FILE" in environment
    ]
    assert len(logins) == 11
    for environment in logins:
        assert (
            Path(environment["EVICTD_BROKERPASSWORD_FILE"]).stem == environment["EVICTD_BROKERUSER"]
        )


def test_cli_service_uses_the_operator_login_and_collector_mounts() -> None:
    service = services(SYSTEM)["cli"]
    assert service["profiles"] == ["cli"]
    assert service["environment"]["EVICTD_BROKERUSER"] == "operator"
    assert "depends_on" not in service
    collector = services(SYSTEM)["collector"]
    assert {v for v in collector["volumes"] if ":/host/" in v} <= set(service["volumes"])
    for variable in ("EVICTD_SOURCES", "EVICTD_CONFIG"):
        assert service["environment"][variable] == collector["environment"][variable]


def test_bus_init_creates_every_acl_user() -> None:
    script = (ROOT / "deploy/mosquitto/bus-init.sh").read_text()
    assert all(re.search(rf"\b{user}\b", script) for user in USERS)


@pytest.mark.parametrize("file", [SYSTEM, SINGLE])
def test_long_running_services_have_a_health_check_every_minute(file: str) -> None:
    checks = {
        name: service.get("healthcheck")
        for name, service in services(file).items()
        if name not in {"oom-guard", "config-check", "startup-check", "ready", *ONE_SHOT}
        and "profiles" not in service
    }
    assert all(check and check["interval"] == "60s" for check in checks.values()), checks
    assert all("start_period" in check for check in checks.values() if check)


@pytest.mark.parametrize("file", [SYSTEM, SINGLE])
def test_locally_built_image_is_not_pulled(file: str) -> None:
    """A failed pull would cancel those of the project's other services."""
    local = [item for item in services(file).values() if "evictd:local" in item["image"]]
    assert {item.get("pull_policy") for item in local} in (
        {"never"},
        {"${EVICTD_PULL_POLICY:-never}"},
    )


def test_ports_are_fixed_and_published_on_loopback_only() -> None:
    published = [port for service in services(SYSTEM).values() for port in service.get("ports", [])]
    assert published == [
        "127.0.0.1:${EVICTD_PORT:-18830}:1883",
        "${EVICTD_GATEWAY_ADDRESS:-127.0.0.1}:${EVICTD_GATEWAY_PORT:-18880}:18880",
    ]


@pytest.mark.parametrize("file", [SYSTEM, SINGLE, "deploy/compose.socket-proxy.yml"])
def test_files_are_compatible_with_compose_v1(file: str) -> None:
    """`start_interval` and `include` are refused by docker-compose 1.29; `version` is obsolete."""
    text = (ROOT / file).read_text()
    document = yaml.safe_load(text)
    assert not {"version", "include", "name"} & set(document)
    assert "start_interval" not in text


@pytest.mark.parametrize("service", EACH_SERVICE)
def test_services_need_no_entitlement_that_an_engine_may_refuse(service: dict[str, Any]) -> None:
    assert "network" not in service.get("build", {})
    allowed = {"CHOWN", "DAC_OVERRIDE", "IPC_LOCK", "KILL", "SETUID", "SETGID", "SYS_PTRACE"}
    assert set(service.get("cap_add", [])) <= allowed


@pytest.mark.parametrize("service", EACH_SERVICE)
def test_bind_mounts_are_usable_under_selinux(service: dict[str, Any]) -> None:
    binds = [volume for volume in service.get("volumes", ()) if volume.startswith((".", "/", "$"))]
    relabelled = [volume for volume in binds if volume.endswith(",z")]
    assert all(volume.startswith(("./deploy/", "./deploy:")) for volume in relabelled)
    assert ("label=disable" in service.get("security_opt", [])) == (binds != relabelled)


def test_proxies_resolve_a_long_running_client_first() -> None:
    text = (ROOT / "deploy/compose.socket-proxy.yml").read_text()
    assert re.findall(r"-allowfrom=([\w-]+)", text) == ["collector", "responder"]


def test_checkout_has_unix_line_endings_on_every_platform() -> None:
    assert "* text=auto eol=lf" in (ROOT / ".gitattributes").read_text().splitlines()


def test_every_compose_variable_is_documented() -> None:
    text = (ROOT / SYSTEM).read_text()
    documented = re.findall(
        r"^\| `([A-Z_]+)`",
        (ROOT / "docs/deployments/the-compose-stack.md").read_text(),
        re.MULTILINE,
    )
    assert set(re.findall(r"\$\{(\w+)", text)) == set(documented)


def test_shipped_configuration_is_frozen() -> None:
    """Installations have edited it, and any change would keep them from pulling an upgrade."""
    digest = hashlib.sha256((ROOT / "deploy/evictd.yaml").read_bytes()).hexdigest()
    assert digest == "baffef38c029d4b315de9429ab88e73815bc22af9a3c445cc4175f5a08a44aa5"


def test_manual_has_no_copy_of_the_single_container_that_could_become_outdated() -> None:
    pages = (ROOT / "README.md", *ROOT.glob("docs/**/*.md"))
    assert [page.name for page in pages if "container_name: evictd" in page.read_text()] == []
    assert f"cp {SINGLE} " in (ROOT / "docs/deployments/the-single-container.md").read_text()


def test_single_container_starts_with_the_default_stacks_settings() -> None:
    """It has its own file, so that an edited deploy/evictd.yaml never ends up in an image."""
    single, stack = (ROOT / "deploy/container/default.yaml", ROOT / "deploy/evictd.yaml")
    assert yaml.safe_load(single.read_text()) == yaml.safe_load(stack.read_text())


def test_single_container_has_the_privileges_of_the_separate_workers() -> None:
    [single], stack = services(SINGLE).values(), services(SYSTEM)
    for worker in (stack["collector"], stack["responder"]):
        assert set(worker["cap_add"]) <= set(single["cap_add"])
        for key in ("pid", "security_opt", "userns_mode", "cap_drop", "restart"):
            assert single[key] == worker[key], key
    assert "oom_score_adj" not in single, "some engines refuse to start with a negative score"


def test_single_container_runs_first_but_leaves_a_fifth_of_one_core() -> None:
    [single] = services(SINGLE).values()
    assert (single["cpu_shares"], single["cpu_quota"]) == (262_144, 80_000)
    assert "cpus" not in single, "without CFS quotas, an engine rejects it instead of ignoring it"
