"""Check that the configuration is valid, enables evictions and has working signal sources."""

from collections.abc import Iterator

from msgspec import Struct

from evictd.interfaces.doctor.checks.findings import Finding, note, ok, problem

SHOWN_MAX = 20


class ConfigFacts(Struct, frozen=True, kw_only=True):
    """The configuration in effect on this host.

    - `source`: its file; empty if only defaults and the environment apply.
    - `errors`: why it failed to load.
    - `is_last_valid`: whether its last valid content stands in for it.
    - `startup_problems`: what keeps a worker from starting with it on this host.
    - `keep_errors`: the entries of `keep` lists that can never match.
    - `warnings`: settings that are valid but probably unintended on this host.
    - `outdated_carriers`: the proxies, DNS servers and VPNs that lack `protect: unless-cause`.
    - `lines`: the number of active thresholds.
    - `failures`: the error of each source that could not be read.
    - `diagnoses`: the cause and the remedy of each such error that has a known remedy.
    """

    source: str = ""
    errors: tuple[str, ...] = ()
    is_last_valid: bool = False
    startup_problems: tuple[str, ...] = ()
    keep_errors: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    outdated_carriers: tuple[str, ...] = ()
    mode: str = "observe"
    lines: int = 0
    failures: dict[str, str] = {}
    diagnoses: dict[str, tuple[str, str]] = {}


def check_config(facts: ConfigFacts) -> Iterator[Finding]:
    """Report configuration errors, warnings, the mode and unreadable sources."""
    name = facts.source or "defaults and environment"
    used = "the last valid one" if facts.is_last_valid else "the defaults"
    for text in facts.errors[:SHOWN_MAX]:
        yield problem(
            "configuration",
            text,
            means=f"evictd cannot start with this configuration; the remaining checks use {used}",
            remedy="fix the configuration; `evictd config check` lists all errors",
        )
    for text in facts.startup_problems:
        yield problem(
            "configuration",
            text,
            means="the worker that needs this setting cannot do its job",
            remedy="correct the setting or what it names, then restart evictd",
        )
    for text in facts.keep_errors[:SHOWN_MAX]:
        yield problem(
            "configuration",
            text,
            means="that reclaim step does not run",
            remedy="correct the entry, then run `evictd reload`",
        )
    if not (facts.errors or facts.startup_problems or facts.keep_errors):
        noun = "threshold" if facts.lines == 1 else "thresholds"
        yield ok("configuration", f"{name}: valid; {facts.lines} {noun} active")
    yield from _list_notes(facts)
    if facts.mode != "act" and not facts.errors:
        yield note(
            "mode",
            f"{facts.mode}: no workloads are stopped",
            remedy="review the eviction order with `evictd rank`, then set `mode: act`",
        )
    elif not facts.errors:
        yield ok("mode", "act: evictions are enabled for workloads that are candidates")
    if not facts.errors and not facts.lines:
        yield problem(
            "lines",
            "no eviction threshold is active",
            means="evictd never detects resource pressure",
            remedy="remove `evictionHard: {}` from the configuration",
        )
    for source, reason in sorted(facts.failures.items()):
        cause, remedy = facts.diagnoses.get(source, (reason, ""))
        yield problem(
            "sources",
            f"{source} cannot be read: {cause}",
            means=(
                "this source's signals cannot trigger evictions, or its workloads are not listed"
            ),
            remedy=remedy or "check the `sources` section of the configuration",
        )


def _list_notes(facts: ConfigFacts) -> Iterator[Finding]:
    for text in facts.warnings[:SHOWN_MAX]:
        yield note("configuration", text)
    if facts.outdated_carriers:
        yield note(
            "configuration",
            "`evictd init` would now write `protect: unless-cause` for "
            f"{', '.join(facts.outdated_carriers[:SHOWN_MAX])}",
            remedy=(
                "use that for a proxy, DNS server or VPN, so that it is restarted if it leaks, is "
                "never stopped for another workload, and nothing is stopped for it"
            ),
        )
