"""A problem and its remedy, which `evictd doctor` prints apart and other commands join."""

from typing import NamedTuple


class Diagnosis(NamedTuple):
    problem: str
    remedy: str

    def __str__(self) -> str:
        return f"{self.problem}; {self.remedy}"
