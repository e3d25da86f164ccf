"""The request to reload the configuration, and a worker's account of its configuration."""

from msgspec import Struct


class ReloadRequest(Struct, frozen=True, kw_only=True, rename="camel"):
    """Asks every worker of a node to read its configuration file again. It carries no settings.

    Each worker answers with `uid`, which is any new text, in its status. `file_version` identifies
    the file that the sender has validated, so that a worker that cannot read it can use a copy.
    """

    uid: str
    file_version: str = ""


class ConfigurationStatus(Struct, frozen=True, kw_only=True, rename="camel"):
    """The configuration file that a worker runs with, and the result of its last reload.

    `file` is empty if there is none. `file_version` is its size and modification time when it was
    read. `error` says why its current content was rejected. `changes` describes what the last
    reload applied, and `needs_restart` lists the keys whose new values are not in effect.
    `reference_error` says which referenced files are unusable, and what stands in for them.
    `suspended` says which reclaim steps do not run because of an error in their `keep` list.
    `detected_engine` is the URL of the container engine that the worker found at its start, and
    empty if it found none. It is null if the worker did not look for one.
    """

    file: str = ""
    file_version: str = ""
    reload_uid: str = ""
    error: str = ""
    changes: tuple[str, ...] = ()
    needs_restart: tuple[str, ...] = ()
    reference_error: str = ""
    suspended: str = ""
    detected_engine: str | None = None
