"""Every message of every scenario matches the JSON Schemas and the AsyncAPI document."""

import pytest
from msgspec import json
from tests.simulation.protocol.scenario import Scenario, run_seed
from tests.simulation.scenario_events import DIRECTORY, RecordingRunner
from tests.unit.schemas.shipped import list_errors

from evictd.core.effects import Publish
from evictd.interfaces.simulation.loader import load_scenario
from evictd_schemas import topics

PROTOCOL_SEEDS = range(20)


class MessageRecorder(RecordingRunner):
    """Also records what the evaluator and the evictor publish, and the observation behind it."""

    def __init__(self, scenario):
        self.messages = set()
        super().__init__(scenario)

    def _perform(self, role, effect, now):
        if isinstance(effect, Publish):
            self.messages.add((effect.topic, json.encode(effect.message)))
        if (view := self._pipeline.view) is not None:
            self.messages.add((topics.OBSERVATION.at(view.node), json.encode(view)))
        super()._perform(role, effect, now)


@pytest.fixture(autouse=True)
def forbid_blocking_calls():
    """Allow them here, since the journals are written without threads."""


def list_invalid(messages):
    return sorted(
        {
            (topic, error)
            for topic, payload in messages
            for error in list_errors(topic, json.decode(payload))
        }
    )


@pytest.mark.parametrize("file", sorted(DIRECTORY.glob("*.yaml")), ids=lambda file: file.stem)
def test_decision_scenario_publishes_valid_messages(file):
    scenario = load_scenario(file)
    runner = MessageRecorder(scenario)
    for step in scenario.steps:
        for _ in range(step.form.times):
            runner.run_step(step)

    event_topic = topics.EVENT.at("any", worker="any", reason="Any")
    events = {(event_topic, json.encode(event)) for event in runner.events}
    kinds = {topics.parse(topic).kind for topic, _ in runner.messages}
    assert kinds >= {topics.OBSERVATION, topics.PRESSURE, topics.DECISION}
    assert list_invalid(runner.messages | events) == []


@pytest.mark.parametrize("seed", PROTOCOL_SEEDS)
def test_all_workers_publish_valid_messages(seed):
    messages = set()

    class RecordedScenario(Scenario):
        def __init__(self, seed, directory):
            super().__init__(seed, directory)
            publish = self.broker.publish

            def record(topic, payload, **options):
                if payload and topics.parse(topic) is not None:
                    messages.add((topic, payload))
                publish(topic, payload, **options)

            self.broker.publish = record

    run_seed(seed, RecordedScenario)

    kinds = {topics.parse(topic).kind for topic, _ in messages}
    assert kinds >= {topics.EVICTION, topics.REQUEST_STATUS, topics.EVENT, topics.WORKER}
    assert list_invalid(messages) == []
