"""Check a node's bridge to the central broker.

In a fleet, each node has its own broker, and a Mosquitto bridge forwards its messages to the
*center*. A finding's `means` states the impact of a problem.
"""

from msgspec import Struct

from evictd.interfaces.doctor.checks.findings import Finding, ok, problem


class BridgeFacts(Struct, frozen=True, kw_only=True):
    """Why the bridge's login failed (None if it worked), and whether the center sees the node."""

    url: str
    failure: str | None = None
    is_reporting: bool = False


def check_bridge(facts: BridgeFacts) -> Finding:
    """Report whether the node's messages reach the central broker."""
    means = "the center cannot see or control this node; local evictions continue"
    if facts.failure is not None:
        remedy = (
            "check that the central broker runs and is reachable, that the `bridge` settings are "
            "right, and that the node is not revoked"
        )
        return problem("bridge", facts.failure, means=means, remedy=remedy)
    if not facts.is_reporting:
        return problem(
            "bridge",
            f"{facts.url} accepts the login, but this node does not report there",
            means=means,
            remedy="restart evictd and its broker, and check that the login belongs to this `node`",
        )
    return ok("bridge", f"connected to {facts.url}")
