"""Recognize the images of data stores, message brokers and proxies."""

import re

POSTGRESQL = (
    "postgres(ql)?(-repmgr)?|postgis|pgvector|pgvecto-rs|vchord-postgres|pgautoupgrade|"
    "timescaledb(-ha)?|spilo|citus|paradedb|pgrouting"
)
REPOSITORIES = {
    "a data store": (
        f"{POSTGRESQL}|cockroach|mysql(-server)?|mariadb(-galera)?|"
        "percona(-server(-mongodb)?|-xtradb-cluster)?|mssql/server|"
        "mongo|mongodb(-(community|enterprise)-server)?|couchdb|couchbase(/server)?|"
        "(redis|valkey)(-cluster|-sentinel)?|redis-stack(-server)?|keydb|dragonfly|memcached|"
        "etcd|zookeeper|cp-zookeeper|influxdb|victoria-metrics|questdb|clickhouse(-server)?|"
        "cassandra|scylla|neo4j|elasticsearch(-oss)?|opensearch|solr|meilisearch|typesense|"
        "qdrant|weaviate|chroma(db)?|milvus|minio|"
        "oracle-(xe|free)|oracle/database|database/(free|express|standard|enterprise)"
    ),
    "a message broker": (
        "rabbitmq|kafka(-native)?|cp-kafka|redpanda|pulsar|nats(-streaming)?|"
        "activemq(-artemis|-classic)?|(eclipse-)?mosquitto|emqx|vernemq|hivemq(-ce|4)"
    ),
    "a proxy": (
        "traefik|caddy(-docker-proxy)?|haproxy|envoy|kong|varnish|squid|openresty|swag|"
        "nginx(-unprivileged|-proxy|-proxy-manager)?|cloudflared|pgbouncer|pgpool|proxysql"
    ),
}
"""The last path components of each role's images. They must match in full, because tools for a
product are named after it, as are `postgres-exporter` and `mongo-express`.
"""
BUILD_SUFFIX = r"(-(\d+|alpine|debian|ubuntu|c\d+s|centos\d+|rhel\d+))*"
"""Some vendors put the version or base system in the name, as in `sclorg/postgresql-16-c9s`."""
JOB_WORDS = "batch|cron|jobs?|workers?|runner|builder|backups?|exporter"
DATA_STORE_WORDS = (
    "db|database|pg|postgres(ql)?|postgis|mysql|mariadb|mssql|mongo(db)?|redis|valkey|"
    "etcd|influxdb|timescaledb|clickhouse|cassandra|elasticsearch|opensearch|minio|"
    "weaviate|chroma(db)?|milvus|oracle(db)?|kafka|rabbitmq"
)
CLIENT_WORDS = frozenset({"backup", "backups", "cron", "exporter"})
"""A workload with such a name uses a server's image only for its client, such as `pg_dump`."""
NGINX_RELOAD = "[nginx, -s, reload]"
RELOAD_COMMANDS = {
    "nginx": NGINX_RELOAD,
    "openresty": "[openresty, -s, reload]",
}
"""These proxies by default resolve names only when they load their configuration."""


def describe_image(image: str) -> str | None:
    """Return a phrase such as `runs redis, a data store`, or None for an unknown image.

    The registry, vendor, tag and digest are ignored.
    """
    found = _identify_image(image)
    return None if found is None else f"runs {found[0]}, {found[1]}"


def is_data_store(image: str, name: str) -> bool:
    """Whether `evictd init` would protect the workload as a data store or a message broker."""
    words = re.findall("[a-z]+", name.lower())
    if CLIENT_WORDS.isdisjoint(words) and (found := _identify_image(image)):
        return found[1] != "a proxy"
    is_job = any(re.fullmatch(JOB_WORDS, word) for word in words)
    return not is_job and any(re.fullmatch(DATA_STORE_WORDS, word) for word in words)


def is_postgresql(image: str) -> bool:
    """Whether the image is the PostgreSQL server, with or without extensions."""
    found = _identify_image(image)
    return found is not None and re.fullmatch(POSTGRESQL, found[0]) is not None


def guess_reload_command(image: str, name: str) -> str | None:
    """Return the likely `reloadCommand` of a container. For an unknown image, its name decides."""
    if (found := _identify_image(image)) is not None:
        return RELOAD_COMMANDS.get(found[0].partition("-")[0])
    if not image or not (words := re.findall("[a-z]+", name.lower())):
        return None
    return (
        f"{NGINX_RELOAD} if it is nginx" if words[-1] == "proxy" else RELOAD_COMMANDS.get(words[-1])
    )


def _identify_image(image: str) -> tuple[str, str] | None:
    """Return the product and its role."""
    repository = re.sub(r":[^/]*$", "", image.partition("@")[0])
    for role, pattern in REPOSITORIES.items():
        if match := re.search(f"(?:^|/)({pattern}){BUILD_SUFFIX}$", repository):
            return match[1], role
    return None
