"""Recognize the images of data stores, message brokers and proxies, for `evictd init`."""

import re

REPOSITORIES = {
    "a data store": (
        "postgres(ql)?(-repmgr)?|postgis|pgvector|pgvecto-rs|vchord-postgres|pgautoupgrade|"
        "timescaledb(-ha)?|spilo|citus|cockroach|mysql(-server)?|mariadb(-galera)?|"
        "percona(-server(-mongodb)?|-xtradb-cluster)?|mssql/server|"
        "mongo|mongodb(-(community|enterprise)-server)?|couchdb|couchbase(/server)?|"
        "(redis|valkey)(-cluster|-sentinel)?|redis-stack(-server)?|keydb|dragonfly|memcached|"
        "etcd|zookeeper|cp-zookeeper|influxdb|victoria-metrics|questdb|clickhouse(-server)?|"
        "cassandra|scylla|neo4j|elasticsearch(-oss)?|opensearch|solr|meilisearch|typesense|"
        "qdrant|minio"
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


def describe_image(image: str) -> str | None:
    """Return a phrase such as `runs redis, a data store`, or None for an unknown image.

    The registry, vendor, tag and digest are ignored.
    """
    repository = re.sub(r":[^/]*$", "", image.partition("@")[0])
    for role, pattern in REPOSITORIES.items():
        if match := re.search(f"(?:^|/)({pattern}){BUILD_SUFFIX}$", repository):
            return f"runs {match[1]}, {role}"
    return None
