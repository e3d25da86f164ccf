"""Recognize the releases of a service, on platforms that name each container after its deployment.

Coolify ends the name with a time; see `generateApplicationContainerName` in
bootstrap/helpers/docker.php of https://github.com/coollabsio/coolify. The part before the time
differs for each service of a Compose application, and for each preview.

Kamal's names are `SERVICE-ROLE[-DESTINATION]-VERSION`, where the version can be any text.
"""

import re
from collections.abc import Mapping
from enum import Enum, auto
from typing import NamedTuple

from evictd.core.workloads.kinds import SWARM_SERVICE_LABEL
from evictd.core.workloads.pods import COMPOSE_SERVICE_LABEL

_TIME = r"([01][0-9]|2[0-3])[0-5][0-9][0-5][0-9]"
DEPLOYMENT_SUFFIX = re.compile(rf"(?<=[^/])-({_TIME}[0-9]{{6}}|[0-9]{{8}}T{_TIME})\Z")
"""Coolify's `-141530123456`, which has microseconds, or its later form `-20260908T141530`."""
KAMAL_LABELS = ("service", "role", "destination")


class Platform(Enum):
    COOLIFY = auto()
    """It removes the previous release once a deployment has succeeded."""
    KAMAL = auto()
    """It keeps earlier releases as stopped containers, for rollbacks."""


class Application(NamedTuple):
    """What all releases of a service share. `name` is their container name without the version."""

    platform: Platform
    name: str


def find_application(labels: Mapping[str, str], container: str) -> Application | None:
    """Return what the container with this name is a release of, if anything."""
    if labels.get("coolify.managed") == "true" and labels.get("coolify.type") == "application":
        return Application(Platform.COOLIFY, DEPLOYMENT_SUFFIX.sub("", container))
    service, role, destination = map(labels.get, KAMAL_LABELS)
    is_orchestrated = COMPOSE_SERVICE_LABEL in labels or SWARM_SERVICE_LABEL in labels
    if not service or not role or destination is None or is_orchestrated:
        return None
    name = "-".join(filter(None, (service, role, destination)))
    return Application(Platform.KAMAL, name) if container.startswith(f"{name}-") else None


def is_release_name(text: str, application: Application) -> bool:
    """Whether the platform could give this name to a release of the application."""
    has_version = text.startswith(f"{application.name}-")
    if application.platform is Platform.KAMAL:
        return has_version
    return has_version and DEPLOYMENT_SUFFIX.sub("", text) == application.name
