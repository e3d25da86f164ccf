"""Check the running installation, using what its workers publish on the bus.

An *open problem* is an entry of the list that `evictd status` shows. This module converts those
problems to findings. A service is *unlisted* if neither a `workloads:` entry nor a label covers it.
"""

from collections.abc import Iterator

from msgspec import Struct

from evictd.core.compiled_config import Budget
from evictd.core.protocol.constants import CENTRAL_NODE, ONLINE_STATUSES
from evictd.core.text.diagnosis import Diagnosis
from evictd.core.workloads.names import qualified_name
from evictd.interfaces.doctor.checks.findings import Finding, note, ok, problem
from evictd.interfaces.problems import Code, Problem
from evictd.interfaces.problems.coverage import COVER_SERVICES, describe_unlisted
from evictd.interfaces.problems.workers import DIAGNOSE
from evictd.interfaces.views.health.gateway_health import GATEWAY_MISSING, is_gateway_missing
from evictd.interfaces.views.health.node_health import list_worker_names
from evictd.interfaces.views.predictions.eviction_plan import describe_shared_budgets
from evictd_schemas import Pod, WorkerStatus
from evictd_schemas.topics import ALL, Role
from evictd_schemas.values.decision import Mode

START_REMEDY = "run `evictd up` or `docker compose up -d`"
GATEWAY_REMEDY = "run `evictd run gateway` for the dashboard, API and metrics of the fleet"
LOGS_REMEDY = "check the log (`docker compose logs`, `docker logs evictd`, `journalctl -u evictd`)"
FAILING_CHECKS = {
    Code.SILENT: "workers",
    Code.WORKER_OFFLINE: "workers",
    Code.GATEWAY_FAULT: "gateway",
    Code.NO_CANDIDATES: "open problems",
    Code.EXPOSED_STORE: "open problems",
    Code.NOTIFICATIONS_FAILING: "open problems",
}
"""The open problems that make doctor fail, each with the check under which it is reported.

The other problems are only notes, because they concern workloads or have a check of their own.
"""


class StackFacts(Struct, frozen=True, kw_only=True):
    """A node's worker statuses, eviction mode, responders and workloads, for `evictd doctor`.

    A mode is None if it is unknown. `unread_file` is a configuration file that the operator seems
    to mean but the workers do not read, and `unread_mode` its mode.
    """

    node: str
    workers: tuple[WorkerStatus, ...] = ()
    is_gateway_enabled: bool = False
    running_mode: str | None = None
    configured_mode: str | None = None
    responders: tuple[str, ...] = ()
    responder_warnings: tuple[Diagnosis, ...] = ()
    pods: tuple[Pod, ...] = ()
    budgets: tuple[Budget, ...] = ()
    problems: tuple[Problem, ...] = ()
    unlisted: tuple[str, ...] = ()
    unread_file: str = ""
    unread_mode: str | None = None

    @property
    def files(self) -> tuple[str, ...]:
        """The configuration files of the connected workers."""
        statuses = filter(None, (status.configuration for status in self.running))
        return tuple(sorted({status.file for status in statuses if status.file}))

    @property
    def running(self) -> tuple[WorkerStatus, ...]:
        """The workers that are connected to the broker."""
        return tuple(status for status in self.workers if status.status in ONLINE_STATUSES)


def check_stack(facts: StackFacts) -> Iterator[Finding]:
    """Check that evictd's workers and responders are running, and in the configured eviction mode.

    Also reports workloads whose disk usage cannot be measured.
    """
    if not facts.running:
        remedy = GATEWAY_REMEDY if facts.node == CENTRAL_NODE else f"{START_REMEDY}; {LOGS_REMEDY}"
        yield note("workers", f"no worker is running on {facts.node}", remedy=remedy)
        return
    yield from _check_workers(facts)
    yield from _report_problems(facts)
    if facts.unread_file:
        yield _report_unread_file(facts)
    if facts.running_mode and facts.configured_mode not in (None, facts.running_mode):
        yield note(
            "running mode",
            f"the workers run in mode {facts.running_mode}, not {facts.configured_mode}",
            means="the configuration checked here is not the one in effect",
            remedy="run `evictd reload`, or pass the workers' file with --config",
        )
    for text, remedy in facts.responder_warnings:
        means = "matching workloads are stopped without running this responder first"
        yield problem("responders", text, means=means, remedy=remedy)
    if facts.responders and not facts.responder_warnings:
        yield ok("responders", f"running: {', '.join(facts.responders)}")
    for text in describe_shared_budgets(facts.budgets, facts.pods):
        yield note("budgets", text, remedy="if it is meant for one project, give it a `namespace`")
    yield from _check_disk_usage(facts.pods)


def _report_unread_file(facts: StackFacts) -> Finding:
    """Report a problem if the file would protect a host that the workers leave unprotected."""
    files = ", ".join(facts.files)
    text = f"the workers read {files}, not {facts.unread_file}"
    remedy = f"put the settings into {files}, and run `evictd reload`"
    if facts.unread_mode == Mode.ACT and facts.running_mode not in (None, Mode.ACT):
        means = "its `mode: act` is not in effect, so this host is not protected"
        return problem(
            "unread file", text, means=means, remedy=f"{remedy}; or delete the other file"
        )
    return note("unread file", text, means="that file has no effect", remedy=remedy)


def _check_workers(facts: StackFacts) -> Iterator[Finding]:
    """List the running workers as a passed check, unless an open problem fails that check."""
    names = sorted([*list_worker_names(status) for status in facts.running])
    failed = {FAILING_CHECKS.get(item.code) for item in facts.problems}
    if names == [Role.GATEWAY] and facts.node != CENTRAL_NODE:
        yield note("workers", f"only the gateway is running on {facts.node}", remedy=START_REMEDY)
    elif "workers" not in failed:
        listed = ", ".join("all workers in one process" if name == ALL else name for name in names)
        yield ok("workers", f"running on {facts.node}: {listed}")

    if facts.is_gateway_enabled and is_gateway_missing(facts.workers) and "gateway" not in failed:
        yield note("gateway", GATEWAY_MISSING.problem, remedy=GATEWAY_MISSING.remedy)


def _report_problems(facts: StackFacts) -> Iterator[Finding]:
    for item in facts.problems:
        remedy = item.remedy.replace(DIAGNOSE, LOGS_REMEDY)
        if check := FAILING_CHECKS.get(item.code):
            yield problem(check, item.message, means=item.detail, remedy=remedy)
        else:
            check = "workers" if item.code is Code.WORKER_FAULT else "open problems"
            yield note(check, str(item), remedy=remedy)
    if facts.unlisted:
        yield note("unlisted", describe_unlisted(facts.unlisted), remedy=COVER_SERVICES)


def _check_disk_usage(pods: tuple[Pod, ...]) -> Iterator[Finding]:
    unknown = [pod for pod in pods if pod.disk_usage_error]
    if unknown:
        others = f" (and {len(unknown) - 1} more)" if len(unknown) > 1 else ""
        yield note(
            "disk usage",
            f"{qualified_name(unknown[0])}{others}: {unknown[0].disk_usage_error}",
            means="evictd may not be able to identify a workload that fills the disk",
            remedy="run the collector as root; in a container, mount the host's / read-only and "
            "set sources.rootPath, as docker-compose.yml does",
        )
