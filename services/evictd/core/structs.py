"""Copy and inspect structs like `msgspec.structs`, but so that mypy checks the changed fields.

mypy accepts any keyword for msgspec's `replace`. It checks those of `dataclasses.replace` by name
and type, and treats a struct as a dataclass. Only the type checker sees that substitution.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Concatenate

from msgspec.structs import asdict, astuple, fields

if TYPE_CHECKING:
    from dataclasses import replace
else:
    from msgspec.structs import replace

__all__ = ["asdict", "astuple", "build_updater", "fields", "replace"]


def build_updater[Owner, **Fields](
    name: str, _part: Callable[Fields, object]
) -> Callable[Concatenate[Owner, Fields], Owner]:
    """Build a method that copies its struct, with some fields of the member `name` replaced.

    `_part` is the member's class, whose constructor gives the method its typed keywords. All of
    its fields need defaults.
    """

    def update(self: Any, /, *_: Fields.args, **changes: Fields.kwargs) -> Any:
        return replace(self, **{name: replace(getattr(self, name), **changes)})

    return update
