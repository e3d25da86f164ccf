"""The engine's responses that show how an image was made."""

from msgspec import Struct


class HistoryEntry(Struct, frozen=True, kw_only=True, rename="pascal"):
    """An entry of `GET /images/{id}/history`."""

    created_by: str = ""
    comment: str = ""


class CommandConfig(Struct, frozen=True, kw_only=True, rename="pascal"):
    """An image's default command."""

    cmd: tuple[str, ...] | None = None


class ImageCommand(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The part of `GET /images/{id}/json` with the default command."""

    config: CommandConfig | None = None


class LastStep(Struct, frozen=True, kw_only=True):
    """The newest entry of an image's history, and the image's default command."""

    created_by: str = ""
    comment: str = ""
    command: str = ""
