"""The commands that `evictd up` suggests."""

import pytest

from evictd.app.next_steps import list_steps
from evictd_schemas.configuration import Configuration


@pytest.mark.parametrize("password", ["secret", "a'b secret", "a@b://secret"])
def test_login_in_the_broker_option_is_not_repeated(password: str) -> None:
    steps = list_steps(Configuration(), None, f"mqtt://ada:{password}@127.0.0.1:1883")
    text = str(list(steps))
    assert "client-config --broker mqtt://USER:PASSWORD@127.0.0.1:1883" in text
    assert "secret" not in text


def test_no_message_is_suggested_if_demo_nodes_are_not_served() -> None:
    ((purpose, _directories),) = list_steps(Configuration(serve=()), None, None)
    assert "state" in purpose
