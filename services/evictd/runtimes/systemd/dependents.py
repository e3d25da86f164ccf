"""Record the units that stop together with an evicted unit, and start them on restore.

systemd propagates a stop to dependents and slice members but does not start them again. Their names
are saved in a state file so that they survive a restart of evictd.
"""

from collections.abc import Mapping
from pathlib import Path

import msgspec
from msgspec import Struct

from evictd.core.bounded import keep_newest
from evictd.core.effects import StartOutcome, StartResult
from evictd.runtimes.systemd.systemctl_client import Manager
from evictd.runtimes.systemd.units import StopSet
from evictd.system.concurrency import RunBlocking
from evictd.system.storage.state_file import StateFile

FILE_NAME = "systemd-companions"
"""Name of the dependents file in the state directory. It grows to a few hundred KiB."""
FILE_SECONDS = 0.5
"""Short file timeout, so that a hung disk cannot delay a stop."""

STOPPED_MAX = 1_000
"""Maximum stopped units with recorded dependents. The oldest records are dropped first."""

SLICE_CONTENTS_UNKNOWN = StartOutcome(
    result=StartResult.REFUSED,
    why="evictd has no record of the units that ran in this slice; start them manually",
)


class StopRecord(Struct, frozen=True, kw_only=True):
    """The UID of a stopped unit and the names of the units that stopped with it."""

    uid: str = ""
    names: tuple[str, ...] = ()


class DependentsStore:
    """Persists which units stopped together. A None path disables persistence."""

    def __init__(self, path: Path | None, run_blocking: RunBlocking) -> None:
        self._file = StateFile(path, run_blocking)

    async def load(self) -> dict[str, StopRecord]:
        """Load, for each evicted systemd unit, the units that stopped with it.

        The result is empty if the file is missing or invalid.
        """
        return await self._file.read(_decode, FILE_SECONDS) or {}

    async def save(self, stopped: Mapping[str, StopRecord]) -> None:
        """Atomically save which dependent units stopped together with each evicted systemd unit."""
        await self._file.write(lambda: msgspec.json.encode(stopped), FILE_SECONDS)


def _decode(content: bytes) -> dict[str, StopRecord]:
    return msgspec.json.decode(content, type=dict[str, StopRecord])


EMPTY_RECORD = StopRecord()


class DependentsTracker:
    """Records and restores the units that were stopped together with an evicted unit."""

    def __init__(self, manager: Manager, store: DependentsStore) -> None:
        self._manager = manager
        self._store = store
        self._records: dict[str, StopRecord] | None = None

    async def record(self, stop_set: StopSet) -> None:
        """Record the restartable units that are about to stop together with this unit."""
        records, name = await self._get_records(), stop_set.unit.id
        names = (unit.id for unit in stop_set.along if not (unit.is_slice or unit.is_transient))
        previous = records.get(name, EMPTY_RECORD)
        # On a repeated stop, some dependents are already inactive.
        recorded = previous.names if previous.uid == stop_set.uid else ()
        others = {key: entry for key, entry in records.items() if key != name}
        entry = StopRecord(uid=stop_set.uid, names=tuple(dict.fromkeys((*recorded, *names))))
        if entry.names or previous.names:  # most stops need not wait for the disk
            await self._update(keep_newest({**others, name: entry}, STOPPED_MAX))

    async def start_unit(self, name: str) -> StartOutcome:
        """Start a unit, then its dependents. A failed dependent is reported but is not fatal."""
        outcome = await self._manager.start(name)
        if outcome.result is not StartResult.STARTED:
            return outcome
        failed = await self._start_all((await self._get_records()).get(name, EMPTY_RECORD).names)
        await self._forget(name)
        return StartOutcome(result=StartResult.STARTED, why="; ".join(failed))

    async def start_slice(self, name: str) -> StartOutcome:
        """Start each unit that ran in the slice. Propagates errors from `Manager.show`."""
        current = await self._manager.stop_sets((name,))
        if any(stop_set.runs for stop_set in current.found):
            return StartOutcome(result=StartResult.RUNNING)
        names = (await self._get_records()).get(name, EMPTY_RECORD).names
        if not names:
            return SLICE_CONTENTS_UNKNOWN
        failed = await self._start_all(names)
        if len(failed) == len(names):
            return StartOutcome(result=StartResult.FAILED, why="; ".join(failed))
        await self._forget(name)
        return StartOutcome(result=StartResult.STARTED, why="; ".join(failed))

    async def _get_records(self) -> dict[str, StopRecord]:
        """Return the dependents stopped with each unit, reading the state file on first use."""
        if self._records is None:
            loaded = await self._store.load()
            if self._records is None:  # a concurrent stop may have loaded and changed them
                self._records = loaded
        return self._records

    async def _forget(self, name: str) -> None:
        records = await self._get_records()
        if name in records:
            await self._update({key: entry for key, entry in records.items() if key != name})

    async def _update(self, records: dict[str, StopRecord]) -> None:
        if records != self._records:
            self._records = records
            await self._store.save(records)

    async def _start_all(self, names: tuple[str, ...]) -> list[str]:
        """Start the units and return a message for each failure."""
        outcomes = {name: await self._manager.start(name) for name in names}
        return [f"{name}: {outcome.why}" for name, outcome in outcomes.items() if not outcome.runs]
