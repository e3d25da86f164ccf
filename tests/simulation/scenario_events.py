"""Run a scenario, and return the events that its evictor and a real controller would publish."""

from pathlib import Path

from evictd.core.effects import Emit, Publish
from evictd.interfaces.simulation.loader import load_scenario
from evictd.interfaces.simulation.runner import ScenarioRunner
from evictd_schemas import EvictionRequest
from lab.incidents.controller import report_stop
from lab.incidents.notifications import record_problems

DIRECTORY = Path(__file__).parent / "scenarios"


class RecordingRunner(ScenarioRunner):
    def __init__(self, scenario):
        super().__init__(scenario)
        self.events, self.problem_lists, self._specs = [], [], {}
        stop = self._pods.stop

        def report_and_stop(reference):
            if (pod := self._pods.find_pod(reference)) and pod.uid in self._specs:
                spec = self._specs.pop(pod.uid)
                self.events += report_stop(self._rules, spec, pod, self._time.now)
            return stop(reference)

        self._pods.stop = report_and_stop

    def _perform(self, role, effect, now):
        record_problems(self.problem_lists, self._pipeline, now.utc)
        match effect:
            case Emit(event=event):
                self.events.append(event)
            case Publish(message=EvictionRequest(spec=spec)):
                self._specs[spec.target.pod.uid] = spec
        super()._perform(role, effect, now)


def record_scenario(name):
    scenario = load_scenario(DIRECTORY / f"{name}.yaml")
    runner = RecordingRunner(scenario)
    for step in scenario.steps:
        for _ in range(step.form.times):
            runner.run_step(step)
    return runner
