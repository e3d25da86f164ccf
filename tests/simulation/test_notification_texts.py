"""Compare the full text of notifications with `notifications.txt`.

The file has each kind of notification, and those of each cause in the incident benchmark.
Regenerate it with `pytest tests/simulation/test_notification_texts.py --update-golden`. Then read
each changed title with the first 160 characters: they must say what happened, and whether to act.
"""

import re
from contextlib import closing
from datetime import timedelta
from itertools import chain
from pathlib import Path

import looptime
import pytest
from tests.simulation.scenario_events import record_scenario
from tests.unit.interfaces.gateway.notifications.events import (
    API,
    DISK,
    HOUR,
    KILLED,
    MEMORY,
    MIB,
    event,
    growth,
    kill,
    manual,
    offender,
    outage,
    receive,
    reference,
    requested_restart,
    requested_stop,
    restore,
    stop,
)
from tests.unit.interfaces.problems.examples import STATES

from evictd.core import structs
from evictd.core.signals.names import PSI_STARVED
from evictd.core.text.advice import suggest_setting
from evictd.core.text.host_features import NO_MEMORY_ACCOUNTING
from evictd.interfaces.gateway.notifications.drains import DrainSummaries
from evictd.interfaces.gateway.notifications.messages import compose, group_notices
from evictd.interfaces.problems import find_problems
from evictd.interfaces.simulation.clock import START
from evictd_schemas import AddressChange, StepOutcome
from evictd_schemas.events import cleanups, evictions, kernel, pressure, restores, warnings, workers
from evictd_schemas.events.definition import DEFINITIONS
from evictd_schemas.events.evictions import Outlook
from lab.incidents.generator import CAUSES, generate
from lab.incidents.host import Host
from lab.incidents.notifications import FixedSituation, ProblemList
from lab.incidents.policies import run_policy

SNAPSHOT = Path(__file__).with_name("notifications.txt")
SECTION = re.compile(r"^== (.*)\n\n((?:(?!== ).*\n)*)", re.MULTILINE)
GIB = 1 << 30
MOVE = (AddressChange(network="shop_default", former="172.18.0.8", new="172.18.0.9"),)
TAKEN = (AddressChange(network="shop_default", former="", new="172.18.0.8", taken_from=API),)
AT_LIMIT = structs.replace(offender(), normal=None, peak=400 * MIB, at_limit=True, ceiling=2 * GIB)
PROCESS = {"signal": MEMORY, "program": "gunicorn"}
PROCESS_ENDED = evictions.ProcessEvicted(
    service=API, growth=growth(program="gunicorn", seconds=0), **PROCESS
)


def clean(*steps, **fields):
    outcomes = tuple(StepOutcome(step=step, taken=(name,), freed_bytes=GIB) for step, name in steps)
    return [event(0, cleanups.ReclaimFinished(signal=DISK, steps=outcomes, **fields), None)]


EVENTS = {
    "leak": outage(0),
    "leak, killed": outage(0, 11, warnings=KILLED),
    "leak in a replica": outage(
        0, name="shop/web-2", growth=growth("shop/web-2", replicas=3, service_growth=2 * GIB)
    ),
    "leak that starves a neighbor": outage(0, signal=PSI_STARVED, growth=growth(starved="shop/db")),
    "leak, twice": [*outage(0), *outage(HOUR)],
    "leak with a back-off": outage(
        0,
        120,
        restore=Outlook.BACK_OFF,
        outlook="it starts again in 2 min at the earliest, because shop/db was starved",
    ),
    "leak without an automatic restore": [stop(0, **manual())],
    "leak on Kubernetes": [
        stop(0, restore=Outlook.EXTERNAL, outlook="", service="shop/Deployment/api")
    ],
    "leak on a demo node": [stop(0, restore=None, outlook="", simulated=True)],
    "eviction loop": [*outage(0), event(0, evictions.EvictionLoop(evictions=3, seconds=720))],
    "runaway process": [event(0, PROCESS_ENDED)],
    "runaway process that is not replaced": [
        event(0, PROCESS_ENDED),
        event(5, evictions.ProcessEvictionFailed(needs_operator=True, **PROCESS)),
    ],
    "failed eviction": [
        event(0, evictions.EvictionFailed(signal=MEMORY, message="no responder stopped it"))
    ],
    "observe mode": [event(0, pressure.WouldEvict(signal=MEMORY, growth=growth()))],
    "dry run": [
        event(0, evictions.EvictionRequested(signal=MEMORY, dry_run=True, growth=growth("shop/db")))
    ],
    "unrelieved pressure on an older release": [
        event(
            0, pressure.NothingLeftToEvict(signal=MEMORY, message="memory.available is 90Mi"), None
        )
    ],
    "stops that did not help": [
        event(
            0,
            pressure.EvictionDidNotHelp(signal=MEMORY, victims=(reference(),), outcome="Ended"),
            "shop/db",
        )
    ],
    "faster growth after a yield": [
        event(
            0,
            pressure.GrowthAccelerated(
                signal=MEMORY,
                victims=(reference("shop/worker"),),
                before_per_second=15 * MIB / 60,
                after_per_second=45 * MIB / 60,
            ),
            "shop/queue",
        )
    ],
    "requested stop": [requested_stop(0, request_reason="maintenance")],
    "requested restart": [requested_restart(0, "shop/blog")],
    "requested restart of replicas": [requested_restart(0, "shop/web-1", service="shop/web")],
    "drain after a reboot": [event(0, restores.StillDrained(workloads=(API, "shop/db")), None)],
    "new address": [*outage(0), event(1, restores.AddressChanged(address_changes=MOVE))],
    "new address with a reloadCommand": [
        *outage(0),
        event(1, restores.AddressChanged(address_changes=MOVE, proxies=("shop/nginx",))),
    ],
    "address of a stopped workload": [
        event(0, restores.AddressChanged(address_changes=TAKEN), "shop/web")
    ],
    "kernel kill": [kill(0)],
    "kernel kill at a limit": [
        kill(0, ended=False, limit="workload", limit_bytes=400 * MIB, offender=AT_LIMIT)
    ],
    "kernel kill of an unknown process": [kill(0, "", pod=None)],
    "repeated kernel kills": [
        event(
            0,
            kernel.OOMKillLoop(
                processes=3, seconds=300, limit="workload", remedy=suggest_setting(AT_LIMIT)
            ),
        )
    ],
    "leak toward a limit": [
        event(
            0,
            warnings.LeakSuspected(
                signal=MEMORY,
                before=100 * MIB,
                usage=300 * MIB,
                seconds=6 * HOUR,
                limit=400 * MIB,
                expected_time=START + timedelta(hours=3),
            ),
        )
    ],
    "ignored restartAbove": [
        event(0, warnings.RestartAboveIgnored(restart_above="80%", why="it has no memory limit"))
    ],
    "cleanup": clean(("unusedImages", "shop/api:41"), ("buildCache", "x"), enough=True),
    "log truncation": clean(("truncateLogs", API), enough=False),
    "image cleanup": [
        event(
            0,
            cleanups.ImageGCFinished(
                steps=(StepOutcome(step="unusedImages", taken=("redis:6",), freed_bytes=GIB),)
            ),
            None,
        )
    ],
    "limitation": [
        event(0, workers.ProtectionDegraded(message=NO_MEMORY_ACCOUNTING, permanent=True), None)
    ],
    "several at once": [
        *outage(0, 20),
        *outage(1, 10, "shop/web", cause=API),
        kill(30),
        kill(31, "shop/cache"),
    ],
}
SCENARIOS = (
    "restore-after-yielding",
    "restart-above",
    "group-eviction",
    "relief-host-process-leak",
    "relief-unlabelled-leak",
    "disk-separate-data-root",
    "disk-stale-readings-after-reclaim",
)
SEEDS = {generate(seed).cause: seed for seed in reversed(range(4, 20))}
RESTARTED = {"shop/blog": "2", "shop/web-1": "2"}


async def send_events(events, lists=()):
    return await receive(*events, situation=FixedSituation(running=RESTARTED), lists=lists)


async def receive_problems(lists):
    return await receive(lists=lists, situation=FixedSituation(running={API: "2"}))


async def send_drain(*events):
    drains = DrainSummaries()
    for item in events:
        drains.collect("vps", item, START, 0)
    return [compose(group_notices(drains.list_pending()), FixedSituation())]


def run(work):
    with closing(looptime.new_event_loop(noop_cycles=0)) as loop:
        return loop.run_until_complete(work)


@pytest.fixture
def compare(request):
    def compare_section(name, messages):
        texts = [
            f"[{item.severity}{', urgent' * item.is_urgent}] {item.title}\n{item.body}\n\n"
            for item in messages
        ]
        text, sections = "".join(texts) or "(none)\n\n", dict(SECTION.findall(SNAPSHOT.read_text()))
        if request.config.getoption("--update-golden", default=False):
            sections[name] = text
            SNAPSHOT.write_text("".join(f"== {k}\n\n{v}" for k, v in sorted(sections.items())))
        assert text == sections.get(name)

    return compare_section


@pytest.mark.parametrize("name", EVENTS)
def test_text_of_each_kind(compare, name):
    compare(name, run(send_events(EVENTS[name])))


@pytest.mark.parametrize("name", STATES)
def test_text_of_each_problem(compare, name):
    lists = [
        ProblemList(START, find_problems(STATES[name])),
        ProblemList(START + timedelta(hours=1), ()),
    ]
    compare(f"problem: {name}", run(receive_problems(lists)))


def test_text_of_a_drain(compare):
    stops = [
        requested_stop(0, drain="new kernel"),
        requested_stop(0, "shop/worker", drain="new kernel", warnings=KILLED),
    ]
    restored = [restore(0, item.subject, drain="new kernel") for item in stops]
    compare("drain", run(send_drain(*stops)) + run(send_drain(*restored)))


@pytest.mark.parametrize("name", SCENARIOS)
def test_text_of_a_scenario(compare, name):
    recorded = record_scenario(name)
    compare(f"scenario {name}", run(send_events(recorded.events, recorded.problem_lists)))


@pytest.mark.slow
@pytest.mark.parametrize("cause", CAUSES)
def test_text_of_each_benchmark_incident(compare, cause):
    outcome = run_policy("host", Host(generate(SEEDS[cause], is_plain=True)))
    compare(f"benchmark {cause}, seed {SEEDS[cause]}", outcome.notifications)


def test_every_event_that_notifies_has_a_text():
    events = [*chain(*EVENTS.values()), *record_scenario("disk-separate-data-root").events]
    notified = {reason for reason, item in DEFINITIONS.items() if item.notification}
    assert notified <= {item.data["reason"] for item in events}
