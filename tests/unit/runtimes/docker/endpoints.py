"""Every engine endpoint that evictd calls, and that a socket proxy must therefore allow.

The fake engine fails any test that calls an unlisted endpoint. `exec` responders also use
`exec.ENDPOINTS`.
"""

import re

DISCOVERY = (
    "GET /version",
    "GET /info",
    "GET /containers/json",
    "GET /containers/{id}/json",
    "GET /images/{id}/json",
    "GET /events",
)
"""Called repeatedly to list workloads, without sizes, which take the engine seconds to compute."""
SWARM = ("GET /tasks/{id}", "GET /services/{id}")
"""Used only if a container is a Swarm task."""
STATS_FALLBACK = ("GET /containers/{id}/stats",)
"""Used only if the containers' cgroups are not visible. Each call takes one to two seconds."""
ACTING = (
    "POST /containers/{id}/stop",
    "POST /containers/{id}/start",
    "DELETE /images/sha256:{id}",
    "POST /images/prune",
    "POST /build/prune",
)
"""Used in `act` mode to stop and start containers and by the default reclaim steps."""
OPT_IN_RECLAIM = (
    "GET /images/json",
    "GET /images/{id}/history",
    "GET /system/df",
    "DELETE /images/{id}",
    "DELETE /containers/{id}",
)
"""Used to find what the steps can remove, by the opt-in steps, and by the disk inventory."""
ALL = (*DISCOVERY, *SWARM, *STATS_FALLBACK, *ACTING, *OPT_IN_RECLAIM)

VERSION = re.compile(r"^/v\d+\.\d+(?=/)")


def endpoint(method: str, path: str) -> str | None:
    """Return the entry of `ALL` that matches a request, or None."""
    call = f"{method} {VERSION.sub('', path)}"
    return next((template for template in ALL if _pattern(template).fullmatch(call)), None)


def _pattern(template: str) -> re.Pattern[str]:
    """Compile an endpoint template. `{id}` may contain slashes but never matches `json`."""
    return re.compile(re.escape(template).replace(r"\{id\}", "(?!json$).+"))
