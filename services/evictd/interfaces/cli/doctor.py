"""`evictd doctor`: run the diagnostic checks and print their findings.

The checks publish and delete test messages, attempt an anonymous login, and try to stop a container
that cannot exist. Their limits:

- Pruning is not tested, and file system readings are the command's own, not the workers'.
- An external broker's limit on retained messages shows only once it is exceeded, unless
  `--broker-file` names its configuration.
- Other OOM killers are found only with the host's `/proc`. If their configuration is unreadable,
  their defaults are assumed.
"""

import logging
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path

import click

from evictd.interfaces.cli.options import active_config_option
from evictd.interfaces.cli.output import output_option, print_notice
from evictd.interfaces.doctor.checks.findings import Finding, Severity
from evictd.interfaces.doctor.run import gather_facts, run_checks
from evictd.interfaces.views.text.formatting import (
    STRUCTURED,
    Output,
    fit_to_terminal,
    format_document,
    is_terminal,
)
from evictd.system import logs

STATE_WIDTH = max(map(len, Severity)) + 2
CHECK_WIDTH = 28
INDENT = " " * STATE_WIDTH
DETAIL_WIDTH = STATE_WIDTH + len("impact: ")
SEVERITY_NOUNS = {
    Severity.PROBLEM: ("problem", "problems"),
    Severity.NOTE: ("note", "notes"),
    Severity.OK: ("ok", "ok"),
}
"""The singular and plural of each severity, in the order of the output."""
CHECK_LABELS = {
    "broker apparmor": "broker AppArmor profile",
    "broker file": "broker configuration",
    "broker list": "broker retained messages",
    "broker place": "broker location",
    "broker strangers": "broker anonymous access",
    "broker way": "broker encryption",
    "cpu quota": "CPU quota",
    "engine prunes": "engine prune access",
    "engine speed": "engine latency",
    "healer": "restart tool",
    "killer": "OOM killer",
    "lines": "thresholds",
    "memory of evictd": "swap protection of evictd",
    "other killers": "other OOM killers",
    "pids budget": "cgroup PID limit",
    "protection": "OOM protection",
    "second evictd": "evictd instances",
    "stall trigger": "PSI trigger",
    "stalls": "PSI",
    "state folder": "state directory",
    "surroundings": "environment",
}
"""Text labels by check identifier or its first word. JSON and YAML keep the stable identifiers."""


@click.command("doctor")
@active_config_option
@click.option("--broker", help="Broker URL. Default: the configured or local broker.")
@click.option(
    "--broker-file",
    type=click.Path(exists=True, dir_okay=False, readable=True, path_type=Path),
    help="Mosquitto configuration file to check. Default: that of the local Mosquitto.",
)
@output_option(Output.TABLE, Output.WIDE, *STRUCTURED)
def doctor_command(
    file: Path | None, broker: str | None, broker_file: Path | None, output: str
) -> None:
    """Check the host, container engine, broker and configuration without changing anything.

    Problems come first, with their impact and a fix, and then notes. On a terminal, the checks that
    passed are only counted, unless you use -o wide. Exits with code 1 if there is a problem.
    """
    logs.configure(worker="doctor", node="", level=logging.CRITICAL)  # failures become findings
    findings = [
        finding.redacted() for finding in run_checks(gather_facts(file, broker, broker_file))
    ]
    if output in STRUCTURED:
        click.echo(format_document(findings, output))
    else:
        is_brief = output == Output.TABLE and is_terminal()
        for one in sorted(findings, key=lambda one: list(SEVERITY_NOUNS).index(one.state)):
            if not (is_brief and one.state is Severity.OK):
                click.echo("\n".join(format_finding(one)))
        print_notice(summarize(findings) + (" (-o wide lists them)" if is_brief else ""))
    if any(one.state is Severity.PROBLEM for one in findings):
        sys.exit(1)


def format_check(check: str) -> str:
    """Return the display label for a check identifier, such as `thresholds` for `lines`."""
    first, space, rest = check.partition(" ")
    return CHECK_LABELS.get(check) or CHECK_LABELS.get(first, first) + space + rest


def format_finding(finding: Finding) -> Iterator[str]:
    """Yield a finding's summary line, then its impact and fix if it has them."""
    head = f"{finding.state:<{STATE_WIDTH}}{format_check(finding.check):<{CHECK_WIDTH}}  "
    yield fit_to_terminal(head + finding.text, DETAIL_WIDTH)
    for label, text in (("impact:", finding.means), ("fix:", finding.remedy)):
        if text:
            yield fit_to_terminal(f"{INDENT + label:<{DETAIL_WIDTH}}{text}", DETAIL_WIDTH)


def summarize(findings: Sequence[Finding]) -> str:
    """Format the number of findings of each severity."""
    counts = Counter(one.state for one in findings)
    words = (
        (counts[state], one if counts[state] == 1 else many)
        for state, (one, many) in SEVERITY_NOUNS.items()
    )
    return ", ".join(f"{count} {word}" for count, word in words)
