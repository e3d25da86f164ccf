"""Guess a workload's role, for `evictd init`, `candidates: auto` and the handling of proxies.

The strongest evidence decides: a known image, then the program, then a port that only stores use,
and last the name. A container's runtime publishes the result, because a command can hold secrets.
Any other workload is classified by what its pod shows.

A *hint* is the last word of a name that suggests a role, such as `db` in `shop-db`.
"""

import re
from collections.abc import Iterable, Sequence
from functools import lru_cache

from msgspec import Struct

from evictd.core import structs
from evictd.core.workload_rules.known_servers import (
    POSTGRESQL,
    STORE_PORTS,
    identify_image,
    identify_program,
    is_named_after,
)
from evictd.core.workload_rules.programs import find_program
from evictd.core.workloads.host_processes import is_host_process
from evictd.core.workloads.identity import name_entry
from evictd_schemas import Pod
from evictd_schemas.values.observation import Evidence, Role

ROLE_DESCRIPTIONS = {
    Role.DATA_STORE: "a data store",
    Role.BROKER: "a message broker",
    Role.PROXY: "a proxy",
    Role.NETWORK: "network infrastructure",
    Role.JOB: "a background job",
}


class Guess(Struct, frozen=True):
    """A role other than that of an application. `product` is empty if the server is unknown."""

    role: Role
    evidence: Evidence
    product: str = ""

    @property
    def needs_protection(self) -> bool:
        return self.role is not Role.JOB

    @property
    def holds_data(self) -> bool:
        return self.role in (Role.DATA_STORE, Role.BROKER)

    @property
    def carries_traffic(self) -> bool:
        """Whether other services depend on it to be reached, and a restart loses no data."""
        return self.role in (Role.PROXY, Role.NETWORK)

    @property
    def program(self) -> str:
        """The product, if the workload is known to run it. Compatible servers share a port."""
        return self.product if self.evidence in (Evidence.IMAGE, Evidence.PROGRAM) else ""

    @property
    def reason(self) -> str:
        role = ROLE_DESCRIPTIONS[self.role]
        server = f"{self.product}, {role}" if self.product else role
        match self.evidence:
            case Evidence.NAME:
                return f"named like {role}"
            case Evidence.PORT:
                return f"has the port of {server}"
            case _:
                return f"runs {server} (by its {self.evidence.lower()})"


class Traits(Struct, frozen=True, kw_only=True):
    """What only a container's runtime sees. The ports are those inside the container."""

    program: str = ""
    is_only_program: bool = False
    """The command has no shell or script that could start a server beside `program`."""
    exposed_ports: frozenset[str] = frozenset()
    published_ports: frozenset[str] = frozenset()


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
"""A workload with such a name has a server's image only for its client, such as `pg_dump`."""
LISTENING_JOB_WORDS = CLIENT_WORDS - {"cron"}
"""These stay jobs although they publish a port, which is for their metrics or their status."""
JOB_PROGRAM = re.compile(
    r"pg_dump(all)?|pg_basebackup|(mysql|mariadb-|mongo)dump|(go-)?crond?|supercronic|"
    r".*exporter|backups?(\.sh)?"
)
RELAY_WORD = re.compile(r".*(proxy|bouncer|pooler|router|tunnel)|pgpool|proxysql|pgcat|socat")
"""Marks a workload that only forwards the port of a store."""
REPLICA_WORD = re.compile(
    r"replicas?|standby|secondary|slave|follower|read|sentinel|arbiter|primary|master|node|shard|"
    r"cluster|cache|data"
)
"""Marks a further server of a store, which depends on the first one just as an application does."""
APPLICATION_NAME = re.compile(r"srv-captain--|dokku\.")
"""CapRover and Dokku name a server after the application that it belongs to, not after its role."""
IDENTIFIER = re.compile(r"[0-9a-f]{7,}|(?=.{7})[a-z]*(\d+[a-z]+){2,}\d*")
"""A commit or a random ID, whose letters can spell `db` by chance."""
RELOADABLE_PROXIES = frozenset({"nginx", "openresty"})
CACHING_PROXIES = RELOADABLE_PROXIES | {"haproxy", "varnish"}
"""These by default resolve names only when they load their configuration."""
FOLLOWING_PROXIES = frozenset({"nginx-proxy", "nginx-proxy-manager"})
"""These are built on nginx, but follow the engine or its DNS server."""


def guess_role(pod: Pod) -> Guess | None:
    """Return the workload's likely role, or None for an ordinary application."""
    if pod.role:
        is_known = pod.role in ROLE_DESCRIPTIONS and pod.role_evidence in Evidence
        return Guess(Role(pod.role), Evidence(pod.role_evidence), pod.product) if is_known else None
    if is_host_process(pod):
        return _guess_by_server_program(pod.name.rpartition("-")[0])
    return _weigh_evidence(pod, Traits())


def choose_program(command: Sequence[str], entry_point_arguments: Sequence[str]) -> str:
    """Return a container's program. An unknown entry point is assumed to run a server it gets."""
    program = find_program(command)
    passed = find_program(entry_point_arguments)
    is_known = identify_program(program) is not None or JOB_PROGRAM.fullmatch(program) is not None
    return passed if identify_program(passed) is not None and not is_known else program


def assign_role(pod: Pod, traits: Traits) -> Pod:
    """Return a container's pod with the fields that publish its role."""
    return _with_role(pod, _weigh_evidence(pod, traits))


def correct_frontend(pod: Pod, servers: Iterable[Pod]) -> Pod:
    """Make an application of a service that is only named after the store that it uses.

    `servers` are its dependencies, without those that expose one of its own ports.
    """
    guess = guess_role(pod)
    if guess is None or not guess.holds_data or guess.evidence is not Evidence.NAME:
        return pod

    words = _list_words(_get_service_name(pod))
    store_words = [word for word in words if re.fullmatch(NAME_WORDS[Role.DATA_STORE], word)]
    if store_words == words or any(map(REPLICA_WORD.fullmatch, words)):
        return pod

    products = [found.product for found in map(guess_role, servers) if found and found.holds_data]
    is_generic = not store_words or store_words[-1] in ("db", "database")
    if is_generic or not any(is_named_after(store_words[-1], product) for product in products):
        return pod
    return _with_role(pod, None)


def _with_role(pod: Pod, guess: Guess | None) -> Pod:
    if guess is None:
        return structs.replace(pod, role=Role.APPLICATION, role_evidence="", product="")
    return structs.replace(
        pod, role=guess.role, role_evidence=guess.evidence, product=guess.product
    )


def _weigh_evidence(pod: Pod, traits: Traits) -> Guess | None:
    guess = _guess(pod.image, _get_service_name(pod), traits, is_server=pod.publishes_port)
    if pod.publishes_dns_port and not (guess and guess.needs_protection):
        return Guess(Role.NETWORK, Evidence.PORT, "DNS")
    return guess


@lru_cache(maxsize=1024)
def _guess(image: str, name: str, traits: Traits, *, is_server: bool) -> Guess | None:
    hint = _find_hint(name)
    is_client = hint in CLIENT_WORDS and not APPLICATION_NAME.match(name)
    by_program = _guess_by_server_program(traits.program)
    by_job = _guess_job(image, traits, is_server=is_server)

    runs_only_job = traits.is_only_program and by_job == Guess(Role.JOB, Evidence.PROGRAM)
    is_client_of_image = runs_only_job or (is_client and not is_server and by_program is None)
    if not is_client_of_image and (server := identify_image(image)):
        return Guess(server.role, Evidence.IMAGE, server.product)
    if by_program is not None:
        return by_program

    # An image that is built from a store's image still exposes the store's port.
    ports = traits.published_ports if is_client or by_job else traits.exposed_ports
    if server := next((STORE_PORTS[port] for port in STORE_PORTS if port in ports), None):
        if any(map(_is_named_like_relay, (name, _name_repository(image), traits.program))):
            return Guess(Role.PROXY, Evidence.NAME)
        return Guess(server.role, Evidence.PORT, server.product)

    return _guess_by_name(image, name, is_server=is_server) or by_job


def _guess_by_server_program(program: str) -> Guess | None:
    server = identify_program(program)
    return server and Guess(server.role, Evidence.PROGRAM, server.product)


def _guess_job(image: str, traits: Traits, *, is_server: bool) -> Guess | None:
    """Recognize a backup, an exporter or a scheduler by more than its container's name."""
    if JOB_PROGRAM.fullmatch(traits.program) and not (is_server and "cron" in traits.program):
        return Guess(Role.JOB, Evidence.PROGRAM)
    has_store_port = not traits.exposed_ports.isdisjoint(STORE_PORTS)
    is_tool_image = _find_hint(_name_repository(image)) in LISTENING_JOB_WORDS
    return Guess(Role.JOB, Evidence.IMAGE) if has_store_port and is_tool_image else None


def _is_named_like_relay(name: str) -> bool:
    """Whether the last word is that of a proxy, as in `db-proxy`, but not in `proxy-db`."""
    return any(
        RELAY_WORD.fullmatch(word) or _find_role_of_word(word) is Role.NETWORK
        for word in _list_words(name)[-1:]
    )


def _guess_by_name(image: str, name: str, *, is_server: bool) -> Guess | None:
    words = _list_words(name)
    if is_server and words and words[-1] in RELOADABLE_PROXIES:
        return Guess(Role.PROXY, Evidence.NAME, words[-1])

    hint = _find_hint(name)
    role = _find_role_of_word(hint)
    is_client = hint in CLIENT_WORDS and not is_server
    is_network_image = _find_role_of_word(_name_repository(image)) is Role.NETWORK
    if is_network_image and role in (None, Role.JOB) and not is_client:
        return Guess(Role.NETWORK, Evidence.NAME)
    if role is None or (role is Role.JOB and is_server and hint not in LISTENING_JOB_WORDS):
        return None
    return Guess(role, Evidence.NAME)


def _find_hint(name: str) -> str:
    """Return the last word of a name that suggests a role; empty if there is none."""
    return next(filter(_find_role_of_word, reversed(_list_words(name))), "")


def _find_role_of_word(word: str) -> Role | None:
    return next((role for role, words in NAME_WORDS.items() if re.fullmatch(words, word)), None)


def _get_service_name(pod: Pod) -> str:
    return name_entry(pod).partition("/")[2]


def _name_repository(image: str) -> str:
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
    return (guess := guess_role(pod)) is not None and guess.holds_data


def is_postgresql(pod: Pod) -> bool:
    """Whether the workload runs the PostgreSQL server, with or without extensions."""
    guess = guess_role(pod)
    return guess is not None and re.fullmatch(POSTGRESQL, guess.program) is not None


def find_reload_command(pod: Pod) -> list[str] | None:
    """Return the `reloadCommand` of a container that is known to run a proxy with one."""
    program = guess.program.partition("-")[0] if (guess := guess_role(pod)) else ""
    return [program, "-s", "reload"] if program in RELOADABLE_PROXIES else None


def guess_reload_command(pod: Pod) -> str | None:
    """Return the likely `reloadCommand` as YAML. If the program is unknown, the name decides."""
    if (guess := guess_role(pod)) is not None and guess.program:
        command = find_reload_command(pod)
        return f"[{', '.join(command)}]" if command else None
    words = _list_words(pod.service or pod.name)
    last_word = words[-1] if words and pod.image else ""
    if last_word == "proxy":
        return "[nginx, -s, reload] if it is nginx"
    return f"[{last_word}, -s, reload]" if last_word in RELOADABLE_PROXIES else None


def is_known_to_keep_addresses(pod: Pod) -> bool:
    """Whether a container runs a proxy that resolves its upstreams' names only once."""
    product = guess.product if not pod.resolves_names and (guess := guess_role(pod)) else ""
    return product.partition("-")[0] in CACHING_PROXIES and product not in FOLLOWING_PROXIES


def keeps_addresses(pod: Pod) -> bool:
    """Whether a container is such a proxy, or runs an unknown program and is named like one."""
    if pod.resolves_names or ((guess := guess_role(pod)) is not None and guess.program):
        return is_known_to_keep_addresses(pod)
    return guess_reload_command(pod) is not None
