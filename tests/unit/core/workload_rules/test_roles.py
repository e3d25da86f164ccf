"""Servers are recognized by their image, but the tools that are named after them are not."""

import pytest

from evictd.core.workload_rules.roles import guess_role
from evictd_schemas import Pod
from evictd_schemas.values.observation import Role


def guess(image, name="app"):
    return guess_role(Pod(namespace="_", name=name, uid="", image=image))


DIGEST = "sha256:" + "0" * 64


@pytest.mark.parametrize(
    ("image", "expected"),
    [
        ("redis", "redis, a data store"),
        ("docker.io/library/postgres:16-alpine", "postgres, a data store"),
        (f"registry.example.com:5000/mirror/mariadb:11@{DIGEST}", "mariadb, a data store"),
        ("registry.example.com:5000/mongo", "mongo, a data store"),
        ("bitnami/postgresql", "postgresql, a data store"),
        ("quay.io/sclorg/postgresql-16-c9s", "postgresql, a data store"),
        ("pgvector/pgvector:pg16", "pgvector, a data store"),
        ("postgis/postgis:16-3.4", "postgis, a data store"),
        ("mcr.microsoft.com/mssql/server:2022-latest", "mssql/server, a data store"),
        ("cr.weaviate.io/semitechnologies/weaviate:1.27.0", "weaviate, a data store"),
        ("ghcr.io/chroma-core/chroma", "chroma, a data store"),
        ("milvusdb/milvus:v2.5.4", "milvus, a data store"),
        ("gvenzl/oracle-free:23-slim", "oracle-free, a data store"),
        (
            "container-registry.oracle.com/database/express:21.3.0-xe",
            "database/express, a data store",
        ),
        ("rabbitmq:3-management", "rabbitmq, a message broker"),
        ("confluentinc/cp-kafka", "cp-kafka, a message broker"),
        (f"eclipse-mosquitto@{DIGEST}", "eclipse-mosquitto, a message broker"),
        ("jc21/nginx-proxy-manager:latest", "nginx-proxy-manager, a proxy"),
        ("haproxytech/haproxy-alpine", "haproxy, a proxy"),
        ("hashicorp/vault", "vault, a data store"),
        ("dxflrs/garage:v2", "garage, a data store"),
        ("valkey/valkey-bundle", "valkey-bundle, a data store"),
        ("ghcr.io/wg-easy/wg-easy:15", "wg-easy, network infrastructure"),
        ("qmcgaw/gluetun", "gluetun, network infrastructure"),
        ("linuxserver/wireguard", "wireguard, network infrastructure"),
        ("adguard/adguardhome", "adguardhome, network infrastructure"),
        ("pihole/pihole", "pihole, network infrastructure"),
        ("powerdns/pdns-auth-49", "pdns-auth, network infrastructure"),
        ("zerotier/zerotier", "zerotier, network infrastructure"),
        ("twingate/connector", "twingate/connector, network infrastructure"),
        ("apache/apisix:3", "apisix, a proxy"),
        ("basecamp/kamal-proxy", "kamal-proxy, a proxy"),
        ("fosrl/newt", "fosrl/newt, a proxy"),
        ("arangodb", "arangodb, a data store"),
        ("prom/prometheus", "prometheus, a data store"),
    ],
)
def test_server_is_recognized(image: str, expected: str) -> None:
    assert guess(image).reason == f"runs {expected} (by its image)"


@pytest.mark.parametrize(
    "image",
    [
        "",
        DIGEST,
        "oliver006/redis_exporter",
        "nginx/nginx-prometheus-exporter",
        "mongo-express",
        "oraclelinux:9",
        "container-registry.oracle.com/database/ords",
        "redis/redisinsight",
        "provectuslabs/kafka-ui",
        "prodrigestivill/postgres-backup-local",
        "example/backup-postgres",
        "postgrest/postgrest",
        "traefik/whoami",
        "example/notes:postgres",
        "redis:5000/notes",
        "vaultwarden/server",
        "example/connector",
    ],
)
def test_other_image_is_not_recognized(image: str) -> None:
    assert guess(image) is None


@pytest.mark.parametrize(
    ("name", "image", "role"),
    [
        ("db-backup", "postgres:17", Role.JOB),
        ("db-backup-daily", "postgres:17", Role.JOB),
        ("backup-portal-db", "postgres:17", Role.DATA_STORE),
        ("srv-captain--job-board-db", "img-captain-job-board-db:3", Role.DATA_STORE),
        ("dokku.postgres.backup-portal", "postgres:17", Role.DATA_STORE),
        ("pg16db", "local", Role.DATA_STORE),
        ("shop-web-4f1db7a90c", "shop", None),
        ("k4db8sgw0c", "shop", None),
    ],
)
def test_role_is_not_read_from_an_application_name_or_an_id(name, image, role):
    assert getattr(guess(image, name), "role", None) is role


@pytest.mark.parametrize(
    ("image", "name", "has_dns_port", "role"),
    [
        ("acme/vpn:2", "office", False, Role.NETWORK),
        ("acme/filter", "worker", True, Role.NETWORK),
        ("acme/dns", "zone-db", True, Role.DATA_STORE),
    ],
)
def test_network_service_is_recognized_without_a_product_name(image, name, has_dns_port, role):
    pod = Pod(namespace="_", name=name, uid="", image=image, publishes_dns_port=has_dns_port)
    assert guess_role(pod).role is role


@pytest.mark.parametrize(("publishes_port", "role"), [(False, Role.JOB), (True, Role.DATA_STORE)])
def test_store_that_is_named_like_a_client_is_told_by_its_port(
    publishes_port: bool, role: Role
) -> None:
    pod = Pod(
        namespace="_", name="db-backup", uid="", image="postgres", publishes_port=publishes_port
    )
    assert guess_role(pod).role is role
