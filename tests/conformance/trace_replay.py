"""Replay a scenario that was recorded on Kubernetes against the controller.

The replay plays the cluster's pods, the requesters and all responders. After each step, it
describes evictd's objects in the format of the recordings.
"""

import asyncio
from bisect import bisect_right
from copy import deepcopy
from datetime import timedelta
from uuid import NAMESPACE_URL, uuid5

from tests.unit.workers.controller.service.harness import DEFAULT, START, ControllerHarness

from evictd.core.protocol.constants import COLLECTION_SECONDS, REPORT_PAUSE_SECONDS
from evictd.rules.eviction_requests.conditions import is_eviction_finished
from evictd.rules.eviction_requests.responders import active_responder_status

SETTLE_SECONDS = 7
SPARE = "spare#1"
FINAL_PHASES = ("Succeeded", "Failed")


def derive_uid(pod):
    """Return the UID of a pod such as `web#2`."""
    return str(uuid5(NAMESPACE_URL, pod))


class TraceReplay:
    def __init__(self):
        self.controller = ControllerHarness()
        self.pods = {}
        self.guarded = set()
        self.requests = {}
        self.targets = {}
        self.step_starts = []
        self.silence = None

    async def start(self):
        await self.controller.start()
        await self.controller.observe(empty=True)

    async def run_step(self, step):
        """Take a step, wait until nothing changes, and return all objects."""
        self.step_starts.append(START + timedelta(seconds=asyncio.get_running_loop().time()))
        self.silence = None
        await self._perform(step)

        seconds = SETTLE_SECONDS
        if step["do"] == "report" and not step.get("complete"):
            seconds += REPORT_PAUSE_SECONDS
        await self._pass_time(seconds)
        if not step.get("hurry") and any(map(self._is_orphan, self._list_evictions())):
            await self._pass_time(COLLECTION_SECONDS)
        return self._describe()

    async def _perform(self, step):
        match step["do"]:
            case "request" | "set_intent":
                await self._request(step)
            case "delete_request":
                requester = self.requests.pop(step["name"])["requester"]
                await self.controller.withdraw(step["name"], requester)
            case "report":
                await self._report(step)
            case "stay_silent":
                await self._stay_silent()
            case "wait":
                await self._pass_time(step["seconds"])
            case "together":
                for part in step["steps"]:
                    await self._perform(part)
                    await self.controller.advance(1.5)
                await self.controller.advance(1)
            case _:
                self._change_pods(step)
        await self._observe()

    def _change_pods(self, step):
        match step["do"]:
            case "create_pod" | "replace_pod":
                self._create_pod(step)
            case "add_spare":
                self._create_pod({"pod": SPARE, "responders": {}})
            case "terminate_pod":
                self.pods[step["pod"]]["deletionTime"] = self.controller.time(3600)
            case "end_pod":
                self.pods[step["pod"]]["phase"] = step["phase"]
            case "remove_pod":
                del self.pods[step["pod"]]
            case unknown:
                raise AssertionError(f"unknown action {unknown}")

    def _create_pod(self, step):
        name = step["pod"].partition("#")[0]
        responders = [{"name": key, "priority": value} for key, value in step["responders"].items()]
        self.pods = {key: pod for key, pod in self.pods.items() if pod["name"] != name}
        self.pods[step["pod"]] = {
            "namespace": "shop",
            "name": name,
            "uid": derive_uid(step["pod"]),
            "terminationGracePeriodSeconds": 3600,
            "evictionResponders": responders,
        }
        if step.get("guarded"):
            self.guarded.add(step["pod"])

    async def _request(self, step):
        request = self.requests[step["name"]] = self.requests.get(step["name"], {}) | step
        self.targets[derive_uid(request["pod"])] = request["pod"]
        await self.controller.request(
            step["name"],
            request["requester"],
            derive_uid(request["pod"]),
            pod=request.get("podName", request["pod"].partition("#")[0]),
            intent=request["intent"],
        )

    async def _report(self, step):
        time = self.controller.time(step.get("skew", 0))
        fields = {
            "heartbeatTime": step.get("heartbeat") and time,
            "completionTime": step.get("complete") and time,
            "expectedCompletionTime": step.get("expect") and self.controller.time(900),
            "message": step.get("message"),
        }
        report = {name: value for name, value in fields.items() if value}
        for eviction in self._list_running()[:1]:
            await self.controller.report(step["responder"], eviction.metadata.name, **report)

    async def _stay_silent(self):
        (eviction,) = self._list_running()
        entry = active_responder_status(eviction.status)
        while self.controller.states(eviction.metadata.name)[entry.name] == "Active":
            await self.controller.advance(1)
        now = START + timedelta(seconds=int(asyncio.get_running_loop().time()))
        self.silence = (now - (entry.heartbeat_time or entry.start_time)).total_seconds()

    async def _pass_time(self, seconds):
        for _ in range(int(seconds)):
            for eviction in self._list_running():
                await self._play_builtin_responder(eviction)
            await self._observe()
            await self.controller.advance(1)

    async def _play_builtin_responder(self, eviction):
        """Evict the pod unless its budget refuses, and complete once it has ended."""
        entry = active_responder_status(eviction.status)
        if entry is None or entry.name != DEFAULT:
            return

        key = self.targets[eviction.spec.target.pod.uid]
        pod, time = self.pods.get(key), self.controller.time()
        if pod is None or pod.get("phase") in FINAL_PHASES:
            report = {"heartbeatTime": time, "completionTime": time}
            await self.controller.report(DEFAULT, eviction.metadata.name, **report)
            return

        if entry.heartbeat_time is None:
            await self.controller.report(DEFAULT, eviction.metadata.name, heartbeatTime=time)
        if "deletionTime" in pod or key not in self.guarded or SPARE in self.pods:
            del self.pods[key]

    async def _observe(self):
        if (pods := deepcopy([*self.pods.values()])) != self.controller.pods:
            await self.controller.observe(*pods, empty=True)

    def _list_evictions(self):
        return [self.controller.eviction(name) for name in self.controller.names()]

    def _list_running(self):
        evictions = self._list_evictions()
        return [item for item in evictions if not is_eviction_finished(item.status.conditions)]

    def _is_orphan(self, eviction):
        uids = {status.uid for status in self._list_statuses().values()}
        return uids.isdisjoint(owner.uid for owner in eviction.metadata.owner_references)

    def _list_statuses(self):
        return {
            name: self.controller.status(name, request["requester"])
            for name, request in self.requests.items()
        }

    def _describe(self):
        objects = {} if self.silence is None else {"silence": self.silence}
        for key, pod in self.pods.items():
            running = "Terminating" if "deletionTime" in pod else "Running"
            objects[f"pod/{key}"] = pod.get("phase", running)
        for name, status in self._list_statuses().items():
            objects[f"request/{name}"] = {
                "observedGeneration": status.observed_generation,
                "conditions": self._describe_conditions(status.conditions),
            }
        for eviction in self._list_evictions():
            objects[f"eviction/{eviction.metadata.name}"] = self._describe_eviction(eviction)
        return objects

    def _describe_eviction(self, eviction):
        status = eviction.status
        entries = {entry.name: entry for entry in status.responders}
        return {
            "target": self.targets[eviction.spec.target.pod.uid],
            "labels": eviction.metadata.labels,
            "owners": sorted(owner.name for owner in eviction.metadata.owner_references),
            "requesters": {item.name: item.intent for item in status.requesters},
            "responders": {
                item.name: self._describe_responder(item, entries[item.name])
                for item in status.target_responders
            },
            "conditions": self._describe_conditions(status.conditions),
        }

    def _describe_responder(self, responder, entry):
        times = {
            "startTime": entry.start_time,
            "heartbeatTime": entry.heartbeat_time,
            "completionTime": entry.completion_time,
            "expectedCompletionTime": entry.expected_completion_time,
        }
        steps = {name: self._find_step(time) for name, time in times.items() if time is not None}
        message = {"message": entry.message} if entry.message else {}
        return {"priority": responder.priority, "state": responder.state, **steps, **message}

    def _describe_conditions(self, conditions):
        return {
            item.type: [item.status, item.reason, self._find_step(item.last_transition_time)]
            for item in conditions
        }

    def _find_step(self, time):
        """Return the number of the step in which a time lies."""
        return bisect_right(self.step_starts, time)
