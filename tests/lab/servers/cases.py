"""Real servers, how to make one of their processes grow, and what evictd must then end."""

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
    - `logs` must be in the container's log afterwards.
    - `is_covered` says whether `doctor` must find a process to end, although `ends` is None.
      `gets_advice` says whether it must suggest the workload's own setting.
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
    logs: str = ""
    is_covered: bool = False
    gets_advice: bool = False


def in_background(command: str) -> str:
    return f"sh -c '{command} & exec tail -f /dev/null'"


def with_metrics_port(case: Case) -> Case:
    return replace(
        case, command=f"env METRICS_PORT=8000 {case.command}", probe=f"{GET}/; {case.probe}"
    )


def supervise(program: str, autorestart: str = "unexpected") -> str:
    variables = f"PROGRAM='{program}' AUTORESTART={autorestart}"
    return f"env {variables} supervisord -c /programs/supervisord.conf"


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
    "gunicorn-beside-tail": replace(GUNICORN, command=in_background(GUNICORN.command)),
    "gunicorn-of-one": replace(GUNICORN, command="gunicorn web:wsgi"),
    "ffmpeg": replace(GUNICORN, fault=f"{GET}/convert", ends="ffmpeg"),
    "nginx": Case(
        command="nginx -c /programs/nginx.conf",
        user="root",
        entry={"priority": "normal"},  # `init` would protect it as a proxy.
        ends="nginx",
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
SUBSHELL = Case(command=f"sh -c '({NODE}; echo ended) & sleep infinity'", restarts=True)
NODE_SERVERS = {
    "tini": Case(command=f"tini -- {NODE}", restarts=True),
    "tini-on-failure": Case(command=f"tini -- {NODE}", restart_policy="on-failure", restarts=True),
    "shell": Case(command=f"sh -c '{NODE}; exit'", restarts=True),
    "npm": Case(command="npm start --prefix /programs --no-update-notifier", restarts=True),
    "supervisord-always": Case(command=supervise(NODE, "true"), restarts=True),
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
PARALLEL_QUERY = (
    "SET parallel_setup_cost = 0; SET parallel_tuple_cost = 0; "
    "SELECT cardinality(array_agg(repeat(repeat(md5(n::text), 128), 512) || pg_sleep(0.1))) FROM t;"
)
PARALLEL = replace(
    POSTGRES,
    prepare="psql -c 'CREATE TABLE t WITH (parallel_workers = 2, fillfactor = 10) AS "
    "SELECT generate_series(1, 500) AS n'",
    fault=f"psql -c '{PARALLEL_QUERY}' 2>errors",
    verify="grep 'terminating connection due to administrator command' errors",
    logs='terminating background worker "parallel worker"',
)
"""A leader and two workers grow evenly. Only the leader may get the signal."""
EVEN = replace(
    POSTGRES,
    fault="export PGOPTIONS=--statement_timeout=5s; "
    + f"psql -c '{build_query(2, 20)}' 2>>errors & " * 4
    + "wait",
    verify="test $(grep -c 'statement timeout' errors) = 4",
    ends=None,
    is_covered=True,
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
    "postgres-protected": PARALLEL,
    "postgres-pooled": POOLED,
    "postgres-pooled-candidate": replace(POOLED, entry=CANDIDATE),
    "postgres-even": replace(EVEN, bystander_yields=True),
    "postgres-even-candidate": replace(EVEN, entry=CANDIDATE, verify="true", restarts=True),
    "redis-protected-own": replace(REDIS, entry=PROTECTED, bystander_yields=True),
    "redis-candidate-own": replace(REDIS, entry=OWN_SETTING, restarts=True),
}

APACHE = "apache2 -f /programs/apache.conf -DFOREGROUND"
PREFORK = Case(
    command=f"{APACHE} -DPREFORK",
    user="root",
    probe=f"{GET}/web.php | grep -x ok",
    fault=f"{GET}/web.php?grow",
    ends="apache2",
)
PUMA = Case(command="puma --workers 2 --port 8000 /programs/config.ru", ends="puma")
UNICORN = Case(command="unicorn --listen 8000 --env none /programs/config.ru", ends="unicorn")
FORKSERVER = Case(command="gunicorn --threads 4 pool_web:wsgi", ends="python")
MARIADB = Case(
    command="sh -c 'mkdir -p data; exec mariadbd --no-defaults --datadir=/tmp/data "
    "--socket=/tmp/db.sock --skip-grant-tables --skip-innodb --default-storage-engine=Aria "
    "--aria-pagecache-buffer-size=1M --key-buffer-size=1M'",
    probe="mariadb --socket=db.sock -e 'SELECT 1'",
    fault="for n in $(seq 170); do echo \"SET @v$n = REPEAT('x', 6 << 20); DO SLEEP(0.1);\"; done"
    " | mariadb --socket=db.sock",
    restarts=True,
)


def with_both_settings(name: str, own: Case, **top_level: Any) -> dict[str, Case]:
    """Return a candidate's cases. `top_level` has what differs without its own setting."""
    return {
        f"{name}-top": replace(own, entry=CANDIDATE, **top_level),
        f"{name}-own": replace(own, entry=OWN_SETTING),
    }


WHOLE = {"ends": None, "restarts": True}
COMMON_SERVERS = {
    **with_both_settings("apache-prefork", PREFORK),
    **with_both_settings(
        "apache-event",
        replace(
            PREFORK,
            command=APACHE,
            probe=f"{GET}/web.lua | grep -x ok",
            fault=f"{GET}/web.lua?grow",
        ),
    ),
    **with_both_settings(
        "php-fpm",
        Case(
            command="php-fpm --fpm-config /benchmark/php-fpm.conf",
            user="root",
            probe=f"{call_php('/ping')} | grep pong",
            fault=call_php("/benchmark/blog.php", "60"),
            ends="php-fpm",
        ),
    ),
    **with_both_settings("gunicorn", GUNICORN),
    **with_both_settings(
        "uvicorn",
        Case(command="python3 -m uvicorn --workers 2 --lifespan off web:asgi", ends="python"),
    ),
    **with_both_settings(
        "uwsgi",
        Case(
            command="uwsgi-core --plugin python3 --master --processes 2 --die-on-term "
            "--http-socket :8000 --module web:wsgi",
            ends="uwsgi",
        ),
    ),
    **with_both_settings("puma", PUMA, **WHOLE, gets_advice=True),
    **with_both_settings("unicorn", UNICORN, **WHOLE, gets_advice=True),
    **with_both_settings(
        "supervisord-python", Case(command=supervise("python3 -m web alone"), restarts=True)
    ),
    # gunicorn's worker could be ended, but the growth is in its pool.
    **with_both_settings("forkserver", FORKSERVER, **WHOLE, is_covered=True),
    **with_both_settings("mariadb", MARIADB),
    **with_both_settings("postgres-serial", POSTGRES),
    **with_both_settings("postgres-parallel", PARALLEL),
    "apache-surplus": replace(PREFORK, command=f"{PREFORK.command} -DSURPLUS"),
    "supervisord-gunicorn-own": replace(
        GUNICORN, command=supervise(GUNICORN.command), entry=OWN_SETTING
    ),
    "puma-with-jobs": replace(PUMA, command=f"env JOB_WORKER=1 {PUMA.command} --preload", **WHOLE),
}

CASES = COMMON_SERVERS | WORKER_POOLS | NODE_SERVERS | QUEUES | DATA_STORES
