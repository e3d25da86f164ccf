"""Parse `systemctl show` output and work out which units stop together.

Stopping a unit also stops its slice members and the units tied to it by `Requires=`, `BindsTo=`,
`PartOf=` and similar settings. Property values that cannot be parsed are treated as unset.
"""

import re
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from datetime import UTC, datetime

from msgspec import Struct

from evictd.runtimes.cgroup.mounts import normalize_limit
from evictd.runtimes.interface import instance_uid
from evictd.system.files import PROCESS_ID_MAX, split_lines, try_parse_number

SUFFIXES = (".service", ".scope", ".slice")
"""The unit types that contain processes."""
TRIGGER_SUFFIXES = (".socket", ".timer", ".path")
"""The unit types that activate other units."""
NAME_CHARACTERS_MAX = 255
NAME = re.compile(r"[A-Za-z0-9:_.\\@-]+")
"""Matches valid unit names. Excludes glob characters, so a name never selects several units."""

RUNNING = frozenset({"active", "reloading", "refreshing", "activating", "deactivating"})
WITHOUT_PROCESSES = frozenset({"exited", "elapsed", "auto-restart", "auto-restart-queued"})
"""Sub-states in which an active or activating unit has no processes."""

PROPERTIES = (
    "Id",
    "Names",
    "LoadState",
    "ActiveState",
    "SubState",
    "Result",
    "InvocationID",
    "MainPID",
    "ControlGroup",
    "MemoryMin",
    "MemoryLow",
    "MemoryMax",
    "TimeoutStopUSec",
    "ActiveEnterTimestamp",
    "ActiveEnterTimestampMonotonic",
    "SliceOf",
    "RequiredBy",
    "RequisiteOf",
    "BoundBy",
    "ConsistsOf",
    "PropagatesStopTo",
    "TriggeredBy",
    "Requires",
    "Wants",
    "RefuseManualStop",
    "RefuseManualStart",
    "Transient",
    "Restart",
    "NRestarts",
)
"""Properties requested from `systemctl show`, which omits those that a unit type lacks."""

DEPENDENT_PROPERTIES = ("RequiredBy", "RequisiteOf", "BoundBy", "ConsistsOf", "PropagatesStopTo")
"""Properties listing the units that systemd stops together with a unit."""
SLICE_MEMBER_PROPERTIES = ("SliceOf", "RequiredBy")
"""Properties listing a slice's members. Older systemd versions have only `RequiredBy`."""

SPAN = re.compile(r"(\d+(?:\.\d+)?)(y|month|w|d|h|min|s|ms|us)\b")
SPAN_SECONDS = {
    "y": 31_557_600.0,
    "month": 2_629_800.0,
    "w": 604_800.0,
    "d": 86_400.0,
    "h": 3_600.0,
    "min": 60.0,
    "s": 1.0,
    "ms": 1e-3,
    "us": 1e-6,
}

UNITS_MAX = 1_000
"""Maximum units read, including dependents. With more, the listing is marked incomplete."""
DEPTH_MAX = 16
"""Maximum dependency depth followed. Each level costs one `systemctl` call."""


class Unit(Struct, frozen=True, kw_only=True):
    """The current state of a systemd unit.

    - `invocation_id`: identifies one run of the unit.
    - `memory_*_bytes`: None if the reservation or limit is unset.
    - `stop_seconds`: time from SIGTERM to SIGKILL; None if infinite or not applicable.
    - `contents`: the direct members of a slice.
    - `dependants`: units that systemd stops together with this one.
    - `needs`: units that this one requires or wants.
    - `triggered_by`: sockets, timers and paths that start it.
    - `is_transient`: the unit has no file, so it cannot be started again.
    """

    id: str
    names: frozenset[str] = frozenset()
    load_state: str = ""
    active_state: str = ""
    sub_state: str = ""
    result: str = ""
    invocation_id: str = ""
    main_process_id: int | None = None
    control_group: str = ""
    memory_min_bytes: int | None = None
    memory_low_bytes: int | None = None
    memory_max_bytes: int | None = None
    stop_seconds: float | None = None
    active_since: datetime | None = None
    active_monotonic: str = ""
    contents: frozenset[str] = frozenset()
    dependants: frozenset[str] = frozenset()
    triggered_by: tuple[str, ...] = ()
    needs: frozenset[str] = frozenset()
    refuses_stop: bool = False
    refuses_start: bool = False
    is_transient: bool = False
    lacks_restart_policy: bool = False
    follows_crash: bool = False

    @property
    def is_slice(self) -> bool:
        """Whether the unit is a slice, which only groups other units."""
        return self.id.endswith(".slice")

    @property
    def is_up(self) -> bool:
        """Whether the unit is active or in transition, including deactivating."""
        return self.active_state in RUNNING

    @property
    def runs(self) -> bool:
        """Whether the unit is active and may contain processes."""
        idle = self.sub_state in WITHOUT_PROCESSES
        return self.is_up and not idle and self.id.endswith(SUFFIXES)

    @property
    def is_stopped(self) -> bool:
        """Whether the unit is inactive or failed."""
        return self.active_state in ("inactive", "failed")


def check_unit_name(name: str, suffixes: tuple[str, ...] = SUFFIXES) -> str | None:
    """Return the reason a name is invalid for a unit with one of these suffixes, or None."""
    if len(name) > NAME_CHARACTERS_MAX:
        return f"the unit name is longer than {NAME_CHARACTERS_MAX} characters"
    if not NAME.fullmatch(name):
        return "the unit name contains characters that systemd does not allow"
    if not name.endswith(suffixes):
        return f"the unit name must end in one of {', '.join(suffixes)}"
    return None


def parse_units(output: str) -> tuple[Unit, ...]:
    """Parse `systemctl show` output, skipping blocks without a valid `Id`."""
    blocks = (_parse_properties(block) for block in output.split("\n\n"))
    return tuple(_build_unit(fields) for fields in blocks if _is_valid_name(fields.get("Id", "")))


def parse_timespan(text: str) -> float | None:
    """Convert a time span such as `1min 30s` to seconds. None if `infinity` or invalid."""
    terms = SPAN.findall(text)
    if SPAN.sub("", text).strip() or not terms:
        return 0.0 if text.strip() == "0" else None
    return sum(float(amount) * SPAN_SECONDS[unit] for amount, unit in terms)


def _parse_properties(block: str) -> dict[str, str]:
    parts = (line.partition("=") for line in split_lines(block))
    return {name: value.strip() for name, separator, value in parts if separator}


def _build_unit(fields: dict[str, str]) -> Unit:
    words = {name: tuple(filter(_is_valid_name, value.split())) for name, value in fields.items()}
    contents = SLICE_MEMBER_PROPERTIES if fields["Id"].endswith(".slice") else ()
    return Unit(
        id=fields["Id"],
        names=frozenset((fields["Id"], *words.get("Names", ()))),
        load_state=fields.get("LoadState", ""),
        active_state=fields.get("ActiveState", ""),
        sub_state=fields.get("SubState", ""),
        result=fields.get("Result", ""),
        invocation_id=fields.get("InvocationID", ""),
        main_process_id=try_parse_number(fields.get("MainPID", ""), PROCESS_ID_MAX) or None,
        control_group=_parse_path(fields.get("ControlGroup", "")),
        memory_min_bytes=_parse_bytes(fields.get("MemoryMin", "")),
        memory_low_bytes=_parse_bytes(fields.get("MemoryLow", "")),
        memory_max_bytes=_parse_bytes(fields.get("MemoryMax", "")),
        stop_seconds=parse_timespan(fields.get("TimeoutStopUSec", "")),
        active_since=_parse_timestamp(fields.get("ActiveEnterTimestamp", "")),
        active_monotonic=fields.get("ActiveEnterTimestampMonotonic", ""),
        contents=frozenset(word for name in contents for word in words.get(name, ())),
        dependants=frozenset(word for name in DEPENDENT_PROPERTIES for word in words.get(name, ())),
        triggered_by=words.get("TriggeredBy", ()),
        needs=frozenset((*words.get("Requires", ()), *words.get("Wants", ()))),
        refuses_stop=fields.get("RefuseManualStop") == "yes",
        refuses_start=fields.get("RefuseManualStart") == "yes",
        lacks_restart_policy=fields.get("Restart") in ("no", "on-success", "on-watchdog"),
        follows_crash=fields.get("NRestarts", "0") != "0",  # Any other start resets the count.
        is_transient=fields.get("Transient") == "yes" or fields["Id"].endswith(".scope"),
    )


def _is_valid_name(word: str) -> bool:
    """Return whether this is a valid unit name, and therefore safe to pass to `systemctl`."""
    return check_unit_name(word, suffixes=("",)) is None


def _parse_path(text: str) -> str:
    return text if text.startswith("/") and "\0" not in text else ""


def _parse_bytes(text: str) -> int | None:
    """Parse a memory setting. Returns None for `infinity`, zero and 2^64 - 1."""
    amount = try_parse_number(text)
    return None if amount is None else normalize_limit(amount)


def _parse_timestamp(text: str) -> datetime | None:
    """Parse a timestamp such as `Mon 2026-11-30 06:00:00 UTC`. `systemctl` runs with TZ=UTC."""
    _, _, rest = text.partition(" ")
    try:
        return datetime.strptime(rest, "%Y-%m-%d %H:%M:%S UTC").replace(tzinfo=UTC)
    except ValueError:
        return None


type Show = Callable[[Sequence[str]], Awaitable[tuple[Unit, ...]]]
"""Returns the current state of the named units. Raises `EvictdError` on failure."""


class StopSet(Struct, frozen=True, kw_only=True):
    """A unit and everything that systemd stops with it.

    `contents` holds a slice's members, recursively. `dependants` holds all other affected units.
    """

    unit: Unit
    contents: tuple[Unit, ...] = ()
    dependants: tuple[Unit, ...] = ()

    @property
    def runs(self) -> bool:
        """Whether the unit, or any member if it is a slice, may have running processes."""
        if self.unit.is_slice:
            return any(unit.runs and not unit.is_slice for unit in self.contents)
        return self.unit.runs

    @property
    def along(self) -> tuple[Unit, ...]:
        """The other active units that would stop together with this unit."""
        return tuple(unit for unit in (*self.contents, *self.dependants) if unit.is_up)

    @property
    def uid(self) -> str:
        """A UID for this run of the unit, from its invocation ID or else its activation time."""
        return instance_uid(self.unit.id, self.unit.invocation_id or self.unit.active_monotonic)


class StopSets(Struct, frozen=True, kw_only=True):
    """Units with their dependents. `cut` is True if the unit or depth limit was exceeded."""

    found: tuple[StopSet, ...] = ()
    cut: bool = False

    @property
    def outermost(self) -> tuple[StopSet, ...]:
        """The listed units with their dependents, except those inside another listed slice."""
        nested = {unit.id for stop_set in self.found for unit in stop_set.contents}
        return tuple(stop_set for stop_set in self.found if stop_set.unit.id not in nested)


async def resolve_stop_sets(show: Show, shown: tuple[Unit, ...]) -> StopSets:
    """Find everything that would stop with each unit, calling `show` once per dependency level.

    Propagates errors from `show`.
    """
    units_by_name = {unit.id: unit for unit in shown}
    listed = tuple(units_by_name)
    queried = set(units_by_name)
    truncated = len(units_by_name) > UNITS_MAX
    for _ in range(DEPTH_MAX):
        names = {*_directly_affected(unit) for unit in units_by_name.values()} - queried
        truncated = truncated or len(units_by_name) + len(names) > UNITS_MAX
        if not names or truncated:
            break
        queried |= names
        units_by_name |= {unit.id: unit for unit in await show(sorted(names))}
    else:
        truncated = True
    return StopSets(
        found=tuple(
            _build_stop_set(units_by_name[name], units_by_name) for name in listed[:UNITS_MAX]
        ),
        cut=truncated,
    )


def _build_stop_set(unit: Unit, units_by_name: Mapping[str, Unit]) -> StopSet:
    contents = _find_reachable((unit,), units_by_name, lambda member: member.contents)
    dependants = _find_reachable((unit, *contents), units_by_name, _directly_affected)
    return StopSet(unit=unit, contents=contents, dependants=dependants)


def _directly_affected(unit: Unit) -> frozenset[str]:
    return unit.contents | unit.dependants


def _find_reachable(
    start: Iterable[Unit],
    units_by_name: Mapping[str, Unit],
    names_of: Callable[[Unit], frozenset[str]],
) -> tuple[Unit, ...]:
    """Return the known units reachable from `start`, excluding `start` and duplicates."""
    roots = {unit.id: unit for unit in start}
    reached: dict[str, Unit] = {}
    level: Iterable[Unit] = tuple(roots.values())
    while level:
        names = {*names_of(unit) for unit in level} - reached.keys() - roots.keys()
        level = [units_by_name[name] for name in sorted(names) if name in units_by_name]
        reached |= {unit.id: unit for unit in level}
    return tuple(reached.values())
