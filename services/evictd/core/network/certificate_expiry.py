"""Decide when to warn that a certificate expires."""

from datetime import datetime, timedelta

WARNING_PERIOD = timedelta(days=60)
"""Long enough to copy a renewed CA certificate to nodes that are rarely visited."""


def describe_expiry(name: str, expiry: datetime, now: datetime) -> str:
    """Return a warning if the certificate `name` has expired or soon will; otherwise empty."""
    if expiry <= now:
        return f"{name} expired on {expiry:%Y-%m-%d}"
    if expiry - now > WARNING_PERIOD:
        return ""
    days = round((expiry - now) / timedelta(days=1))
    return f"{name} expires on {expiry:%Y-%m-%d}, in {days} day{'' if days == 1 else 's'}"
