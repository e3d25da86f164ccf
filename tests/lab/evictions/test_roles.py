"""Real servers that are built under neutral names get their roles, and are treated accordingly."""

import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from tests.lab.carrier_site import Site, run_site

from lab.compose_stack import build_stack
from lab.docker_engine import ENGINE_SCRIPT, PREPARATION_SECONDS, run_builder

pytestmark = pytest.mark.timeout(400, func_only=True)

IMAGE = "site-own"
CONFIGURATION = "/etc/evictd/evictd.yaml"
COMMON = {"image": IMAGE, "restart": "unless-stopped"}
SERVICES = {
    "one": COMMON | {"command": "postgres -D /data -h 0.0.0.0", "user": "postgres"},
    "two": COMMON | {"command": "redis-server"},
    "three": COMMON | {"command": ["sh", "-c", "nginx -t && exec nginx -g 'daemon off;'"]},
    "four": COMMON | {"command": "pgbouncer /pool.ini", "user": "postgres", "expose": [5432]},
}


@pytest.fixture(scope="module")
def site(recent_engine: Any, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    context = str(Path(__file__).parents[1] / "neutral_image")
    copy = f"docker save {IMAGE} | docker --host {shlex.quote(recent_engine.host)} load"
    with run_builder() as builder:
        builder.run(str(ENGINE_SCRIPT), "images", seconds=PREPARATION_SECONDS)
        builder.docker("build", "--network=host", "-t", IMAGE, context, seconds=PREPARATION_SECONDS)
        builder.run("sh", "-c", copy, seconds=PREPARATION_SECONDS)

    with run_site(build_stack(recent_engine), tmp_path_factory.mktemp("site"), SERVICES) as site:
        yield site


def has_answered_query(site: Site) -> bool:
    query = ("psql", "--host=four", "--command=select 1")
    return site.host.attempt("docker", "exec", "site-one-1", *query).returncode == 0


def test_init_writes_the_entries_of_their_roles(site: Site) -> None:
    workloads = yaml.safe_load(site.host.engine.docker("exec", "evictd", "cat", CONFIGURATION))[
        "workloads"
    ]

    assert workloads["site/one"] == {"protect": True, "evictProcesses": True}
    assert workloads["site/two"] == {"protect": True}
    assert workloads["site/three"] == {
        "protect": "unless-cause",
        "reloadCommand": ["nginx", "-s", "reload"],
    }
    assert workloads["site/four"] == {"protect": "unless-cause"}


def test_leaking_pgbouncer_is_restarted(site: Site) -> None:
    site.host.until("a query passes the pool", lambda: has_answered_query(site))
    starts = site.read_starts()
    site.leak("four")

    site.wait_for_restart(starts, "four")
    site.host.until("a query passes the new pool", lambda: has_answered_query(site))
    assert site.list_interrupted(starts) == {"four"}
