"""The `notifications` and `homeAssistant` sections of the configuration file."""

from typing import Literal

from evictd_schemas.section import Section

NotificationKind = Literal["evicted", "restored", "unrelieved", "degraded"]


class Notifications(Section, frozen=True, kw_only=True):
    """Where the gateway sends notifications, and about what."""

    urls: tuple[str, ...] = ()
    """Up to 10 Apprise URLs, such as `ntfys://ntfy.example.com/evictd`. Default: none."""
    events: tuple[NotificationKind, ...] = ("evicted", "restored", "unrelieved", "degraded")
    """What to notify about: `evicted`, `restored`, `unrelieved` and `degraded`. Default: all."""
    repeat_interval: str = "1h"
    """The shortest time between two notifications about the same problem. Default `1h`."""


class HomeAssistant(Section, frozen=True, kw_only=True):
    """Publishes each node as a Home Assistant device through MQTT discovery."""

    broker: str | None = None
    """The URL of Home Assistant's broker, such as `mqtt://homeassistant.lan:1883`. Default: none,
    which disables the integration.
    """
    user: str | None = None
    """The user name on that broker. Default: the one in the URL."""
    password: str | None = None
    """The password on that broker. Default: the one in the URL."""
    discovery_prefix: str = "homeassistant"
    """Home Assistant's discovery prefix. Default `homeassistant`."""
    hold_duration: str = "1h"
    """How long the hold switch stays on. `0s` removes the switch. Default `1h`."""
