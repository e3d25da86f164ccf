"""Report containers whose program never receives the stop signal.

The usual cause is a shell that runs the program as its child, and does not forward signals.
"""

from collections.abc import Iterator, Sequence
from signal import Signals

from msgspec import Struct

from evictd.core.text.formatting import abbreviate
from evictd.interfaces.doctor.checks.findings import Finding, note

CHECK = "stop signal"
SCRIPT_RUNNERS = frozenset({"npm", "yarn"})
"""These run a package's script in a shell, and pass signals to that shell only."""
SHELL_REMEDY = (
    "put `exec` before the shell's last command, or start the program directly, as in "
    'CMD ["node", "server.js"]'
)
SCRIPT_REMEDY = "put `exec` before the last command of the script in package.json"


class LostSignal(Struct, frozen=True, kw_only=True):
    """A workload whose stop `signal` is lost.

    `programs` are those that receive it, from the container's main process to the shell that drops
    it.
    """

    workload: str
    signal: int
    programs: tuple[str, ...]


def check_stop_signals(lost: Sequence[LostSignal]) -> Iterator[Finding]:
    """Yield one note for all workloads that lose their signal in the same way."""
    groups: dict[tuple[int, tuple[str, ...]], list[str]] = {}
    for item in lost:
        groups.setdefault((item.signal, item.programs), []).append(item.workload)
    for (number, programs), names in sorted(groups.items()):
        signal = next((item.name for item in Signals if item == number), f"signal {number}")
        shell = " under ".join(reversed(programs))
        yield note(
            CHECK,
            f"{shell} does not pass {signal} on in {abbreviate(sorted(names))}",
            means="a stop kills the program without letting it finish its work",
            remedy=SHELL_REMEDY if SCRIPT_RUNNERS.isdisjoint(programs) else SCRIPT_REMEDY,
        )
