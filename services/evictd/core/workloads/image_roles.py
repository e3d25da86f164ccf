"""Guess a container's role from its image and name, for `evictd init` and `candidates: auto`."""

import re
from enum import StrEnum
from functools import lru_cache

from msgspec import Struct

from evictd.core.workloads.identity import name_entry
from evictd_schemas import Pod


class Role(StrEnum):
    DATA_STORE = "a data store"
    BROKER = "a message broker"
    PROXY = "a proxy"
    NETWORK = "network infrastructure"
    JOB = "a background job"


class Guess(Struct, frozen=True):
    """A role. `product` is the server that it runs, or empty if only a name suggests the role."""

    role: Role
    product: str = ""

    @property
    def needs_protection(self) -> bool:
        return self.role is not Role.JOB

    @property
    def carries_traffic(self) -> bool:
        """Whether other services depend on it to be reached, and a restart loses no data."""
        return self.role in (Role.PROXY, Role.NETWORK)

    @property
    def reason(self) -> str:
        if self.product:
            return f"runs {self.product}, {self.role}"
        return f"named like {self.role}"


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
        "zoraxy|frp[cs]|ngrok|fosrl/(pangolin|gerbil|newt)|privoxy|tinyproxy|shadowsocks(-libev)?"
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
BUILD_SUFFIX = r"(-(\d+|alpine|debian|ubuntu|c\d+s|centos\d+|rhel\d+))*"
"""Some vendors put the version or base system in the name, as in `sclorg/postgresql-16-c9s`."""
NAME_WORDS = {
    Role.JOB: "batch|cron|jobs?|workers?|runner|builder|backups?|exporter",
    Role.DATA_STORE: (
        "db|database|pg|postgres(ql)?|postgis|mysql|mariadb|mssql|mongo(db)?|redis|valkey|"
        "etcd|influxdb|timescaledb|clickhouse|cassandra|elasticsearch|opensearch|minio|"
        "weaviate|chroma(db)?|milvus|oracle(db)?|kafka|rabbitmq"
    ),
    Role.NETWORK: (
        "proxy|ingress|traefik|caddy|haproxy|dns|pihole|vpn|wireguard|tailscaled?|cloudflared"
    ),
}
"""The last of these in a name decides: `db-backup` is a job, and `job-board-db` a data store."""
CLIENT_WORDS = frozenset({"backup", "backups", "cron", "exporter"})
"""A workload with such a name uses a server's image only for its client, such as `pg_dump`, unless
it publishes a port.
"""
APPLICATION_NAME = re.compile(r"srv-captain--|dokku\.")
"""CapRover and Dokku name a server after the application that it belongs to, not after its role."""
IDENTIFIER = re.compile(r"[0-9a-f]{7,}|(?=.{7})[a-z]*(\d+[a-z]+){2,}\d*")
"""A commit or a random ID, whose letters can spell `db` by chance."""
NGINX_RELOAD = "[nginx, -s, reload]"
RELOAD_COMMANDS = {
    "nginx": NGINX_RELOAD,
    "openresty": "[openresty, -s, reload]",
}
"""These proxies by default resolve names only when they load their configuration."""


def guess_role(pod: Pod) -> Guess | None:
    """Return the workload's likely role, or None for an ordinary application."""
    guess = _guess(pod.image, name_entry(pod).partition("/")[2], is_server=pod.publishes_port)
    if pod.publishes_dns_port and not (guess and guess.needs_protection):
        return Guess(Role.NETWORK, "a DNS server")
    return guess


@lru_cache(maxsize=1024)
def _guess(image: str, name: str, *, is_server: bool) -> Guess | None:
    hints = [
        (word, role)
        for word in _list_words(name)
        for role, pattern in NAME_WORDS.items()
        if re.fullmatch(pattern, word)
    ]
    by_name = Guess(hints[-1][1]) if hints else None
    is_client = hints and hints[-1][0] in CLIENT_WORDS and not APPLICATION_NAME.match(name)
    if is_client and not is_server:
        return by_name

    if found := _identify_image(image):
        product, role = found
        return Guess(role, product)
    is_network_image = re.fullmatch(NAME_WORDS[Role.NETWORK], name_product(image))
    if is_network_image and not (by_name and by_name.needs_protection):
        return Guess(Role.NETWORK)
    return by_name


def name_product(image: str) -> str:
    """Return the last path component of an image, without its tag or digest."""
    return image.partition("@")[0].rpartition("/")[2].partition(":")[0]


def _list_words(name: str) -> list[str]:
    parts = (
        part for part in re.findall("[a-z0-9]+", name.lower()) if not IDENTIFIER.fullmatch(part)
    )
    return re.findall("[a-z]+", " ".join(parts))


def needs_protection(pod: Pod) -> bool:
    """Whether `evictd init` would protect the workload. No advice may make it a candidate."""
    return (guess := guess_role(pod)) is not None and guess.needs_protection


def is_data_store(pod: Pod) -> bool:
    """Whether `evictd init` would protect the workload as a data store or a message broker."""
    return (guess := guess_role(pod)) is not None and guess.role in (Role.DATA_STORE, Role.BROKER)


def is_postgresql(image: str) -> bool:
    """Whether the image is the PostgreSQL server, with or without extensions."""
    found = _identify_image(image)
    return found is not None and re.fullmatch(POSTGRESQL, found[0]) is not None


def find_reload_command(pod: Pod) -> list[str] | None:
    """Return the `reloadCommand` of a container whose image is known to have one."""
    program = guess.product.partition("-")[0] if (guess := guess_role(pod)) else ""
    return [program, "-s", "reload"] if program in RELOAD_COMMANDS else None


def guess_reload_command(image: str, name: str) -> str | None:
    """Return the likely `reloadCommand` of a container. For an unknown image, its name decides."""
    if (found := _identify_image(image)) is not None:
        return RELOAD_COMMANDS.get(found[0].partition("-")[0])
    if not image or not (words := _list_words(name)):
        return None
    return (
        f"{NGINX_RELOAD} if it is nginx" if words[-1] == "proxy" else RELOAD_COMMANDS.get(words[-1])
    )


def keeps_addresses(pod: Pod) -> bool:
    """Whether a container is probably a proxy that resolves its upstreams' names only once."""
    product = name_product(pod.image)
    if product in ("nginx-proxy", "nginx-proxy-manager"):  # They follow the engine or its DNS.
        return False
    is_like_nginx = guess_reload_command(pod.image, pod.service or pod.name) is not None
    return is_like_nginx or product in ("haproxy", "varnish")


@lru_cache(maxsize=1024)
def _identify_image(image: str) -> tuple[str, Role] | None:
    """Return the product and its role. The registry, vendor, tag and digest are ignored."""
    repository = re.sub(r":[^/]*$", "", image.partition("@")[0])
    for role, pattern in REPOSITORIES.items():
        if match := re.search(f"(?:^|/)({pattern}){BUILD_SUFFIX}$", repository):
            return match[1], role
    return None
