"""`status`, its exit code, the API, the metric and Home Assistant agree about every problem."""

import asyncio
import json
import re
from unittest.mock import AsyncMock

import pytest
from click.testing import CliRunner
from tests.unit.interfaces.gateway.conftest import NODE_URL
from tests.unit.interfaces.problems.examples import STATES
from tests.unit.interfaces.views.bus import NODE

from evictd.core import structs
from evictd.interfaces import problems
from evictd.interfaces.cli import status
from evictd.interfaces.gateway.home_assistant.publisher import Publisher
from evictd.interfaces.problems import Code, Problem, Severity, find_problems
from evictd_schemas import topics

URGENT = {problem.code for state in STATES.values() for problem in find_problems(state)}
ROUTINE = set(Code) - URGENT | {Code.STOPPED, Code.DRAINED, Code.REMOVED}
CASES = [
    *((code, Severity.URGENT, "Degraded", 1) for code in sorted(URGENT - {Code.SILENT})),
    *(
        (code, Severity.ROUTINE, "Healthy", 0)
        for code in sorted(ROUTINE - {Code.PRESSURE, Code.RECOVERING})
    ),
    (Code.SILENT, Severity.URGENT, "Unknown", 5),
    (Code.PRESSURE, Severity.ROUTINE, "Pressure", 0),
    (Code.RECOVERING, Severity.ROUTINE, "Pressure", 0),
]


async def run_status(gateway, monkeypatch):
    monkeypatch.setattr(status, "_fetch_messages", AsyncMock(return_value=gateway.bus.cache))
    arguments = ["--check", "--node", NODE, "-o", "json"]
    result = await asyncio.to_thread(CliRunner().invoke, status.status_command, arguments)
    return json.loads(result.stdout), result.exit_code


async def read_metric(gateway):
    async with gateway.http.get("/metrics") as response:
        text = await response.text()
    (health,) = re.findall(r'^evictd_node_status\{.*status="(\w+)".*\} 1', text, re.MULTILINE)
    return health, re.findall(r'^evictd_problem\{.*code="(\w+)"', text, re.MULTILINE)


async def read_home_assistant(gateway):
    client = AsyncMock()
    await Publisher(gateway.worker.state)._publish_node(client, NODE)
    _topic, payload = client.publish.call_args.args
    return json.loads(payload)["status"]


@pytest.mark.parametrize("case", CASES, ids=lambda case: f"{case[0]}-{case[1]}")
async def test_every_view_agrees(gateway, monkeypatch, case):
    code, severity, health, exit_code = case
    problem = Problem(code=code, severity=severity, subject="x", since=None, message="", remedy="")
    monkeypatch.setattr(problems, "NODE_CHECKS", (lambda _state: [problem],))

    printed, actual_exit_code = await run_status(gateway, monkeypatch)
    _, detail = await gateway.call(NODE_URL)

    assert actual_exit_code == exit_code
    for view in (printed, detail["summary"], detail["status"]):
        assert (view["health"], [item["code"] for item in view["problems"]]) == (health, [code])
    assert await read_metric(gateway) == (health, [code])
    assert await read_home_assistant(gateway) == health


@pytest.mark.parametrize(("worker", "health"), [("ready", "Degraded"), ("lost", "Unknown")])
async def test_gateway_without_a_broker_names_it(gateway, monkeypatch, worker, health):
    gateway.bus.publish(topics.WORKER, {"worker": "all", "status": worker}, worker="all")
    state = gateway.worker.state
    configuration = structs.replace(state.configuration, broker="mqtt://me:secret@hub:1883")
    monkeypatch.setattr(type(state), "configuration", configuration)
    monkeypatch.setattr(state, "_is_connected", lambda: False)

    _, detail = await gateway.call(NODE_URL)

    for view in (detail["summary"], detail["status"]):
        (problem,) = view["problems"]
        assert view["health"] == health
        assert re.fullmatch(
            "the gateway is not connected to the broker at .*hub:1883", problem["detail"]
        )
        assert "secret" not in problem["detail"]
