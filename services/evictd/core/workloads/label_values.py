"""Recognize the names of evictd's labels, and read their values."""

import re

BOOLEANS = {"true": True, "yes": True, "on": True, "1": True, "": True} | dict.fromkeys(
    ("false", "no", "off", "0"), False
)
NEAR_PREFIX = re.compile(r"\s*(?:io\.)?evictd(?:\.io)?[-_./]", re.IGNORECASE)
"""Spellings of the prefix in container labels, Kubernetes annotations and environment variables."""


def unquote(value: str) -> str:
    """Remove white space, and the quotes that Compose's list form keeps in `name="value"`."""
    return value.strip().strip("\"'").strip()
