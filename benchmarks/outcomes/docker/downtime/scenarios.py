"""The incidents, in the order of the table. The longest are last, and are started first."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial

from benchmarks.outcomes.docker.downtime import faults
from benchmarks.outcomes.docker.downtime.incident import Incident
from benchmarks.outcomes.docker.downtime.services import (
    APACHE,
    API,
    API_YIELDS_FIRST,
    BLOG,
    JOB_RUNNER,
    LARGE_NEIGHBOR,
    LARGE_REDIS,
    LEAKING_NGINX,
    PHP,
    PROXY,
    SERVICES,
    SHARED_NETWORK,
    VPN,
    WEB,
    Service,
)


@dataclass(frozen=True)
class Scenario:
    """A fault that begins with `available_mib` left on the host."""

    title: str
    play: Callable[[Incident], None]
    services: Mapping[str, Service] = field(default_factory=SERVICES.copy)
    available_mib: int = 450


SCENARIOS = {
    "worker-grows": Scenario(
        "One gunicorn worker grows", partial(faults.send_request, path=f"/{WEB}/grow?50")
    ),
    "helper-grows": Scenario(
        "Its helper program grows", partial(faults.send_request, path=f"/{WEB}/convert?50")
    ),
    "php-grows": Scenario(
        "One php-fpm worker grows",
        partial(faults.send_request, path=f"/{BLOG}/?50"),
        SERVICES | PHP,
    ),
    "apache-grows": Scenario(
        "One Apache worker with mod_php grows",
        partial(faults.send_request, path=f"/{BLOG}/?50"),
        SERVICES | APACHE,
    ),
    "large-job": Scenario(
        "A job needs 400Mi for 8 s, which the host has",
        partial(faults.run_large_job, mib=400, seconds=8),
        SERVICES | JOB_RUNNER,
        available_mib=800,
    ),
    "workers-leak": Scenario(
        "All gunicorn workers leak",
        partial(faults.keep_leaking, service=WEB, mib_per_second=4, seconds=50),
        available_mib=700,  # lets each worker outgrow `api`, so that size identifies the cause
    ),
    "node-leaks": Scenario(
        "Node.js leaks", partial(faults.leak_once, service=API, mib_per_second=20)
    ),
    "larger-neighbor": Scenario(
        "Node.js leaks beside a larger, healthy service",
        partial(faults.leak_once, service=API, mib_per_second=20),
        SERVICES | LARGE_NEIGHBOR,
    ),
    "nginx-leaks": Scenario(
        "A module of nginx leaks, for 30 s",
        partial(faults.keep_leaking, service=PROXY, mib_per_second=20, seconds=30),
        SERVICES | LEAKING_NGINX,
    ),
    "vpn-leaks": Scenario(
        "A VPN leaks, and two applications share its network",
        partial(faults.leak_once, service=VPN, mib_per_second=20),
        SERVICES | SHARED_NETWORK,
    ),
    "recurring-leak": Scenario(
        "Node.js leaks after every start, for 60 s",
        partial(faults.keep_leaking, service=API, mib_per_second=20, seconds=60),
    ),
    "crash-loop": Scenario(
        "Node.js fills the host right after every start, for 30 s",
        partial(faults.keep_leaking, service=API, mib_per_second=100, seconds=30),
    ),
    "protected-peak": Scenario(
        "Redis grows until 2% is left, then frees its memory",
        partial(faults.fill_redis, mib=400, mib_per_second=25),
        SERVICES | LARGE_REDIS | API_YIELDS_FIRST,
    ),
    # This fits only while both applications are stopped.
    "protected-grows": Scenario(
        "Redis outgrows the host, then frees its memory",
        partial(faults.fill_redis, mib=720, mib_per_second=25),
        SERVICES | API_YIELDS_FIRST,
    ),
    "runaway-query": Scenario(
        "A runaway query, twice", faults.run_query_twice, SERVICES | API_YIELDS_FIRST
    ),
}
