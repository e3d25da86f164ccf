"""`evictd kubelet rank`, which explains a kubelet's eviction order without a running evictd."""

import asyncio
import io
import json
from collections.abc import Iterator
from dataclasses import dataclass

import click
import msgspec
import yaml
from msgspec import Raw

from evictd.config.loader import load_kubelet_thresholds
from evictd.core import structs
from evictd.core.errors import InputError, NotFoundError, PeerError
from evictd.core.text.formatting import sanitize_text
from evictd.core.workloads.kubernetes_pods import PodList, convert_pod, normalize_uid
from evictd.core.workloads.names import format_pod_names
from evictd.core.workloads.pods import is_active, is_critical
from evictd.interfaces.cli.config_loading import print_warnings
from evictd.interfaces.cli.output import output_option, print_notice, print_result
from evictd.interfaces.cli.ranking_input import build_snapshot
from evictd.interfaces.views.predictions.kubelet_ranking import (
    format_kubelet_ranking,
    predict_decision,
)
from evictd.interfaces.views.predictions.node_snapshot import parse_signal
from evictd.interfaces.views.text.formatting import Output
from evictd.rules.host.selection.explanation import NodeSnapshot
from evictd.system.clock import SystemClock
from evictd.system.concurrency import DECODE_ERRORS
from evictd.workers.collector.observation import build_observation
from evictd.workers.collector.sources.kubelet import (
    SUMMARY_ENDPOINT,
    SummaryResponse,
    build_readings,
)
from evictd_schemas import Pod, Volume
from evictd_schemas.sources import KubernetesSource
from evictd_schemas.topics import segment_problem

FILE = click.Path(dir_okay=False, allow_dash=True)
DUMP_BYTES_MAX = 64 << 20
NAMES_MAX = 3
YAML_LOADER = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
DUMP_OPTIONS = {SUMMARY_ENDPOINT: "summary", "pods": "pods", "configz": "config"}


@dataclass(frozen=True)
class Dump:
    """A kubelet's response, and the file or endpoint that it came from."""

    source: str
    text: str

    def decode[T](self, result: type[T], endpoint: str) -> T:
        try:
            if self.text.lstrip().startswith("{"):
                return msgspec.json.decode(self.text, type=result)
            return msgspec.convert(self._parse_yaml(), result)
        except (yaml.YAMLError, ValueError, *DECODE_ERRORS) as error:
            raise InputError(
                f"{self.source}: {error}; expected the output of "
                f"`kubectl get --raw /api/v1/nodes/NODE/proxy/{endpoint}`"
            ) from error

    def _parse_yaml(self) -> object:
        stream = io.StringIO(self.text)
        stream.name = self.source  # PyYAML puts it in its errors.
        return yaml.load(stream, YAML_LOADER)  # noqa: S506 - both loaders are safe


@click.group("kubelet")
def kubelet_command() -> None:
    """Explain the evictions of a Kubernetes node. Nothing has to be installed in the cluster."""


@kubelet_command.command("rank")
@click.option("--node", help="Read this node's kubelet through the API server.")
@click.option("--kubeconfig", metavar="FILE", help="Default: KUBECONFIG, else ~/.kube/config.")
@click.option("--context", help="The kubeconfig context. Default: the current one.")
@click.option("--summary", type=FILE, help="A dump of /stats/summary, instead of --node.")
@click.option(
    "--pods", type=FILE, help="A dump of /pods, or of `kubectl get pods -A -o json|yaml`."
)
@click.option("--config", type=FILE, help="A dump of /configz, or a kubelet configuration file.")
@click.option(
    "--signal",
    help="A signal name, or memory, disk, inodes or pids. "
    "Default: the signal under pressure, else memory.",
)
@output_option(*Output)
def rank_command(
    *,
    node: str | None,
    kubeconfig: str | None,
    context: str | None,
    summary: str | None,
    pods: str | None,
    config: str | None,
    signal: str | None,
    output: str,
) -> None:
    """Show which pod the kubelet would evict next, and why. -o json prints a Decision."""
    signal = parse_signal(signal)
    if node is not None:
        _check_names("--node", node)
    files = {SUMMARY_ENDPOINT: summary, "pods": pods, "configz": config}
    dumps = {endpoint: _read_dump(file) for endpoint, file in files.items() if file is not None}
    if summary is None:
        if node is None:
            raise click.UsageError(
                "give --node NAME or --summary FILE; --pods and --config are optional"
            )
        settings = KubernetesSource(kubeconfig=kubeconfig, context=context)
        dumps |= _fetch_dumps(settings, node, [name for name in files if name not in dumps])
    snapshot = _build_snapshot(dumps, node)
    for warning in _list_warnings(dumps, snapshot):
        print_notice(sanitize_text(f"warning: {warning}"))
    decision, explanation = predict_decision(snapshot, signal)
    print_result(output, decision, *format_kubelet_ranking(snapshot, decision, explanation, output))


def _read_dump(file: str) -> Dump:
    try:
        with click.open_file(file, "rb") as stream:
            content = stream.read(DUMP_BYTES_MAX + 1)
        if len(content) > DUMP_BYTES_MAX:
            raise InputError(f"{file}: larger than {DUMP_BYTES_MAX >> 20} MiB; dump only one node")
        return Dump(file, content.decode(json.detect_encoding(content)))  # PowerShell writes UTF-16
    except OSError as error:
        raise InputError(f"{file}: cannot be read: {error.strerror}") from error
    except UnicodeDecodeError as error:
        raise InputError(f"{file}: is not UTF-8 or UTF-16 (byte {error.start})") from error


def _fetch_dumps(settings: KubernetesSource, node: str, endpoints: list[str]) -> dict[str, Dump]:
    from evictd.runtimes.kubernetes import client  # noqa: PLC0415 - files need no optional extra

    try:
        api = client.connect(settings, is_attended=True)
    except InputError as error:
        raise InputError(f"{error}\n{_suggest_dumps(node)}") from error
    kubelet = client.KubeletClient(api, node, settings)

    async def fetch() -> dict[str, Dump]:
        try:
            return {
                name: Dump(
                    f"{node}/{name}", bytes(await kubelet.get(name, Raw)).decode(errors="replace")
                )
                for name in endpoints
            }
        except client.ApiError as error:
            if error.is_not_found:
                raise NotFoundError(f"{error}; `kubectl get nodes` lists the nodes") from error
            if error.status.code in (0, 401):  # kubectl may support a login that evictd does not
                raise PeerError(f"{error}\n{_suggest_dumps(node)}") from error
            raise
        finally:
            await api.close()

    return asyncio.run(fetch())


def _suggest_dumps(node: str) -> str:
    dumps = (
        f"  kubectl get --raw /api/v1/nodes/{node}/proxy/{endpoint} >{option}.json"
        for endpoint, option in DUMP_OPTIONS.items()
    )
    options = " ".join(f"--{option} {option}.json" for option in DUMP_OPTIONS.values())
    return "\n".join(
        ("If kubectl reaches the cluster, use dumps:", *dumps, f"  evictd kubelet rank {options}")
    )


def _build_snapshot(dumps: dict[str, Dump], node: str | None) -> NodeSnapshot:
    source = dumps[SUMMARY_ENDPOINT].source
    summary = dumps[SUMMARY_ENDPOINT].decode(SummaryResponse, SUMMARY_ENDPOINT)
    name = summary.node.node_name or node
    if node not in (None, name):
        raise InputError(f"{source}: describes node {name!r}, not {node!r}; omit --node")
    pods = list(_convert_pods(dumps["pods"], name) if "pods" in dumps else _infer_pods(summary))
    now = SystemClock().now()
    if summary.node.memory is not None and summary.node.memory.time is not None:
        now = structs.replace(now, utc=summary.node.memory.time)
    readings = build_readings(summary, pods, now, complete=True)
    if not readings.signals:
        raise InputError(f"{source}: has no node statistics; expected a dump of /stats/summary")
    observation = build_observation(
        readings, node=name or "node", sequence=1, boot_id=None, interval_seconds=10
    )
    _check_names(source, observation.node)
    for pod in pods:
        _check_names(
            dumps["pods"].source if "pods" in dumps else source, pod.namespace, pod.name, pod.uid
        )
    config = dumps.get("configz", Dump("defaults", "kind: KubeletConfiguration"))
    loaded = load_kubelet_thresholds(config.text, config.source)
    if '"kubeletconfig"' not in config.text:  # /configz holds settings that are already in effect
        print_warnings(loaded.warnings)
    return build_snapshot(loaded.configuration, observation)


def _check_names(source: str, *names: str) -> None:
    for name in names:
        if (problem := segment_problem(name)) is not None:
            raise InputError(f"{source}: {name[:80]!r} is not a Kubernetes name: {problem}")


def _convert_pods(dump: Dump, node: str | None) -> Iterator[Pod]:
    for index, item in enumerate(dump.decode(PodList, "pods").items or ()):
        is_unscheduled = (
            not item.spec.node_name and item.status.phase == "Pending" and item.status.conditions
        )
        if not is_unscheduled and (node is None or item.spec.node_name in (node, "")):
            try:
                yield convert_pod(item)
            except (ValueError, *DECODE_ERRORS) as error:
                raise InputError(f"{dump.source}: items[{index}]: {error}") from error


def _infer_pods(summary: SummaryResponse) -> Iterator[Pod]:
    for entry in summary.pods or ():
        # A persistent volume, or one in memory, is no part of the pod's ephemeral storage.
        total = entry.ephemeral_storage.used_bytes if entry.ephemeral_storage else None
        local = (
            Volume(name=item.name, kind="emptyDir")
            for item in entry.volume
            if item.pvc_ref is None and (total is None or (item.used_bytes or 0) <= total)
        )

        reference = entry.pod_ref
        yield Pod(
            namespace=reference.namespace,
            name=reference.name,
            uid=normalize_uid(reference.uid),
            runtime_id=reference.uid,
            volumes=tuple(local),
        )


def _list_warnings(dumps: dict[str, Dump], snapshot: NodeSnapshot) -> Iterator[str]:
    pods = snapshot.update.observation.pods or ()
    candidates = [pod for pod in pods if is_active(pod) and not is_critical(pod)]
    if "configz" not in dumps:
        yield (
            "without --config, the upstream kubelet's default thresholds are assumed; "
            "K3s, RKE2 and managed clusters have others"
        )
    if "pods" not in dumps:
        yield (
            "without --pods, priorities and requests are missing, so pods rank by usage alone "
            "and critical pods are not recognized"
        )
    elif unknown := [pod for pod in candidates if pod.priority is None]:
        names = format_pod_names(unknown, NAMES_MAX)
        yield f"priorities are missing for {names}; priority 0 is assumed"
    listed = {pod.runtime_id for pod in pods}
    measured = _infer_pods(dumps[SUMMARY_ENDPOINT].decode(SummaryResponse, SUMMARY_ENDPOINT))
    if unlisted := [pod for pod in measured if pod.runtime_id not in listed]:
        names = format_pod_names(unlisted, NAMES_MAX)
        yield (
            f"not in the pod list, so without priorities and not ranked: {names}; "
            "take both dumps from one node at the same time"
        )
