"""Recognize the deployments of a Coolify application, whose container names end with a time.

Coolify builds these names in `generateApplicationContainerName`, in bootstrap/helpers/docker.php
of https://github.com/coollabsio/coolify. The part before the time differs for each service of a
Compose application, and for each preview.
"""

import re
from collections.abc import Mapping

_TIME = r"([01][0-9]|2[0-3])[0-5][0-9][0-5][0-9]"
DEPLOYMENT_SUFFIX = re.compile(rf"(?<=[^/])-({_TIME}[0-9]{{6}}|[0-9]{{8}}T{_TIME})\Z")
"""`-141530123456`, which has microseconds, or `-20260908T141530` in later releases."""


def is_application(labels: Mapping[str, str]) -> bool:
    """Whether the labels are an application's. Coolify's other containers keep their names."""
    return labels.get("coolify.managed") == "true" and labels.get("coolify.type") == "application"


def remove_deployment_suffix(name: str) -> str:
    return DEPLOYMENT_SUFFIX.sub("", name)
