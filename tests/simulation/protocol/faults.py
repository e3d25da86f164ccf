"""Faults that the simulation must find. Each function takes a `monkeypatch`."""

from evictd.framework.inbox import Inbox
from evictd.framework.journal.completeness import CompletenessFile
from evictd.workers.controller import recovery, service
from evictd.workers.controller.previous_run import PreviousRun
from evictd.workers.controller.target_queue import QueuedInput
from evictd.workers.responder.bus_holds import BusHolds
from evictd.workers.responder.policy import commitment


def let_responder_trust_its_copy_of_an_eviction(patch):
    patch.setattr(commitment, "needs_agreement", lambda _state: False)


def let_controller_act_before_the_snapshot(patch):
    for module in (recovery, service):
        patch.setattr(module, "is_independent_of_broker", lambda _state: True)


def let_responder_obey_only_the_hold_file(patch):
    patch.setattr(BusHolds, "__iter__", lambda _self: iter(()))


def let_controller_trust_an_outdated_journal(patch):
    patch.setattr(PreviousRun, "is_outdated", lambda _self, _key: False)
    patch.setattr(CompletenessFile, "mark_incomplete", lambda _self, _connection: None)


def let_message_replace_a_queued_one_on_its_topic(patch):
    def replace(inbox, key, item):
        is_message = isinstance(item, QueuedInput)
        slot = (type(item.update), item.message.delivery.topic) if is_message else object()
        inbox.feed(key, item, slot)

    patch.setattr(Inbox, "append", replace)


def let_any_target_publish_a_status(patch):
    patch.setattr(service.Controller, "_owns_status", lambda _self, _key, _topic: True)


FAULTS = (
    let_responder_trust_its_copy_of_an_eviction,
    let_controller_act_before_the_snapshot,
    let_responder_obey_only_the_hold_file,
    let_controller_trust_an_outdated_journal,
    let_message_replace_a_queued_one_on_its_topic,
    let_any_target_publish_a_status,
)
