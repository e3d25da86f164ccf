"""A drain sends one notice, however long it takes."""

from datetime import UTC, datetime

from evictd.gateway.notifications.drains import DrainSummaries
from evictd_schemas import Event


def event(subject, reason="Evicted", **data):
    data = {"reason": reason, "drain": "new kernel", "restore": "manual", **data}
    return Event(id=subject, source="", type="", time=datetime.now(UTC), subject=subject, data=data)


def test_summary_waits_for_the_last_eviction_and_names_every_result():
    drains = DrainSummaries()
    assert not drains.collect("vps", event("shop/leak", drain=None), 0)
    assert drains.collect("vps", event("shop/web"), 0)
    assert not list(drains.pop_ended(lambda _: True, 600))
    drains.collect("vps", event("shop/job", warnings=["it had to be killed"]), 600)
    drains.collect("vps", event("shop/db", "EvictionCanceled"), 601)
    assert not list(drains.pop_ended(lambda _: False, 602))
    (notice,) = drains.pop_ended(lambda _: False, 610)
    assert notice.title == "the host was partly drained, and work may have been lost"
    assert notice.text == (
        'A drain stopped shop/job, shop/web for "new kernel". '
        "Check shop/job (it had to be killed). It could not stop shop/db. "
        "To end the drain, run `evictd restore --all --node vps`."
    )
    assert not drains
