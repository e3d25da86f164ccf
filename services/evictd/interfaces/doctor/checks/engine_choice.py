"""Check that evictd has found the engine that runs this host's containers."""

from collections.abc import Iterator

from msgspec import Struct

from evictd.interfaces.doctor.checks.findings import Finding, problem

ENABLE_PODMAN = "run `sudo systemctl enable --now podman.socket`, then restart evictd"
RESTART = "restart evictd; under systemd, run `sudo systemctl restart evictd`"
IMPACT = "these containers are neither monitored nor stopped"


class EngineChoiceFacts(Struct, frozen=True, kw_only=True):
    """The results of engine detection. An engine is its URL, or empty if none was found.

    - `missed_engine`: the engine that a restart of the running workers would use instead of
      `workers_engine`; empty if there is none.
    - `misses_podman`: root runs Podman containers, but evictd finds no socket of a rootful engine.
    """

    workers_engine: str = ""
    missed_engine: str = ""
    misses_podman: bool = False


def check_engine_choice(facts: EngineChoiceFacts) -> Iterator[Finding]:
    """Report containers that evictd cannot see although no setting excludes them."""
    if facts.misses_podman:
        text = "Podman runs containers, but its API socket is not enabled"
        yield problem("engine socket", text, means=IMPACT, remedy=ENABLE_PODMAN)
    elif facts.missed_engine:
        used = facts.workers_engine or "no engine"
        yield problem(
            "engine socket",
            f"the running evictd uses {used}, and does not see the containers of "
            f"{facts.missed_engine}",
            means=IMPACT,
            remedy=RESTART,
        )
