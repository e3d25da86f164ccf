"""Follow each container's stop signal from its main process, without sending it.

The signal is lost at a shell that has a child and no trap for it. Any other program is assumed to
handle it, because `/proc` does not show the signals that a process awaits with sigwait(3).
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from signal import SIGKILL

from msgspec import Struct

from evictd.core.workload_rules.programs import SHELLS
from evictd.core.workload_rules.restart_level import is_stop_forbidden
from evictd.core.workloads.kinds import is_build
from evictd.core.workloads.names import qualified_name
from evictd.interfaces.doctor.checks.stop_signals import SCRIPT_RUNNERS, LostSignal
from evictd.interfaces.doctor.probes.engine_api import Container
from evictd.interfaces.doctor.probes.processes import INIT_WRAPPERS, Process
from evictd.runtimes.cgroup.mounts import try_read_text
from evictd.runtimes.docker.direct_stop import parse_stop_signal
from evictd.runtimes.interface import Workload
from evictd.runtimes.processes import PROCESS_ERRORS, open_process

FORWARDERS = INIT_WRAPPERS | SCRIPT_RUNNERS | {"dumb-init"}
"""These pass the signal on to their child, and exit when that child does.

Signalling the child's whole group, as `tini -g` does, is thus no remedy: the shell still exits at
once, and the container with it.
"""
DEPTH_MAX = 8


class _Node(Struct, frozen=True, kw_only=True):
    """A process in the tree. `caught` is the bit mask of the signals that it has handlers for."""

    process: Process
    parent: int
    caught: int
    start_ticks: int


def find_lost_signals(
    workloads: Sequence[Workload],
    containers: Sequence[Container],
    running: Sequence[Process],
    proc: Path,
) -> Iterator[LostSignal]:
    """Examine the containers that evictd could stop, as far as their processes are visible."""
    by_id = {container.id: container for container in containers}
    nodes = {node.process.pid: node for node in _read_nodes(running, proc)}
    # An init also adopts orphans, but signals only the child that it started.
    by_age = sorted(nodes.values(), key=lambda node: (node.start_ticks, node.process.pid))
    first_children = {node.parent: node for node in reversed(by_age)}
    for workload in workloads:
        pod, main = workload.pod, nodes.get(workload.paths.main_process_id or 0)
        container = by_id.get(pod.runtime_id or "")
        if main is None or container is None or is_stop_forbidden(pod) or is_build(pod):
            continue
        if container.id not in (try_read_text(proc / f"{main.process.pid}/cgroup") or ""):
            continue  # the engine has another PID namespace, or runs on another host
        signal = parse_stop_signal(container.config.stop_signal)
        is_catchable = signal > 0 and signal != SIGKILL
        if is_catchable and (programs := _follow(signal, main, first_children)):
            yield LostSignal(workload=qualified_name(pod), signal=signal, programs=programs)


def _read_nodes(running: Sequence[Process], proc: Path) -> Iterator[_Node]:
    for process in running:
        with suppress(*PROCESS_ERRORS), open_process(proc, process.pid) as handle:
            status = handle.read_status()
            parent, caught = status.get_number("PPid"), status.get_mask("SigCgt")
            if parent is not None and caught is not None:
                ticks = handle.read_start_ticks()
                yield _Node(process=process, parent=parent, caught=caught, start_ticks=ticks)


def _follow(signal: int, node: _Node, first_children: Mapping[int, _Node]) -> tuple[str, ...]:
    """Return the programs up to the shell that loses the signal; empty if none does."""
    programs: tuple[str, ...] = ()
    while len(programs) < DEPTH_MAX and (child := first_children.get(node.process.pid)):
        program = _name_program(node.process)
        programs += (program,)
        has_handler = node.caught >> (signal - 1) & 1
        if program in SHELLS and not has_handler:
            return programs
        if program not in FORWARDERS:
            break
        node = child
    return ()


def _name_program(process: Process) -> str:
    """Use the command line, because a script's process is named after the script."""
    if process.arguments[0].startswith("npm "):  # npm replaces its arguments with a title
        return "npm"
    first, *rest = process.basenames
    return rest[0].removesuffix(".js") if first in ("node", "busybox") and rest else first
