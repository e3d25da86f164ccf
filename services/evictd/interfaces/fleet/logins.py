"""The logins of a central broker, and the topics that each may use."""

import re
from collections.abc import Iterator
from enum import StrEnum
from pathlib import Path

from msgspec import Struct

from evictd.bus.broker.acl import OPERATOR, VERSION_RULE, external_login_problem
from evictd.core.errors import InputError
from evictd.core.protocol.constants import CENTRAL_NODE
from evictd_schemas import topics
from evictd_schemas.topics import ROOT

NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,252}")


class LoginRole(StrEnum):
    """What a login may do. SECURITY.md describes each role."""

    NODE = "node"
    VIEWER = "viewer"
    REQUESTER = "requester"
    RESPONDER = "responder"
    OPERATOR = "operator"


class Login(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A node or client. A requester or responder publishes under the name `participant`."""

    name: str
    role: LoginRole
    participant: str = ""

    def __post_init__(self) -> None:
        if not NAME.fullmatch(self.name):
            raise InputError(
                f"{self.name!r} is not a valid name; use up to 253 letters, digits, '.', '_' "
                "and '-', starting with a letter or digit"
            )
        if self.name == CENTRAL_NODE:
            raise InputError(f"the name {self.name} is reserved for evictd; choose another")
        if self.role in (LoginRole.REQUESTER, LoginRole.RESPONDER):
            domain, _, key = self.participant.partition("/")
            if topics.segment_problem(domain) or topics.segment_problem(key):
                raise InputError(f"a {self.role} needs --as DOMAIN/KEY, such as acme.io/mover")
            if problem := external_login_problem(self.user, (domain, key)):
                raise InputError(problem)
        elif self.participant:
            raise InputError("--as applies only to the roles requester and responder")

    @property
    def user(self) -> str:
        """The user name on the broker."""
        is_default_operator = self.name == OPERATOR and self.role == OPERATOR
        return OPERATOR if is_default_operator else f"{self.role}.{self.name}"

    @property
    def file(self) -> Path:
        """The configuration file with this login's password, relative to the fleet directory."""
        if self.role is LoginRole.NODE:
            return Path("nodes", self.name, "evictd.yaml")
        return Path("operator.yaml" if self.user == OPERATOR else f"logins/{self.name}.yaml")

    def access_rules(self) -> Iterator[str]:
        """Yield this login's lines of Mosquitto's `acl_file`."""
        yield f"user {self.user}"
        if self.role is LoginRole.NODE:
            yield f"topic readwrite {ROOT}/{self.name}/#"
            return
        yield f"topic {'readwrite' if self.role is LoginRole.OPERATOR else 'read'} {ROOT}/#"
        yield VERSION_RULE
        names = topics.levels(self.participant)
        if self.role is LoginRole.REQUESTER:
            yield f"topic write {topics.REQUEST.everywhere(**names)}"
        elif self.role is LoginRole.RESPONDER:
            yield f"topic write {topics.REGISTRATION.everywhere(**names)}"
            yield f"topic write {topics.REPORT.everywhere(**names)}"
