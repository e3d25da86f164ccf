"""The request to reload the configuration, and a worker's account of its configuration."""

from msgspec import Struct


class ReloadRequest(Struct, frozen=True, kw_only=True, rename="camel"):
    """Asks every worker of a node to read its configuration file again. It carries no settings."""

    uid: str
    """Any new text. Each worker answers with it in its status."""
    file_version: str = ""
    """Identifies the file that the sender has validated, so that a worker that cannot read it can
    use a copy.
    """


class ConfigurationStatus(Struct, frozen=True, kw_only=True, rename="camel"):
    """The configuration file that a worker runs with, and the result of its last reload."""

    file: str = ""
    """Its path, or empty if there is none."""
    file_version: str = ""
    """Its size and modification time when it was read."""
    reload_uid: str = ""
    """The `uid` of the ReloadRequest that this answers."""
    error: str = ""
    """Why its current content was rejected, or empty if it was not."""
    changes: tuple[str, ...] = ()
    """What the last reload applied, in words."""
    needs_restart: tuple[str, ...] = ()
    """The keys whose new values are not in effect."""
    reference_error: str = ""
    """Which referenced files are unusable, and what stands in for them."""
    suspended: str = ""
    """Which reclaim steps do not run because of an error in their `keep` list."""
    detected_engine: str | None = None
    """The URL of the container engine that the worker found at its start, and empty if it found
    none. None if it did not look for one.
    """
