"""Run rounds of requests, memory pressure and faults on one node.

Each round requests the eviction of two workloads and of the protected one, and lets a hog breach
the hard threshold. The evicted workloads are then replaced under the same names. Their requests
stay on the broker for another round, in which the replacements must not be touched.

The workload that ranks first is always on hold. Each round sets a new hold on it before the faults,
and ends the previous one during them. Every request, hold and end is published once.
"""

import subprocess
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from tests.integration.deployment import until
from tests.integration.fake_cgroups import PARENT, FakeCgroups, Workload
from tests.rigs.faults import checks
from tests.rigs.faults.checks import HELD, PROTECTED, Violation
from tests.rigs.faults.node import Node
from tests.rigs.faults.schedule import Fault, Round

from lab.timeouts import TIMEOUT_FACTOR

REQUESTER = "example.com/faults"
DRAIN = "example.com/drain"
GRACE_SECONDS = 2
POLL_SECONDS = 0.1
USAGE_MIB = {PROTECTED: 200, HELD: 150, "bystander": 200}
HOG_MIB = 300
"""Leaves 174 MiB available. Evicting the bystander too would look worthwhile on stale data."""
LOSS_SECONDS = 3.0 * TIMEOUT_FACTOR
"""A request that the recovered node has not answered within this time counts as lost."""
TARGETS = (("drained-a", "stubborn-a"), ("drained-b", "stubborn-b"))


class Scenario:
    recovery_seconds = 90.0 * TIMEOUT_FACTOR
    """How long after the last fault the evictions may take."""

    def __init__(self, layout: str, number: int, directory: Path) -> None:
        self.cgroups = FakeCgroups(directory)
        self.node = Node(layout, number, directory, self.build_settings())
        self.deployment = self.node.deployment
        self.totals: Counter[str] = Counter()
        self._evictions = checks.EvictionLog()
        self._request_topics: dict[str, str] = {}
        self._removed_uids: set[str] = set()
        self._uids: dict[str, str] = {}
        self._exits: list[str] = []
        self._hold = ""
        self._previous_hold = ""
        self._ended_holds: set[str] = set()
        self._is_end_acknowledged = False

    def build_settings(self) -> dict[str, Any]:
        return {
            "mode": "act",
            "candidates": "all",
            "sources": self.cgroups.sources | {"intervalSeconds": 1},
            "evictionHard": {"memory.available": "200Mi"},
            "evictionHardGracePeriod": GRACE_SECONDS,
            "hardRequesters": [REQUESTER, "evictd.io/node-pressure"],
            "responders": [{"name": DRAIN, "command": ["sleep", "2"]}],
            "workloads": {
                PROTECTED: {"protect": True, "priority": -1000},
                HELD: {"priority": -500},
                "hog-*": {"priority": -100},
                "drained-*": {"responders": [{"name": DRAIN, "priority": 10000}]},
            },
        }

    def play(self, plan: Round) -> list[Violation]:
        """Run one round, wait for the node to recover and return the violations."""
        names = TARGETS[self.totals["rounds"] % len(TARGETS)]
        hog = self._start_workloads(f"hog-{plan.number}")
        targets = [self.cgroups.workloads[name] for name in names]
        requested = (*names, PROTECTED)
        for name in requested:
            self._renew_topic(name, plan)
        self._previous_hold, self._hold = self._hold, f"{REQUESTER}/hold-{plan.number}"
        self._set_hold()
        self.disrupt(plan, requested, hog)
        violations = self._recover(plan, targets, hog)
        violations += self._check_safety(plan, *targets, hog)
        self.totals.update(rounds=1, requests=len(requested), holds=1)
        for name, workload in tuple(self.cgroups.workloads.items()):
            if workload in (*targets, hog) or not workload.is_running:
                self.totals["workloads stopped"] += not workload.is_running
                self.totals["repeated SIGTERMs"] += workload.sigterm_count > 1
                self._removed_uids.add(self._uids[name])
                self.cgroups.remove(name)
        return violations

    def disrupt(self, plan: Round, requested: tuple[str, ...], hog: Workload) -> None:
        """Publish the requests, end a hold, create pressure and inject faults, each at its time."""

        def inject(fault: Fault) -> None:
            time.sleep(fault.start_seconds)
            with self.node.inject(fault):
                time.sleep(fault.seconds)

        def request(name: str) -> None:
            time.sleep(plan.request_seconds)
            self.try_request(name)

        def end_hold() -> None:
            time.sleep(plan.end_seconds)
            self._is_end_acknowledged = self.try_end_hold(self._previous_hold)

        with ThreadPoolExecutor(len(plan.faults) + len(requested) + 1) as pool:
            tasks = [pool.submit(inject, fault) for fault in plan.faults]
            tasks += [pool.submit(end_hold)] if self._previous_hold else []
            tasks += [pool.submit(request, name) for name in requested]
            time.sleep(plan.pressure_seconds)
            hog.set_usage(HOG_MIB)
            for task in tasks:
                task.result()

    def try_request(self, name: str) -> bool:
        """Publish a request and return whether the broker acknowledged it."""
        spec = {
            "requester": REQUESTER,
            "intent": "Eviction",
            "gracePeriodSeconds": GRACE_SECONDS,
            "target": {"pod": {"name": name, "uid": self._uids[name]}},
        }
        return self._try_publish(self._request_topics[name], {"spec": spec})

    def try_end_hold(self, name: str) -> bool:
        """Delete a hold and return whether the broker acknowledged that."""
        return self._try_publish(f"{self.deployment.root}/wishes/{name}", b"")

    def request_status(self, name: str) -> Any:
        return self.deployment.subscriber.latest(f"{self._request_topics[name]}/status")

    def _try_publish(self, topic: str, content: dict[str, Any] | bytes) -> bool:
        with suppress(subprocess.SubprocessError):
            self.deployment.publish(topic, content, retain=True)
            return True
        return False

    def _start_workloads(self, hog: str) -> Workload:
        for name in (*USAGE_MIB, *TARGETS[0], *TARGETS[1], hog):
            if name not in self.cgroups.workloads:
                is_stubborn = name.startswith(("stubborn", "hog"))
                workload = self.cgroups.start(name, ignores_sigterm=is_stubborn)
                workload.set_usage(USAGE_MIB.get(name, 0))

        def are_observed() -> bool:
            observation = self.deployment.subscriber.latest(f"{self.deployment.root}/observation")
            self._uids = {pod["name"]: pod["uid"] for pod in (observation or {}).get("pods", ())}
            is_current = self._removed_uids.isdisjoint(self._uids.values())
            return is_current and self._uids.keys() == self.cgroups.workloads.keys()

        until("the workloads are observed", are_observed, Scenario.recovery_seconds, POLL_SECONDS)
        return self.cgroups.workloads[hog]

    def _renew_topic(self, name: str, plan: Round) -> None:
        if name in self._request_topics:
            self._try_publish(self._request_topics[name], b"")
        prefix = f"{self.deployment.root}/evictionrequests/{REQUESTER}/{PARENT}"
        self._request_topics[name] = f"{prefix}/{name}-{plan.number}"

    @property
    def _decision(self) -> Any:
        return self.deployment.subscriber.latest(f"{self.deployment.root}/decision")

    def _set_hold(self) -> None:
        hold = {"verb": "Hold", "target": f"{PARENT}/{HELD}", "includeHard": True}
        self.deployment.publish(f"{self.deployment.root}/wishes/{self._hold}", hold, retain=True)

        def is_accepted() -> bool:
            events = self.deployment.subscriber.events(self.deployment.node, "WishAnswered")
            return any(event["data"]["wish"]["wish"] == self._hold for event in events)

        self._wait("the hold is accepted", is_accepted)

    def _recover(self, plan: Round, targets: list[Workload], hog: Workload) -> list[Violation]:
        """Wait for the evictions and the end of the previous hold, and return what is missing."""
        with suppress(AssertionError):  # the checks below say what is missing
            self._wait("the broker is back", self._is_subscribed)
            self._wait_for_new_decision()
            self._wait("the node recovers", lambda: not any(self._check_progress([], hog)))
        accepted = self._select_accepted(plan, targets)
        self._confirm_end(plan)

        def check() -> list[Violation]:
            holds = checks.check_holds(self._decision, {self._hold}, self._ended_holds)
            return [*self._check_progress(accepted, hog), *holds]

        with suppress(AssertionError):
            self._wait("recovery", lambda: not check())
        return check()

    def _is_subscribed(self) -> bool:
        with suppress(subprocess.SubprocessError, AssertionError):
            self.deployment.await_subscribed()
            return True
        return False

    def _wait_for_new_decision(self) -> None:
        """Wait for a decision made after the faults, because older ones may be retained."""
        since = datetime.now(UTC)

        def is_new() -> bool:
            decision = self._decision
            return decision is not None and datetime.fromisoformat(decision["time"]) > since

        self._wait("a new decision", is_new)

    def _select_accepted(self, plan: Round, targets: list[Workload]) -> list[Workload]:
        """Return the targets whose requests must complete, and count the other requests."""

        def has_status(workload: Workload) -> bool:
            topic = f"{self._request_topics[workload.name]}/status"
            return topic in self.deployment.subscriber.state

        with suppress(AssertionError):
            until("statuses", lambda: all(map(has_status, targets)), LOSS_SECONDS, POLL_SECONDS)
        accepted = [target for target in targets if has_status(target)]
        self.totals["requests accepted"] += len(accepted)
        self.totals["requests lost before a status"] += len(targets) - len(accepted)
        if not plan.can_destroy_every_copy("controller"):
            return accepted
        with suppress(AssertionError):
            seconds = 5 * LOSS_SECONDS
            until("stops", lambda: not any(self._check_requests(accepted)), seconds, POLL_SECONDS)
        completed = [target for target in accepted if not any(self._check_requests([target]))]
        self.totals["requests lost with a full disk"] += len(accepted) - len(completed)
        return completed

    def _confirm_end(self, plan: Round) -> None:
        """Count an end that evictd cannot have seen or stored, and end that hold again."""
        if not self._previous_hold:
            return
        self.totals["holds ended"] += 1
        self._ended_holds.add(self._previous_hold)
        if self._previous_hold not in checks.list_holds(self._decision):
            return
        if not self._is_end_acknowledged:
            self.totals["ends not acknowledged by the broker"] += 1
        elif plan.can_lose_acknowledged_message and not self._was_end_stored(plan):
            self.totals["ends lost by the broker"] += 1
        else:
            return
        self._wait("the end is published", lambda: self.try_end_hold(self._previous_hold))

    def _was_end_stored(self, plan: Round) -> bool:
        """Whether a Decision of this round had only the new hold, and the disk was writable."""
        return not plan.can_destroy_every_copy("evictor") and any(
            checks.list_holds(message.content) == {self._hold}
            for message in tuple(self.deployment.subscriber.messages)
            if message.topic.endswith("/decision")
        )

    def _wait(self, description: str, condition: Callable[..., bool]) -> None:
        def supervise() -> bool:
            self._exits += self.node.restart_exited_workers()
            return condition()

        until(description, supervise, self.recovery_seconds, POLL_SECONDS)

    def _check_requests(self, targets: list[Workload]) -> Iterator[Violation]:
        for target in targets:
            yield from checks.check_request(target, self.request_status(target.name))

    def _check_progress(self, targets: list[Workload], hog: Workload) -> Iterator[Violation]:
        yield from self._check_requests(targets)
        if hog.is_running and self.cgroups.workloads["bystander"].is_running:
            yield Violation("recovery", f"{hog.name} still causes memory pressure")
        for worker in self.deployment.processes:
            if self.deployment.status(worker).get("status") != "ready":
                yield Violation("recovery", f"{worker} is not ready")

    def _check_safety(self, plan: Round, *victims: Workload) -> Iterator[Violation]:
        for workload in self.cgroups.workloads.values():
            if workload in victims:
                yield from checks.check_signals(workload, plan.has("kill", "responder", "up"))
            else:
                yield from checks.check_untouched(workload)
        received = self.deployment.subscriber.messages
        messages = received[:]
        del received[: len(messages)]
        with (self.deployment.directory / "messages.txt").open("a") as file:
            print(f"round {plan.number}", file=file)
            for message in messages:
                print(
                    f"{message.boot_seconds:.3f}",
                    message.topic,
                    message.payload.decode(),
                    file=file,
                )
        yield from self._evictions.check(messages)
        while self._exits:
            yield Violation("recovery", self._exits.pop())
