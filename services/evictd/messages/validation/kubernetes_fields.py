"""Recognize the fields of real Kubernetes objects that evictd's messages have no use for.

They come along when an object or a kubelet summary is pasted into a message, and are no mistakes.
"""

from collections.abc import Mapping
from typing import Any

from msgspec import inspect

from evictd_schemas.hand_written import OBJECT_FIELDS, OBJECT_SECTIONS, UNUSED_KUBERNETES_FIELDS
from evictd_schemas.observation import Volume


def is_kubernetes_field(struct: type, key: str, value: object) -> bool:
    """Return whether Kubernetes has this field in its counterpart of `struct`."""
    if isinstance(value, dict) and (
        struct is Volume or key in OBJECT_SECTIONS.get(struct.__name__, ())
    ):
        return True  # A volume has one field for its source, of which there are dozens.
    return key in f"{OBJECT_FIELDS} {UNUSED_KUBERNETES_FIELDS.get(struct.__name__, '')}".split()


def without_unused_fields(struct: inspect.StructType, fields: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of a part of a Pod manifest that evictd reads, or that may be mistakes.

    Parts that only a cluster writes, such as a container's status, are not searched for mistakes.
    """
    known = {field.encode_name for field in struct.fields}
    unused = UNUSED_KUBERNETES_FIELDS.get(struct.cls.__name__)
    return {
        key: value
        for key, value in fields.items()
        if key in known or (unused is not None and key not in unused.split())
    }
