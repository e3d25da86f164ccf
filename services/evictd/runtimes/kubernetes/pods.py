"""Apply evictd's annotations and settings to the pods of a cluster."""

from collections.abc import Mapping

from msgspec import Struct

from evictd.core import structs
from evictd.core.workloads.kubernetes_pods import convert_pod
from evictd.core.workloads.label_values import NEAR_PREFIX
from evictd.core.workloads.names import qualified_name
from evictd.messages.validation.declared_responders import DECLARED_RESPONDERS_MAX
from evictd.runtimes.interface import KILLED_EXIT_CODE
from evictd.runtimes.label_problems import find_misspelt_protection, limit_problems
from evictd.runtimes.settings import SettingsFor, apply_settings, parse_responders
from evictd_schemas import Pod
from evictd_schemas.pod_manifest import PodObject
from evictd_schemas.values.observation import RestorePolicy

PROTECT_ANNOTATION = "evictd.io/protect"
RESPONDERS_ANNOTATION = "evictd.io/responders"
KNOWN_ANNOTATIONS = (PROTECT_ANNOTATION, RESPONDERS_ANNOTATION)
DAEMON_SET_REASON = (
    "its DaemonSet would recreate it on this node"
    f' (opt in with the annotation {PROTECT_ANNOTATION}: "false")'
)


class ConfiguredPod(Struct, frozen=True):
    """A pod with evictd's settings applied, and warnings about its annotations."""

    pod: Pod
    problems: tuple[str, ...]
    was_killed: bool = False


def configure_pod(source: PodObject, settings_for: SettingsFor) -> ConfiguredPod:
    """Convert a pod, then apply its annotations, `workloads:` and the DaemonSet exemption."""
    pod, annotations = convert_pod(source), source.metadata.annotations
    responders, invalid = parse_responders(annotations.get(RESPONDERS_ANNOTATION, ""))
    protect, problems = _parse_protection(annotations, pod.labels)
    problems += (f"{RESPONDERS_ANNOTATION}: {text}" for text in invalid[:1])
    if RESPONDERS_ANNOTATION in pod.labels:
        problems.append(f"{RESPONDERS_ANNOTATION}: set as a label instead, which has no effect")

    native = tuple(item.name for item in pod.eviction_responders)
    declared = (*pod.eviction_responders, *(item for item in responders if item.name not in native))
    if omitted := declared[DECLARED_RESPONDERS_MAX:]:
        problems.append(
            f"{RESPONDERS_ANNOTATION}: {omitted[0].name} will not run, because a pod has at most "
            f"{DECLARED_RESPONDERS_MAX} responders, including spec.evictionResponders"
        )

    is_exempt = protect is None and pod.owner.startswith("DaemonSet/")
    annotated = structs.replace(
        pod,
        protected=is_exempt or bool(protect),
        labelled=annotations.get(PROTECT_ANNOTATION) in ("true", "false")
        or bool(responders and not invalid),
        label_problems=limit_problems(f"annotation {text}" for text in problems),
        eviction_responders=declared[:DECLARED_RESPONDERS_MAX],
        native_responders=native,
    )
    pod = apply_settings(annotated, settings_for(pod.namespace, pod.name))
    reason = DAEMON_SET_REASON if is_exempt and pod.protected else None
    return ConfiguredPod(
        structs.replace(pod, protected_reason=reason, restore=RestorePolicy.NEVER),
        tuple(f"{qualified_name(pod)}: {text}" for text in pod.label_problems),
        was_killed(source),
    )


def was_killed(source: PodObject) -> bool:
    """Return whether SIGKILL ended one of the pod's containers."""
    ends = (item.state.terminated for item in source.status.container_statuses)
    return any(end is not None and end.exit_code == KILLED_EXIT_CODE for end in ends)


def _parse_protection(
    annotations: Mapping[str, str], labels: Mapping[str, str]
) -> tuple[bool | None, list[str]]:
    """Return whether the pod asks for protection, or None, and its misspelt annotations.

    Whatever may have been meant to protect the pod does so.
    """
    text, problems = annotations.get(PROTECT_ANNOTATION), []
    if text not in (None, "true", "false"):
        problems.append(f'{PROTECT_ANNOTATION}: expected "true" or "false"; using "true"')
    is_label = labels.get(PROTECT_ANNOTATION, "false") != "false"
    if text is None and (is_label or find_misspelt_protection(labels)):
        text = "true"
        problems.append(f'{PROTECT_ANNOTATION}: set as a label instead; using "true"')
    unknown = {
        name: value
        for name, value in annotations.items()
        if NEAR_PREFIX.match(name) and name not in KNOWN_ANNOTATIONS
    }
    misspelt = find_misspelt_protection(unknown)
    problems += (
        f"{name} is unknown and treated as protection; did you mean {PROTECT_ANNOTATION}?"
        if name in misspelt
        else f"{name} is unknown; use {' or '.join(KNOWN_ANNOTATIONS)}, or a `workloads:` entry"
        for name in unknown
    )
    if text is None and not misspelt:
        return None, problems
    return bool(misspelt) or text != "false", problems
