"""Servers are recognized by their image, but the tools that are named after them are not."""

import pytest

from evictd.core.image_roles import describe_image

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
    ],
)
def test_server_is_recognized(image: str, expected: str) -> None:
    assert describe_image(image) == f"runs {expected}"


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
    ],
)
def test_other_image_is_not_recognized(image: str) -> None:
    assert describe_image(image) is None
