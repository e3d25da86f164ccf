"""The result type shared by all doctor checks."""

from enum import StrEnum

from msgspec import Struct

from evictd.core.text.redaction import redact


class Severity(StrEnum):
    """The outcome of a check. Only `PROBLEM` makes `evictd doctor` exit with an error."""

    OK = "ok"
    NOTE = "note"
    PROBLEM = "problem"


class Finding(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The result of one doctor check.

    `check` is a stable identifier, `text` the observation, `means` its impact and `remedy` the fix.
    """

    check: str
    state: Severity
    text: str
    means: str = ""
    remedy: str = ""

    def redacted(self) -> Finding:
        """Return a copy without the credentials in any URL."""
        return Finding(
            check=self.check,
            state=self.state,
            text=redact(self.text),
            means=redact(self.means),
            remedy=redact(self.remedy),
        )


def ok(check: str, text: str) -> Finding:
    """Create a finding for a check that passed."""
    return Finding(check=check, state=Severity.OK, text=text)


def note(check: str, text: str, *, means: str = "", remedy: str = "") -> Finding:
    """Create a finding for an advisory or inconclusive check."""
    return Finding(check=check, state=Severity.NOTE, text=text, means=means, remedy=remedy)


def problem(check: str, text: str, *, means: str, remedy: str) -> Finding:
    """Create a finding for a failed check, which must state its impact and remedy."""
    return Finding(check=check, state=Severity.PROBLEM, text=text, means=means, remedy=remedy)
