"""A `DefaultHost` with a protected `db` and a listed `web`. Other workloads are unlisted."""

from tests.unit.workers.evictor.harnesses.default_host import DefaultHost, flat

PROTECTED = {"protected": True}
FIELDS = {"db": PROTECTED, "web": {"labelled": True}}
HEALTHY = {"db": flat(6_000), "web": flat(900)}
FREE = 3_000


def host_with(curves=None, settings="", fields=None, free=FREE, **options):
    settings = f"candidates: labelled\n{settings}"
    return DefaultHost(free, HEALTHY | (curves or {}), FIELDS | (fields or {}), settings, **options)


def steered(host):
    return [cause.pod.name for cause in host.harness.state.decision.steered]
