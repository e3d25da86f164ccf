"""The keys and values of a request's annotations, which other releases read too."""

import pytest

from evictd.core import structs
from evictd.core.protocol.annotations import RequestAnnotations, add_annotations, read_annotations
from evictd_schemas import PodReference, Reason

RELEASED = {
    "offending_containers": "",
    "offending_containers_usage": "",
    "starved_resource": "memory",
    "offending_pod": "web",
    "offending_pod_usage": "790Mi",
    "cause": "shop/web",
    "cause_growth": "shop/web grew",
    "cause_growth_data": '{"workload":"shop/web","amount":790,"seconds":40}',
    "cause_seconds": "0",
    "offender": '{"workload":"shop/web","excess":"memory"}',
    "note": "a note",
    "available": "54.9",
    "threshold": "60.5",
    "threshold_kind": "hard",
    "threshold_condition": "swap was full",
    "process_workload": "shop/web-1",
    "process_service": "shop/web",
    "process_program": "gunicorn",
    "process_failure": "it was not replaced",
    "action": "stop",
    "restore": "in 1 min",
    "returns_soon": "true",
    "back_off": "it grew again",
    "frees_space": "true",
    "following": "shop/a/1,shop/b/2",
    "owner": "ReplicaSet/web",
    "drain_boot_id": "",
}


def test_every_released_annotation_is_written_as_it_was_read():
    assert {item.encode_name for item in structs.fields(RequestAnnotations)} == set(RELEASED)
    assert read_annotations(Reason(annotations=RELEASED)).encode() == RELEASED


def test_integers_are_written_exactly():
    annotations = RequestAnnotations(available=0, threshold=2**60 + 1)
    assert annotations.encode() == {"available": "0", "threshold": "1152921504606846977"}


@pytest.mark.parametrize(
    "text", ["", "nan", "1e999", "{}", "null", "a/b", pytest.param("[" * 9999, id="deep")]
)
def test_unusable_values_are_absent_and_leave_the_others_readable(text):
    keys = ("cause_growth_data", "cause_seconds", "offender", "available", "following", "unknown")
    reason = Reason(annotations=dict.fromkeys(keys, text) | {"note": "kept"})
    assert read_annotations(reason) == RequestAnnotations(note="kept")


def test_merging_replaces_only_what_the_second_has_set():
    merged = RequestAnnotations(cause="a/b", note="old") | RequestAnnotations(note="new")
    assert merged == RequestAnnotations(cause="a/b", note="new")


def test_adding_keeps_unknown_annotations():
    more = RequestAnnotations(following=(PodReference(namespace="a", name="b", uid="1"),))
    reason = add_annotations(Reason(annotations={"ticket": "7"}), more)
    assert reason.annotations == {"ticket": "7", "following": "a/b/1"}
