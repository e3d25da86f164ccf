"""Real servers, how to make one of their processes grow, and what evictd must then end."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any

IMAGE, POSTGRES_IMAGE, REDIS_IMAGE = "lab/servers", "lab/postgres", "lab/redis"
"""One image, since `evictd init` goes by the name."""
GET = "curl --silent --fail --noproxy '*' http://127.0.0.1:8000"
OWN_SETTING = {"evictProcesses": True}
PROTECTED = {"protect": True, **OWN_SETTING}
CANDIDATE = {"priority": "normal"}


@dataclass(frozen=True, kw_only=True)
class Case:
    """One container and its incident. The scripts run in the container's shell.

    - `probe` succeeds while the service works, and `verify` once the incident has ended well.
    - `prepare` starts before evictd does, and `fault` starts the growth.
    - `entry` replaces the one that `evictd init` writes.
    - `ends` starts the name of the one program that evictd must end; None means no single process.
    - `restarts` says whether the container must stop and return, and `bystander_yields` whether
      `BYSTANDER` must.
    - `failure` is the outcome that `ProcessEvictionFailed` must report, if any.
    """

    command: str
    image: str = IMAGE
    user: str = "nobody"
    restart_policy: str = "unless-stopped"
    entry: Mapping[str, Any] = field(default_factory=dict)
    prepare: str | None = None
    probe: str = f"{GET}/"
    fault: str = f"{GET}/grow"
    verify: str = "true"
    ends: str | None = None
    restarts: bool = False
    bystander_yields: bool = False
    failure: str | None = None


def in_background(command: str) -> str:
    return f"sh -c '{command} & exec tail -f /dev/null'"


def with_metrics_port(case: Case) -> Case:
    return replace(
        case, command=f"env METRICS_PORT=8000 {case.command}", probe=f"{GET}/; {case.probe}"
    )


def call_php(script: str, query: str = "") -> str:
    request = f"SCRIPT_NAME={script} SCRIPT_FILENAME={script} QUERY_STRING={query}"
    return f"REQUEST_METHOD=GET {request} cgi-fcgi -bind -connect 127.0.0.1:9000"


BYSTANDER = Case(
    command="tini -- python3 -c 'import signal; held = bytearray(150 << 20); signal.pause()'",
    entry={"priority": "low"},
    probe="true",
)
"""Frees enough to yield to a protected cause, but not to a candidate."""
GUNICORN = Case(command="gunicorn --workers 2 web:wsgi", ends="gunicorn")
WORKER_POOLS = {
    "gunicorn": GUNICORN,
    "gunicorn-beside-tail": replace(GUNICORN, command=in_background(GUNICORN.command)),
    "gunicorn-of-one": replace(GUNICORN, command="gunicorn web:wsgi"),
    "ffmpeg": replace(GUNICORN, fault=f"{GET}/convert", ends="ffmpeg"),
    "uvicorn": Case(
        command="python3 -m uvicorn --workers 2 --lifespan off web:asgi", ends="python"
    ),
    "nginx": Case(command="nginx -c /programs/nginx.conf", user="root", ends="nginx"),
    "php-fpm": Case(
        command="php-fpm --fpm-config /benchmark/php-fpm.conf",
        user="root",
        probe=f"{call_php('/ping')} | grep pong",
        fault=call_php("/benchmark/blog.php", "60"),
        ends="php-fpm",
    ),
    "parent-exits": Case(
        command="python3 -m web",
        restart_policy="no",
        ends="python",
        restarts=True,
        failure="WorkloadExited",
    ),
}

NODE = "node /programs/server.js"
SUPERVISORD = "supervisord -c /programs/supervisord.conf"
SUBSHELL = Case(command=f"sh -c '({NODE}; echo ended) & sleep infinity'", restarts=True)
NODE_SERVERS = {
    "tini": Case(command=f"tini -- {NODE}", restarts=True),
    "tini-on-failure": Case(command=f"tini -- {NODE}", restart_policy="on-failure", restarts=True),
    "shell": Case(command=f"sh -c '{NODE}; exit'", restarts=True),
    "npm": Case(command="npm start --prefix /programs --no-update-notifier", restarts=True),
    "supervisord-always": Case(command=f"env AUTORESTART=true {SUPERVISORD}", restarts=True),
    "supervisord-default": Case(command=f"env AUTORESTART=unexpected {SUPERVISORD}", restarts=True),
    "node-beside-tail": Case(command=in_background(NODE), restarts=True),
    "subshell": SUBSHELL,
    "subshell-own": replace(SUBSHELL, entry=OWN_SETTING),
    "cluster": Case(command=f"{NODE} cluster", restarts=True),
    "cluster-own": Case(
        command=f"{NODE} cluster",
        entry=OWN_SETTING,
        ends="node",
        restarts=True,
        failure="NotReplaced",
    ),
    "cluster-refork-own": Case(command=f"{NODE} refork", entry=OWN_SETTING, ends="node"),
}

WAIT_FOR_JOB = "until rm probe.done; do sleep 0.2; done"
POOL = Case(
    command="python3 -m consumer pool",
    probe=f"rm -f probe.done; touch probe.job; {WAIT_FOR_JOB}",
    fault="touch grow.job",
    verify="test -e grow.done",
    restarts=True,
)
CHILD = replace(POOL, command="python3 -m consumer child")
CELERY = replace(
    POOL,
    command="python3 -m celery --app tasks worker --concurrency 1",
    probe=f"rm -f probe.done; python3 -m tasks probe; {WAIT_FOR_JOB}",
    fault="python3 -m tasks grow",
)
BROKER = Case(
    command="redis-server --save '' --unixsocket /broker/redis.sock --unixsocketperm 666",
    image=REDIS_IMAGE,
    user="root",
    probe="redis-cli -e ping",
)
QUEUES = {
    "consumer-beside-tail": replace(POOL, command=in_background("python3 -m consumer main")),
    "child": CHILD,
    "child-own": replace(CHILD, entry=OWN_SETTING, ends="python", failure="NotReplaced"),
    "pool": POOL,
    "pool-metrics": with_metrics_port(POOL),
    "celery": CELERY,
    "celery-metrics": with_metrics_port(CELERY),
    # This loses the job, as docs/guides/ending-one-process.md warns.
    "celery-own": replace(CELERY, entry=OWN_SETTING, verify="true", ends="python", restarts=False),
}


def build_query(mib_per_step: int, steps: int) -> str:
    """Return SQL that takes ten steps a second, and then holds its memory."""
    row = f"repeat(repeat(md5(n::text), 128), {256 * mib_per_step})"
    pause = f"pg_sleep(CASE n WHEN {steps} THEN 60 ELSE 0.1 END)"
    return f"SELECT array_agg({row} || {pause}) FROM generate_series(1, {steps}) AS n;"  # noqa: S608 - constants


RUNAWAY_QUERY = build_query(6, 170)
POSTGRES = Case(
    command="postgres -D /data -c fsync=off",
    image=POSTGRES_IMAGE,
    user="postgres",
    probe="psql -c 'SELECT 1'",
    fault=f"psql -c '{RUNAWAY_QUERY}' 2>errors",
    verify="grep 'due to administrator command' errors",
    ends="postgres",
)
POOLED = replace(
    POSTGRES,
    prepare="touch queries; tail -f queries | psql 2>errors",
    fault=f"echo '{RUNAWAY_QUERY}' >>queries",
)
"""The connection is older than the growth, and nothing opens another in its place."""
EVEN = replace(
    POSTGRES,
    fault="export PGOPTIONS=--statement_timeout=5s; "
    + f"psql -c '{build_query(2, 20)}' 2>>errors & " * 4
    + "wait",
    verify="test $(grep -c 'statement timeout' errors) = 4",
    ends=None,
)
"""Passes the threshold, but fits. Nothing could keep the kernel from killing a larger one."""
WRITE_KEYS = """redis-cli eval "local value = string.rep(string.rep('x', 1000), 1000)
for key = 1, 80 do redis.call('setrange', key, 0, value) end" 0"""
REDIS = Case(
    command="redis-server --save '86400 1'",  # without a schedule, a failed save blocks no writes
    image=REDIS_IMAGE,
    probe="redis-cli -e set probe 1",
    fault=f"""{WRITE_KEYS}
        redis-cli config set rdb-key-save-delay 60000
        redis-cli bgsave
        redis-cli config set rdb-key-save-delay 0
        sleep 1
        {WRITE_KEYS}
        while redis-cli info | grep rdb_bgsave_in_progress:1; do sleep 0.2; done
        redis-cli flushdb sync
        redis-cli memory purge""",
    verify="test -e dump.rdb; redis-cli info | grep rdb_last_bgsave_status:ok",
)
"""Overwrites its data during a slow save, which leaves the save child with a copy of its own."""
DATA_STORES = {
    "postgres": POSTGRES,
    "postgres-candidate": replace(POSTGRES, entry=CANDIDATE),
    "postgres-pooled": POOLED,
    "postgres-pooled-candidate": replace(POOLED, entry=CANDIDATE),
    "postgres-even": replace(EVEN, bystander_yields=True),
    "postgres-even-candidate": replace(EVEN, entry=CANDIDATE, verify="true", restarts=True),
    "redis-protected-own": replace(REDIS, entry=PROTECTED, bystander_yields=True),
    "redis-candidate-own": replace(REDIS, entry=OWN_SETTING, restarts=True),
}

CASES = WORKER_POOLS | NODE_SERVERS | QUEUES | DATA_STORES
