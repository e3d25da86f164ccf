"""Add the gateway to a process. The HTTP server is imported only if the gateway is enabled."""

from dataclasses import dataclass, replace
from functools import partial
from typing import Any

import structlog

from evictd.app.bootstrap import Application
from evictd.framework.context import WorkerContext
from evictd.framework.supervisor import WorkerSpec
from evictd_schemas.topics import Role

# A disabled gateway loads no web server.
lazy from evictd.interfaces.gateway.service import Gateway

log = structlog.get_logger(__name__)


@dataclass(frozen=True)
class DisabledGateway:
    """Waits for shutdown, because Compose would restart a service that exits."""

    context: WorkerContext[Any, Any, Any]

    async def run(self) -> None:
        log.warning("the gateway is disabled by gateway.enabled")
        async for _ in self.context.inbox:
            pass


def with_gateway(application: Application) -> Application:
    """Return the application of `evictd up` or `evictd run gateway` with its gateway worker."""
    configuration, standalone = application.configuration, application.worker == Role.GATEWAY
    if configuration.gateway.enabled:
        build = partial(Gateway, live=application.live, standalone=standalone)
        spec = WorkerSpec(role=Role.GATEWAY, build=build, home_only=standalone)
    elif standalone:
        spec = WorkerSpec(role=Role.GATEWAY, build=DisabledGateway, home_only=True)
    else:
        return application
    return replace(application, extra_workers=(*application.extra_workers, spec))
