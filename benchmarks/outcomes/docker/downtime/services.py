"""The services of the Compose project, before a policy changes them.

To add one, install its package in `lab/server_image/Dockerfile`, and list it here or in a scenario.
Behind the proxy, it must answer with its name, which it finds in the variable `SERVICE`.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from benchmarks.outcomes.docker.downtime.template import POSTGRES_IMAGE
from benchmarks.outcomes.docker.names import DB

PROXY, WEB, API, BLOG, SEARCH, REDIS = "proxy", "web", "api", "blog", "search", "redis"
JOBS, VPN = "jobs", "vpn"
PROXY_PORT, REDIS_PORT = 8080, 6379
DATA_STORES = {DB: "postgres", REDIS: "redis-server"}
"""With their process names. `evictd init` protects these."""
PLAIN_PROXY = "proxy_pass http://{name}:8000/;"
"""nginx resolves such a name only when it loads its configuration."""
FASTCGI_PROXY = (
    "include fastcgi_params; fastcgi_param SCRIPT_FILENAME /programs/{name}.php;"
    " fastcgi_pass {name}:9000;"
)


@dataclass(frozen=True)
class Service:
    command: str
    limit_mib: int
    """For the policy `mem-limit`. The host has room for any one service to reach its limit."""
    location: str | None = None
    """nginx's directives for `/NAME/`. None means that the service receives no requests."""
    keys: Mapping[str, object] = field(default_factory=dict)
    """Further keys for the Compose file."""


SERVICES = {
    DB: Service(
        "postgres -D /data -h 0.0.0.0",
        400,
        keys={"image": POSTGRES_IMAGE, "user": "postgres", "stop_signal": "SIGINT"},
    ),
    REDIS: Service(
        "redis-server --save '' --protected-mode no",
        400,
        keys={"ports": [f"127.0.0.1:{REDIS_PORT}:6379"]},
    ),
    API: Service("node api.js 120", 450, PLAIN_PROXY),
    WEB: Service(
        "gunicorn --workers 4 --bind :8000 --preload -c python:web 'web:create_application()'",
        650,
        PLAIN_PROXY,
    ),
}
"""In start order, which is also the order of their addresses."""
PHP = {BLOG: Service("php-fpm --fpm-config /programs/php-fpm.conf", 350, FASTCGI_PROXY)}
APACHE = {
    BLOG: Service(
        "apache2 -f /programs/apache.conf -DFOREGROUND",
        350,
        "proxy_pass http://{name}:8000/{name}.php;",
    )
}
JOB_RUNNER = {JOBS: Service("sleep infinity", 256, keys={"init": True})}
"""Its limit suits its usual jobs, but not the large one."""
LARGE_NEIGHBOR = {SEARCH: Service("node api.js 600", 750, PLAIN_PROXY)}
"""Holds more than `api` can reach before the host is full."""
LARGE_REDIS = {REDIS: replace(SERVICES[REDIS], limit_mib=440)}
"""Its limit admits a peak that only just fits the host."""
API_YIELDS_FIRST = {API: replace(SERVICES[API], keys={"labels": {"evictd.priority": "low"}})}
"""Among equals, chance decides. In this order, restoring in reverse would swap the addresses."""
NGINX = Service("nginx -g 'daemon off;'", 64, keys={"ports": [f"127.0.0.1:{PROXY_PORT}:80"]})
"""Starts last. A scenario can replace it with its own service `PROXY`."""
LEAKING_NGINX = {
    PROXY: replace(
        NGINX,
        command="nginx -g 'daemon off; load_module modules/ngx_http_perl_module.so;'",
        location="""perl 'sub {{ require "/programs/nginx_leak.pl"; handle(@_) }}';""",
    )
}
VPN_CLIENT = {"network_mode": f"service:{VPN}"}
SHARED_NETWORK = {
    VPN: Service("node api.js 20", 450),
    BLOG: Service("node api.js 60 8001", 450, f"proxy_pass http://{VPN}:8001/;", VPN_CLIENT),
    SEARCH: Service("node api.js 60 8002", 450, f"proxy_pass http://{VPN}:8002/;", VPN_CLIENT),
}
"""Node.js stands in for a VPN, in whose network namespace two applications listen."""
