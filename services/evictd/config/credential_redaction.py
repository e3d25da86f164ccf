"""Copy a configuration without its credentials. Every key that can hold one is listed here."""

from collections.abc import Callable, Sequence

from evictd.bus.tls import is_pem
from evictd.core.structs import asdict, replace
from evictd.core.text.redaction import REDACTED, redact_arguments, redact_url
from evictd_schemas.configuration import Configuration, ConfiguredResponder, Workload
from evictd_schemas.connections import Bridge, Tls
from evictd_schemas.integrations import HomeAssistant

_DEFAULTS = Configuration()
"""msgspec omits a section only if it is the default object itself."""


def redact_for_display(configuration: Configuration) -> Configuration:
    """Hide credentials but keep URLs and commands recognizable to the operator."""
    notifications, home_assistant = configuration.notifications, configuration.home_assistant
    gateway = configuration.gateway
    # Any part of an Apprise URL can be a token, even the host.
    urls = tuple(f"{url.partition('://')[0]}://{REDACTED}" for url in notifications.urls)
    return replace(
        configuration,
        broker=configuration.broker and redact_url(configuration.broker),
        broker_password=None if configuration.broker_password is None else REDACTED,
        broker_tls=_redact_tls(configuration.broker_tls),
        bridge=_redact_bridge(configuration.bridge),
        responders=_redact_responders(configuration, redact_url, redact_arguments),
        workloads=_redact_workloads(configuration, redact_arguments),
        gateway=replace(gateway, token=REDACTED) if gateway.token else gateway,
        notifications=replace(notifications, urls=urls) if urls else notifications,
        home_assistant=_redact_home_assistant(home_assistant),
    )


def redact_for_export(configuration: Configuration) -> Configuration:
    """Drop everything that may be private and affects no decision, for a file that is shared.

    URLs and commands are hidden whole: no pattern finds every secret in them.
    """
    return replace(
        configuration,
        broker=None,
        broker_user=None,
        broker_password=None,
        broker_tls=_DEFAULTS.broker_tls,
        bridge=_DEFAULTS.bridge,
        state_directory=None,
        gateway=_DEFAULTS.gateway,
        notifications=_DEFAULTS.notifications,
        home_assistant=_DEFAULTS.home_assistant,
        responders=_redact_responders(configuration, lambda _: REDACTED, lambda _: [REDACTED]),
        workloads=_redact_workloads(configuration, lambda _: [REDACTED]),
    )


def _redact_responders(
    configuration: Configuration,
    url: Callable[[str], str],
    command: Callable[[Sequence[str]], Sequence[str]],
) -> tuple[ConfiguredResponder, ...]:
    return tuple(
        replace(
            responder,
            webhook=responder.webhook and url(responder.webhook),
            command=responder.command and tuple(command(responder.command)),
            exec=responder.exec and tuple(command(responder.exec)),
            undo=responder.undo and tuple(command(responder.undo)),
        )
        for responder in configuration.responders
    )


def _redact_workloads(
    configuration: Configuration, command: Callable[[Sequence[str]], Sequence[str]]
) -> dict[str, Workload]:
    return configuration.workloads | {
        pattern: replace(entry, reload_command=tuple(command(entry.reload_command)))
        for pattern, entry in configuration.workloads.items()
        if entry.reload_command
    }


def _redact_home_assistant(settings: HomeAssistant) -> HomeAssistant:
    redacted = replace(
        settings,
        broker=settings.broker and redact_url(settings.broker),
        password=settings.password and REDACTED,
    )
    return settings if redacted == settings else redacted


def _redact_bridge(settings: Bridge) -> Bridge:
    redacted = replace(
        settings,
        broker=settings.broker and redact_url(settings.broker),
        password=settings.password and REDACTED,
        tls=_redact_tls(settings.tls),
    )
    return settings if redacted == settings else redacted


def _redact_tls(settings: Tls) -> Tls:
    """Hide all PEM text, because a certificate is often stored together with its key."""
    hidden = {name: REDACTED for name, value in asdict(settings).items() if value and is_pem(value)}
    return replace(settings, **hidden) if hidden else settings
