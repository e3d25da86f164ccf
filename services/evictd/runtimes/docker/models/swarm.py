"""The Swarm task and service behind a container."""

from msgspec import Struct


class TaskContainerSpec(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The container settings of a Swarm task. `stop_grace_period` is in nanoseconds."""

    stop_grace_period: int | None = None


class TaskSpec(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The `Spec` section of a Swarm task."""

    container_spec: TaskContainerSpec = TaskContainerSpec()


class SwarmTask(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The response to `GET /tasks/{id}`."""

    spec: TaskSpec = TaskSpec()


class ServiceSpec(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The `Spec` section of a Swarm service. `labels` are a stack file's `deploy.labels`."""

    labels: dict[str, str] | None = None


class SwarmService(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The response to `GET /services/{id}`."""

    spec: ServiceSpec = ServiceSpec()
