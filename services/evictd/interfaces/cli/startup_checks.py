"""Warn at startup about settings that do not fit this host or its workloads."""

from evictd.app.host_sample import sample_host
from evictd.app.keep_checks import find_keep_warnings
from evictd.config import Loaded, rules_of
from evictd.interfaces.cli.config_loading import print_warnings
from evictd.interfaces.views.configuration.effective import host_warnings, requires_opt_in
from evictd.interfaces.views.reports.stopped_records import read_stopped_pods

# The ranking code stays out of memory unless it is needed.
lazy from evictd.interfaces.cli.rank import print_opt_in_block


def print_host_warnings(loaded: Loaded, node: str) -> None:
    """Sample the host once and print the warnings that `evictd config check` would print."""
    configuration = loaded.configuration
    if configuration.sources.runtimes.kubernetes.enabled:
        return  # a sample would list the pods twice, and an unreachable server would delay startup
    opt_in = requires_opt_in(rules_of(configuration, node))
    kept = configuration.reclaim.truncate_logs.keep
    # Listing the workloads is slow, so do it only for the warnings that concern them.
    names_workloads = bool(configuration.workloads or kept or configuration.last_resort_exclude)
    needs_workloads = names_workloads or opt_in
    observation = sample_host(configuration, node, with_workloads=needs_workloads).observation
    stopped = read_stopped_pods(configuration) if needs_workloads else []
    print_warnings(host_warnings(loaded, observation, stopped) + find_keep_warnings(loaded))
    if opt_in and not stopped:
        print_opt_in_block(configuration, observation)
