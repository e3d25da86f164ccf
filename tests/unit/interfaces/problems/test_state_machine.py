"""Compare evictd's words with the truth, after seeded sequences of incidents and operator actions.

The truth comes from the modeled host alone. Each fault at the end is one that a release has had,
and shows that the comparison would find it again.
"""

import re
from contextlib import closing
from random import Random

import anyio
import looptime
import pytest
from tests.unit.interfaces.problems.installation import Installation
from tests.unit.interfaces.problems.modeled_host import (
    APPS,
    AUTOMATIC,
    IMPORTER,
    NODE,
    SHOP,
    SITE,
    STORES,
    State,
)

from evictd.core.workload_rules import classification, restore_waits
from evictd.core.workloads.identity import GENERATED_NAME
from evictd.interfaces.gateway.notifications import alarms
from evictd.rules.host.warnings import concerns
from evictd.workers.collector.oom_kills import reports
from evictd.workers.responder.policy import outages
from evictd_schemas import OperatorCommand, topics

ROUNDS, QUIET_SECONDS, RETRY_SECONDS = 8, 120, 900
QUICK_SEEDS, SEEDS = range(2), range(40)
OUTAGES = {
    State.CRASHED: ("StartFailed", "{0} has exited after its restart"),
    State.KILLED: (
        "KilledByKernel",
        "{0} is down since the kernel killed it|The kernel killed {0}",
    ),
    State.PRUNED: ("VictimRemoved", "{0} was removed and cannot be restored"),
}
AFTERMATH = {"Pressure", "Recovering", "Growth"}
"""These routine problems outlast an incident by design. They must be gone at the end of a run."""


class UntruthError(AssertionError):
    """evictd's list or its messages differ from what the host knows."""


class Machine:
    """Each action returns False if the host's state rules it out."""

    def __init__(self, evictd, seed):
        self.evictd, self.host, self.is_held, self.log = evictd, evictd.host, False, []
        self.random = Random(seed)  # noqa: S311

    def pick(self, names, *states):
        return self.random.choice(self.host.select(names, *states) or [None])

    @property
    def hog(self):
        """What keeps the host full: a protected service, or a leaking one that evictd skips."""
        running = self.host.select(self.host.containers, State.RUNNING)
        return next((x for x in running if x.growing_since and not x.always_leaks), None)

    @property
    def looping(self):
        apps = self.host.select(APPS, State.RUNNING, State.EVICTED)
        return [app for app in apps if app.always_leaks and not app.is_forgotten]

    def waits_for_project(self, victim):
        """Whether the operator has since stopped its project, and not merely made room for it."""
        importer = self.host.containers[IMPORTER]
        is_stopped = importer.state is State.STOPPED and importer.changed >= victim.changed
        return victim.name == SITE and is_stopped and victim.yielded_to != IMPORTER

    def command(self, name, command):
        levels = {"domain": "evictd.io", "key": "cli", "name": name}
        self.evictd.publish(topics.OPERATOR_COMMAND.at(NODE, **levels), command)

    async def leak(self, **defects):
        if self.hog or self.looping or not (app := self.pick(APPS, State.RUNNING)):
            return False
        vars(app).update({"crashes_after": None, "is_restored": False} | defects)
        app.growing_since, app.last_wait = self.host.seconds, 0
        await self.evictd.run(20, step=2)
        return app

    async def fail_start(self):
        return await self.leak(crashes_after=self.random.choice((0, 1, 50)))

    async def loop(self):
        if self.is_held or not (app := await self.leak(always_leaks=True)):
            return False
        with anyio.fail_after(1_800):
            while app.last_wait < 90:
                await self.evictd.run(4, step=4)
        return app

    async def fill_host(self):
        """A protected service fills the host, at once after another one if that is doing so."""
        previous = self.hog
        others = [name for name in (*STORES, IMPORTER) if not previous or name != previous.name]
        if self.looping or not (store := self.pick(others, State.RUNNING)):
            return False
        if previous:
            previous.growing_since = None
            await self.evictd.run(10)
        store.growing_since = self.host.seconds
        await self.evictd.run(30, step=2)
        return store

    async def free_host(self):
        if store := self.hog:
            store.growing_since = None
        return store

    async def kill(self):
        """The kernel kills a child of a service, and then the service."""
        running = self.host.select(dict.fromkeys((*STORES, *AUTOMATIC)), State.RUNNING)
        # For a workload that evictd has started, the problem would be a failed start.
        victim = self.pick([item.name for item in running if not item.is_restored], State.RUNNING)
        for ended in (False, True) if victim else ():
            for effect in self.host.kill(victim, ended=ended):
                self.evictd.publish(effect.topic, effect.event, retain=False)
            await self.evictd.run(20)
        return victim

    async def prune(self):
        exited = (State.EVICTED, State.CRASHED, State.KILLED, State.STOPPED)
        for item in (found := self.host.select(SHOP, *exited)):
            self.host.change(item, State.PRUNED if item.state is State.EVICTED else State.REMOVED)
        return found

    async def deploy(self):
        names = (*SHOP, IMPORTER)
        down = self.pick(names, *(state for state in State if state is not State.RUNNING))
        site = self.host.containers[SITE]
        if down and down.name == IMPORTER and self.waits_for_project(site):
            site.changed = self.host.seconds  # Its hour until an alarm begins anew.
        return self.host.deploy((down or self.pick(names, State.RUNNING)).name)

    async def stop_by_hand(self):
        if container := self.pick(SHOP, State.RUNNING):
            self.host.change(container, State.STOPPED)
        return container

    async def stop_cause(self):
        if container := self.hog:
            self.host.change(container, State.STOPPED)
        return container

    async def stop_project(self):
        """Stop `media` while its site is evicted, so that only the importer is left to stop."""
        if not self.pick([SITE], State.EVICTED):
            return False
        if importer := self.pick([IMPORTER], State.RUNNING):
            self.host.change(importer, State.STOPPED)
        return importer

    async def forget(self):
        await self.evictd.run(QUIET_SECONDS)  # An operator forgets what evictd has reported.
        if container := self.pick(SHOP, *OUTAGES):
            container.is_forgotten = True
            self.command("forget", OperatorCommand(verb="Forget", target=f"shop/{container.name}"))
            await self.evictd.run(20)
            self.command("forget", None)
        return container

    async def toggle_hold(self):
        self.is_held = not self.is_held
        self.command("hold", OperatorCommand(verb="Hold") if self.is_held else None)
        return True

    async def toggle_deliveries(self):
        self.evictd.is_refusing = not self.evictd.is_refusing
        return True

    async def restart_evictd(self):
        await self.evictd.stop()
        await anyio.sleep(5)
        self.evictd.start()
        return True

    ACTIONS = (
        leak,
        fail_start,
        loop,
        fill_host,
        fill_host,
        free_host,
        kill,
        prune,
        deploy,
        deploy,
        stop_by_hand,
        stop_cause,
        stop_project,
        forget,
        toggle_hold,
        toggle_deliveries,
        restart_evictd,
    )

    def list_truths(self):
        """Yield each problem's code and subject, with a pattern for its message if it is urgent."""
        for item in self.host.containers.values():
            name = item.full_name
            if item.state in OUTAGES and not item.is_forgotten:
                code, words = OUTAGES[item.state]
                yield code, name, words.format(name)
            if item in self.looping:
                yield "MostlyDown", name, f"{name} is mostly down"
            elif item.state is State.EVICTED:
                is_urgent = self.is_held or self.host.seconds - item.changed > 3_600
                is_urgent &= not self.waits_for_project(item)
                yield "Stopped", name, f"{name} (stays|is still) stopped" * is_urgent
        if self.hog:
            yield "PressureUnrelieved", "memory", f"{self.hog.full_name} is using up the memory"
        if (since := self.evictd.refused_since) and self.host.seconds - since >= 61:
            yield "NotificationsFailing", "notifications.urls[0] (json)", "are failing"

    def check(self, is_true, *facts):
        if not is_true:
            sent = (f"{item.seconds:.0f} s: {item}" for item in self.evictd.messages)
            raise UntruthError("\n".join(map(str, (*facts, *self.log, *sent))))

    async def settle(self):
        """Wait until nothing but a crash loop has changed for two minutes."""
        await self.evictd.run(QUIET_SECONDS)
        steady = [item for item in self.host.containers.values() if item not in self.looping]
        while self.host.seconds - max(item.changed for item in steady) < QUIET_SECONDS:
            await self.evictd.run(10)

    def check_list(self):
        summary = self.evictd.summary
        phases = {
            (code, f"shop/{x.name}") for x in self.looping for code in ("Stopped", "Starting")
        }
        said = {
            (item.code.value, item.subject, item.is_urgent)
            for item in summary.problems
            if item.code not in AFTERMATH and (item.code, item.subject) not in phases
        }
        true = {(code, name, bool(words)) for code, name, words in self.list_truths()}
        self.check(said == true, f"missing: {true - said}, false: {said - true}")
        self.check((summary.displayed_health == "Healthy") == (not summary.problems), summary)

    def check_restores(self):
        """The site stays down only for a full host, a hold or a stopped project."""
        site = self.host.containers[SITE]
        if self.hog or self.looping or self.is_held:
            return
        is_down = site.state is State.EVICTED
        is_left = self.waits_for_project(site)
        self.check(is_left or not is_down, f"not restored: {site.full_name}")

    def check_messages(self):
        """Each urgent problem has had an urgent message, and no good news has followed it."""
        for code, name, words in self.list_truths():
            good_news = (
                f"{name} (restarted|is running again|is no longer)|longer running out of {name}"
            )
            is_known = False
            for message in self.evictd.messages:
                if message.is_urgent and re.search(f"(?<!Ended: )(?:{words})", str(message)):
                    is_known = True
                elif re.search(good_news, str(message)):
                    is_known = False
            self.check(is_known or not words, f"not notified: {code} {name}")

    async def catch_up(self):
        self.evictd.is_refusing = False
        with anyio.fail_after(RETRY_SECONDS + 60):
            while self.evictd.refused_since:
                await self.evictd.run(30, step=30)
        await self.settle()

    async def run(self):
        await self.evictd.run(10)
        await self.evictd.run(3_600, step=600)
        for _ in range(ROUNDS):
            for action in self.random.choices(self.ACTIONS, k=3):
                seconds = self.host.seconds
                if result := await action(self):
                    self.log.append(
                        f"{seconds:.0f} s: {action.__name__} {getattr(result, 'name', '')}"
                    )
                    await self.evictd.run(self.random.choice((10, 30)))
            await self.settle()
            self.check_list()
            self.check_restores()
            if not self.evictd.is_refusing:
                await self.catch_up()
                self.check_messages()
        await self.catch_up()
        self.check_messages()
        for name in self.host.containers:
            self.host.deploy(name)
        await self.evictd.run(600, step=30)
        self.check(not self.evictd.summary.problems, self.evictd.summary.problems)


@pytest.fixture
def run_seed(monkeypatch):
    async def run(seed):
        evictd = Installation(monkeypatch)
        evictd.start()
        try:
            await Machine(evictd, seed).run()
        finally:
            await evictd.stop()

    def run_on_virtual_time(seed):
        with closing(looptime.new_event_loop(noop_cycles=0)) as loop:
            loop.run_until_complete(run(seed))

    return run_on_virtual_time


@pytest.mark.parametrize(
    "seed", [n if n in QUICK_SEEDS else pytest.param(n, marks=pytest.mark.slow) for n in SEEDS]
)
def test_list_and_messages_match_the_host(run_seed, seed):
    run_seed(seed)


def ignore(state, *_arguments, **_options):
    return state


FAULTS = {
    "a fatal kill is not followed": (outages, "follow_kills", ignore, "missing.*KilledByKernel"),
    "another cause counts as a repeat": (
        alarms,
        "_covers",
        lambda sent, cause: sent.split()[0] == cause.split()[0],
        "not notified: PressureUnrelieved",
    ),
    "only an hour's wait counts": (concerns, "LONG_WAIT_SECONDS", 3_600, "missing.*MostlyDown"),
    "a restore is not followed": (outages, "follow_start", ignore, "missing.*StartFailed"),
    "a pruned victim is dropped": (outages, "follow_stops", ignore, "missing.*VictimRemoved"),
    "a name like postgres_db marks a job": (
        classification,
        "is_unnamed_job",
        lambda pod: pod.lacks_restart_policy and bool(GENERATED_NAME.fullmatch(pod.runtime_name)),
        "missing.*'KilledByKernel', 'shop/db'",
    ),
    "only a listed service is followed after its kill": (
        reports,
        "_is_expected_back",
        lambda _rules, pod: pod.labelled,
        f"missing.*'KilledByKernel', 'shop/({'|'.join(AUTOMATIC)})'",
    ),
    "a stop of the cause counts as one of the project": (
        restore_waits,
        "_is_only_cause_stopped",
        lambda *_: False,
        "not restored: media/site|missing.*media/site",
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("fault", FAULTS)
def test_known_fault_is_found(run_seed, monkeypatch, fault):
    *replacement, finding = FAULTS[fault]
    monkeypatch.setattr(*replacement)
    with pytest.raises(UntruthError, match=finding):
        list(map(run_seed, SEEDS))
