"""Notice without `systemctl` that the kernel has killed a unit which evictd is about to stop.

A host that is out of memory can take seconds to run `systemctl`. By then the unit's cgroup is gone,
and a restart has reset its `Result`. The invocation symlink and the counter of its slice remain.
"""

from collections.abc import Callable
from pathlib import Path

import anyio

from evictd.runtimes.cgroup.oom_kills import count_kills
from evictd.system.concurrency import RunBlocking

POLL_SECONDS = 0.1


async def wait_for_oom_kill(
    link: Path, cgroup: Path, is_stopping: Callable[[], bool], run_blocking: RunBlocking
) -> None:
    """Return once the unit's present invocation has ended by itself, with a kill in its slice.

    While `is_stopping`, an end may be the result of the stop, so only a new invocation counts.
    """

    def read() -> tuple[Path | None, int]:
        try:
            invocation = link.readlink()
        except OSError:
            invocation = None
        return invocation, count_kills(cgroup.parent)

    first, kills_before = await run_blocking(read)
    while first is not None:
        await anyio.sleep(POLL_SECONDS)
        current, kills = await run_blocking(read)
        if current != first and kills > kills_before and (current or not is_stopping()):
            return
    await anyio.sleep_forever()
