"""Validate the `gateway`, `notifications` and `homeAssistant` sections."""

import re
from collections.abc import Iterator

from evictd.config.errors import KeyPath, Note
from evictd.config.listen_address import parse_listen_address
from evictd.config.profiles import seconds_of
from evictd_schemas.integrations import Gateway, HomeAssistant, Notifications
from evictd_schemas.topics import segment_problem

URLS_MAX = 10
DURATION_DAYS_MAX = 30
APPRISE_URL = re.compile(r"[A-Za-z0-9]+://.*")
"""Only Apprise knows each service's syntax, and it is too large to import in every worker."""
TOKEN = re.compile(r"[!-~]{8,512}")
TOKEN_RULE = "must have 8 to 512 ASCII characters and no spaces; try `openssl rand -hex 24`"  # noqa: S105
EXAMPLE_TOKEN = "replace-with-your-own-token"  # noqa: S105
HOST_NAME = re.compile(r"[A-Za-z0-9_.-]{1,253}")


def validate_gateway(settings: Gateway) -> Iterator[Note]:
    """Yield the section's errors.

    Only the gateway checks that a required token exists, since other workers need not be given it.
    """
    for key, address in (("listen", settings.listen), ("published", settings.published)):
        try:
            if address is not None:
                parse_listen_address(address)
        except ValueError:
            yield (
                ("gateway", key),
                (
                    f"{address!r} is not an IP address and port, such as 127.0.0.1:18880 or "
                    "[::1]:18880; to turn the gateway off, set gateway.enabled to false"
                ),
            )
    if settings.token is not None and not TOKEN.fullmatch(settings.token):
        yield ("gateway", "token"), TOKEN_RULE
    if settings.token is not None and settings.token_file is not None:
        yield ("gateway", "tokenFile"), "cannot be combined with token; remove one"
    for index, name in enumerate(settings.allowed_hosts):
        if not HOST_NAME.fullmatch(name):
            yield (
                ("gateway", "allowedHosts", index),
                f"{name!r} is not a DNS name; use one such as nas.lan, without a scheme or port",
            )


def warn_about_gateway(settings: Gateway) -> Iterator[Note]:
    """Yield the section's warnings."""
    if settings.token == EXAMPLE_TOKEN:
        yield (
            ("gateway", "token"),
            "is the manual's example; create one with `openssl rand -hex 24`",
        )


def validate_notifications(settings: Notifications) -> Iterator[Note]:
    """Yield the section's errors. They never quote a URL, since any part of one may be a secret."""
    if len(settings.urls) > URLS_MAX:
        yield (
            ("notifications", "urls"),
            f"has {len(settings.urls)} entries; keep {URLS_MAX} at most",
        )
    for index, url in enumerate(settings.urls):
        if not APPRISE_URL.fullmatch(url):
            yield (
                ("notifications", "urls", index),
                "is not an Apprise URL; start it with the service, as in ntfys://HOST/TOPIC",
            )
    yield from _validate_duration(("notifications", "repeatInterval"), settings.repeat_interval)


def validate_home_assistant(settings: HomeAssistant) -> Iterator[Note]:
    """Yield the section's errors, except for `broker`, which is checked with the other brokers."""
    if settings.password and not settings.user and "@" not in (settings.broker or ""):
        yield ("homeAssistant", "password"), "has no user name; set homeAssistant.user too"
    if any(map(segment_problem, settings.discovery_prefix.split("/"))):
        yield (
            ("homeAssistant", "discoveryPrefix"),
            f"{settings.discovery_prefix!r} is not a topic prefix; use one such as homeassistant",
        )
    yield from _validate_duration(("homeAssistant", "holdDuration"), settings.hold_duration)


def _validate_duration(path: KeyPath, text: str) -> Iterator[Note]:
    seconds = seconds_of(text)
    if seconds is None or not 0 <= seconds <= DURATION_DAYS_MAX * 86_400:
        yield (
            path,
            f"{text!r} is not a duration of up to {DURATION_DAYS_MAX} days, such as 30m or 1h",
        )
