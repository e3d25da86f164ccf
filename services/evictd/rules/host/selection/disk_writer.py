"""Select the victims of disk pressure: the *writers*, whose growth will fill the disk.

Stopping a workload deletes none of its files, so stopping any other workload would not help,
however low it ranks. `select` picks the writers among the *candidates*, the workloads that may be
evicted. If there is none, `explain` decides whether to wait or to alert the operator.

A `Subject` is the threshold that needs a victim, with the pass's inputs and the evictor's state.
"""

from evictd.core import structs
from evictd.core.protocol.annotations import RequestAnnotations
from evictd.core.signals.filesystems import signals_on_same_disk
from evictd.core.text.formatting import format_period
from evictd.core.workloads.names import qualified_name
from evictd.rules.eviction_manager.candidates import mark_victim
from evictd.rules.eviction_manager.eligibility import eligible_uids
from evictd.rules.eviction_manager.selection import NoVictim, VictimChoice
from evictd.rules.eviction_manager.selection import explain as explain_as_kubelet
from evictd.rules.host.attribution.disk.cycles import find_remaining, list_cycles
from evictd.rules.host.attribution.disk.forecast import DiskForecast
from evictd.rules.host.disk import descriptions
from evictd.rules.host.disk import selection as writers
from evictd.rules.host.selection.inferred_dependencies import detach_inferred
from evictd.rules.host.selection.policy_helpers import Subject, build_ranking, wait_for_list
from evictd_schemas.events.cause_growth import CauseGrowth


def select(subject: Subject) -> VictimChoice:
    """Select the candidates that are filling the disk, with their dependents and groups."""
    # A workload is normally skipped for a while if its stop failed, or if something else restarted
    # it (`all_instances`). No other workload can be stopped in a writer's place, so forget the
    # restarts here, and retry the failed stops.
    failures = subject.state.evictions.failures
    failed_stops = {
        name: item for name, item in failures.items() if not item.published.all_instances
    }
    state = subject.state.with_evictions(failures=failed_stops)
    subject = structs.replace(subject, state=state)

    # Compose's `depends_on` must not keep a writer running, so inferred dependencies are detached.
    context = subject.context
    signal = subject.threshold.rank_by or subject.threshold.signal
    ranking = build_ranking(subject, context.active_pods, detach=detach_inferred, retry_failed=True)
    loss = writers.find_loss(context.layout, state, signal)
    rows = descriptions.annotate_write_rates(loss, signal, ranking.rows)

    candidates = eligible_uids(rows)
    victims = writers.select_disk_victims(
        context, state, signal, candidates, ranking.relations.unit
    )
    if not victims:
        return VictimChoice(ranking=rows)

    choice = VictimChoice(ranking=mark_victim(rows, victims[0].uid), unit=victims, is_writer=True)
    return _describe_writes(subject, choice)


def _describe_writes(subject: Subject, choice: VictimChoice) -> VictimChoice:
    """Add the first victim's disk writes to its request, if it has written anything itself."""
    context = subject.context
    signal = subject.threshold.signal
    victim = choice.unit[0]
    growth = writers.victim_growth(context.rules, context.layout, subject.state, signal, victim)
    if growth is None:
        return choice

    name = qualified_name(victim)
    amount = max(0, int(growth.grown))
    annotations = RequestAnnotations(
        growth_text=f"{name} {descriptions.format_writes(signal, growth)}",
        growth=CauseGrowth(workload=name, amount=amount, seconds=round(growth.seconds)),
    )
    message = f"{descriptions.describe_disk_victim(signal, victim, growth)} "
    return structs.replace(choice, message=message, annotations=annotations)


def explain(subject: Subject, selection: VictimChoice) -> NoVictim:
    """Explain why no workload is stopped, and whether that needs an operator."""
    context = subject.context
    state = subject.state
    threshold = subject.threshold

    # 1. Wait for the information that a selection needs.
    if eligible_uids(selection.ranking) and writers.is_scan_pending(context, state, threshold):
        return NoVictim(why="waiting for a disk usage scan", is_waiting=True)
    if (waiting := wait_for_list(subject)) is not None:
        return waiting

    # 2. Wait while the pressure may end by itself, or has been dealt with.
    diagnosis = descriptions.diagnose(context, state, threshold, selection.ranking)
    is_filling = writers.is_disk_filling(context, state, threshold.signal)
    if _is_temporary_usage(subject):
        if diagnosis.writer and not is_filling:
            return NoVictim(why=diagnosis.text, is_waiting=True)
        why = "this much was written and deleted again before, and its peak fits"
        return NoVictim(why=why, is_waiting=True)
    if not is_filling and (reason := _explain_wait(subject, diagnosis)):
        return NoVictim(why=reason, is_waiting=True)

    # 3. Report that nothing can be stopped.
    result = explain_as_kubelet(subject, selection, diagnosis.text)
    details = descriptions.add_disk_usage(result.details, context, state, threshold.signal)
    if not is_filling:
        return NoVictim(why=result.why + _describe_outlook(subject), details=details)
    if diagnosis.writer:
        details = structs.replace(details, writer=qualified_name(diagnosis.writer.pod))
    return NoVictim(why=result.why, details=details, is_cause_known=True)


def _is_temporary_usage(subject: Subject) -> bool:
    """Return whether the disk is low only for data that is regularly written and deleted again.

    An example is a nightly archive. Its peak must also fit on the disk.
    """
    threshold = subject.threshold
    available = threshold.available or 0
    key = signals_on_same_disk(subject.context.layout, threshold.signal)[0]
    if (history := subject.state.usage.histories.get(key)) is None or not history.series:
        return False
    deficit = max(1, (threshold.quantity or 0) - available)
    return find_remaining(list_cycles(history, available), amount=deficit) is not None


def _explain_wait(subject: Subject, diagnosis: descriptions.Diagnosis) -> str | None:
    """Return why the lack of a victim needs no alert yet, or None if it needs one."""
    # The writer's log will be truncated, or its growth may be only a burst.
    is_truncated = diagnosis.writer is not None and diagnosis.writer.truncated
    if is_truncated or diagnosis.outlook is DiskForecast.UNCONFIRMED:
        return diagnosis.text

    # In any other case, wait only if a stop or a reclaim has already acted on this pressure.
    signal = subject.threshold.signal
    stopped = subject.state.disk.stopped_writers.get(signal)
    if stopped is None and signal not in subject.state.reclaims.removal_boot_seconds:
        return None

    if diagnosis.writer:
        return diagnosis.text
    if stopped is None:
        return "reclaim has freed what it can so far"
    if qualified_name(stopped) in map(qualified_name, subject.context.active_pods):
        return f"{qualified_name(stopped)} is running again, and is stopped if it fills the disk"
    return f"{qualified_name(stopped)} was stopped, but its files remain"


def _describe_outlook(subject: Subject) -> str:
    """Return a clause with the time until the disk is full, if that has been forecast."""
    for item in subject.state.forecasts.published:
        if item.signal == subject.threshold.signal and item.full_time is not None:
            seconds = (item.full_time - subject.context.now.utc).total_seconds()
            return f"; at the present rate, nothing will be left in about {format_period(seconds)}"
    return ""
