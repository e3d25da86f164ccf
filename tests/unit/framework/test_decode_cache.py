"""Reusing the pods of the last observation never changes the result of decoding."""

from datetime import UTC, datetime

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from evictd.framework.decode_cache import ObservationDecoder
from evictd.messages.validation.decoding import decode
from evictd_schemas import MemoryStatistics, Observation, Pod, PodStatistics

NODE = "node-1"
NOW = datetime(2026, 1, 1, tzinfo=UTC)


def pod(name, used=1):
    statistics = PodStatistics(memory=MemoryStatistics(working_set_bytes=used))
    return Pod(namespace="shop", name=name, uid=f"{name}-1", stats=statistics)


def encode(*pods):
    return msgspec.json.encode(Observation(node=NODE, time=NOW, sequence=1, signals={}, pods=pods))


PAYLOAD = encode(pod("web"), pod("db"))


@pytest.fixture
def decoder():
    """A decoder that knows the pods of `PAYLOAD`."""
    primed = ObservationDecoder()
    for _ in range(2):
        primed.decode(PAYLOAD, NODE, NOW)
    return primed


def test_only_changed_pods_are_decoded_again(decoder):
    web, db = decoder.decode(PAYLOAD, NODE, NOW).message.pods
    pods = decoder.decode(encode(pod("new"), pod("db"), pod("web", 2)), NODE, NOW).message.pods
    assert pods == (pod("new"), db, pod("web", 2))
    assert pods[1] is db
    assert web == pod("web")


def test_pod_that_is_no_longer_listed_is_forgotten(decoder):
    web, _ = decoder.decode(PAYLOAD, NODE, NOW).message.pods
    decoder.decode(encode(pod("db")), NODE, NOW)
    assert decoder.decode(PAYLOAD, NODE, NOW).message.pods[0] is not web


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (b'"uid":"db-1"', b'"uid":7'),
        (b'"uid":"db-1",', b""),
        (b'"uid":"db-1"', b'"uid":"db-1","protect":true'),
        (b'"name":"db"', b'"name":"\xff"'),
        (b'"workingSetBytes":1', b'"workingSetBytes":"1Gi"'),
        (b'"workingSetBytes":1', b'"workingSetBytes":99999999999999999999'),
        (b'"node":"node-1",', b""),
        (b'"sequence":1', b'"sequence":"first","sequence":1'),
        (b'"pods":[', b'"pods":null,"later":['),
        (b'"pods":[', b'"pods":[null,'),
        (b'"pods":[', b'"pods":[' + b"[" * 5000),
        (b",", b", "),
        (b"{", b"\xef\xbb\xbf{"),
    ],
    ids=lambda text: repr(text[:30]),
)
def test_unusual_payload_decodes_as_without_the_cache(decoder, old, new):
    payload = PAYLOAD.replace(old, new)
    assert payload != PAYLOAD
    assert decoder.decode(payload, NODE, NOW) == decode(Observation, payload, NODE, NOW)


PODS = st.lists(st.builds(pod, st.sampled_from(["web", "db", "job"]), st.integers(1, 2)))


@given(st.lists(st.tuples(PODS, st.sampled_from([NODE, NODE, "other"]), st.integers(0, 2000))))
def test_any_series_of_payloads_decodes_as_without_the_cache(series):
    decoder = ObservationDecoder()
    for pods, node, lost_byte in series:
        payload = encode(*pods)
        payload = payload[:lost_byte] + payload[lost_byte + 1 :]
        assert decoder.decode(payload, node, NOW) == decode(Observation, payload, node, NOW)
