"""Check the MQTT broker's connectivity, access control and Mosquitto configuration.

An incorrect ACL and a truncated retained message snapshot both fail silently, so they are detected
by probing. The configuration checks cover mistakes found in real mosquitto.conf files.

Each check turns the probes' results into findings, whose first argument is a stable identifier and
whose `means` states the impact.
"""

from collections.abc import Collection, Iterator, Mapping

from msgspec import Struct

from evictd.bus.broker.acl import OPERATOR, USERS
from evictd.core.network.hosts import is_loopback_host
from evictd.interfaces.doctor.checks.broker_features import check_features
from evictd.interfaces.doctor.checks.findings import Finding, note, ok, problem
from evictd.interfaces.doctor.probes.broker_connection import BrokerProbe
from evictd.interfaces.doctor.probes.broker_features import Feature
from evictd.system.files import try_parse_number

DEFAULT_RETAINED_LIMIT = 1_000
"""Mosquitto's default `max_queued_messages`; retained messages beyond it are dropped."""
RETAINED_WARNING_COUNT = 800
SLOW_SECONDS = 1.0
RESTRICTED_FLEET_PREFIXES = ("node.", "viewer.", "requester.", "responder.")

CONFIG_CHECK = "broker file"
EXCESSIVE_QUEUE_LENGTH = 1_000_000
"""Queuing this many messages for one subscriber can exhaust a small host's memory."""
DEFAULT_QUEUE_LENGTH = 1_000
REQUIRED_QUEUE_LENGTH = 10_000
"""A shorter broker queue drops some of a large node's retained messages."""
AUTOSAVE_SECONDS_MIN = 60
PACKET_BYTES_NEEDED = 1 << 20
MQTT_PORT = "1883"


class BrokerFacts(Struct, frozen=True, kw_only=True):
    """The results of probing the broker.

    - `url`: empty if no broker is known, in which case `missing` gives the reason.
    - `owned`: evictd manages the broker.
    - `here`: the address is loopback; None if its host is unknown, as on a container network.
    - `trial`: the probe made as user `login`.
    - `anonymous`: the same probe without credentials; None if it was not run.
    - `running`, `separate`: workers run on this host, and do so as separate processes.
    - `features`: empty if the login may not test them.
    - `apparmor_remedy`: the command that lets a confined Mosquitto use the state directory.
    """

    url: str = ""
    missing: str = ""
    owned: bool = False
    here: bool | None = None
    tls: bool = False
    login: str | None = None
    trial: BrokerProbe | None = None
    anonymous: BrokerProbe | None = None
    separate: bool = False
    running: bool = False
    apparmor_remedy: str | None = None
    features: Mapping[Feature, bool | None] | None = None


def check_broker(facts: BrokerFacts) -> Iterator[Finding]:
    """Check that the broker is reachable and, if so, its queue limit, ACL and location."""
    if facts.apparmor_remedy and (facts.trial is None or facts.trial.failure):
        yield problem(
            "broker apparmor",
            "AppArmor confines Mosquitto and has no rule for the state directory",
            means="`evictd up` cannot start its broker: AppArmor denies access to its files",
            remedy=facts.apparmor_remedy,
        )
    if facts.trial is None:
        yield problem(
            "broker",
            facts.missing or "no broker is configured",
            means="clients cannot see evictd's decisions",
            remedy="run `evictd up`, which starts a broker, or set EVICTD_BROKER",
        )
        return
    if facts.trial.failure is not None:
        yield _diagnose_unreachable(facts, facts.trial.failure)
        return
    yield _check_latency(facts, facts.trial)
    yield _check_retained_messages(facts.trial)
    if facts.features is not None:
        yield from check_features(facts.features)
    yield from _check_acl(facts, facts.trial)
    yield from _check_anonymous_access(facts)
    yield from _check_location(facts)


def check_broker_user(uids: Collection[int | None]) -> Iterator[Finding]:
    """Check the user IDs of the processes that run the managed broker."""
    if 0 in uids:
        yield problem(
            "broker user",
            "evictd's broker runs as root",
            means="a flaw in Mosquitto would give any client all of evictd's privileges",
            remedy="restart evictd; if the broker stays root, create its account with "
            "`sudo useradd --system mosquitto`, install Mosquitto where every user can run it, and "
            "leave evictd CAP_CHOWN, CAP_DAC_OVERRIDE, CAP_KILL, CAP_SETGID and CAP_SETUID",
        )
    elif uids and None not in uids:
        yield ok("broker user", "evictd's broker does not run as root")


def _diagnose_unreachable(facts: BrokerFacts, failure: str) -> Finding:
    """Report a failed broker connection, with a remedy for its most likely cause."""
    error = failure.lower()
    if "not authori" in error or "bad user" in error or "refused: not" in error:
        remedy = (
            (
                f"the username {facts.login} or its password is wrong: check brokerUser and "
                "brokerPassword"
            )
            if facts.login
            else "the broker requires credentials: set brokerUser and brokerPassword"
        )
    elif facts.trial and facts.trial.tls_failure:
        failure, remedy = facts.trial.tls_failure
    elif facts.owned and facts.running:
        remedy = (
            "evictd is running; if it uses another state directory or configuration, pass "
            "EVICTD_STATEFOLDER or --config; otherwise kill the hung broker, and evictd "
            "restarts it"
        )
    elif facts.owned:
        remedy = "run `evictd up` to start the broker, or select another one with EVICTD_BROKER"
    else:
        remedy = (
            "check that the broker is running at this address, that the port uses plain "
            "MQTT rather than WebSockets (`protocol websockets`), and that it accepts "
            "remote connections (Mosquitto needs a `listener` line for that)"
        )
    return problem(
        "broker",
        f"{facts.url} cannot be reached: {failure}",
        means="clients cannot see evictd's decisions, and separate workers cannot communicate",
        remedy=remedy,
    )


def _check_latency(facts: BrokerFacts, probe: BrokerProbe) -> Finding:
    identity = f"as {facts.login}" if facts.login else "anonymously"
    text = f"connected to {facts.url} {identity}"
    if probe.seconds > SLOW_SECONDS:
        return note(
            "broker", f"{text} after {probe.seconds:g} s", means="the broker or the network is slow"
        )
    return ok("broker", text)


def _check_retained_messages(probe: BrokerProbe) -> Finding:
    expected = probe.listed_in_parts
    remedy = (
        "set max_queued_messages 100000 and max_queued_bytes 67108864 in mosquitto.conf; "
        "a fleet needs that much for every 1,000 nodes"
    )
    if expected is not None and expected > probe.listed:
        return problem(
            "broker list",
            f"received only {probe.listed} of {expected} retained messages",
            means="objects whose retained messages are dropped appear to have been deleted",
            remedy=remedy,
        )
    if probe.listed >= RETAINED_WARNING_COUNT and expected is None:
        return note(
            "broker list",
            (
                f"{probe.listed} retained messages; by default Mosquitto delivers at most "
                f"{DEFAULT_RETAINED_LIMIT}"
            ),
            remedy=remedy,
        )
    return ok("broker list", f"received all {probe.listed} retained messages")


def _check_acl(facts: BrokerFacts, probe: BrokerProbe) -> Iterator[Finding]:
    """Check the broker's ACL from the result of publishing a test message.

    The message must be delivered for the operator's login, and dropped for a restricted login.
    """
    is_restricted = facts.login in USERS and facts.login != OPERATOR
    if not probe.came_back:
        # A fleet login's prefix explains a dropped message. It proves nothing about a delivered
        # one, since on another broker such a name may belong to an unrestricted user.
        is_restricted |= (facts.login or "").startswith(RESTRICTED_FLEET_PREFIXES)
    if probe.came_back and is_restricted:
        yield problem(
            "broker access",
            f"user {facts.login} can publish to topics outside its role",
            means="the access list is not enforced: any broker user can stop workloads",
            remedy="set acl_file to a file containing the output of `evictd access-list`",
        )
    elif not probe.came_back and not is_restricted:
        yield problem(
            "broker access",
            f"a test message published by {facts.login or 'this client'} was not delivered",
            means="the broker silently drops this client's eviction requests and commands",
            remedy=(
                "grant `topic readwrite evictd/v1/#` in the access list; `evictd access-list` "
                "prints a complete list"
            ),
        )
    else:
        user = f"user {facts.login}" if facts.login else "an anonymous client"
        access = "is restricted by the access list" if is_restricted else "can publish"
        yield ok("broker access", f"{user} {access}")


def _check_anonymous_access(facts: BrokerFacts) -> Iterator[Finding]:
    """Check whether clients without credentials can connect and publish."""
    probe = facts.trial if facts.login is None else facts.anonymous
    if probe is None:
        return
    if probe.failure is not None:
        yield ok("broker strangers", "anonymous connections are rejected")
        return
    can_publish = probe.came_back
    text = "can connect anonymously" + (" and publish to any topic" if can_publish else "")
    if facts.here and facts.login is None:
        yield note(
            "broker strangers",
            f"any local process {text}",
            means="any local process can stop workloads" if can_publish else "",
            remedy="set allow_anonymous false and a password_file",
        )
        return
    yield problem(
        "broker strangers",
        f"any client that can reach {facts.url} {text}",
        means="anyone on the network can stop workloads"
        if can_publish
        else "anyone on the network can list this host's workloads",
        remedy=(
            "set allow_anonymous false, a password_file and an acl_file (from `evictd "
            "access-list`), or use `listener 1883 127.0.0.1`"
        ),
    )


def _check_location(facts: BrokerFacts) -> Iterator[Finding]:
    if facts.here is None:
        return
    if facts.here:
        yield ok("broker place", "the broker runs on this host")
        return
    if facts.separate:
        yield problem(
            "broker place",
            "the broker is remote, and the local workers run as separate processes",
            means=(
                "the workers communicate through the broker, so a network outage prevents evictions"
            ),
            remedy=(
                "use `evictd up`, whose workers communicate in-process, or bridge a local broker"
            ),
        )
    else:
        yield note(
            "broker place",
            "the broker runs on another host",
            means=(
                "clients cannot see this node during a network outage; evictions continue if "
                "its workers run in one process (`evictd up`)"
            ),
        )
    if not facts.tls:
        yield note(
            "broker way",
            f"{facts.url} is not encrypted",
            means="credentials and decisions can be read in transit",
            remedy="use mqtts:// or an encrypted tunnel",
        )


class Listener(Struct, frozen=True, kw_only=True):
    """A `listener` entry in mosquitto.conf, with the protocol that follows it."""

    port: str
    address: str = ""
    protocol: str = "mqtt"

    @property
    def loopback(self) -> bool:
        """Whether the listener accepts only local connections."""
        return is_loopback_host(self.address)


class MosquittoConfig(Struct, frozen=True, kw_only=True):
    """A parsed mosquitto.conf: its listeners, and the last value of every other option."""

    values: Mapping[str, str]
    listeners: tuple[Listener, ...] = ()

    def switched(self, key: str) -> bool:
        """Return whether a Boolean option is set to `true`."""
        return self.values.get(key, "").lower() == "true"

    def number(self, key: str) -> int | None:
        """Return an option's integer value, or None if it is missing or not a number."""
        return try_parse_number(self.values.get(key, ""))


def parse_mosquitto_config(text: str) -> MosquittoConfig:
    """Parse mosquitto.conf's `key value` lines. `protocol` applies to the preceding listener."""
    values: dict[str, str] = {}
    listeners: list[dict[str, str]] = []
    for line in text.splitlines():
        key, _, value = line.strip().partition(" ")
        value = value.strip()
        if not key or key.startswith("#"):
            continue
        if key == "listener":
            port, _, address = value.partition(" ")
            listeners.append({"port": port, "address": address.strip()})
        elif key == "protocol" and listeners:
            listeners[-1]["protocol"] = value
        else:
            values[key] = value
    return MosquittoConfig(values=values, listeners=tuple(Listener(**entry) for entry in listeners))


def check_mosquitto_config(text: str, path: str, *, is_central: bool = False) -> Iterator[Finding]:
    """Check the text of a mosquitto.conf for known mistakes. `path` is only displayed.

    A fleet's central broker may save often, since nothing republishes the requests that it queues.
    """
    file = parse_mosquitto_config(text)
    findings = [*_check_listeners(file), *_check_queues(file), *_check_autosave(file, is_central)]
    yield from findings or [ok(CONFIG_CHECK, f"{path}: no problems found")]


def _check_listeners(file: MosquittoConfig) -> Iterator[Finding]:
    for listener in file.listeners:
        if listener.protocol == "websockets" and listener.port == MQTT_PORT:
            yield problem(
                CONFIG_CHECK,
                f"port {listener.port} is configured for WebSockets",
                means="evictd and mosquitto_sub cannot connect to this port",
                remedy=(
                    f"move WebSockets to a separate listener, and keep `listener {MQTT_PORT}` "
                    "without `protocol websockets`"
                ),
            )
    password_file = file.values.get("password_file", "")
    if password_file.endswith(".conf"):
        yield problem(
            CONFIG_CHECK,
            f"password_file points to a configuration file, {password_file}",
            means="no user can log in, and the broker may fail to start",
            remedy=(
                "use a file created by mosquitto_passwd; the Mosquitto image reads its "
                "configuration from /mosquitto/config"
            ),
        )
    is_open = any(not entry.loopback for entry in file.listeners)
    if file.switched("allow_anonymous") and is_open:
        yield problem(
            CONFIG_CHECK,
            "allow_anonymous is true, and the broker accepts remote connections",
            means="anyone who can reach the broker can stop workloads",
            remedy=(
                "set allow_anonymous false with a password_file and an acl_file, or listen on "
                "127.0.0.1 only"
            ),
        )
    if file.values.get("password_file") and not file.values.get("acl_file"):
        yield note(
            CONFIG_CHECK,
            "password_file is set, but there is no acl_file",
            means="every broker user can publish to any topic",
            remedy="set acl_file to a file containing the output of `evictd access-list`",
        )


def _check_queues(file: MosquittoConfig) -> Iterator[Finding]:
    queued = file.number("max_queued_messages")
    if queued == 0 or (queued is not None and queued >= EXCESSIVE_QUEUE_LENGTH):
        if not file.number("max_queued_bytes"):
            yield problem(
                CONFIG_CHECK,
                f"max_queued_messages is {queued}, without max_queued_bytes",
                means=(
                    "messages queued for a disconnected subscriber can exhaust the host's memory"
                ),
                remedy=(
                    "set max_queued_messages 100000, max_queued_bytes 67108864 and "
                    "persistent_client_expiration 1d"
                ),
            )
    elif (DEFAULT_QUEUE_LENGTH if queued is None else queued) < REQUIRED_QUEUE_LENGTH:
        value = "not set (default 1000)" if queued is None else str(queued)
        yield note(
            CONFIG_CHECK,
            f"max_queued_messages is {value}",
            means=(
                "retained messages beyond this limit are silently dropped when a client subscribes"
            ),
            remedy="set max_queued_messages 100000 and max_queued_bytes 67108864",
        )
    packet = file.number("max_packet_size")
    if packet is not None and 0 < packet <= PACKET_BYTES_NEEDED:
        yield problem(
            CONFIG_CHECK,
            f"max_packet_size is {packet}",
            means="the broker rejects large observations",
            remedy="set max_packet_size 4194304",
        )
    if file.switched("queue_qos0_messages"):
        yield note(
            CONFIG_CHECK,
            "queue_qos0_messages is true",
            means="clients receive a burst of stale observations after reconnecting",
            remedy="remove queue_qos0_messages",
        )


def _check_autosave(file: MosquittoConfig, is_central: bool) -> Iterator[Finding]:
    interval = file.number("autosave_interval")
    if not file.switched("persistence") or interval is None:
        return
    if file.switched("autosave_on_changes"):
        yield problem(
            CONFIG_CHECK,
            f"autosave_on_changes is true with autosave_interval {interval}",
            means=(
                f"the broker rewrites its database every {interval} changes, which makes it "
                "hundreds of times slower and wears out flash storage"
            ),
            remedy=(
                "set autosave_on_changes false and autosave_interval 900; evictd republishes "
                "its state after a broker restart"
            ),
        )
    elif 0 < interval < AUTOSAVE_SECONDS_MIN and not is_central:
        yield note(
            CONFIG_CHECK,
            f"autosave_interval is {interval} s",
            means="the broker rewrites its entire database at this interval, even when idle",
            remedy="set autosave_interval 900",
        )
