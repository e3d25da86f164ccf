"""Complete the hand-written observations of demo nodes, which have no collector.

Users publish a demo node's observations themselves, and may omit fields such as pod UIDs. Nothing
runs on such a node, so this module tracks which pods the simulated evictions have stopped.
"""

from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime

from evictd.messages.demo_samples import drop_stopped_pods
from evictd.messages.observations import check_collector_conflict, merge_observation
from evictd.messages.validation.decoding import Decoded
from evictd.messages.validation.hand_published_samples import complete
from evictd_schemas import Event, Observation
from evictd_schemas.events import read_data
from evictd_schemas.events.evictions import Evicted


class DemoNodes:
    """Remembers which hand-written pods still run. `views` has each node's merged observation."""

    def __init__(self, views: Mapping[str, Observation]) -> None:
        self._views = views
        self._running: dict[str, set[str]] = {}
        """By node, the UIDs of the hand-written pods that have not been evicted since."""
        self._stopped: dict[str, set[str]] = {}
        """By node, the UIDs of the pods that were evicted since they were last listed."""

    def complete(self, decoded: Decoded, now: datetime) -> Decoded:
        """Fill in the fields that a hand-written observation omits."""
        node = decoded.message.node
        previous = self._views.get(node)
        problems = (*decoded.problems, *check_collector_conflict(decoded.message, previous))

        observation = complete(decoded, previous, self._running.get(node, ()), now)
        return replace(decoded, message=observation, problems=problems)

    def accept(self, observation: Observation) -> Observation:
        """Return a completed observation as it is to be published, without the stopped pods."""
        node = observation.node
        previous = self._views.get(node)
        observation = drop_stopped_pods(previous, observation, self._stopped.pop(node, ()))

        # A pod that is listed again keeps its UID for as long as it runs.
        running = self._running.setdefault(node, set())
        running |= {pod.uid for pod in observation.pods or ()}
        # Forget the pods that the node no longer has.
        running &= {pod.uid for pod in merge_observation(previous, observation).pods or ()}
        return observation

    def record_listing(self, node: str) -> None:
        """Note a new list of pods. A stopped pod that it names has been started again."""
        self._stopped.pop(node, None)

    def record_event(self, node: str, event: Event) -> None:
        """Note the pod that an `Evicted` event names."""
        data = read_data(event)
        if not isinstance(data, Evicted) or data.pod is None:
            return
        uid = data.pod.uid
        self._running.get(node, set()).discard(uid)

        view = self._views.get(node)
        if data.simulated and view and any(pod.uid == uid for pod in view.pods or ()):
            self._stopped.setdefault(node, set()).add(uid)

    def forget(self, node: str) -> None:
        self._running.pop(node, None)
        self._stopped.pop(node, None)
