"""Convert between EvictionRequest vector documents and evictd schema objects.

Vectors express times as seconds, counted here from `ORIGIN`. Null and absent both mean unset.
"""

from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta
from typing import Any

import msgspec

from evictd_schemas import Condition, Container, DeclaredResponder, Pod

Operation = Callable[[Any], Any]

ORIGIN = datetime(2026, 1, 1, tzinfo=UTC)
NAMESPACE = "ns"


class SparseDict(dict[str, Any]):
    """A dictionary that returns None for missing keys."""

    def __missing__(self, key: str) -> None:
        return None


def normalize(value: Any) -> Any:
    """Recursively drop null fields and convert mappings to `SparseDict`."""
    if isinstance(value, Mapping):
        return SparseDict({key: normalize(item) for key, item in value.items() if item is not None})
    return [normalize(item) for item in value] if isinstance(value, list) else value


def with_normalized_input(operation: Operation) -> Operation:
    """Wrap an adapter so that null and missing input fields both read as None."""
    return lambda given: operation(normalize(given))


def to_optional_time(seconds: float | None) -> datetime | None:
    return None if seconds is None else ORIGIN + timedelta(seconds=seconds)


def to_time(seconds: float) -> datetime:
    return ORIGIN + timedelta(seconds=seconds)


def to_seconds(time: datetime | None) -> float | None:
    """Return the seconds from `ORIGIN` to a timestamp, or None if it is unset."""
    return None if time is None else to_int_if_whole((time - ORIGIN).total_seconds())


def to_int_if_whole(seconds: float) -> float:
    return int(seconds) if seconds == int(seconds) else seconds


def convert_times(value: Any) -> Any:
    """Recursively convert timestamp fields from seconds to datetimes, dropping null fields."""
    if isinstance(value, Mapping):
        return {
            key: to_optional_time(item)
            if key.endswith(("Time", "Timestamp", "finishedAt")) and isinstance(item, int | float)
            else convert_times(item)
            for key, item in value.items()
            if item is not None
        }
    return [convert_times(item) for item in value] if isinstance(value, list) else value


def decode[T](given: Any, kind: type[T]) -> T:
    """Convert a vector document to the schema type `kind`."""
    return msgspec.convert(convert_times(given or {}), kind)


def parse_pod(given: Mapping[str, Any] | None) -> Pod | None:
    """Convert a Kubernetes Pod manifest to evictd's `Pod`."""
    if given is None:
        return None
    given = normalize(given)
    metadata, spec, status = (given.get(part, {}) for part in ("metadata", "spec", "status"))
    group = spec.get("schedulingGroup")
    return Pod(
        namespace=metadata.get("namespace", NAMESPACE),
        name=metadata.get("name", ""),
        uid=metadata.get("uid", ""),
        phase=status.get("phase", "Running"),
        deletion_time=to_optional_time(metadata.get("deletionTimestamp")),
        scheduling_group=None if group is None else group.get("podGroupName", ""),
        eviction_responders=tuple(
            msgspec.convert(item, DeclaredResponder) for item in spec.get("evictionResponders", ())
        ),
        containers=tuple(
            _parse_container(item, {}) for item in status.get("containerStatuses", ())
        ),
        init_containers=_parse_init_containers(spec, status),
    )


def _parse_init_containers(
    spec: Mapping[str, Any], status: Mapping[str, Any]
) -> tuple[Container, ...]:
    declared = {item.get("name", ""): item for item in spec.get("initContainers", ())}
    return tuple(
        _parse_container(item, declared.get(item.get("name", ""), {}))
        for item in status.get("initContainerStatuses", ())
    )


def _parse_container(status: Mapping[str, Any], declared: Mapping[str, Any]) -> Container:
    terminated = status.get("state", {}).get("terminated") or {}
    return Container(
        name=status.get("name", ""),
        restart_policy=declared.get("restartPolicy"),
        finish_time=to_optional_time(terminated.get("finishedAt")),
    )


def encode_condition(condition: Condition) -> dict[str, Any]:
    return {
        "type": str(condition.type),
        "status": str(condition.status),
        "reason": str(condition.reason),
        "message": condition.message,
        "lastTransitionTime": to_seconds(condition.last_transition_time),
    }
