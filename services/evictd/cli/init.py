"""`evictd init`: write a starter configuration from the running workloads."""

import os
import shlex
import stat
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory, mkstemp

import click

from evictd.app.host_discovery import node_name_for_checks
from evictd.app.runtimes import sample_host
from evictd.cli.options import config_option, load_config_quietly
from evictd.cli.output import print_notice
from evictd.cli.ranking_input import apply_workload_settings
from evictd.config import load, rules_of
from evictd.config.credential_redaction import redact_for_display
from evictd.config.loader import load_text
from evictd.core.compiled_config import Mode
from evictd.core.errors import HostError
from evictd.views.starter_config import format_starter_config
from evictd.views.ties import tie_warnings
from evictd_schemas import Observation
from evictd_schemas.configuration import Configuration

STDOUT = Path("-")
LIST_SECONDS = 15.0
"""Time allowed for a busy engine to inspect all of its containers."""


@click.command("init")
@click.argument(
    "target",
    metavar="[FILE]",
    default="evictd.yaml",
    type=click.Path(dir_okay=False, allow_dash=True, path_type=Path),
)
@config_option
@click.option("--force", is_flag=True, help="Replace FILE if it exists.")
def init_command(target: Path, file: Path | None, *, force: bool) -> None:
    """Write a commented starter configuration for the running workloads to FILE.

    FILE defaults to evictd.yaml; `-` means stdout. The new file sets `mode: observe` and keeps the
    other settings of --config. evictd does not have to be running.
    """
    exists = target != STDOUT and os.path.lexists(target)
    if exists and not force:
        raise HostError(f"{target} already exists; use --force to replace it, or `-` for stdout")
    if file is not None and not exists and file.absolute() == target.absolute():
        file = None  # EVICTD_CONFIG may already name the file that is about to be created.
    configuration = load_config_quietly(file)
    node = node_name_for_checks(configuration)
    base, observation = load(file), _observe_workloads(configuration, node)
    pods = observation.pods or ()
    text = format_starter_config(base, pods)
    result = load_text(text, str(target), variables=os.environ).configuration
    rules = rules_of(result, node)
    configured = apply_workload_settings(result, observation).pods or ()
    for _, warning in tie_warnings(result, rules, configured):
        print_notice(f"warning: {warning}")
    if rules.mode is Mode.ACT:
        print_notice(
            "warning: EVICTD_MODE or an entry under `nodes:` keeps this host in act mode, so the "
            "listed workloads can be evicted as soon as evictd uses this file"
        )
    if target == STDOUT:
        redacted = replace(base, configuration=redact_for_display(base.configuration))
        if redacted != base:
            print_notice("warning: credentials are hidden on stdout; name a FILE to keep them")
        click.echo(format_starter_config(redacted, pods), nl=False)
        return
    try:
        # Copied credentials must not become readable by more users.
        allowed = 0o666 if file is None else file.stat().st_mode | 0o600
        if exists:
            if file is None or not target.exists() or not file.samefile(target):
                _keep_copy(target)
            _replace_file(Path(os.path.realpath(target)), text, allowed)
        else:
            _create_file(target, text, 0o644 & allowed)
    except OSError as error:
        raise HostError(
            f"cannot write {target}: {error.strerror}; choose another FILE, or `-` for stdout"
        ) from error
    click.echo(f"wrote {target}")
    print_notice(
        f"1. Review it, then run `evictd up --config {shlex.quote(str(target))}`.\n"
        "   With Compose, save it as deploy/evictd.yaml and run `docker compose restart`.\n"
        "2. After a few days, run `evictd report` to see what would have been evicted.\n"
        "3. Set `mode: act` and restart evictd."
    )


def _observe_workloads(configuration: Configuration, node: str) -> Observation:
    """List the workloads, refusing a partial list that would look complete in the file."""
    sample = sample_host(configuration, node, with_workloads=True, seconds=LIST_SECONDS)
    if not sample.observation.pods_complete:
        causes = "; ".join(f"{source}: {cause}" for source, cause in sample.failures.items())
        raise HostError(f"cannot list all workloads ({causes or 'timed out'}); run `evictd doctor`")
    if not sample.observation.pods:
        print_notice("warning: no workloads found; start them first, or run `evictd doctor`")
    return sample.observation


def _create_file(path: Path, text: str, mode: int) -> None:
    with os.fdopen(os.open(path, os.O_CREAT | os.O_EXCL | os.O_WRONLY, mode), "wb") as file:
        file.write(text.encode())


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
