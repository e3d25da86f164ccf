"""`evictd init`: list the running workloads in a new or existing configuration file.

The command either writes a starter file, or *continues* an existing file: it keeps that file's
text, with its comments, and adds entries. The continued file is usually the target itself. A new
`evictd.local.yaml` continues the `evictd.yaml` that it replaces. The *shipped* file is the
`evictd.yaml` that comes with the checkout, and has only settings for the demo nodes.
"""

import asyncio
import os
import shlex
import stat
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory, mkstemp

import click
from click.core import ParameterSource

from evictd.app.config_files import is_default, list_alternatives, select_file
from evictd.app.host_discovery import node_name_for_checks
from evictd.app.host_sample import sample_host
from evictd.app.unread_file import INIT_FILE, is_read_in_place_of
from evictd.config import load, rules_of
from evictd.config.credential_redaction import redact_for_display
from evictd.config.demo_settings import has_only_demo_settings, list_redundant_keys
from evictd.config.file_editing import remove_settings
from evictd.config.loader import Loaded, load_text
from evictd.config.parser import read_file
from evictd.config.validation.patterns import coverage_warnings
from evictd.core import structs
from evictd.core.errors import HostError
from evictd.core.text.formatting import sanitize_text
from evictd.core.text.log_advice import ROTATION_ADVICE
from evictd.interfaces.cli.config_loading import load_config_quietly
from evictd.interfaces.cli.options import config_option
from evictd.interfaces.cli.output import print_notice
from evictd.interfaces.cli.ranking_input import apply_workload_settings
from evictd.interfaces.cli.service_notices import (
    describe_missed_containers,
    explain_process_eviction,
    find_service_file,
    find_writable_path,
    format_command,
    suggest_for_host,
)
from evictd.interfaces.doctor.checks.logs import describe_unrotated
from evictd.interfaces.doctor.probes.logs import probe_logs
from evictd.interfaces.views.configuration.process_settings import list_covered
from evictd.interfaces.views.configuration.starter_config import (
    add_new_workloads,
    format_starter_config,
    with_auto_candidates,
    with_new_file_defaults,
)
from evictd.interfaces.views.configuration.suggested_entries import (
    SuggestedEntry,
    describe_effect,
    list_partly_protected,
)
from evictd.interfaces.views.configuration.ties import tie_warnings
from evictd_schemas import Observation
from evictd_schemas.configuration import Configuration
from evictd_schemas.values.decision import Mode

STDOUT = Path("-")
LOCAL_SUFFIX = ".local.yaml"
LIST_SECONDS = 35.0
"""Time allowed for a slow engine's information (30 s), and then for one listing."""


@click.command("init")
@click.argument(
    "target",
    metavar="[FILE]",
    default=str(INIT_FILE),
    type=click.Path(dir_okay=False, allow_dash=True, path_type=Path),
)
@config_option
@click.option("--update", "--force", "force", is_flag=True, help="Change FILE if it exists.")
def init_command(target: Path, file: Path | None, *, force: bool) -> None:
    """List the running workloads in the configuration file FILE. evictd need not be running.

    FILE defaults to evictd.yaml; `-` means stdout. A new file sets `mode: observe` and
    `evictProcesses: true`, and keeps the other settings of --config. With --update, an existing
    file gains entries for new workloads and keeps its mode, comments and everything else. A new
    evictd.local.yaml continues the evictd.yaml that it replaces in the same way. The shipped file
    counts as new until you add a setting to it. A new file drops the shipped settings for demo
    nodes, since they are the defaults. Only a file that did not exist gets `candidates: auto`.
    """
    exists = target != STDOUT and os.path.lexists(target)
    if exists and not force:
        problem = f"{target} already exists; use --update to add new workloads to it"
        advice = _advise_service_file(target, load_config_quietly(None))
        raise HostError(f"{problem}\n{advice}".rstrip())

    # 1. Load the settings to start from. `base` has only those of the file, and `configuration`
    # also those of the environment.
    if file is not None and not exists and file.absolute() == target.absolute():
        file = None  # EVICTD_CONFIG may already name the file that is about to be created.
    continued = _find_continued_file(target, file)
    file = continued or file
    configuration = load_config_quietly(file)
    node = node_name_for_checks(configuration)
    base = load(file)
    observation = _observe_workloads(configuration, node)

    # 2. A new file drops the shipped demo settings. So does the shipped file while it is unedited.
    is_updated_in_place = continued == target
    redundant = []
    if not is_updated_in_place or has_only_demo_settings(base.configuration):
        redundant = list_redundant_keys(base.configuration, configuration, os.environ)
    is_shipped = is_updated_in_place and "nodes" in redundant
    counts_as_new = is_shipped or not exists

    # 3. A new file gets further defaults, unless it continues one that already configures the host.
    if counts_as_new and (continued is None or _is_unconfigured(configuration, node)):
        base = with_new_file_defaults(base)
        if not exists:
            base = with_auto_candidates(base)

    # 4. Compose the text, and warn about its effects.
    suggested = suggest_for_host(base.configuration, observation)
    if continued is None:
        text = format_starter_config(base, suggested, redundant)
        summary = f"wrote {target}"
    else:
        added = [entry for entry in suggested if entry.keys]
        text = add_new_workloads(read_file(continued), base, added)
        if added or counts_as_new:
            text = remove_settings(text, redundant)
        summary = _summarize_additions(target, added)
    is_acting = _print_warnings(text, target, node, observation)
    _warn_of_unrotated_logs(configuration)

    # 5. Print or write it.
    if target == STDOUT:
        _print_redacted(base, observation, redundant)
    elif is_updated_in_place and text == read_file(target):
        _print_unchanged(target, configuration)
    else:
        _write(target, text, file, is_replaced=exists and continued is None)
        click.echo(summary)
        _print_next_steps(target, configuration, is_acting=is_acting)


def _warn_of_unrotated_logs(configuration: Configuration) -> None:
    logs = asyncio.run(probe_logs(configuration))
    if logs is not None and logs.unrotated:
        print_notice(f"warning: {describe_unrotated(logs.unrotated)}; {ROTATION_ADVICE}")


def _print_redacted(base: Loaded, observation: Observation, redundant: Sequence[str]) -> None:
    """Print a starter file without credentials, since stdout often ends up in logs."""
    redacted = replace(base, configuration=redact_for_display(base.configuration))
    if redacted != base:
        print_notice("warning: credentials are hidden on stdout; name a FILE to keep them")

    suggested = suggest_for_host(redacted.configuration, observation)
    click.echo(format_starter_config(redacted, suggested, redundant), nl=False)


def _print_unchanged(target: Path, configuration: Configuration) -> None:
    click.echo(f"{target} is unchanged, because there are no new workloads")
    if advice := _advise_service_file(target, configuration):
        print_notice(f"warning: {advice}")


def _summarize_additions(target: Path, added: Sequence[SuggestedEntry]) -> str:
    lines = (sanitize_text(f"  {item.name}: {describe_effect(item.keys or {})}") for item in added)
    noun = "entry" if len(added) == 1 else "entries"
    return "\n".join((f"wrote {target}, with {len(added)} new {noun}", *lines))


def _print_next_steps(target: Path, configuration: Configuration, *, is_acting: bool) -> None:
    if advice := _advise_service_file(target, configuration):
        print_notice(f"warning: {advice}")
        return

    is_in_use = is_default(target) or find_service_file(configuration) is not None
    start = "" if is_in_use else f", or start `evictd up --config {shlex.quote(str(target))}`"
    print_notice(f"Review it, then run `{format_command('reload')}`{start}.")
    if not is_acting:
        print_notice(
            "After a few days, `evictd report` shows what would have been evicted. Then set "
            "`mode: act` and reload again."
        )


def _advise_service_file(target: Path, configuration: Configuration) -> str:
    """Give the command for the file that evictd reads on this host; empty if that is `target`."""
    service = find_service_file(configuration)
    if service is None or is_read_in_place_of(target, service):
        return ""

    editable = find_writable_path(list_alternatives(service)[0])
    command = format_command("init", "--update", editable, writes=editable)
    return (
        f"evictd on this host reads {select_file(service)}, so {target} has no effect on it. "
        f"To list the workloads for it, run:\n  {command}"
    )


def _find_continued_file(target: Path, file: Path | None) -> Path | None:
    """Return the file whose text is extended, or None to write a starter file."""
    if target == STDOUT:
        return None

    # An existing target is continued, unless --config names another file to start from.
    if target.is_file():
        source = click.get_current_context().get_parameter_source("file")
        if file is not None and source is ParameterSource.COMMANDLINE:
            return target if file.exists() and file.samefile(target) else None
        return target

    # A new local file takes the place of the shipped one, so it must keep those settings.
    if not target.name.endswith(LOCAL_SUFFIX):
        return None
    shipped = target.with_name(target.name.removesuffix(LOCAL_SUFFIX) + ".yaml")
    return file or (shipped if shipped.is_file() else None)


def _is_unconfigured(configuration: Configuration, node: str) -> bool:
    """Whether the settings only observe and list no workload, as the shipped ones do."""
    return not configuration.workloads and rules_of(configuration, node).mode is Mode.OBSERVE


def _print_warnings(text: str, target: Path, node: str, observation: Observation) -> bool:
    """Warn about the effects of the new text. Return whether it puts the node in act mode."""
    result = load_text(text, str(target), variables=os.environ).configuration
    rules = rules_of(result, node)
    configured = apply_workload_settings(result, observation).pods or ()

    for _, warning in tie_warnings(result, rules, configured):
        print_notice(f"warning: {warning}")
    for path, warning in coverage_warnings(result, configured):
        print_notice(f"warning: the entry {path[-1]!r} {warning}")
    for service in list_partly_protected(result, configured):
        print_notice(
            f"warning: the replicas of {service} are protected one by one, so a further replica "
            f"would not be; the entry {service!r} covers them all"
        )

    covered = list_covered(rules, structs.replace(observation, pods=configured))
    if (covered or rules.evict_processes) and (obstacle := explain_process_eviction(result)):
        print_notice(f"warning: {obstacle}")

    if rules.mode is Mode.ACT:
        print_notice(
            "warning: this host is in act mode, so the listed workloads can be evicted as soon as "
            "evictd uses this file"
        )
    return rules.mode is Mode.ACT


def _write(target: Path, text: str, source: Path | None, *, is_replaced: bool) -> None:
    """Write settings that came from `source`. If the target's own are replaced, keep a copy."""
    try:
        # Copied credentials must not become readable by more users.
        allowed = 0o666 if source is None else source.stat().st_mode | 0o600

        if is_replaced:
            _keep_copy(target)
        if os.path.lexists(target):
            _replace_file(Path(os.path.realpath(target)), text, allowed)
        else:
            _create_file(target, text, 0o644 & allowed)
    except OSError as error:
        raise HostError(
            f"cannot write {target}: {error.strerror}; choose another FILE, or `-` for stdout"
        ) from error


def _observe_workloads(configuration: Configuration, node: str) -> Observation:
    """List the workloads, refusing a partial list that would look complete in the file."""
    sample = sample_host(configuration, node, with_workloads=True, seconds=LIST_SECONDS)
    if not sample.observation.pods_complete:
        causes = "; ".join(f"{source}: {cause}" for source, cause in sample.failures.items())
        raise HostError(f"cannot list all workloads ({causes or 'timed out'}); run `evictd doctor`")

    if missed := describe_missed_containers(configuration):
        print_notice(f"warning: {missed}")
    elif not sample.observation.pods:
        print_notice("warning: no workloads found; start them first, or run `evictd doctor`")
    return sample.observation


def _create_file(path: Path, text: str, mode: int) -> None:
    with os.fdopen(os.open(path, os.O_CREAT | os.O_EXCL | os.O_WRONLY, mode), "wb") as file:
        file.write(text.encode())
        if os.geteuid() == 0:  # as with `docker exec`; the directory's owner will edit the file
            directory = path.parent.stat()
            with suppress(OSError):
                os.fchown(file.fileno(), directory.st_uid, directory.st_gid)


def _keep_copy(path: Path) -> None:
    """Copy a file whose settings, such as its protected workloads, are about to be replaced."""
    if not path.is_file():
        return

    descriptor, copy = mkstemp(prefix=f"{path.name}.", suffix=".old", dir=path.parent)
    with os.fdopen(descriptor, "wb") as file:
        file.write(path.read_bytes())
    print_notice(
        f"warning: the new file has none of the settings of {path}, which is saved as {copy}; "
        f"to keep them, add --config {shlex.quote(copy)}"
    )


def _replace_file(path: Path, text: str, allowed_mode: int) -> None:
    """Replace a file, keeping its owner and mode. A full disk leaves the old content intact."""
    old = path.stat()
    if not stat.S_ISREG(old.st_mode):
        raise HostError(f"{path} is not a regular file; choose another FILE, or `-` for stdout")

    with TemporaryDirectory(dir=path.parent) as directory:
        new = Path(directory, path.name)
        new.write_text(text, encoding="utf-8")
        new.chmod(stat.S_IMODE(old.st_mode) & allowed_mode)
        with suppress(PermissionError):
            os.chown(new, old.st_uid, old.st_gid)
        new.replace(path)
