"""A Prometheus histogram of durations, in the text format."""

import time
from math import inf

BOUNDS_SECONDS = (0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1.0, 2.5, 5.0, 7.5, 10.0)
"""The default buckets of Prometheus's Python client."""


class Histogram:
    def __init__(self, name: str, description: str) -> None:
        self._name = name
        self._description = description
        self._counts = dict.fromkeys((*BOUNDS_SECONDS, inf), 0.0)
        self._sum = 0.0
        self._created = time.time()

    def observe(self, seconds: float) -> None:
        self._sum += seconds
        for bound in self._counts:
            self._counts[bound] += seconds <= bound

    def encode(self) -> bytes:
        name = self._name
        lines = (
            f"# HELP {name} {self._description}",
            f"# TYPE {name} histogram",
            *(
                f'{name}_bucket{{le="{"+Inf" if bound == inf else bound}"}} {count}'
                for bound, count in self._counts.items()
            ),
            f"{name}_count {self._counts[inf]}",
            f"{name}_sum {self._sum}",
            f"# HELP {name}_created {self._description}",
            f"# TYPE {name}_created gauge",
            f"{name}_created {self._created}",
        )
        return "".join(f"{line}\n" for line in lines).encode()
