"""A fleet login that may not publish doctor's test message."""

import pytest

from evictd.interfaces.doctor.checks.broker import BrokerFacts, check_broker
from evictd.interfaces.doctor.probes.broker_connection import BrokerProbe
from evictd.interfaces.fleet.logins import LoginRole


@pytest.mark.parametrize("role", LoginRole)
def test_only_an_operator_must_be_able_to_publish(role: LoginRole) -> None:
    facts = BrokerFacts(here=True, login=f"{role}.ann", trial=BrokerProbe(), features={})
    problems = [finding.check for finding in check_broker(facts) if finding.state == "problem"]
    assert problems == (["broker access"] if role is LoginRole.OPERATOR else [])
