"""Make a running service misbehave. `programs/server.py` carries out the order."""

import fcntl
import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import TextIO


@dataclass(frozen=True)
class Leak:
    """Growth that ends with its process. A recurring leak begins again after every start."""

    mib_per_second: int
    is_recurring: bool = False
    is_in_child: bool = False

    @contextmanager
    def inject(self, order: Path) -> Iterator[Callable[[], bool]]:
        """Write the file `order`, and yield a function that tells whether the leak has ended."""
        draft = order.with_suffix(".new")
        draft.write_text(json.dumps(asdict(self)))
        with draft.open() as file:
            draft.rename(order)
            try:
                yield lambda: not order.exists() and _try_lock(file)
            finally:
                order.unlink(missing_ok=True)


def _try_lock(file: TextIO) -> bool:
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True
