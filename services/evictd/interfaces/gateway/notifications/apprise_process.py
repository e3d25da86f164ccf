"""Deliver one notification through Apprise, in a child process.

Apprise blocks and imports over a hundred plugins. In a short-lived process it holds no memory while
evictd is idle, and a hung service can be timed out. The URL contains credentials, so it is passed
on standard input.
"""

import json
import logging
import re
import sys
from urllib.parse import unquote

import anyio

from evictd.core.text.redaction import REDACTED
from evictd.system.apprise_installation import NOT_INSTALLED, is_installed

TIMEOUT_SECONDS = 60.0
REASON_LENGTH_MAX = 300
PART_LENGTH_MIN = 1000
"""Services with a smaller limit get one truncated message, because each SMS costs money."""
PRIORITY_URL = re.compile(r"(ntfys?|gotifys?|pover)://|https?://ntfy\.sh[/:]", re.IGNORECASE)
"""Apprise shows the notification type only as an icon, so these services also get a priority."""
URL_PART = re.compile(r"[^/:@?&=#]{4,}")
"""Shorter parts are no secrets, and could match a status code."""


def describe_target(index: int, url: str) -> str:
    """Identify a configured URL without revealing its credentials."""
    return f"notifications.urls[{index}] ({url.partition('://')[0]})"


async def deliver(
    url: str, title: str, body: str, severity: str, *, is_urgent: bool = False
) -> str | None:
    """Send a plain-text notification. Returns the reason for a failure, or None on success."""
    target = _raise_priority(url) if is_urgent else url
    try:
        with anyio.fail_after(TIMEOUT_SECONDS):
            result = await anyio.run_process(
                [sys.executable, "-P", __file__],
                input=json.dumps([target, title, body, severity]).encode(),
                check=False,
            )
    except TimeoutError:
        return f"no response within {TIMEOUT_SECONDS:g} s"
    except OSError as error:
        return f"cannot start a process: {error}"
    if result.returncode == 0:
        return None
    lines = result.stderr.decode(errors="replace").splitlines()
    if not lines:
        return f"exit status {result.returncode}"
    return _hide_url(lines[-1], url)[:REASON_LENGTH_MAX]


def _raise_priority(url: str) -> str:
    """Ask a push service to alert more strongly, unless the URL sets a priority of its own."""
    if not PRIORITY_URL.match(url) or _has_parameter(url, "priority"):
        return url
    return f"{url}{'&' if '?' in url else '?'}priority=high"


def _has_parameter(url: str, name: str) -> bool:
    return re.search(f"(?:^|[&;]){name}=", url.partition("?")[2], re.IGNORECASE) is not None


def _hide_url(reason: str, url: str) -> str:
    """Remove each part of the URL. Depending on the service, any of them can be the secret."""
    parts = set(URL_PART.findall(url.partition("://")[2]))
    longest_first = sorted({*parts, *map(unquote, parts)}, key=len, reverse=True)
    pattern = "|".join(map(re.escape, longest_first))
    return re.sub(rf"(?<![^\W_])(?:{pattern})(?![^\W_])", REDACTED, reason) if parts else reason


def _main() -> int | str:
    if not is_installed():
        return NOT_INSTALLED
    import apprise  # noqa: PLC0415 - only the child process may load it

    url, title, body, severity = json.load(sys.stdin)
    targets = apprise.Apprise()
    if not targets.add(url):
        return "Apprise does not accept this URL; compare it with the syntax for the service"
    if not _has_parameter(url, "overflow"):  # By default, Apprise ignores a service's size limit.
        for target in targets:
            is_short = target.body_maxlen < PART_LENGTH_MIN
            target.overflow_mode = (
                apprise.OverflowMode.TRUNCATE if is_short else apprise.OverflowMode.SPLIT
            )
    # Logging starts only now, because Apprise's parse errors quote the URL.
    logging.basicConfig(format="%(message)s", level=logging.WARNING)
    is_sent = targets.notify(
        title=title, body=body, notify_type=severity, body_format=apprise.NotifyFormat.TEXT
    )
    return 0 if is_sent else 1


if __name__ == "__main__":
    sys.exit(_main())
