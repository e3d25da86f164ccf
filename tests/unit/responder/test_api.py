"""Tests for the responder API against the real controller, on virtual time."""

from datetime import UTC, datetime, timedelta
from typing import Any
from unittest.mock import Mock

import anyio
import pytest
from structlog.testing import capture_logs

from evictd.core.errors import InputError
from evictd.responder import Responder, Work
from evictd.testing import responder_harness

pytestmark = pytest.mark.looptime
DRAIN = "acme.io/drain"


class Drain:
    """A handler that saves several parts and records its lifecycle events."""

    def __init__(self, *, seconds: float = 1.0, parts: int = 3) -> None:
        self.seconds = seconds
        self.parts = parts
        self.works: list[Work] = []
        self.events: list[str] = []
        self.running = 0

    async def respond(self, work: Work) -> str:
        self.works.append(work)
        self.events.append("again" if work.resumed else "begin")
        self.running += 1
        try:
            for part in range(1, self.parts + 1):
                await anyio.sleep(self.seconds)
                work.progress(f"saved {part} of {self.parts}")
        except anyio.get_cancelled_exc_class():
            self.events.append(str(work.cancel_reason))
            raise
        finally:
            assert self.running == 1
            self.running -= 1
        self.events.append("end")
        return "everything is saved"

    async def restore(self, work: Work) -> None:
        await anyio.sleep(1)
        self.events.append(f"restored {work.pod.name}")


def responder(drain: Drain, **settings: Any) -> Responder:
    return Responder(name=DRAIN, respond=drain.respond, restore=drain.restore, **settings)


async def test_handler_starts_on_activation_and_completes_on_return() -> None:
    drain = Drain()
    async with responder_harness(responder(drain)) as harness:
        await harness.evict("web")
        assert harness.state("web") == "Active"
        await harness.until(lambda: harness.state("web") == "Completed")
        assert drain.events == ["begin", "end"]
        first, *_, last = harness.reports("web")
        assert (first.message, first.completion_time) == ("started", None)
        assert last.message == "everything is saved"
        assert last.completion_time is not None


async def test_handler_start_and_result_are_logged() -> None:
    drain = Drain()
    with capture_logs() as logs:
        async with responder_harness(responder(drain)) as harness:
            await harness.evict("web")
            await harness.until(lambda: harness.state("web") == "Completed")
            await harness.evict("db")
            await harness.withdraw("db")
            await harness.until(lambda: len(drain.events) > 4)
    handler_logs = [line for line in logs if line["event"].startswith("responder handler")]
    assert [(line["event"], line["pod"]) for line in handler_logs] == [
        ("responder handler started", "shop/web"),
        ("responder handler finished", "shop/web"),
        ("responder handler started", "shop/db"),
        ("responder handler finished", "shop/db"),
    ]
    ends = [
        line["result"] for line in handler_logs if line["event"] == "responder handler finished"
    ]
    assert ends == ["everything is saved", "canceled"]


async def test_work_exposes_target_and_reason() -> None:
    drain = Drain()
    async with responder_harness(responder(drain)) as harness:
        pod = await harness.add("web")
        await harness.evict("web", deadline_seconds=3600, type="SoftWithDeadline")
        (work,) = drain.works
        assert (work.pod.namespace, work.pod.name, work.pod.uid) == ("shop", "web", pod.uid)
        assert work.reason.signal is None
        assert work.deadline is not None
        assert not work.dry_run


async def test_withdrawal_cancels_handler_then_restores() -> None:
    drain = Drain(seconds=100)
    async with responder_harness(responder(drain)) as harness:
        await harness.evict("web")
        await harness.after(5)
        await harness.withdraw("web")
        await harness.after(5)
        assert drain.events == ["begin", "canceled", "restored web"]
        assert harness.reports("web")[-1].completion_time is None


async def test_next_handler_waits_for_restore() -> None:
    drain = Drain(seconds=100)
    async with responder_harness(responder(drain)) as harness:
        await harness.evict("web")
        await harness.after(5)
        await harness.withdraw("web")
        await harness.evict("web")
        await harness.after(5)
        assert drain.events == ["begin", "canceled", "restored web", "begin"]


async def test_hard_eviction_interrupts_without_restoring() -> None:
    drain = Drain(seconds=100)
    async with responder_harness(responder(drain)) as harness:
        await harness.evict("web")
        await harness.force("web")
        await harness.after(5)
        assert harness.state("web") == "Interrupted"
        assert drain.events == ["begin", "interrupted"]


async def test_hung_handler_sends_no_heartbeats_and_is_interrupted() -> None:
    drain = Drain(seconds=5000)
    async with responder_harness(responder(drain)) as harness:
        await harness.evict("web")
        await harness.after(1190)
        assert harness.state("web") == "Active"
        await harness.after(20)
        assert drain.events == ["begin", "interrupted"]
        assert len(harness.reports("web")) == 1


async def test_handler_stays_active_while_reporting_progress() -> None:
    drain = Drain(seconds=600, parts=10)
    async with responder_harness(responder(drain)) as harness:
        await harness.evict("web")
        await harness.until(lambda: harness.state("web") == "Completed")
        assert drain.events == ["begin", "end"]


async def test_new_message_is_reported_within_a_second_and_no_more_often() -> None:
    async def respond(work: Work) -> None:
        for part in range(1, 51):
            work.progress(f"part {part}")
            await anyio.sleep(0.1)
        await anyio.sleep(600)

    async with responder_harness(Responder(name=DRAIN, respond=respond)) as harness:
        await harness.evict("web")
        await harness.after(6.5)
        assert harness.reports("web")[-1].message == "part 50"
        assert len(harness.reports("web")) <= 7


async def test_same_message_is_reported_at_most_every_twenty_seconds() -> None:
    async def respond(work: Work) -> None:
        for _ in range(200):
            work.progress("copying")
            await anyio.sleep(0.5)

    async with responder_harness(Responder(name=DRAIN, respond=respond)) as harness:
        await harness.evict("web")
        await harness.until(lambda: harness.state("web") == "Completed")
        assert 6 <= len(harness.reports("web")) <= 8


async def test_short_heartbeat_deadline_shortens_report_interval() -> None:
    drain = Drain(seconds=1, parts=60)
    async with responder_harness(responder(drain, heartbeat_deadline_seconds=9)) as harness:
        await harness.evict("web")
        await harness.until(lambda: harness.state("web") in ("Completed", "Interrupted"))
        assert drain.events == ["begin", "end"]


async def test_expected_completion_is_reported_and_kept() -> None:
    async def respond(work: Work) -> None:
        work.progress("copying", expected_completion=timedelta(minutes=5))
        await anyio.sleep(60)
        work.progress("still copying")
        await anyio.sleep(60)

    async with responder_harness(Responder(name=DRAIN, respond=respond)) as harness:
        began = harness.clock.now().utc
        await harness.evict("web")
        await harness.until(lambda: harness.state("web") == "Completed")
        estimates = [report.expected_completion_time for report in harness.reports("web")]
        assert estimates[0] is None
        assert len(set(estimates[1:])) == 1
        assert estimates[1] is not None
        assert timedelta(seconds=299) < estimates[1] - began < timedelta(seconds=302)


async def test_naive_expected_completion_is_rejected() -> None:
    refused: list[str] = []

    async def respond(work: Work) -> None:
        try:
            work.progress("copying", expected_completion=datetime(2026, 1, 1))  # noqa: DTZ001 - deliberately naive
        except ValueError as error:
            refused.append(str(error))
        work.progress("copying", expected_completion=datetime(2026, 1, 2, tzinfo=UTC))

    async with responder_harness(Responder(name=DRAIN, respond=respond)) as harness:
        await harness.evict("web")
        await harness.until(lambda: harness.state("web") == "Completed")
    assert refused == ["expected_completion needs a time zone"]


async def test_exception_reports_failure_and_activates_next_responder() -> None:
    async def respond(_work: Work) -> None:
        raise OSError("disk full")

    async with responder_harness(Responder(name=DRAIN, respond=respond)) as harness:
        await harness.evict("web")
        await harness.until(lambda: harness.state("web") == "Completed")
        assert harness.reports("web")[-1].message == "OSError: disk full"
        eviction = harness.eviction("web")
        assert eviction is not None
        states = [item.state for item in eviction.status.target_responders]
        assert states == ["Completed", "Active"]


async def test_handler_that_swallows_cancellation_does_not_complete() -> None:
    async def respond(_work: Work) -> str:
        try:
            await anyio.sleep(1000)
        except anyio.get_cancelled_exc_class():
            return "done anyway"
        return "done"

    async with responder_harness(Responder(name=DRAIN, respond=respond)) as harness:
        await harness.evict("web")
        await harness.withdraw("web")
        await harness.after(5)
        assert [report.message for report in harness.reports("web")] == ["started"]


async def test_handler_is_not_cancelled_after_point_of_no_return() -> None:
    committed: list[float] = []

    async def respond(work: Work) -> str:
        await work.point_of_no_return()
        committed.append(anyio.current_time())
        await anyio.sleep(100)
        return "moved"

    async with responder_harness(Responder(name=DRAIN, respond=respond)) as harness:
        await harness.evict("web")
        await harness.until(lambda: committed)
        await harness.withdraw("web")
        await harness.lose_contact()
        await harness.after(5)
        await harness.find_contact()
        await harness.until(lambda: harness.state("web") == "Completed")
        assert harness.reports("web")[-1].point_of_no_return
        assert harness.reports("web")[-1].message == "moved"


async def test_withdrawal_wins_over_unconfirmed_point_of_no_return() -> None:
    reached: list[str] = []

    async def respond(work: Work) -> None:
        await anyio.sleep(10)
        try:
            await work.point_of_no_return()
            reached.append("committed")
        finally:
            reached.append(str(work.cancel_reason))

    async with responder_harness(Responder(name=DRAIN, respond=respond)) as harness:
        await harness.evict("web")
        await harness.lose_contact()
        await harness.after(20)
        assert reached == []
        await harness.find_contact()
        await harness.after(9.9)
        await harness.withdraw("web")
        await harness.after(5)
    assert reached == ["canceled"]


async def test_disconnect_cancels_handler_and_reconnect_resumes_it() -> None:
    drain = Drain(seconds=10)
    async with responder_harness(responder(drain)) as harness:
        await harness.evict("web")
        await harness.lose_contact()
        assert drain.events == ["begin", "out of contact"]
        await harness.find_contact()
        await harness.until(lambda: harness.state("web") == "Completed")
        assert drain.events == ["begin", "out of contact", "again", "end"]


async def test_restart_cancels_and_resumes_handler() -> None:
    drain = Drain(seconds=10)
    async with responder_harness(responder(drain)) as harness:
        await harness.evict("web")
        await harness.restart()
        assert drain.events == ["begin", "stopping", "again"]
        await harness.until(lambda: harness.state("web") == "Completed")
        assert drain.events[-1] == "end"


async def test_completed_handler_does_not_run_after_restart() -> None:
    drain = Drain(seconds=1)
    async with responder_harness(responder(drain)) as harness:
        await harness.evict("web")
        await harness.until(lambda: drain.events[-1] == "end")
        await harness.restart()
        await harness.after(30)
        assert drain.events == ["begin", "end"]
        completions = [report for report in harness.reports("web") if report.completion_time]
        assert len(completions) == 1


async def test_crashed_responder_is_interrupted_after_ten_seconds() -> None:
    drain = Drain(seconds=1000)
    async with responder_harness(responder(drain)) as harness:
        await harness.evict("web")
        await harness.die()
        await harness.after(9)
        assert harness.state("web") == "Active"
        await harness.after(2)
        assert harness.state("web") == "Interrupted"


async def test_selector_matches_workloads_that_do_not_name_responder() -> None:
    drain = Drain()
    async with responder_harness(responder(drain, selector={"app": "web"})) as harness:
        await harness.add("web", labels={"app": "web"}, named=False)
        await harness.add("db", labels={"app": "db"}, named=False)
        await harness.evict("web")
        await harness.evict("db")
        assert (harness.state("web"), harness.state("db")) == ("Active", None)


async def test_responder_without_selector_must_be_named() -> None:
    drain = Drain()
    async with responder_harness(responder(drain)) as harness:
        await harness.add("web", named=False)
        await harness.evict("web")
        assert harness.state("web") is None
        assert harness.eviction("web") is not None


async def test_dry_run_requires_supports_dry_run() -> None:
    for supports, expected in ((True, ["begin", "end"]), (False, [])):
        drain = Drain()
        async with responder_harness(responder(drain, supports_dry_run=supports)) as harness:
            await harness.evict("web", dry_run=True)
            await harness.after(10)
            assert drain.events == expected
            assert all(work.dry_run for work in drain.works)


async def test_workloads_are_handled_concurrently() -> None:
    running: set[str] = set()
    concurrency: list[int] = []

    async def respond(work: Work) -> None:
        running.add(work.pod.name)
        concurrency.append(len(running))
        await anyio.sleep(10)

    async with responder_harness(Responder(name=DRAIN, respond=respond)) as harness:
        for name in ("web", "db", "cache"):
            await harness.evict(name)
        await harness.until(lambda: harness.state("cache") == "Completed")
    assert max(concurrency) == 3


@pytest.mark.parametrize("name", ["drain", "acme.io/", "imperative-eviction.k8s.io/evictor"])
async def test_invalid_responder_name_is_rejected(name: str) -> None:
    with pytest.raises(InputError, match="responder"):
        Responder(name=name, respond=Drain().respond)


async def test_handler_uses_application_topics() -> None:
    async def respond(work: Work) -> str:
        with work.subscribe("plant/reply") as replies:
            work.publish("plant/notice", b"ping")
            return (await replies.take()).decode()

    with pytest.raises(InputError, match="invalid subscription"):
        Responder(name=DRAIN, respond=respond, subscriptions=("evictd/#",))
    async with responder_harness(
        Responder(name=DRAIN, respond=respond, subscriptions=("plant/reply",))
    ) as harness:
        workload = Mock(filters=("plant/notice",))
        harness.bus.attach(workload)
        await harness.evict("web")
        assert workload.deliver.call_args.args[0].payload == b"ping"
        harness.bus.publish("plant/reply", b"pong", retain=False)
        await harness.until(lambda: harness.state("web") == "Completed")
        assert harness.reports("web")[-1].message == "pong"


@pytest.mark.parametrize(("dry_run", "outcome"), [(False, "TargetEvicted"), (True, "Failed")])
async def test_harness_takes_an_eviction_to_its_end(dry_run: bool, outcome: str) -> None:
    responder = Responder(name=DRAIN, respond=Drain().respond, supports_dry_run=True)
    async with responder_harness(responder) as harness:
        await harness.evict("web", dry_run=dry_run)
        eviction = await harness.finish("web")
        assert harness.state("web") == "Completed"
        met = [item.type for item in eviction.status.conditions if item.status == "True"]
        assert met == [outcome]
