"""Read and write the annotations in the reason of an EvictionRequest.

On the bus, annotations map keys to strings. They carry facts from the requester to the controller's
events, to the responder, and to the evictor itself after a restart. Only this module knows their
keys and encodings. Any requester can write them, so an unusable value counts as absent.

The *cause* is the workload whose growth explains the pressure, and an `Offender` describes it for
the advice in notifications. A *hold* is an operator's command that pauses a workload's eviction and
restore.
"""

import math
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any, NamedTuple, Self

import msgspec
from msgspec import Struct, field

from evictd.core import structs
from evictd_schemas import PodReference, Reason
from evictd_schemas.events.cause_growth import CauseGrowth
from evictd_schemas.events.offender import Offender


class RequestAnnotations(Struct, frozen=True, kw_only=True):
    """The known annotations. A field's encoded name is its key, and a default is not written."""

    # As the kubelet writes them. The containers and their usages are separated by commas.
    offending_containers: str | None = None
    offending_containers_usage: str | None = None
    starved_resource: str = ""
    offending_pod: str = ""
    offending_pod_usage: str = ""

    # The cause of the pressure.
    cause: str = ""
    """The `namespace/name` of the workload that grew."""
    growth_text: str = field(default="", name="cause_growth")
    """The growth in words, also if the cause is not a workload."""
    growth: CauseGrowth | None = field(default=None, name="cause_growth_data")
    growth_seconds: float | None = field(default=None, name="cause_seconds")
    offender: Offender | None = None
    note: str = ""
    """A clause to add, such as why the victim is not the cause itself."""

    # The threshold that is met. Amounts are in the signal's unit.
    available: float | None = None
    threshold: float | None = None
    threshold_kind: str = ""
    """`hard` or `soft`."""
    threshold_condition: str = ""
    """The readings of other signals that the threshold needed, in words."""

    # A request for one process. The workload and the service have the form `namespace/name`.
    process_workload: str = ""
    process_service: str | None = None
    process_program: str | None = None
    process_failure: str = ""
    """In the request for the whole workload: how the eviction of its process has failed."""

    # What follows the stop.
    action: str = ""
    """An `EvictionAction` that overrides the workload's own for this eviction."""
    restore: str | None = None
    """When the workload starts again, such as `as soon as it fits`. None without a plan."""
    returns_soon: bool = False
    """Neither headroom, a back-off nor a hold delays its restore, so the stop is a restart."""
    back_off: str = ""
    """Why the cause backs off. Empty if it does not, or only briefly."""
    frees_space: bool = False
    """The stop closes deleted files, and so frees disk space."""
    following: tuple[PodReference, ...] = ()
    """The workloads to evict after the target, in order."""

    # What the eviction belongs to.
    owner: str = ""
    """The target's controller as `Kind/name`, under which its eviction is counted."""
    drain_boot_id: str | None = None
    """The request is part of a drain, which began in this boot. Empty if the boot has no ID."""

    def __or__(self, other: Self) -> Self:
        """Merge two sets of annotations. As with dictionaries, those of `other` win."""
        return type(self)(**(self._collect_values() | other._collect_values()))

    def encode(self) -> dict[str, str]:
        """Return the value for `Reason.annotations`."""
        return {
            _FIELDS[name].encode_name: _CODECS.get(name, _TEXT).encode(value)
            for name, value in self._collect_values().items()
        }

    def select_cause(self) -> Self:
        """Return only the annotations that name the cause and its growth."""
        return type(self)(
            cause=self.cause,
            growth_text=self.growth_text,
            growth=self.growth,
            growth_seconds=self.growth_seconds,
        )

    def _collect_values(self) -> dict[str, Any]:
        values = structs.asdict(self)
        return {name: value for name, value in values.items() if value != _FIELDS[name].default}


def read_annotations(reason: Reason | None) -> RequestAnnotations:
    """Decode a reason's annotations, ignoring unknown keys."""
    texts = {} if reason is None else reason.annotations
    values = {
        name: _CODECS.get(name, _TEXT).decode(texts[item.encode_name])
        for name, item in _FIELDS.items()
        if item.encode_name in texts
    }
    return RequestAnnotations(**values)


def add_annotations(reason: Reason, annotations: RequestAnnotations) -> Reason:
    return structs.replace(reason, annotations=reason.annotations | annotations.encode())


def truncate_annotations(reason: Reason, length_max: int) -> Reason:
    """Bound each annotation, for a message that repeats them."""
    texts = {key: text[:length_max] for key, text in reason.annotations.items()}
    return structs.replace(reason, annotations=texts)


def _decode_number(text: str) -> float | None:
    try:
        number = float(text)
    except ValueError:
        return None
    return number if math.isfinite(number) else None


def _encode_json(value: Struct) -> str:
    return msgspec.json.encode(value).decode()


def _encode_growth(growth: CauseGrowth) -> str:
    """Write whole seconds, also if decoding has made them a float."""
    return _encode_json(structs.replace(growth, seconds=round(growth.seconds)))


def _decode_json(model: type[Struct], text: str) -> Struct | None:
    try:
        return msgspec.json.decode(text, type=model)
    except msgspec.DecodeError, RecursionError:
        return None


def _encode_pods(pods: Iterable[PodReference]) -> str:
    return ",".join(f"{pod.namespace}/{pod.name}/{pod.uid}" for pod in pods)


def _decode_pods(text: str) -> tuple[PodReference, ...]:
    pods = []
    for entry in text.split(","):
        match entry.split("/"):
            case [namespace, name, uid]:
                pods.append(PodReference(namespace=namespace, name=name, uid=uid))
    return tuple(pods)


class _Codec(NamedTuple):
    encode: Callable[[Any], str]
    decode: Callable[[str], Any]


_FIELDS = {item.name: item for item in structs.fields(RequestAnnotations)}
_TEXT = _Codec(str, str)
_FLAG = _Codec(lambda _: "true", lambda _: True)
_CODECS: Mapping[str, _Codec] = {
    "growth": _Codec(_encode_growth, partial(_decode_json, CauseGrowth)),
    "growth_seconds": _Codec("{:.0f}".format, _decode_number),
    "offender": _Codec(_encode_json, partial(_decode_json, Offender)),
    "available": _Codec(str, _decode_number),
    "threshold": _Codec(str, _decode_number),
    "frees_space": _FLAG,
    "returns_soon": _FLAG,
    "following": _Codec(_encode_pods, _decode_pods),
}
"""The encodings of the fields that are not text."""
