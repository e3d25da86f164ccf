"""Create and change a fleet directory. Blocking.

A fleet is a set of nodes that are bridged to one central broker. The directory has that broker's
configuration and certificates, and a configuration file for each node or client *login*.

`fleet.json` lists the logins, and the broker's access list and password file are generated from it.
It holds only password hashes, so a login's file may be moved to the host that uses it.
`mosquitto.conf` is written once, with absolute paths, and the operator may edit it.
"""

import fcntl
import json
import os
import pwd
import re
import shlex
import signal
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from datetime import datetime
from ipaddress import ip_address
from pathlib import Path
from textwrap import indent

import msgspec
from msgspec import Struct

from evictd.bus.address import Address, parse_address
from evictd.bus.broker.account import find_account
from evictd.bus.broker.acl import OPERATOR, new_password, password_line
from evictd.config.file_editing import read_setting, replace_settings
from evictd.core.errors import HostError, InputError
from evictd.core.network.certificate_expiry import describe_expiry
from evictd.core.protocol.constants import CENTRAL_NODE
from evictd.core.text.spelling import did_you_mean
from evictd.interfaces.fleet.certificates import create_certificates, renew_certificates
from evictd.interfaces.fleet.logins import Login, LoginRole
from evictd.system.concurrency import DECODE_ERRORS
from evictd.system.files import sync_directory, write_atomically
from evictd.system.openssl import read_expiry

DNS_NAME = re.compile(r"([A-Za-z0-9-]{1,63}\.){0,20}[A-Za-z0-9-]{1,63}")
PUBLIC_MODE = 0o644
NODE_KEYS = (
    ("bridge", "broker"),
    ("bridge", "user"),
    ("bridge", "password"),
    ("bridge", "tls", "ca"),
)
CLIENT_KEYS = (("broker",), ("brokerUser",), ("brokerPassword",), ("brokerTls", "ca"))
"""The settings that evictd maintains in an existing file. All others belong to its user."""
BROKER_CONFIGURATION = """\
# The central broker of an evictd fleet. evictd does not change this file again.
listener {listener}
certfile {directory}/server.crt
keyfile {directory}/server.key
allow_anonymous false
password_file {directory}/passwd
acl_file {directory}/acl
# Keep a revoked login's requests visible, because they still apply on the nodes.
check_retain_source false

# Applies only if root starts the broker.
user {user}
# `evictd fleet` signals this process to reload the logins.
pid_file {directory}/mosquitto.pid

# The database holds the requests and withdrawals that wait for disconnected nodes.
persistence true
persistence_location {directory}/
autosave_interval 30
persistent_client_expiration 90d

# Must exceed the retained messages of all nodes, which a client receives at once.
max_queued_messages 1000000
max_queued_bytes 1073741824
max_inflight_messages 100
max_packet_size 4194304
max_keepalive 300
set_tcp_nodelay true
"""
NODE_CONFIGURATION = """\
# Contains this node's password. Add its other settings, such as `mode: act`, below.
node: {node}
bridge:
  broker: {url}
  user: {user}
  password: {password}
  tls:
    ca: |
{ca}"""
CLIENT_CONFIGURATION = """\
# Contains a password. Pass this file to evictd commands with --config.
node: {node}
serve: []
broker: {url}
brokerUser: {user}
brokerPassword: {password}
brokerTls:
  ca: |
{ca}"""


class Account(Struct, frozen=True):
    """A login and its line in Mosquitto's password file."""

    login: Login
    hashed: str


class Registry(Struct):
    """The contents of `fleet.json`: the central broker's URL and its accounts by name."""

    url: str
    accounts: dict[str, Account]


class FleetDirectory:
    """The files of one fleet. Methods raise `InputError` or `HostError`."""

    def __init__(self, path: Path) -> None:
        self.path = path.resolve()
        self.configuration = self.path / "mosquitto.conf"
        self._registry = self.path / "fleet.json"
        self._broker = self.path / "broker"

    def create(self, host: str, port: int) -> Path:
        """Write the central broker's files, and return the operator's configuration file."""
        address = Address(host=_parse_host(host), port=port, tls=True)
        if not str(self.path).isprintable():
            raise InputError(f"{str(self.path)!r} has control characters; choose another directory")
        with self._reporting_errors():
            for name in ("fleet.json", "mosquitto.conf", "operator.yaml", "ca.key", "ca.crt"):
                if (self.path / name).exists():
                    raise InputError(f"{self.path / name} already exists; choose a new directory")
            pem = create_certificates(address.host)
            self._broker.mkdir(mode=0o700, parents=True, exist_ok=True)
            if (account := find_account(self.path)) is not None:
                os.chown(self._broker, account.pw_uid, account.pw_gid)
            for name in ("server.crt", "server.key"):
                _write(self._broker / name, pem[name])
            _write(self.path / "ca.key", pem["ca.key"])
            _write(self.path / "ca.crt", pem["ca.crt"], PUBLIC_MODE)
            text = BROKER_CONFIGURATION.format(
                listener=f"{port} {address.host}" if address.loopback else port,
                directory=self._broker,
                user=_find_owner(self._broker),
            )
            _write(self.configuration, text, PUBLIC_MODE)
            self._save(Registry(address.url, {}))
        return self.add(Login(name=OPERATOR, role=LoginRole.OPERATOR))

    def add(self, login: Login) -> Path:
        """Give a new login a password, and return its configuration file.

        In an existing file, only the settings of the connection to the central broker change.
        """
        with self._editing() as registry:
            if login.name in registry.accounts:
                raise InputError(
                    f"{login.name} already exists; to replace its password, first run "
                    f"`evictd fleet revoke {self.path} {login.name}`"
                )
            password, is_node = new_password(), login.role is LoginRole.NODE
            text = (NODE_CONFIGURATION if is_node else CLIENT_CONFIGURATION).format(
                node=json.dumps(login.name if is_node else CENTRAL_NODE),
                url=json.dumps(registry.url),
                user=json.dumps(login.user),
                password=json.dumps(password),
                ca=indent((self.path / "ca.crt").read_text(), " " * (6 if is_node else 4)),
            )
            file = self.path / login.file
            file.parent.mkdir(parents=True, exist_ok=True)
            _write(file, _update_file(file, text, NODE_KEYS if is_node else CLIENT_KEYS))
            registry.accounts[login.name] = Account(login, password_line(login.user, password))
        return file

    def revoke(self, name: str) -> None:
        """Remove a login. Its configuration file stays, since it may hold other settings."""
        with self._editing() as registry:
            if registry.accounts.pop(name, None) is None:
                hint = did_you_mean(name, list(registry.accounts))
                raise InputError(f"{self.path} has no node or login {name!r}{hint}")

    def renew(self, days: int, ca_key: Path | None, *, include_ca: bool) -> list[Path]:
        """Issue a new broker certificate and return the files that changed.

        With `include_ca`, also renew the CA certificate, in every login's file that contains it.
        """
        key = ca_key or self.path / "ca.key"
        with self._editing() as registry:
            if not key.exists():
                raise InputError(f"{key} does not exist; give the CA's key with --ca-key")
            sources = {
                "ca.key": key,
                "ca.crt": self.path / "ca.crt",
                "server.key": self._broker / "server.key",
            }
            old = {name: path.read_text(errors="replace") for name, path in sources.items()}
            host = parse_address(registry.url).host
            new = renew_certificates(host, old, days, include_ca=include_ca)
            changes = {self._broker / "server.crt": new["server.crt"]}
            if include_ca:
                changes |= self._replace_ca(old["ca.crt"], new["ca.crt"])
                changes[sources["ca.crt"]] = new["ca.crt"]
            for path, text in changes.items():
                _write(path, text, PUBLIC_MODE if path == sources["ca.crt"] else 0o600)
        return list(changes)

    def describe_expiring_certificates(self, now: datetime) -> Iterator[str]:
        """Yield a warning, with its remedy, for each expiring or unreadable certificate."""
        command = f"evictd fleet renew {shlex.quote(str(self.path))}"
        for name, path, option in (
            ("the broker certificate", self._broker / "server.crt", ""),
            ("the CA certificate", self.path / "ca.crt", " --ca"),
        ):
            try:
                expiry = read_expiry(path.read_text(errors="replace"))
            except (OSError, HostError) as error:
                yield f"cannot check when {path} expires: {error}"
                continue
            if text := describe_expiry(name, expiry, now):
                yield f"{text}; run `{command}{option}`"

    def list_logins(self) -> list[Login]:
        """Return the logins, sorted by name."""
        with self._reporting_errors():
            return [account.login for _, account in sorted(self._load().accounts.items())]

    def reload_broker(self) -> bool:
        """Make Mosquitto reread its logins and certificate. Return False if it was not signaled."""
        with suppress(OSError, ValueError):
            pid = int((self._broker / "mosquitto.pid").read_text())
            if Path(f"/proc/{pid}/comm").read_text() == "mosquitto\n":
                os.kill(pid, signal.SIGHUP)
                return True
        return False

    def _replace_ca(self, old: str, new: str) -> dict[Path, str]:
        """Return the new text of each login's file that contains the CA certificate `old`."""
        changes = {}
        for pattern, key in (
            ("nodes/*/evictd.yaml", NODE_KEYS[-1]),
            ("logins/*.yaml", CLIENT_KEYS[-1]),
            ("operator.yaml", CLIENT_KEYS[-1]),
        ):
            for file in sorted(self.path.glob(pattern)):
                with _explaining_bad_file(file):
                    text = file.read_text(encoding="utf-8")
                    trusted = read_setting(text, key)
                    if isinstance(trusted, str) and old.strip() in trusted:
                        renewed = trusted.replace(old.strip(), new.strip())
                        changes[file] = replace_settings(text, {key: renewed})
        return changes

    @contextmanager
    def _editing(self) -> Iterator[Registry]:
        """Yield the registry and save it, under a lock: provisioning tools run in parallel."""
        with self._reporting_errors():
            self._load()  # Leaves no lock file in a directory that is not a fleet.
            with (self.path / "fleet.lock").open("a") as lock:
                fcntl.flock(lock, fcntl.LOCK_EX)
                registry = self._load()
                yield registry
                self._save(registry)

    def _load(self) -> Registry:
        try:
            return msgspec.json.decode(self._registry.read_bytes(), type=Registry)
        except FileNotFoundError as error:
            raise InputError(f"{self.path} is not a fleet; run `evictd fleet init`") from error
        except (*DECODE_ERRORS, InputError) as error:
            raise HostError(f"{self._registry} is damaged: {error}; restore a backup") from error

    def _save(self, registry: Registry) -> None:
        accounts = registry.accounts.values()
        rules = "".join(f"{rule}\n" for item in accounts for rule in item.login.access_rules())
        _write(self._broker / "acl", f"# Generated by `evictd fleet`. Do not edit.\n{rules}")
        _write(self._broker / "passwd", "".join(f"{item.hashed}\n" for item in accounts))
        _write(self._registry, msgspec.json.format(msgspec.json.encode(registry)).decode())

    @contextmanager
    def _reporting_errors(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise HostError(f"cannot use the fleet directory {self.path}: {error}") from error


def _update_file(file: Path, generated: str, keys: Sequence[tuple[str, ...]]) -> str:
    """Return the text of `file`, if it exists, with the values that `generated` has for `keys`."""
    with _explaining_bad_file(file):
        text = file.read_text(encoding="utf-8") if file.exists() else ""
        if read_setting(text, ()) is None:
            return f"{text.rstrip()}\n{generated}".lstrip()
        if read_setting(text, ("node",)) is None:
            keys = (*keys, ("node",))
        return replace_settings(text, {key: read_setting(generated, key) for key in keys})


@contextmanager
def _explaining_bad_file(file: Path) -> Iterator[None]:
    try:
        yield
    except (InputError, UnicodeDecodeError) as error:
        raise InputError(
            f"cannot update {file} and keep its settings: {error}; correct it or move it away"
        ) from error


def _parse_host(host: str) -> str:
    with suppress(ValueError):
        address = ip_address(host.strip("[]").partition("%")[0])
        if address.is_unspecified:
            raise InputError(f"--host {host}: give the address at which nodes reach the broker")
        return str(address)
    if not DNS_NAME.fullmatch(host):
        raise InputError(f"--host {host!r} is not a DNS name or IP address, such as hub.lan")
    return host.lower()


def _find_owner(path: Path) -> str:
    try:
        return pwd.getpwuid(path.stat().st_uid).pw_name
    except KeyError:  # A container's user may have no name.
        return "root"


def _write(path: Path, text: str, mode: int = 0o600) -> None:
    """Replace a file with one that belongs to the owner of its directory, even under sudo."""
    staged, directory = path.with_name(f".{path.name}"), path.parent.stat()
    write_atomically(staged, text.encode(), mode, durable=True)
    if os.geteuid() == 0:
        os.chown(staged, directory.st_uid, directory.st_gid, follow_symlinks=False)
    staged.replace(path)
    sync_directory(path.parent)
