"""Recognize what a payload is if it is not JSON."""

import re

SAMPLE_BYTES = 4096
_MISTAKES = (
    (
        rb"\s*(#[^\n]*\n\s*)*(---|(- +)?[\w.\"'/-]+:(\s|$))",
        "the payload is YAML; send JSON, for example from `yq -o json`",
    ),
    (
        rb"@?[\w./~-]+\.(json|ya?ml)\s*$",
        "the payload is a file name; send the file's JSON with mosquitto_pub -f",
    ),
    (
        rb"\s*\{\s*(['\w]|\xe2\x80)",
        "JSON needs straight double quotes; in a shell, put the whole message in single quotes",
    ),
    (rb"\s*(//|/\*|#|```)", "JSON has no comments or code fences; remove the text before `{`"),
)


def explain_other_format(payload: bytes) -> str | None:
    """Return the remedy for a payload that failed to parse, if it is a common mistake."""
    sample = payload[:SAMPLE_BYTES]
    return next((remedy for pattern, remedy in _MISTAKES if re.match(pattern, sample)), None)
