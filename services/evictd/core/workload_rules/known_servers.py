"""Recognize a server by its image, its program or its port. `roles` weighs this evidence."""

import re
from typing import NamedTuple

from evictd_schemas.values.observation import Role


class Server(NamedTuple):
    role: Role
    product: str


POSTGRESQL = (
    "postgres(ql)?(-repmgr)?|postgis|pgvector|pgvecto-rs|vchord-postgres|pgautoupgrade|"
    "timescaledb(-ha)?|spilo|citus|paradedb|pgrouting"
)
REPOSITORIES = {
    Role.DATA_STORE: (
        f"{POSTGRESQL}|cockroach|mysql(-server)?|mariadb(-galera)?|"
        "percona(-server(-mongodb)?|-xtradb-cluster)?|mssql/server|"
        "mongo|mongodb(-(community|enterprise)-server)?|couchdb|couchbase(/server)?|"
        "(redis|valkey)(-cluster|-sentinel)?|redis-stack(-server)?|keydb|dragonfly|memcached|"
        "etcd|zookeeper|cp-zookeeper|influxdb|victoria-metrics|questdb|clickhouse(-server)?|"
        "cassandra|scylla|neo4j|elasticsearch(-oss)?|opensearch|solr|meilisearch|typesense|"
        "qdrant|weaviate|chroma(db)?|milvus|minio|garage|surrealdb|azure-sql-edge|"
        "valkey-bundle|vault|openbao|consul|aerospike(-server)?|arangodb|crate|dgraph|"
        "eventstore|ferretdb|firebird|manticore|memgraph|ravendb|rethinkdb|rqlite|tdengine|"
        "tidb|tikv|yugabyte|rustfs|seaweedfs|prometheus|loki|"
        "oracle-(xe|free)|oracle/database|database/(free|express|standard|enterprise)"
    ),
    Role.BROKER: (
        "rabbitmq|kafka(-native)?|cp-kafka|redpanda|pulsar|nats(-streaming)?|"
        "activemq(-artemis|-classic)?|(eclipse-)?mosquitto|emqx|vernemq|hivemq(-ce|4)"
    ),
    Role.PROXY: (
        "traefik|caddy(-docker-proxy)?|haproxy|envoy|kong|varnish|squid|openresty|swag|"
        "nginx(-unprivileged|-proxy|-proxy-manager)?|cloudflared|pgbouncer|pgpool|proxysql|"
        "maxscale|apisix|tyk-gateway|kamal-proxy|oauth2-proxy|pomerium|bunkerweb|https-portal|"
        "zoraxy|frp[cs]|ngrok|fosrl/(pangolin|gerbil|newt)|privoxy|tinyproxy|shadowsocks(-libev)?|"
        "npmplus"
    ),
    Role.NETWORK: (
        "wireguard|wg-easy|gluetun|openvpn(-as|-client)?|tailscaled?|headscale|netbird|"
        "zerotier|strongswan|ipsec-vpn-server|softethervpn|nordlynx|nebulaoss/nebula|"
        "twingate/connector|pihole|adguardhome|unbound|coredns|bind9|blocky|dnsmasq|dns-server|"
        "dnscrypt-proxy|pdns-(auth|recursor)"
    ),
}
"""The last path components of each role's images. They must match in full, because tools for a
product are named after it, as are `postgres-exporter` and `mongo-express`.
"""
BUILD_SUFFIX = r"(-(\d+|alpine|debian|ubuntu|wolfi|distroless|c\d+s|centos\d+|rhel\d+))*"
"""Some vendors put the version or base system in the name, as in `sclorg/postgresql-16-c9s`."""
PROGRAM_SUFFIXES = ("", "d", "-server", "-prod")
"""Most programs are their product's name with one of these, as are `mysqld` and `redis-server`."""
PROGRAM_PRODUCTS = {
    "postmaster": "postgres",
    "patroni": "postgres",
    "mysqld_safe": "mysql",
    "mongos": "mongo",
    "sqlservr": "mssql/server",
    "influxd": "influxdb",
    "influxdb3": "influxdb",
    "kvrocks": "redis",
}
"""The other programs, each with the product that it is or stands in for."""
CLIENT_PROGRAMS = frozenset({"mysql", "mariadb", "mongo"})
"""These have their product's name, but are not its server."""
STORE_PORTS = {
    "1433": Server(Role.DATA_STORE, "mssql/server"),
    "1521": Server(Role.DATA_STORE, "oracle/database"),
    "2181": Server(Role.DATA_STORE, "zookeeper"),
    "2379": Server(Role.DATA_STORE, "etcd"),
    "2424": Server(Role.DATA_STORE, "orientdb"),
    "3306": Server(Role.DATA_STORE, "mysql"),
    "5432": Server(Role.DATA_STORE, "postgres"),
    "5984": Server(Role.DATA_STORE, "couchdb"),
    "6333": Server(Role.DATA_STORE, "qdrant"),
    "6379": Server(Role.DATA_STORE, "redis"),
    "7687": Server(Role.DATA_STORE, "neo4j"),
    "8428": Server(Role.DATA_STORE, "victoria-metrics"),
    "8529": Server(Role.DATA_STORE, "arangodb"),
    "9042": Server(Role.DATA_STORE, "cassandra"),
    "9200": Server(Role.DATA_STORE, "elasticsearch"),
    "9428": Server(Role.DATA_STORE, "victoria-logs"),
    "11211": Server(Role.DATA_STORE, "memcached"),
    "19530": Server(Role.DATA_STORE, "milvus"),
    "26257": Server(Role.DATA_STORE, "cockroach"),
    "27017": Server(Role.DATA_STORE, "mongo"),
    "28015": Server(Role.DATA_STORE, "rethinkdb"),
    "1883": Server(Role.BROKER, "mqtt"),
    "4222": Server(Role.BROKER, "nats"),
    "5672": Server(Role.BROKER, "rabbitmq"),
    "6650": Server(Role.BROKER, "pulsar"),
    "9092": Server(Role.BROKER, "kafka"),
    "61616": Server(Role.BROKER, "activemq"),
}
"""Ports that applications do not use. ClickHouse's 8123 and MinIO's 9000 are therefore missing."""
COMPATIBLE_PRODUCTS = (
    f"pg|{POSTGRESQL}",
    "(mysql|mariadb|percona).*",
    "(redis|valkey|keydb|dragonfly).*",
    "(elastic|open)search.*",
)


def identify_image(image: str) -> Server | None:
    """Return the server of a known image. The registry, vendor, tag and digest are ignored."""
    repository = re.sub(r":[^/]*$", "", image.partition("@")[0])
    for role, pattern in REPOSITORIES.items():
        if match := re.search(f"(?:^|/)({pattern}){BUILD_SUFFIX}$", repository):
            return Server(role, match[1])
    return None


def identify_program(program: str) -> Server | None:
    """Return the server that has a program with this file name."""
    if program in CLIENT_PROGRAMS:
        return None
    name = PROGRAM_PRODUCTS.get(program, program)
    servers = (identify_image(name.removesuffix(suffix)) for suffix in PROGRAM_SUFFIXES)
    return next(filter(None, servers), None)


def is_named_after(word: str, product: str) -> bool:
    """Whether a word of a name, such as `mysql`, means this product or a compatible one."""
    is_compatible = any(
        re.fullmatch(pattern, word) and re.fullmatch(pattern, product)
        for pattern in COMPATIBLE_PRODUCTS
    )
    return is_compatible or word.removesuffix("db") in product
