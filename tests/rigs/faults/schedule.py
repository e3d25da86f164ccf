"""Derive rounds of overlapping faults from a seed."""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import count
from random import Random

from lab.worker_processes import ROLES

LAYOUTS = {"separate": ROLES, "external": ("up",), "embedded": ("up",)}
"""The evictd processes of each node. Only `embedded` starts its own broker."""
FAULTS_PER_ROUND = 4
WINDOW_SECONDS = 3.0
"""Faults start within this time, which is about as long as an eviction takes."""
LONG_SECONDS = 25.0
"""Outlasts the MQTT keep-alive, so that the broker publishes the worker's last will."""
LONG_SHARE = 0.02


@dataclass(frozen=True)
class Fault:
    action: str
    target: str
    start_seconds: float
    seconds: float

    def __str__(self) -> str:
        return f"{self.action} {self.target} at {self.start_seconds:.2f}+{self.seconds:.1f}s"


@dataclass(frozen=True)
class Round:
    """The faults on one node, and when its requests and its memory pressure start."""

    number: int
    layout: str
    faults: tuple[Fault, ...]
    request_seconds: float = 0.0
    pressure_seconds: float = 0.0
    end_seconds: float = 0.0
    """When the hold of the previous round is ended."""

    def has(self, action: str, *targets: str) -> bool:
        return any(fault.action == action and fault.target in targets for fault in self.faults)

    @property
    def can_lose_acknowledged_message(self) -> bool:
        """Whether the broker may forget a message before any worker has received it."""
        return self.has("kill", "broker") or (
            self.layout == "embedded" and self.has("fill", "disk")
        )

    def can_destroy_every_copy(self, worker: str) -> bool:
        """Whether a worker and the broker both die while the disk may be unwritable."""
        return (
            self.has("fill", "disk")
            and self.has("kill", worker, "up")
            and (self.layout == "embedded" or self.has("kill", "broker"))
        )


def plan_rounds(seed: int, faults: int) -> Iterator[Round]:
    """Yield rounds with `faults` faults in all, taking the layouts in turn."""
    random = Random(seed)  # noqa: S311
    for number in count():
        if not faults:
            return
        layout = list(LAYOUTS)[number % len(LAYOUTS)]
        choices = _choose_faults(random, layout)
        chosen = random.sample(choices, min(faults, len(choices), FAULTS_PER_ROUND))
        faults -= len(chosen)
        timed = (
            Fault(action, target, random.uniform(0, WINDOW_SECONDS), _choose_duration(random))
            for action, target in chosen
        )
        starts = (random.uniform(0, latest) for latest in (1, 2, WINDOW_SECONDS))
        yield Round(number, layout, tuple(timed), *starts)


def _choose_faults(random: Random, layout: str) -> list[tuple[str, str]]:
    """Return faults that can overlap: at most one for each process, link and disk."""
    workers = LAYOUTS[layout]
    choices = [(random.choice(("kill", "pause")), worker) for worker in workers]
    choices.append((random.choice(("kill", "restart", "pause")), "broker"))
    if layout != "embedded":
        choices.append(("partition", random.choice(workers)))
    if random.random() < 0.5:
        choices.append(("fill", "disk"))
    return choices


def _choose_duration(random: Random) -> float:
    return LONG_SECONDS if random.random() < LONG_SHARE else random.uniform(0.1, 4)
