"""A listed container's role comes from its image, program, ports and name, in that order."""

import shlex

import msgspec
import pytest
from tests.unit.runtimes.docker.listings import list_pods

from evictd.core.workload_rules.roles import (
    find_reload_command,
    guess_role,
    is_postgresql,
    keeps_addresses,
)


def add(double, name, command="app", *, image="shop-own", exposed=(), published=(), after=""):
    container = double.add(
        str(len(double.listing) + 1),
        f"shop-{name}-1",
        com_docker_compose_project="shop",
        com_docker_compose_service=name,
    )
    inspection = double.inspections[container]
    path, *arguments = shlex.split(command)
    bindings = {f"{port}/tcp": [{"HostPort": f"2{port}"}] for port in published}
    inspection |= {"Path": path, "Args": arguments, "NetworkSettings": {"Ports": bindings}}
    inspection["Config"] |= {"Image": image, "ExposedPorts": {f"{n}/tcp": {} for n in exposed}}
    inspection["Config"]["Cmd"] = arguments
    inspection["Config"]["Labels"]["com.docker.compose.depends_on"] = after


@pytest.mark.parametrize(
    ("name", "traits", "expected"),
    [
        ("one", {"image": "haproxy", "command": "postgres"}, "Proxy Image haproxy"),
        ("one", {"command": "docker-entrypoint.sh postgres"}, "DataStore Program postgres"),
        ("one", {"command": "redis-server"}, "DataStore Program redis"),
        ("one", {"command": "/run.sh redis-server"}, "DataStore Program redis"),
        ("one", {"command": "/init nginx -g daemon"}, "Proxy Program nginx"),
        ("one", {"command": "pg_dump postgres"}, "Job Program"),
        ("one", {"command": "mysqld"}, "DataStore Program mysql"),
        ("one", {"command": "/opt/mssql/bin/sqlservr"}, "DataStore Program mssql/server"),
        ("one", {"command": "/entrypoint.sh influxdb3 serve"}, "DataStore Program influxdb"),
        ("one", {"command": "rabbitmq-server"}, "Broker Program rabbitmq"),
        ("worker", {"command": "caddy run"}, "Proxy Program caddy"),
        ("one", {"command": "mysql -h db"}, "Application"),
        ("one", {"exposed": [9200]}, "DataStore Port elasticsearch"),
        ("worker", {"published": [9092]}, "Broker Port kafka"),
        ("one", {"exposed": [8123, 9000], "published": [80]}, "Application"),
        # A proxy on a store's port
        ("db", {"command": "pgbouncer x.ini", "exposed": [5432]}, "Proxy Program pgbouncer"),
        ("one", {"image": "nginx", "published": [3306]}, "Proxy Image nginx"),
        ("db-proxy", {"published": [5432]}, "Proxy Name"),
        ("one", {"image": "acme/pooler", "exposed": [5432]}, "Proxy Name"),
        ("proxy-db", {"exposed": [5432]}, "DataStore Port postgres"),
        # Tools that are built from a store's image
        ("db-backup", {"exposed": [5432]}, "Job Name"),
        ("db-exporter", {"exposed": [5432], "published": [9187]}, "Job Name"),
        ("one", {"command": "sh -c 'pg_dump a >b'", "exposed": [5432]}, "Job Program"),
        ("one", {"image": "acme/postgres-backup-local", "exposed": [5432]}, "Job Image"),
        ("db-backup", {"command": "postgres"}, "DataStore Program postgres"),
        ("one", {"image": "redis", "command": "exporter", "published": [9121]}, "Job Program"),
        ("one", {"image": "postgres", "command": "docker-entrypoint.sh pg_dump a"}, "Job Program"),
        ("one", {"image": "redis", "command": "/backup.sh"}, "DataStore Image redis"),
        ("one", {"image": "redis", "command": "/entrypoint exporter"}, "DataStore Image redis"),
        (
            "one",
            {"image": "redis", "command": "sh -c 'redis-server & redis_exporter'"},
            "DataStore Image redis",
        ),
        # Names
        ("db", {"command": "crond"}, "DataStore Name"),
        ("desk-nginx", {"published": [8080]}, "Proxy Name nginx"),
        ("builder", {}, "Job Name"),
        ("builder", {"published": [8080]}, "Application"),
        ("cron", {"command": "crond", "published": [8080]}, "Application"),
        ("node-exporter", {"published": [9100]}, "Job Name"),
    ],
)
async def test_strongest_evidence_decides(double, name, traits, expected):
    add(double, name, **traits)
    (pod,) = (await list_pods(double)).values()
    assert f"{pod.role} {pod.role_evidence} {pod.product}".strip() == expected


@pytest.mark.parametrize(
    ("name", "server", "exposed", "role"),
    [
        ("web-nginx-mysql", "mysql", [8080], "Application"),
        ("web-nginx-mysql", "mariadb", [], "Application"),
        ("tokens-postgresql", "pgvector/pgvector", [3567], "Application"),
        ("web-nginx-mysql", "redis", [8080], "DataStore"),
        ("web-nginx-mysql", "unknown", [8080], "DataStore"),
        ("db", "elasticsearch", [], "DataStore"),
        ("postgres-replica", "postgres", [], "DataStore"),
        ("redis2", "redis", [], "DataStore"),
        ("second-minio", "minio", [9000], "DataStore"),
    ],
)
async def test_frontend_is_told_from_its_store(double, name, server, exposed, role):
    add(double, "server", image=server, exposed=[9000])
    add(double, name, exposed=exposed, after="server:service_started:false")
    assert (await list_pods(double))[f"shop/{name}"].role == role


async def test_program_is_treated_like_its_image_but_a_port_is_not(double):
    add(double, "one", "postgres")
    add(double, "two", exposed=[5432])
    add(double, "three", "nginx")
    add(double, "proxy", "traefik")
    pods = await list_pods(double)

    assert [name for name, pod in pods.items() if is_postgresql(pod)] == ["shop/one"]
    assert [name for name, pod in pods.items() if keeps_addresses(pod)] == ["shop/three"]
    assert find_reload_command(pods["shop/three"]) == ["nginx", "-s", "reload"]
    assert guess_role(pods["shop/one"]).reason == "runs postgres, a data store (by its program)"
    assert guess_role(pods["shop/two"]).reason == "has the port of postgres, a data store"


async def test_command_is_not_published(double):
    add(double, "one", "redis-server --requirepass S3CRET")
    add(double, "two", "S3CRET-exporter")
    assert b"S3CRET" not in msgspec.json.encode(await list_pods(double))
