"""The advice about a large container log: rotation first, and truncation with its side effects."""

ROTATION_LINE = 'logging: {driver: json-file, options: {max-size: 10m, max-file: "3"}}'
ROTATION_ADVICE = (
    f"add `{ROTATION_LINE}` to the service, or `--log-opt max-size=10m` to `docker run`, and "
    "recreate the container"
)
TRUNCATION_EFFECTS = (
    "loses the log's lines, and can make `docker logs --tail` and `--follow` hang and dockerd "
    "occupy a core until you restart the container and its log viewers"
)
AFTER_TRUNCATION = f". To rotate a log instead, {ROTATION_ADVICE}. Truncation {TRUNCATION_EFFECTS}."
"""Ends the message of a reclaim that has truncated a log."""
