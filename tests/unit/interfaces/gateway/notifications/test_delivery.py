"""Refused messages, failing services and changed URLs."""

import asyncio
from contextlib import asynccontextmanager

import pytest
from tests.unit.interfaces.problems.examples import REFUSAL, node

from evictd.interfaces.gateway.notifications import apprise_process, delivery, saved_notices
from evictd.interfaces.gateway.notifications.alarms import NodeAlarms
from evictd.interfaces.gateway.notifications.attempts import BODY_BYTES_MAX
from evictd.interfaces.gateway.notifications.delivery import Deliveries
from evictd.interfaces.gateway.notifications.notices import Notice, Wording
from evictd.interfaces.problems import find_problems
from evictd.system.concurrency import cancel_and_wait, inline
from evictd_schemas.integrations import Notifications
from lab.incidents.notifications import FixedSituation

pytestmark = pytest.mark.looptime
REVOKED, VALID, OTHER = "json://revoked", "json://valid", "ntfy://other"


class Service:
    """Refuses the revoked URL, and each text for which `refuses` is true."""

    def __init__(self, directory):
        self.directory, self.situation = directory, FixedSituation()
        self.received, self.refuses = [], lambda _text: False

    async def deliver(self, url, title, body, _severity, **_options):
        await asyncio.sleep(0.5)
        if url == REVOKED or self.refuses(f"{title}\n{body}"):
            return "error=401"
        return self.received.append((url, title, body))

    def notice(self, name, cause="", *, is_urgent=True):
        wording = Wording(title=name, cause=f"<{name}>{cause}", is_urgent=is_urgent)
        return Notice(id=name, node="vps", kind="oomKill", time=self.situation.now, wording=wording)

    def count(self, name):
        return sum(f"<{name}>" in body for _, _, body in self.received)

    @asynccontextmanager
    async def run(self, *urls):
        deliveries = Deliveries(self.directory, self.situation)
        deliveries.configure(urls)
        task = asyncio.create_task(deliveries.run())
        await asyncio.sleep(0.1)
        yield deliveries
        assert not task.done()
        await cancel_and_wait(task)
        await deliveries.saved.close()


@pytest.fixture(autouse=True)
def forbid_blocking_calls():
    """Allow them: on virtual time, the state file is accessed without a thread."""


@pytest.fixture
async def service(tmp_path, monkeypatch):
    service = Service(tmp_path)
    monkeypatch.setattr(apprise_process, "deliver", service.deliver)
    monkeypatch.setattr(saved_notices, "in_thread", inline)
    monkeypatch.setattr(delivery, "in_thread", inline)
    return service


@pytest.mark.parametrize("is_urgent", [True, False])
@pytest.mark.parametrize("limit", [400, 1024, 2000, 10**6])
async def test_each_incident_arrives_once_whatever_the_size_limit(service, limit, is_urgent):
    service.refuses = lambda text: len(text) > limit
    async with service.run(VALID) as deliveries:
        for index in range(20):
            deliveries.add(service.notice(f"w{index}", "é" * 200, is_urgent=is_urgent))
        await asyncio.sleep(1_300)
        assert deliveries.list_failures() == ()
    assert [service.count(f"w{index}") for index in range(20)] == [1] * 20
    assert max(len(body.encode()) for _, _, body in service.received) <= BODY_BYTES_MAX


@pytest.mark.parametrize("position", [0, 1, 2])
@pytest.mark.parametrize(
    ("word", "title"), [("<bad>", "bad (vps)"), ("bad", "A notification was refused (vps)")]
)
async def test_refused_message_blocks_no_other_and_gets_a_substitute(
    service, position, word, title
):
    service.refuses, names = lambda text: word in text, ["a", "b"]
    names.insert(position, "bad")
    async with service.run(VALID) as deliveries:
        for name in names:
            deliveries.add(service.notice(name))
        await asyncio.sleep(90)
        assert (service.count("a"), service.count("b")) == (1, 1)
        await asyncio.sleep(900)
        assert deliveries.list_failures() == ()
    assert [item[1] for item in service.received if "was refused" in item[2]] == [title]


@pytest.mark.parametrize("failures", range(1, 14))
async def test_outage_loses_nothing_wherever_it_ends(service, failures):
    remaining = iter([True] * failures)
    service.refuses = lambda _text: next(remaining, False)
    async with service.run(VALID) as deliveries:
        for name in "ab":
            deliveries.add(service.notice(name))
        await asyncio.sleep(4_000)
    assert (service.count("a"), service.count("b")) == (1, 1)


async def test_failure_keeps_its_start_until_the_url_is_corrected(service):
    async with service.run(OTHER, REVOKED) as deliveries:
        deliveries.add(service.notice("a"))
        await asyncio.sleep(5)
        (failure,) = deliveries.list_failures()
        assert (failure.target, failure.error) == ("notifications.urls[1] (json)", "error=401")
    async with service.run(OTHER, REVOKED) as deliveries:
        await asyncio.sleep(600)
        assert deliveries.list_failures() == (failure,)
        remarks = deliveries.configure([VALID, OTHER])
        assert remarks == ["moved 1 waiting message to the new notifications.urls[0] (json)"]
        await asyncio.sleep(5)
        assert deliveries.list_failures() == ()
    assert [url for url, _, _ in service.received] == [OTHER, VALID]


@pytest.mark.parametrize(
    ("urls", "remark"),
    [
        ([], "dropped 2 waiting messages for the removed"),
        ([OTHER], "dropped 2 waiting messages for the removed"),
        ([REVOKED, VALID], "retrying 2 waiting messages for"),
    ],
)
async def test_reload_accounts_for_messages_that_it_cannot_move(service, urls, remark):
    async with service.run(REVOKED, OTHER) as deliveries:
        for name in "ab":
            deliveries.add(service.notice(name))
        await asyncio.sleep(60)
        assert deliveries.configure(urls) == [f"{remark} notifications.urls[0] (json)"]
    async with service.run(*urls or [VALID]):
        await asyncio.sleep(60)
    assert [url for url, _, _ in service.received] == [OTHER]


async def test_url_that_works_again_gets_no_alarm_about_itself(service):
    alarms = NodeAlarms("vps", service.situation)
    async with service.run(VALID, OTHER) as deliveries:
        for notice in alarms.review(
            find_problems(node(delivery_failures=(REFUSAL,))), Notifications()
        ):
            deliveries.add(notice)
        await asyncio.sleep(60)
    assert REFUSAL.target == apprise_process.describe_target(1, OTHER)
    assert [url for url, _, _ in service.received] == [VALID]
