"""Build responders from the `responders:` section of the configuration.

Each entry has one handler: a host `command`, an `exec` inside the target, a `webhook`, or a pair of
MQTT topics. Its `undo` is a command that reverses the handler's work if the eviction is canceled.
"""

from collections.abc import Iterable, Sequence
from functools import partial

from evictd.bus.address import Address
from evictd.config.validation.responders import responder_topics
from evictd.core.protocol.constants import SUCCESS_KEPT_SECONDS
from evictd.responder.api import TIMEOUT_SECONDS, Responder
from evictd.rules.eviction_requests.responders import DEFAULT_DEADLINE_SECONDS
from evictd.workers.responder.hooks.command_hook import Command, CommandSlots
from evictd.workers.responder.hooks.container_exec import ContainerCommand, find_container
from evictd.workers.responder.hooks.remote_hooks import Webhook, WorkloadTopic
from evictd.workers.responder.hooks.undo import WAIT_SECONDS, Undo
from evictd_schemas.configuration import ConfiguredResponder
from evictd_schemas.sources import KubernetesSource

DEADLINE_MARGIN_SECONDS = 30.0
"""Added to the timeout: terminating a command takes 5 s, and a report may be delayed by 20 s."""


def build_responders(
    entries: Iterable[ConfiguredResponder],
    engine_address: str | None,
    kubernetes: KubernetesSource | None = None,
    broker: Address | None = None,
) -> list[Responder]:
    """Build responders that share one limit on concurrent commands.

    An `undo` uses the `broker` to check that a workload other than a container still runs.
    Raises `InputError` for an entry whose registration the controller would reject.
    """
    slots = CommandSlots()
    return [_build_responder(entry, engine_address, kubernetes, broker, slots) for entry in entries]


def _build_responder(
    entry: ConfiguredResponder,
    engine_address: str | None,
    kubernetes: KubernetesSource | None,
    broker: Address | None,
    slots: CommandSlots,
) -> Responder:
    timeout = entry.timeout_seconds or TIMEOUT_SECONDS
    handler: Command | Webhook | WorkloadTopic
    undo = None
    if (workload_topics := responder_topics(entry)) is not None:
        handler = WorkloadTopic(workload_topics, timeout_seconds=timeout)
    elif entry.webhook is not None:
        handler = Webhook(entry.webhook, timeout_seconds=timeout)
    else:
        build = partial(_build_command, entry, engine_address, kubernetes, slots)
        handler = build(entry.exec or entry.command)
        if entry.undo:
            undo = Undo(
                responder=entry.name,
                original=handler,
                command=build(entry.undo),
                deadline_seconds=min(timeout + WAIT_SECONDS, SUCCESS_KEPT_SECONDS),
                engine_address=engine_address,
                broker=broker,
            )

    return Responder(
        name=entry.name,
        respond=handler.respond,
        restore=(undo or handler).restore,
        restore_deadline_seconds=undo.deadline_seconds if undo else None,
        priority=entry.priority,
        selector=None if entry.selector is None else entry.selector.match_labels,
        namespaces=entry.namespaces,
        start_deadline_seconds=_deadline_seconds(timeout),
        heartbeat_deadline_seconds=_deadline_seconds(timeout),
        supports_dry_run=entry.supports_dry_run,
        subscriptions=handler.subscriptions if isinstance(handler, WorkloadTopic) else (),
    )


def _build_command(
    entry: ConfiguredResponder,
    engine_address: str | None,
    kubernetes: KubernetesSource | None,
    slots: CommandSlots,
    arguments: Sequence[str],
) -> Command:
    """Build an entry's command or its undo. Both run in the target for `exec`, else locally."""
    timeout = entry.timeout_seconds or TIMEOUT_SECONDS
    if entry.exec and kubernetes is not None and kubernetes.enabled:
        from evictd.workers.responder.hooks.pod_exec import PodCommand  # noqa: PLC0415 - an optional extra

        return PodCommand(
            arguments,
            kubernetes,
            container=entry.container,
            timeout_seconds=timeout,
            slots=slots,
            linger_seconds=WAIT_SECONDS if entry.undo else 0.0,
        )
    if entry.exec:
        return ContainerCommand(arguments, engine_address, timeout_seconds=timeout, slots=slots)
    lookup = partial(find_container, engine_address)
    return Command(arguments, timeout_seconds=timeout, slots=slots, find_container=lookup)


def _deadline_seconds(timeout_seconds: float) -> float | None:
    """Return a responder's start and heartbeat deadline: its timeout plus a margin.

    Return None, which selects the controller's default deadline, if the sum would reach that
    default.
    """
    deadline = timeout_seconds + DEADLINE_MARGIN_SECONDS
    return deadline if deadline < DEFAULT_DEADLINE_SECONDS else None
