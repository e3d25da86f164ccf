"""Select the victim for a threshold with the policy that applies to its resource.

`disk_writer` stops the workloads that fill a disk, and `cause` those whose growth explains memory
or PID pressure. Otherwise the kubelet's ranking decides, and `covering` adds that an eviction must
be able to end the pressure. A `Subject` is the threshold that needs a victim, with the pass's
inputs and the evictor's state.
"""

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.signals.names import DISK_RESOURCES, resource_of
from evictd.rules.eviction_manager import selection as kubelet
from evictd.rules.eviction_manager.candidates import next_victim
from evictd.rules.eviction_manager.decision import ROWS_MAX
from evictd.rules.eviction_manager.inputs import PassContext
from evictd.rules.eviction_manager.selection import NoVictim, VictimChoice
from evictd.rules.host.selection import disk_writer
from evictd.rules.host.selection.cause import policy as cause
from evictd.rules.host.selection.cluster_limits import apply_cluster_limits
from evictd.rules.host.selection.covering import policy as covering
from evictd.rules.host.selection.policy_helpers import Selector, Subject
from evictd.rules.host.state import EvictorState
from evictd_schemas import ThresholdStatus


def selector_for(rules: Rules, threshold: ThresholdStatus) -> Selector:
    """Return the module that selects the victim of a threshold."""
    is_disk = resource_of(threshold.rank_by or threshold.signal) in DISK_RESOURCES
    if is_disk and rules.profile.stop_one_growing_writer:
        return disk_writer
    if not is_disk and rules.profile.attributes_growth:
        return cause
    return covering if rules.skips_unhelpful else kubelet


def select_victim(
    context: PassContext,
    state: EvictorState,
    threshold: ThresholdStatus,
    described_max: int | None = ROWS_MAX,
) -> VictimChoice:
    """Rank the active pods for a threshold and select the ones to evict.

    `described_max` limits the rows whose usage is put into words, by default to those that a
    Decision lists. The victim's row is always described.
    """
    selector = selector_for(context.rules, threshold)
    subject = Subject(
        context=context, state=state, threshold=threshold, described_max=described_max
    )
    selection = selector.select(subject)

    # If the victim lies beyond the described rows, describe all of them.
    has_row = selection.unit and not selection.process
    if has_row and described_max and next_victim(selection.ranking[:described_max]) is None:
        selection = selector.select(structs.replace(subject, described_max=None))
    return apply_cluster_limits(subject, selection)


def explain_no_victim(
    context: PassContext, state: EvictorState, threshold: ThresholdStatus, selection: VictimChoice
) -> NoVictim:
    """Explain why a selection has no victim."""
    subject = Subject(context=context, state=state, threshold=threshold)
    if selection.refusal:
        return kubelet.explain(subject, selection, selection.refusal)
    return selector_for(context.rules, threshold).explain(subject, selection)
