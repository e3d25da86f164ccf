"""Keep evictd from starting a container again if that would repeat a command.

A *one-off run* is a container such as that of `docker compose run` or a foreground `docker run`.
Restoring or restarting it after an eviction would run its command, such as a migration, again.
"""

from evictd.core import structs
from evictd.core.workloads.pods import is_one_off
from evictd.core.workloads.policy import UNLESS_CAUSE
from evictd.runtimes.docker import naming
from evictd.runtimes.docker.labels import LabelSettings
from evictd.runtimes.docker.models.containers import ContainerDetails
from evictd.runtimes.settings import WorkloadSettings
from evictd_schemas import Pod
from evictd_schemas.values.observation import EvictionAction, RestorePolicy


def limit_restore(
    container: ContainerDetails, pod: Pod, labels: LabelSettings, entry: WorkloadSettings | None
) -> Pod:
    """Return the configured pod, without a restore or a restart if it is a one-off run.

    `entry` is the `workloads:` entry that matches the container itself. The entry of the service
    whose image it uses does not count, because that was written for the service.
    """
    if is_one_off(container.labels):
        return structs.replace(_remove_restarts(pod), restore=RestorePolicy.NEVER)
    if container.host_config.auto_remove:  # The stop deletes it.
        return structs.replace(pod, restore=RestorePolicy.NEVER)
    if pod.kind or not _is_single_run(container, pod) or _asks_for_start(labels, entry):
        return pod

    pod = structs.replace(_remove_restarts(pod), restart_above="")
    if pod.restore != RestorePolicy.AUTO:
        return pod
    return structs.replace(pod, restore=RestorePolicy.MANUAL, is_foreground_run=True)


def _is_single_run(container: ContainerDetails, pod: Pod) -> bool:
    """Whether a container outside Compose and without a restart policy looks like one command.

    It does if a terminal or script is attached to it, unless it is a labelled server with a
    published port. It also does if it runs the image of a Compose service without publishing a
    port.
    """
    if not pod.lacks_restart_policy or naming.find_project(container.labels):
        return False
    if container.config.attach_stdout:
        return not (pod.labelled and pod.publishes_port)
    return naming.SERVICE in container.labels and not pod.publishes_port


def _asks_for_start(labels: LabelSettings, entry: WorkloadSettings | None) -> bool:
    """Whether a label or the entry explicitly asks evictd to start the container again."""
    return any(
        settings.restore == RestorePolicy.AUTO
        or settings.action == EvictionAction.RESTART
        or bool(settings.restart_above)
        or settings.protect == UNLESS_CAUSE
        for settings in (labels, entry)
        if settings is not None
    )


def _remove_restarts(pod: Pod) -> Pod:
    is_restarted = pod.action == EvictionAction.RESTART
    return structs.replace(pod, action=EvictionAction.STOP) if is_restarted else pod
