"""The `gateway`, `notifications` and `homeAssistant` sections of the configuration file."""

from typing import Literal, get_args

from evictd_schemas.section import Section

NotificationKind = Literal[
    "evicted",
    "restored",
    "unrelieved",
    "degraded",
    "wouldEvict",
    "oomKill",
    "leak",
    "disk",
    "reclaimed",
    "address",
]


class Gateway(Section, frozen=True, kw_only=True):
    """The worker that serves the dashboard, the HTTP API and metrics."""

    enabled: bool = True
    """If false, there is no dashboard, API, metrics, notification or Home Assistant device.
    Default true.
    """
    listen: str = "127.0.0.1:18880"
    """The IP address and port to listen on. Default `127.0.0.1:18880`."""
    token: str | None = None
    """The bearer token, such as the output of `openssl rand -hex 24`. Default: a generated one,
    which allows only reads and writes to demo nodes.
    """
    token_file: str | None = None
    """A file that contains the token, instead of `token`. Default: none."""
    require_token: bool = False
    """Ignored, since the token is always required. Default false."""
    allow_writes: bool = False
    """If true, a configured token also allows request, withdraw, hold and restore on real nodes.
    Default false.
    """
    allowed_hosts: tuple[str, ...] = ()
    """The DNS names that clients may use besides `localhost` and this host's name. Default:
    none.
    """
    published: str | None = None
    """In a container, the host's IP address and port at which `listen` is published. The
    Compose files set it. Default: none.
    """


class Notifications(Section, frozen=True, kw_only=True):
    """Where the gateway sends notifications, and about what."""

    urls: tuple[str, ...] = ()
    """Up to 10 Apprise URLs, such as `ntfys://ntfy.example.com/evictd`. Default: none."""
    events: tuple[NotificationKind, ...] = get_args(NotificationKind)
    """What to notify about: `evicted`, `restored`, `unrelieved`, `degraded`, `wouldEvict`,
    `oomKill`, `leak`, `disk`, `reclaimed` and `address`. Default: all.
    """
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
