"""Draw a run from a seed: requesters, responders, holds, memory pressure and failures."""

import asyncio
from datetime import timedelta
from functools import partial
from math import inf
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

import looptime
from msgspec import json
from tests.simulation.harness import NODE
from tests.simulation.protocol.broker import Broker
from tests.simulation.protocol.monitor import Hold, Monitor, decode, now
from tests.simulation.protocol.node import CURRENT_PROCESS, Node
from tests.simulation.shop import rules_of

from evictd.core import structs
from evictd.interfaces.simulation.node import SimulatedMachine, SimulatedWorkload, steady
from evictd.rules.eviction_requests.conditions import is_eviction_finished
from evictd.rules.eviction_requests.responders import active_responder
from evictd.system.clock import LoopClock
from evictd_schemas import DeclaredResponder, Eviction, EvictionRequest, topics
from evictd_schemas.topics import Role
from evictd_schemas.values.eviction import DEFAULT_RESPONDER

RESPONDERS = ("acme.io/drain", "acme.io/backup")
REQUESTERS = ("acme.io/a", "acme.io/b")
REQUEST_TOPICS = [
    topics.REQUEST.at(NODE, **topics.levels(requester), namespace="shop", name=name)
    for requester in REQUESTERS
    for name in ("first", "second")
]
ACTIONS = 50
GAPS_SECONDS = (0, 0, 0, 0.001, 0.03, 0.3, 1.5, 3)
"""The time between two actions. Most are part of a burst."""
CLEAN_UP_SECONDS_MAX = 400
MEMORY_MIB = 4096


def run_seed(seed, scenario_type=None):
    """Return a run's violations and its actions. Its files are in memory, since it syncs them."""
    create_loop = partial(looptime.new_event_loop, noop_cycles=0, _enabled=True)
    with TemporaryDirectory(dir="/dev/shm") as directory:
        scenario = (scenario_type or Scenario)(seed, Path(directory))
        return asyncio.run(scenario.run(), loop_factory=create_loop), scenario.log


class Machine(SimulatedMachine):
    """Reports each signal to `on_stop`. A killed process sends none."""

    async def stop(self, pod, grace_seconds):
        workload = self._find(pod.namespace, pod.name)
        if CURRENT_PROCESS.get().is_killed:
            raise asyncio.CancelledError
        if workload is not None and workload.uid == pod.uid:
            self.on_stop(pod)
        return await super().stop(pod, grace_seconds)


class Scenario:
    def __init__(self, seed, directory):
        self.random = random = Random(seed)  # noqa: S311 - the run must be repeatable
        self.clock = LoopClock()
        self.log = []
        self.machine = Machine(node=NODE, memory_mib=MEMORY_MIB, interval_seconds=5)
        for name in ("web", "api", "cache"):
            self._add_workload(name, RESPONDERS[: random.choice((0, 1, 2, 2, 2))])

        chains = {pod.uid: [one.name for one in pod.responders] for pod in self.machine.workloads}
        self.monitor = Monitor(NODE, chains)
        self.machine.on_stop = self.monitor.check_stop
        self.broker = Broker(self.monitor.observe_broker)
        rules = structs.replace(
            rules_of(), hard_requesters=(*rules_of().hard_requesters, "acme.io/b")
        )
        self.node = Node(
            self.machine,
            rules,
            self.broker,
            directory,
            clock=self.clock,
            random=random,
            listener=self.monitor,
        )

        together = (Role.COLLECTOR, Role.EVALUATOR, Role.EVICTOR, Role.CONTROLLER, Role.RESPONDER)
        self.layout = random.choice(([together], [(role,) for role in together]))
        self._saved_database = {}
        self._connected_seconds = inf
        self._writable_seconds = 0
        self._has_lost_journal = False
        self._outages = []

    async def run(self):
        """Return the violations of the protocol."""
        with self.node.patched():
            for roles in self.layout:
                self.node.start(roles)
            following = asyncio.create_task(self._follow_controller())
            try:
                await asyncio.sleep(3)
                await self._act_without_failures()
                await self._act_with_failures()
                await self._clean_up()
            finally:
                following.cancel()
                await self.node.close()
        return self.monitor.violations

    async def _act_without_failures(self):
        """Compare bursts with the sequential model."""
        actions = {self._change_request: 6, self._reuse_topic: 1, self._report: 5}
        await self._act(actions, self.random.randrange(ACTIONS // 2))
        await asyncio.sleep(1)
        self.monitor.compare_with_models()
        self.monitor.models.clear()

    async def _act_with_failures(self):
        usual = {self._change_request: 8, self._reuse_topic: 1, self._report: 4, self._hold: 2}
        failures = {
            self._restart_process: 4,
            self._restart_broker: 1,
            self._save_database: 1,
            self._toggle_full_disk: 1,
            self._run_out_of_memory: 0.2,
        }
        chosen = {
            action: weight for action, weight in failures.items() if self.random.random() < 0.7
        }
        await self._act(usual | chosen, ACTIONS)

    async def _act(self, weights, count):
        for action in self.random.choices(list(weights), list(weights.values()), k=count):
            action()
            if gap_seconds := self.random.choice(GAPS_SECONDS):
                await asyncio.sleep(gap_seconds)

    async def _clean_up(self):
        """End all failures and holds, and let the responders complete."""
        self.node.is_disk_full = False
        self.machine.memory_mib = MEMORY_MIB
        await asyncio.gather(*self._outages)
        await asyncio.sleep(5)

        deadline = now() + CLEAN_UP_SECONDS_MAX
        while unfinished := self.monitor.list_unfinished(self.broker.retained):
            if now() > deadline:
                self.monitor.violations += unfinished
                return
            for topic, eviction in self._list_running():
                self._send_report(topic, eviction, completionTime=self.clock.now().utc)
            await asyncio.sleep(2)

    async def _follow_controller(self):
        while True:
            is_connected = self.node.is_connected(Role.CONTROLLER)
            self._connected_seconds = min(self._connected_seconds, now()) if is_connected else inf
            self.monitor.record_progress(
                is_cut_off=not is_connected and self._has_controller_connected(),
                connected_seconds=self._connected_seconds,
                writable_seconds=self._writable_seconds,
            )
            await asyncio.sleep(0.25)

    def _has_controller_connected(self):
        process = self.node.find_process(Role.CONTROLLER)
        running = process and process.supervisor
        return bool(running and running._workers[Role.CONTROLLER]._recovery.has_snapshot)

    # Requesters, responders and operators

    def _change_request(self):
        topic = self.random.choice(REQUEST_TOPICS)
        request = decode(self.broker.retained.get(topic), EvictionRequest)
        if request is None:
            self._request(topic)
        elif (intent := self.random.choice(("Eviction", "Withdrawn", "Withdrawn", None))) is None:
            self._delete(topic)
        else:
            self._publish_request(
                topic, json.decode(json.encode(request.spec)) | {"intent": intent}
            )

    def _reuse_topic(self):
        topic = self.random.choice(REQUEST_TOPICS)
        self._delete(topic)
        self._request(topic)

    def _request(self, topic):
        pod, requester = self.random.choice(self.machine.workloads), topics.parse(topic).participant
        terms = self.random.choices(
            ({}, {"type": "SoftWithDeadline", "deadlineSeconds": 6}, {"type": "Hard"}),
            (10, 0 if self.monitor.models else 4, 0.5 if requester == "acme.io/b" else 0),
        )[0]
        target = {"pod": {"name": pod.name, "uid": pod.uid}}
        spec = {"requester": requester, "intent": "Eviction", "target": target, **terms}
        self._publish_request(topic, spec)

    def _publish_request(self, topic, spec):
        if self._publish(topic, {"spec": spec}):
            uid = spec["target"]["pod"]["uid"]
            self._end_requests(topic, except_uid=uid)
            self.monitor.record_request(topic, uid, is_standing=spec["intent"] == "Eviction")

    def _delete(self, topic):
        if self._publish(topic, None):
            self._end_requests(topic)

    def _end_requests(self, topic, except_uid=None):
        """A deletion leaves no trace if the broker has lost the request or its current status."""
        status = self.broker.retained.get(f"{topic}/status")
        is_current = status is not None and status == self.monitor.statuses[f"{topic}/status"]
        lacks_status = self.monitor.has_lost_data and not is_current
        is_cut_off = not self.node.is_connected(Role.CONTROLLER)

        for (own_topic, uid), request in tuple(self.monitor.requests.items()):
            if own_topic == topic and uid != except_uid:
                may_be_lost = is_cut_off and (lacks_status or request.may_be_lost)
                self.monitor.record_request(topic, uid, is_standing=False, may_be_lost=may_be_lost)

    def _report(self):
        if running := self._list_running():
            topic, eviction = self.random.choice(running)
            time = self.clock.now().utc
            fields = self.random.choices(
                ({"heartbeatTime": time}, {"completionTime": time}, {"pointOfNoReturn": True}),
                (4, 3, 1),
            )[0]
            early = self.random.choice(RESPONDERS) if self.random.random() < 0.2 else None
            self._send_report(topic, eviction, early, **fields)

    def _send_report(self, topic, eviction, responder=None, **fields):
        active = active_responder(eviction.status.target_responders)
        if active is not None and (name := responder or active.name) != DEFAULT_RESPONDER:
            report = {"evictionUid": eviction.metadata.uid, "message": str(len(self.log)), **fields}
            self._publish(f"{topic}/responders/{name}", report)

    def _list_running(self):
        evictions = (
            (topic, decode(payload, Eviction))
            for topic, payload in self.broker.retained.items()
            if topics.parse(topic).kind is topics.EVICTION
        )
        return [item for item in evictions if not is_eviction_finished(item[1].status.conditions)]

    def _hold(self):
        """Set a hold of a few seconds, over MQTT or in the hold file."""
        seconds = self.random.choice((4, 12))
        hold = Hold(
            target=self.random.choice((None, "shop/web", "shop/api")),
            includes_hard=self.random.random() < 0.3,
            end_seconds=now() + seconds,
        )
        command = {
            "verb": "Hold",
            "target": hold.target,
            "includeHard": hold.includes_hard,
            "until": self.clock.now().utc + timedelta(seconds=seconds),
        }

        name = f"acme.io/operator/hold-{len(self.log)}"
        if self.random.random() < 0.3:
            name, hold.start_seconds = "file", now()
            self._note("hold file", command)
            (self.node.directory / "hold").write_bytes(json.encode(command))
        else:
            self._publish(f"{topics.ROOT}/{NODE}/wishes/{name}", command)
        self.monitor.holds[name] = hold

    def _publish(self, topic, message):
        """Publish a retained message, and return whether the broker was there to take it."""
        if self.broker.is_running:
            self._note(topic.removeprefix(f"{topics.ROOT}/{NODE}/"), message)
            self.broker.publish(
                topic, b"" if message is None else json.encode(message), retain=True
            )
        return self.broker.is_running

    # Failures

    def _restart_process(self):
        roles = self.random.choice([*self.layout, *self.layout[-2:], *self.layout[-2:]])
        if roles in self.node.processes:
            kind = self.random.choices(("kill", "stop", "kill and delete journals"), (6, 3, 1))[0]
            self._outages.append(asyncio.create_task(self._restart(roles, kind)))

    async def _restart(self, roles, kind):
        if roles not in self.node.processes:
            return
        self._note(kind, *roles)
        if kind == "stop":
            await self.node.stop(roles)
        else:
            self.node.kill(roles)
            self.monitor.has_crashed |= Role.CONTROLLER in roles
        if Role.CONTROLLER in roles:
            self._connected_seconds = inf

        await asyncio.sleep(self.random.choice((0.1, 2, 8)))
        if kind == "kill and delete journals" and not self.monitor.has_lost_data:
            self._has_lost_journal = True
            for role in roles:
                self.node.delete_journal(role)
        self._note("start", *roles)
        self.node.start(roles)

    def _restart_broker(self):
        """Crash the broker. Without a journal, nothing could make up for its data."""
        if not self.broker.is_running:
            return
        databases = {"keeps": self.broker.retained, "loses": {}, "restores": self._saved_database}
        result = "keeps" if self._has_lost_journal else self.random.choice(list(databases))
        self._note("the broker crashes, and", result, "its data")
        if result != "keeps":
            self.monitor.record_broker_loss()
        self.monitor.has_crashed = True
        self.broker.crash(databases[result])
        self._connected_seconds = inf
        self._outages.append(asyncio.create_task(self._start_broker()))

    async def _start_broker(self):
        await asyncio.sleep(self.random.choice((0.1, 2, 5)))
        self._note("the broker starts")
        self.broker.is_running = True

    def _save_database(self):
        self._note("the broker saves its data")
        self._saved_database = dict(self.broker.retained)

    def _toggle_full_disk(self):
        self.node.is_disk_full = not self.node.is_disk_full
        self._writable_seconds = inf if self.node.is_disk_full else now()
        self._note("the disk is full:", self.node.is_disk_full)

    def _run_out_of_memory(self):
        """Leave so little memory that the evictor has to stop one workload."""
        self._note("memory runs low")
        running = sum(not workload.stopped for workload in self.machine.workloads)
        self.machine.memory_mib = 600 * running + 400

    def _add_workload(self, name, responders):
        declared = tuple(
            DeclaredResponder(name=responder, priority=20_000 - index)
            for index, responder in enumerate(responders)
        )
        workload = SimulatedWorkload(
            namespace="shop",
            name=name,
            memory=steady(600),
            restore="never",
            stop_seconds=self.random.choice((0.1, 2)),
            responders=declared,
        )
        self.machine.add(workload)

    def _note(self, *words):
        self.log.append(f"{now():.3f} s: {' '.join(map(str, words))}")


class HeldStopScenario(Scenario):
    """Withdraw every request while the responder is down, and while it has stops to retry.

    The actions of a random run are too close together for this.
    """

    async def _act_with_failures(self):
        hold_file = self.node.directory / "hold"
        hold_file.touch()
        await self._act({self._reuse_topic: 1}, 4)
        for _ in RESPONDERS:
            await asyncio.sleep(1)
            for topic, eviction in self._list_running():
                self._send_report(topic, eviction, completionTime=self.clock.now().utc)
        await asyncio.sleep(2)

        roles = self.layout[-1]
        self.node.kill(roles)
        for topic in REQUEST_TOPICS:
            self._delete(topic)
        hold_file.unlink()
        await asyncio.sleep(30)
        self.node.start(roles)
