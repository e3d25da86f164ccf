"""The `Notice`: one occurrence to report, such as a stop, a restore or an open problem.

Queued notices about the same workload or problem form an *incident*, and are sent as one text. A
notice's `Wording` therefore comes in parts, which a later notice can replace or add to. An *alarm*
is a notice about an open problem.
"""

from datetime import datetime
from enum import IntEnum

from msgspec import Struct, field

from evictd.interfaces.problems import Code
from evictd_schemas.integrations import NotificationKind

TEXT_LENGTH_MAX = 1_000
NAME_LENGTH_MAX = 200


class Role(IntEnum):
    """The part of a notice in its incident. Of equally urgent ones, the highest gives the title."""

    FORECAST = 0
    """A prediction. It is left out once the workload has been stopped."""
    END = 1
    """The workload runs again, or will not be restored."""
    DETAIL = 2
    STOP = 3
    LOOP = 4
    """The workload is evicted again and again."""
    REMINDER = 5
    """The stop lasts, or a problem is open."""


class Wording(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The parts of a message, in the order in which they are read. The title lacks the node.

    `state` says how things are now and what to do about that. When it no longer holds, `past_title`
    and `past_state` replace it and the title. That is the case after a notice with the role `END`,
    or once these have ended:

    - `stopped`: the stops of these workloads, each with the UID of its stopped instance, if known.
    - `signal`: the pressure on this signal.
    - `is_alarm`: the open problems of its topic. Nothing else ends an alarm.
    """

    title: str
    cause: str = ""
    loss: str = ""
    """Why work may have been lost. It is never left out."""
    state: str = ""
    advice: str = ""
    """How to prevent the next incident."""
    past_title: str = ""
    past_state: str = ""
    past_note: str = ""
    """Appended to `past_state`. It keeps any part of `state` that is still worth knowing."""
    role: Role = Role.DETAIL
    is_urgent: bool = False
    may_return: bool = False
    """The workload's start is imminent, and so worth waiting for."""
    followers: tuple[str, ...] = ()
    """The workloads whose stops are imminent, and belong in the same message."""
    stopped: dict[str, str] = {}
    signal: str = ""
    is_alarm: bool = field(default=False, name="isUnhealthy")
    announces: tuple[Code, str] | None = None
    """The code and subject of the problem that this reports. If urgent, it replaces that alarm."""


class Notice(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """An occurrence that the gateway learned of at `time`. It is stored, so keep its field names.

    Notices with the same node and a non-empty `topic`, usually a workload, form one incident.
    """

    id: str
    node: str
    kind: NotificationKind
    time: datetime
    wording: Wording
    topic: str = ""
    note: str = ""
    """Says which further events will not be reported. It is left out of urgent incidents."""
    is_silent: bool = False
    """It is no news of its own, and only brings a waiting notice up to date."""
    was_saved: bool = False
    """It comes from before the gateway's start."""
