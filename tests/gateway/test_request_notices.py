"""The notices for drains, and for requests that may have lost work."""

from datetime import UTC, datetime

from evictd.gateway.notifications.drains import DrainSummaries
from evictd.gateway.notifications.selection import NoticeSelector
from evictd_schemas import Event
from evictd_schemas.integrations import Notifications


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


def test_eviction_loop_does_not_hide_the_warnings_of_a_request():
    selector = NoticeSelector(Notifications())
    selector.build("vps", event("shop/job", "EvictionLoop"), 0)
    restart = event("shop/job", restore="auto", restarting=True, warnings=["it had to be killed"])
    notice = selector.build("vps", restart, 1)
    assert notice.title == "shop/job was restarted, and work may have been lost"
