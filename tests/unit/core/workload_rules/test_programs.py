"""The program of a container is found behind entry points, init processes and shells."""

import shlex

import pytest

from evictd.core.workload_rules.programs import find_program


@pytest.mark.parametrize(
    ("command", "program"),
    [
        ("/usr/sbin/nginx -g 'daemon off;'", "nginx"),
        ("docker-entrypoint.sh postgres -c fsync=on", "postgres"),
        ("/sbin/tini -g -- /entrypoint.sh gosu redis redis-server", "redis-server"),
        ("env TZ=UTC setpriv --reuid=999 mongod", "mongod"),
        ("bash /usr/local/bin/docker-entrypoint.sh mysqld", "mysqld"),
        ("""/bin/sh -c 'envsubst <a >b && exec nginx -g "daemon off;"'""", "nginx"),
        ("sh -ec 'while :; do sleep 6h & wait; nginx -s reload; done & haproxy -f x'", "haproxy"),
        ("sh -c 'redis-server --requirepass a#b & wait'", "redis-server"),
        ("sh -c 'while true; do PGUSER=a pg_dump shop | gzip >x; sleep 1d; done'", "pg_dump"),
        ("sh -c 'redis-server --daemonize yes\nnode app.js'", "node"),
        ("./wait-for-it.sh postgres:5432 -- node app.js", "node"),
        ("./wait-for.sh postgres node app.js", "wait-for.sh"),
        ("gosu postgres ./report", "report"),
        ("python3 -m nginx", "python3"),
        ("docker-entrypoint.sh -c shared_buffers=1GB", ""),
        ("""sh -c 'echo "unclosed'""", ""),
        ("sh -c", ""),
        ("env " * 100 + "nginx", ""),
        ("", ""),
    ],
)
def test_program_is_found(command, program):
    assert find_program(shlex.split(command)) == program
