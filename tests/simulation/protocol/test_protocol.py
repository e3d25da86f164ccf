"""Requests mean the same in bursts, across crashes, and when the broker or the disk loses data.

`PROTOCOL_SEEDS=START:END` selects other seeds. A failure lists the actions of its run.
"""

import logging
import os
from itertools import chain, product

import pytest
from tests.simulation.protocol.faults import FAULTS
from tests.simulation.protocol.scenario import HeldStopScenario, Scenario, run_seed

SEEDS = range(*map(int, os.environ.get("PROTOCOL_SEEDS", "0:60").split(":")))
REGRESSIONS = (470, 1492, 1801, 1803, 2311, 5081, 5197, 5426, 6097, 7605, 8135, 9749)
"""Later seeds that have found a fault."""
HELD_STOP_SEEDS = range(4)


@pytest.fixture(autouse=True)
def forbid_blocking_calls():
    """Allow them here, since the journals are written without threads."""


@pytest.fixture(autouse=True)
def silent_log():
    logging.disable()
    yield
    logging.disable(logging.NOTSET)


@pytest.mark.parametrize("seed", sorted({*SEEDS, *REGRESSIONS}))
def test_run_keeps_the_protocol(seed):
    violations, actions = run_seed(seed)
    assert not violations, "\n".join((*actions, "", *violations))


@pytest.mark.parametrize("seed", HELD_STOP_SEEDS)
def test_held_stop_is_not_retried_after_its_withdrawal(seed):
    violations, actions = run_seed(seed, HeldStopScenario)
    assert not violations, "\n".join((*actions, "", *violations))


@pytest.mark.slow
@pytest.mark.parametrize("inject", FAULTS)
def test_simulation_finds_a_fault(inject, monkeypatch):
    inject(monkeypatch)
    runs = chain(product(HELD_STOP_SEEDS, [HeldStopScenario]), product(range(500), [Scenario]))
    assert any(run_seed(seed, scenario_type)[0] for seed, scenario_type in runs)
