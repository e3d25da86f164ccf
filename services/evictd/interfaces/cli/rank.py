"""The `rank` and `explain` commands, which preview the eviction order."""

from collections.abc import Iterator, Mapping
from typing import Any

import click

from evictd.app.host_discovery import node_name_for_checks
from evictd.config import rules_of
from evictd.core.errors import NotFoundError
from evictd.core.text.formatting import sanitize_text
from evictd.core.workloads.names import qualified_name
from evictd.interfaces.cli.config_loading import load_active_config
from evictd.interfaces.cli.options import namespace_options
from evictd.interfaces.cli.output import output_option
from evictd.interfaces.cli.ranking_input import build_snapshot, load_snapshot, snapshot_options
from evictd.interfaces.cli.service_notices import explain_process_eviction, suggest_for_host
from evictd.interfaces.operations.name_lookup import (
    find_one,
    pod_names,
    require_complete_list,
    resolve_container,
)
from evictd.interfaces.views.configuration.effective import requires_opt_in
from evictd.interfaces.views.configuration.process_settings import list_covered
from evictd.interfaces.views.predictions.node_snapshot import parse_signal
from evictd.interfaces.views.predictions.ranking import (
    build_explanation_document,
    build_ranking_document,
    filter_namespace,
    format_explanation,
    format_node_summary,
    format_ranking,
    format_workloads_block,
    list_candidates,
)
from evictd.interfaces.views.resources.demo_nodes import describe_simulated_stop
from evictd.interfaces.views.text.formatting import STRUCTURED, Output, format_document
from evictd.rules.eviction_manager.eligibility import is_evictable
from evictd.rules.host.selection.explanation import Explanation, NodeSnapshot, explain_ranking
from evictd_schemas import Observation
from evictd_schemas.configuration import Configuration


@click.command("rank")
@snapshot_options
@namespace_options()
@output_option(*Output, "config")
def rank_command(output: str, signal: str | None, namespace: str | None, **source: Any) -> None:
    """List workloads in the order in which they would be evicted now. Nothing is evicted.

    -o wide also lists evictd's own containers. -o config prints a `workloads:` block for the
    configuration file, with the guesses of `evictd init` for unlisted workloads.
    """
    snapshot = load_snapshot(**source)
    explanation = explain_ranking(snapshot, parse_signal(signal))
    if output in STRUCTURED:
        lines = [format_document(build_ranking_document(explanation, namespace), output)]
    elif output == "config":
        configuration = load_active_config(source["file"], source["broker"])
        suggested = suggest_for_host(configuration, snapshot.update.observation)
        lines = [*format_workloads_block(snapshot, explanation, suggested, namespace)]
    elif output == Output.NAME:
        lines = [
            qualified_name(row.pod)
            for row in filter_namespace(list_candidates(explanation), namespace)
        ]
    else:
        wide, obstacle = output == Output.WIDE, _find_process_obstacle(snapshot, source)
        lines = [
            *format_ranking(snapshot, explanation, namespace, wide=wide, process_obstacle=obstacle)
        ]
    for line in lines:
        click.echo(line)


@click.command("explain")
@click.argument("pod")
@snapshot_options
@namespace_options("pod")
@output_option(Output.TABLE, *STRUCTURED)
def explain_command(pod: str, signal: str | None, output: str, **source: Any) -> None:
    """Explain POD's place in the eviction order, and which settings would change it.

    POD is namespace/name, the name alone, or a container name or ID.
    """
    snapshot = load_snapshot(**source)
    explanation = explain_ranking(snapshot, parse_signal(signal))
    try:
        index = find_rank_index(explanation, pod, snapshot)
    except NotFoundError as error:
        if snapshot.rules.simulated:
            _explain_simulated_stop(load_snapshot(**source, before_stops=True), pod, signal, output)
            return
        for name in snapshot.state.restores.stopped:
            if pod in (name, name.partition("/")[2]):
                hint = "`evictd status` shows when it restarts, and `evictd history` why"
                raise NotFoundError(f"{name} was stopped by evictd; {hint}") from error
        raise
    if output in STRUCTURED:
        click.echo(
            format_document(build_explanation_document(snapshot, explanation, index), output)
        )
    else:
        obstacle = _find_process_obstacle(snapshot, source)
        lines = format_explanation(snapshot, explanation, index, process_obstacle=obstacle)
        click.echo("\n".join(map(sanitize_text, lines)))


def _explain_simulated_stop(
    snapshot: NodeSnapshot, pod: str, signal: str | None, output: str
) -> None:
    """Print the ranking that a demo node had before the stop. Raises `NotFoundError`."""
    explanation = explain_ranking(snapshot, parse_signal(signal))
    index = find_rank_index(explanation, pod, snapshot)
    if output in STRUCTURED:
        document = build_explanation_document(snapshot, explanation, index)
        click.echo(format_document(document | {"stopped": True}, output))
        return

    name = qualified_name(explanation.ranking[index].pod)
    lines = (
        *format_node_summary(snapshot, explanation.signal),
        "",
        f"{describe_simulated_stop(name, snapshot.rules.node)}.",
        "The ranking before the stop was:",
        *(f"  {qualified_name(row.pod)}: {row.why}" for row in explanation.ranking),
    )
    click.echo("\n".join(map(sanitize_text, lines)))


def _find_process_obstacle(snapshot: NodeSnapshot, source: Mapping[str, Any]) -> str:
    """Say which rights the workers lack for `evictProcesses`.

    Empty if they lack none, or if that is unknown, as for another host or an observation file.
    """
    if source["observation"] or not list_covered(snapshot.rules, snapshot.update.observation):
        return ""
    configuration = load_active_config(source["file"], source["broker"])
    is_local = source["node"] is None or source["node"] == node_name_for_checks(configuration)
    return explain_process_eviction(configuration) if is_local else ""


def find_rank_index(explanation: Explanation, text: str, snapshot: NodeSnapshot) -> int:
    """Return a workload's index in the ranking. Raises `NotFoundError` if unknown or ambiguous."""
    pods = [entry.pod for entry in explanation.entries]
    name = resolve_container(text, ((qualified_name(pod), pod) for pod in pods))
    node = snapshot.rules.node
    running = [(node, pod) for pod in pods]
    if not any(name in pod_names(item) for item in running):
        require_complete_list(name, () if snapshot.update.observation.pods_complete else (node,))
    _, pod = find_one("running workload", name, running, pod_names)
    return explanation.index_of(pod.uid)


def print_opt_in_block(configuration: Configuration, observation: Observation) -> None:
    """Print a suggested `workloads:` block to stderr if no workload has opted in."""
    for line in suggest_opt_in_block(configuration, observation):
        click.echo(line, err=True)


def suggest_opt_in_block(configuration: Configuration, observation: Observation) -> Iterator[str]:
    """Yield a `workloads:` block if evictions are enabled but no workload can be evicted.

    Yields nothing if the workload list is empty or incomplete.
    """
    rules = rules_of(configuration, observation.node)
    if not requires_opt_in(rules) or not observation.pods or not observation.pods_complete:
        return
    snapshot = build_snapshot(configuration, observation)
    if not any(is_evictable(rules, pod) for pod in snapshot.update.observation.pods or ()):
        suggested = suggest_for_host(configuration, snapshot.update.observation)
        yield from format_workloads_block(snapshot, explain_ranking(snapshot), suggested)
