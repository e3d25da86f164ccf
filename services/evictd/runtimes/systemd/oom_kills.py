"""Notice without `systemctl` that the kernel has killed a unit which evictd is about to stop.

A host that is out of memory can take seconds to run `systemctl`. By then the unit's cgroup is gone,
and a restart has reset its `Result`. Two things still show the kill: the unit's symlink in
`/run/systemd/units`, which names its present run (*invocation*), and its slice's OOM kill counter.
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
    """Return once the unit's present invocation has ended, and its slice has had a new OOM kill.

    `link` is the invocation symlink. While `is_stopping`, the stop itself may have ended the
    invocation, so only a restart counts. If the unit has no invocation, this never returns.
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
