"""Run rounds of requests, memory pressure and faults on one node.

Each round requests the eviction of two workloads and of the protected one, and lets a hog breach
the hard threshold. The evicted workloads are then replaced under the same names. Their requests
stay on the broker for another round, in which the replacements must not be touched.
"""

import subprocess
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any

from tests.integration.deployment import until
from tests.integration.fake_cgroups import PARENT, FakeCgroups, Workload
from tests.lab.timeouts import TIMEOUT_FACTOR
from tests.rigs.faults import checks
from tests.rigs.faults.checks import PROTECTED, Violation
from tests.rigs.faults.node import Node
from tests.rigs.faults.schedule import Fault, Round

REQUESTER = "example.com/faults"
DRAIN = "example.com/drain"
GRACE_SECONDS = 2
POLL_SECONDS = 0.1
USAGE_MIB = {PROTECTED: 350, "bystander": 200}
HOG_MIB = 300
"""Leaves 174 MiB available. Evicting the bystander too would look worthwhile on stale data."""
TARGETS = (("drained-a", "stubborn-a"), ("drained-b", "stubborn-b"))


class Scenario:
    recovery_seconds = 90.0 * TIMEOUT_FACTOR
    """How long after the last fault the evictions may take."""

    def __init__(self, layout: str, directory: Path) -> None:
        self.cgroups = FakeCgroups(directory)
        self.node = Node(layout, directory, self.build_settings())
        self.deployment = self.node.deployment
        self.totals: Counter[str] = Counter()
        self._evictions = checks.EvictionLog()
        self._request_topics: dict[str, str] = {}
        self._removed_uids: set[str] = set()
        self._uids: dict[str, str] = {}
        self._exits: list[str] = []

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
        self.disrupt(plan, requested, hog)
        self._recover(plan, requested)
        with suppress(AssertionError):  # the checks below say what is missing
            self._wait("recovery", lambda: not any(self._check_progress(targets, hog)))
        violations = [*self._check_progress(targets, hog), *self._check_safety(plan, *targets, hog)]
        self.totals.update(rounds=1, requests=len(requested))
        for name, workload in tuple(self.cgroups.workloads.items()):
            if workload in (*targets, hog) or not workload.is_running:
                self.totals["workloads stopped"] += not workload.is_running
                self.totals["repeated SIGTERMs"] += workload.sigterm_count > 1
                self._removed_uids.add(self._uids[name])
                self.cgroups.remove(name)
        return violations

    def disrupt(self, plan: Round, requested: tuple[str, ...], hog: Workload) -> None:
        """Publish the requests, create pressure and inject the faults, each at its time."""

        def inject(fault: Fault) -> None:
            time.sleep(fault.start_seconds)
            with self.node.inject(fault):
                time.sleep(fault.seconds)

        def request(name: str) -> None:
            time.sleep(plan.request_seconds)
            self.try_request(name)

        with ThreadPoolExecutor(len(plan.faults) + len(requested)) as pool:
            tasks = [pool.submit(inject, fault) for fault in plan.faults]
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

    def _recover(self, plan: Round, requested: tuple[str, ...]) -> None:
        """Repeat the requests that never got a status, as a requester must."""
        for name in requested:
            is_accepted = f"{self._request_topics[name]}/status" in self.deployment.subscriber.state
            if not is_accepted or plan.can_destroy_every_copy:
                self.totals["requests repeated"] += 1
                self._wait("the broker accepts a request", lambda name=name: self.try_request(name))

    def _wait(self, description: str, condition: Callable[..., bool]) -> None:
        def supervise() -> bool:
            self._exits += self.node.restart_exited_workers()
            return condition()

        until(description, supervise, self.recovery_seconds, POLL_SECONDS)

    def _check_progress(self, targets: list[Workload], hog: Workload) -> Iterator[Violation]:
        for target in targets:
            yield from checks.check_request(target, self.request_status(target.name))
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
        with (self.deployment.folder / "messages.txt").open("a") as file:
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
