"""Parse a container's `evictd.*` labels.

A valid label *opts the container in*: it allows evictd to stop the container under pressure.
An invalid label is reported and opts nothing in. If it may have been meant to protect the
container, the container is protected.

A label with the same value as in the image counts as inherited. An image's author may keep a
container from being stopped, but only the operator may allow a stop.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from math import ceil

from msgspec import Struct

from evictd.config import seconds_of
from evictd.config.validation.workloads import DEPENDENCY_NAME
from evictd.core import structs
from evictd.core.workload_rules.restart_level import (
    RestartLevelError,
    normalize_level,
    parse_restart_level,
)
from evictd.core.workloads.label_values import BOOLEANS, unquote
from evictd.core.workloads.pods import PRIORITY_MAX, PRIORITY_MIN, PRIORITY_SYSTEM_CRITICAL
from evictd.core.workloads.policy import (
    PRIORITIES,
    UNLESS_CAUSE,
    Protect,
    parse_priority,
    qualify_names,
)
from evictd.runtimes.label_problems import find_misspelt_protection, suggest_name
from evictd.runtimes.settings import parse_responders
from evictd_schemas import DeclaredResponder
from evictd_schemas.values.observation import EvictionAction, RestorePolicy

PREFIX = "evictd."
ENABLE = "evictd.enable"
ACTION = "evictd.action"
PRIORITY = "evictd.priority"
PROTECT = "evictd.protect"
RESTORE = "evictd.restore"
DEPENDS_ON = "evictd.depends-on"
GROUP = "evictd.group"
RESPONDERS = "evictd.responders"
RESTART_ABOVE = "evictd.restart-above"
EVICT_PROCESSES = "evictd.evict-processes"
STOP_GRACE_PERIOD = "evictd.stop-grace-period"
ROLE = "evictd.role"
OPT_IN_LABELS = (PRIORITY, PROTECT, ENABLE, ACTION, GROUP, DEPENDS_ON, RESTORE, RESPONDERS)
KNOWN_LABELS = (*OPT_IN_LABELS, RESTART_ABOVE, EVICT_PROCESSES, STOP_GRACE_PERIOD, ROLE)
DESCRIPTIVE_LABELS = (PRIORITY, GROUP, DEPENDS_ON, RESTORE, ROLE)
"""These apply even if they are inherited from an image, but then opt nothing in."""

COMMAND_ROLE = "command"
ROLES = ("broker", "proxy", "evictd", COMMAND_ROLE)
RESTORE_POLICIES = (RestorePolicy.AUTO, RestorePolicy.MANUAL, RestorePolicy.NEVER)
GRACE_SECONDS_MAX = 86_400
QUOTED_LENGTH_MAX = 80
"""How much of a label's name or value a message repeats."""

FOREIGN_SYNTAX = re.compile(r"""[][;"']""")
"""Finds what is left over from another list syntax, such as `["db"]` or `db;cache`."""


class LabelSettings(Struct, frozen=True, kw_only=True):
    """Parsed `evictd.*` labels.

    `labelled` is True if any of `OPT_IN_LABELS` has a valid value, or `EVICT_PROCESSES` is true.
    Inherited labels do not count, and `ignored_opt_ins` names those that otherwise would.
    `is_protection_inherited` means that only the image asks for the protection.
    """

    labelled: bool = False
    ignored_opt_ins: tuple[str, ...] = ()
    is_protection_inherited: bool = False
    priority: int | None = None
    enable: bool | None = None
    protect: Protect | None = None
    restore: str | None = None
    action: str = EvictionAction.STOP
    depends_on: tuple[str, ...] | None = None
    group: str | None = None
    restart_above: str = ""
    evict_processes: bool | None = None
    grace_seconds: int | None = None
    role: str | None = None
    responders: tuple[DeclaredResponder, ...] = ()
    problems: tuple[str, ...] = ()


def parse_labels(
    labels: Mapping[str, str], image_labels: Mapping[str, str], namespace: str
) -> LabelSettings:
    """Parse all `evictd.*` labels. Inherited ones can only describe or protect the container."""
    inherited = {name: value for name, value in labels.items() if value == image_labels.get(name)}
    own = {name: value for name, value in labels.items() if name not in inherited}
    by_operator = _parse_values(own, namespace)
    if not inherited:
        return by_operator

    by_image = _parse_values(inherited, namespace)
    is_critical = (by_image.priority or 0) >= PRIORITY_SYSTEM_CRITICAL
    descriptions = {
        name: value
        for name, value in inherited.items()
        if name in DESCRIPTIVE_LABELS and not (name == PRIORITY and is_critical)
    }
    settings = structs.replace(
        _parse_values(descriptions | own, namespace),
        labelled=by_operator.labelled,
        ignored_opt_ins=tuple(name for name in OPT_IN_LABELS if name in descriptions),
    )
    if by_image.evict_processes is False and by_operator.evict_processes is None:
        settings = structs.replace(settings, evict_processes=False)

    if settings.protect is not None or settings.enable is False:
        return settings
    # `unless-cause` would allow a restart, so from an image it means `true`.
    if by_image.protect or is_critical:
        return structs.replace(settings, protect=True, is_protection_inherited=True)
    if by_image.enable is False:
        return structs.replace(settings, enable=False, is_protection_inherited=True)
    return settings


def _parse_values(labels: Mapping[str, str], namespace: str) -> LabelSettings:
    parser = _ValueParser({name: unquote(labels[name]) for name in KNOWN_LABELS if name in labels})
    misspelt = find_misspelt_protection(
        {name: value for name, value in labels.items() if name not in KNOWN_LABELS}
    )
    priority = parser.parse_priority()
    enable = parser.parse_boolean(ENABLE)
    protect = parser.parse_protect()
    evict_processes = parser.parse_boolean(EVICT_PROCESSES)
    # An operator who has chosen how the container stops or returns expects it to be stopped whole.
    if evict_processes is None and not parser.valid.isdisjoint((ACTION, RESTORE)):
        evict_processes = False
    return LabelSettings(
        evict_processes=evict_processes,
        priority=priority,
        enable=enable,
        protect=True if misspelt else protect,
        restore=parser.parse_choice(RESTORE, RESTORE_POLICIES) if RESTORE in labels else None,
        action=parser.parse_choice(ACTION, tuple(EvictionAction)),
        depends_on=parser.parse_dependencies(namespace),
        group=parser.parse_group(),
        restart_above=parser.parse_restart_above(),
        grace_seconds=parser.parse_grace_seconds(),
        role=parser.parse_role(),
        responders=parser.parse_responders(),
        # These two depend on all of the above.
        labelled=evict_processes or not parser.valid.isdisjoint(OPT_IN_LABELS),
        problems=(*parser.problems, *_report_unknown_labels(labels, misspelt)),
    )


def is_evictd_label(name: str) -> bool:
    """Whether the name has evictd's prefix, or is one of its labels under a similar prefix."""
    return name.startswith(PREFIX) or suggest_name(name, KNOWN_LABELS) is not None


def _report_unknown_labels(labels: Mapping[str, str], misspelt: Mapping[str, str]) -> Iterator[str]:
    for name in labels:
        text = f"unknown label {name[:QUOTED_LENGTH_MAX]}"
        if name in misspelt:
            yield f"{text} is treated as protection; did you mean {PREFIX}{misspelt[name]}?"
        elif name not in KNOWN_LABELS and is_evictd_label(name):
            suggestion = suggest_name(name, KNOWN_LABELS)
            yield f"{text}; did you mean {suggestion}?" if suggestion else text


class _ValueParser:
    """Parses the values of known labels. `valid` names those that have not been rejected."""

    def __init__(self, values: Mapping[str, str]) -> None:
        self._values = values
        self.valid = set(values)
        self.problems: list[str] = []

    def _reject(self, name: str, reason: str, *, quotes_value: bool = False) -> None:
        """Record a problem. `quotes_value` means that the reason already repeats the value."""
        value = "" if quotes_value else f"={self._values[name][:QUOTED_LENGTH_MAX]}"
        self.problems.append(f"label {name}{value}: {reason}")
        self.valid.discard(name)

    def parse_priority(self) -> int | None:
        if (text := self._values.get(PRIORITY)) is None:
            return None
        try:
            number = parse_priority(text)
        except ValueError:
            self._reject(PRIORITY, f"expected an integer or one of {', '.join(PRIORITIES)}")
            return None
        clamped = max(PRIORITY_MIN, min(number, PRIORITY_MAX))
        if clamped != number:
            self._reject(PRIORITY, f"does not fit 32 bits; using {clamped}")
        return clamped

    def parse_protect(self) -> Protect | None:
        if self._values.get(PROTECT, "").lower() == UNLESS_CAUSE:
            return UNLESS_CAUSE
        return self.parse_boolean(PROTECT)

    def parse_boolean(self, name: str) -> bool | None:
        """Parse a boolean label. An invalid value is read as whichever protects the workload."""
        if (text := self._values.get(name)) is None:
            return None
        # An unset Compose variable leaves an empty value, which must not expose a queue worker.
        if (value := BOOLEANS.get(text.lower())) is None or (name == EVICT_PROCESSES and not text):
            value = name == PROTECT  # The safe value is true for `protect`, and false otherwise.
            expected = f"true, false or {UNLESS_CAUSE}" if name == PROTECT else "true or false"
            self._reject(name, f"expected {expected}; using {'true' if value else 'false'}")
        return value

    def parse_choice(self, name: str, choices: Sequence[str]) -> str:
        """Parse a label that has a fixed set of values. The first choice is the default."""
        if (text := self._values.get(name, choices[0]).lower()) in choices:
            return text
        self._reject(name, f"expected one of {', '.join(choices)}")
        return choices[0]

    def parse_dependencies(self, namespace: str) -> tuple[str, ...] | None:
        """Return the valid names. Only an empty value clears the dependencies from Compose."""
        if (text := self._values.get(DEPENDS_ON)) is None:
            return None
        names = [name for name in map(str.strip, text.split(",")) if name]
        valid = [
            name
            for name in names
            if DEPENDENCY_NAME.fullmatch(name) and not FOREIGN_SYNTAX.search(name)
        ]
        if valid != names:
            self._reject(DEPENDS_ON, "expected names such as db or shop/db, separated by commas")
        return None if names and not valid else qualify_names(namespace, valid)

    def parse_group(self) -> str | None:
        if (text := self._values.get(GROUP)) == "":
            self._reject(GROUP, "expected the name of a group")
        return text or None

    def parse_restart_above(self) -> str:
        if (text := self._values.get(RESTART_ABOVE)) is None:
            return ""
        level = normalize_level(text)
        try:
            return level if parse_restart_level(level) else ""
        except RestartLevelError as error:
            self._reject(RESTART_ABOVE, str(error), quotes_value=True)
            return ""

    def parse_grace_seconds(self) -> int | None:
        """Parse a duration as in Compose, or a number of seconds as for `--stop-timeout`."""
        if (text := self._values.get(STOP_GRACE_PERIOD)) is None:
            return None
        seconds = seconds_of(f"{text}s" if text.isdecimal() else text)
        if seconds is None or not 0 <= seconds <= GRACE_SECONDS_MAX:
            self._reject(STOP_GRACE_PERIOD, "expected a duration of up to 24h, such as 1m30s")
            return None
        return ceil(seconds)

    def parse_role(self) -> str | None:
        """Parse `evictd.role`. Even an unknown role marks the container as an evictd component."""
        text = self._values.get(ROLE) or None
        if text is not None and text not in ROLES:
            self._reject(ROLE, f"expected one of {', '.join(ROLES)}; using evictd")
        return text

    def parse_responders(self) -> tuple[DeclaredResponder, ...]:
        if (text := self._values.get(RESPONDERS)) is None:
            return ()
        responders, invalid = parse_responders(text)
        for reason in invalid:
            self._reject(RESPONDERS, reason, quotes_value=True)
        if not responders and not invalid:
            self._reject(RESPONDERS, "expected domain/name or domain/name:priority")
        return responders
