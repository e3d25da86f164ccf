"""What the real Apprise passes to a mocked transport."""

import io
import json
from unittest.mock import Mock

import pytest

from evictd.interfaces.gateway.notifications import apprise_process

pytestmark = pytest.mark.filterwarnings("ignore:'imghdr' is deprecated")  # Apprise imports it.
PUSHOVER = f"pover://{'u' * 30}@{'a' * 30}"
TWILIO = f"twilio://AC{'a' * 32}:{'b' * 32}@15555550100/15555550101"


@pytest.fixture
def send(monkeypatch):
    post = Mock(return_value=Mock(status_code=200, content=b"{}", headers={}))
    monkeypatch.setattr("requests.sessions.Session.request", post)
    monkeypatch.setattr("apprise.URLBase.throttle", Mock())
    monkeypatch.setattr("logging.basicConfig", Mock())

    def send_urgent(url, body="body"):
        arguments = [apprise_process._raise_priority(url), "title", body, "failure"]
        monkeypatch.setattr("sys.stdin", io.StringIO(json.dumps(arguments)))
        assert apprise_process._main() == 0
        return [call.kwargs for call in post.call_args_list]

    return send_urgent


def test_web_address_of_an_ntfy_topic_gets_a_high_priority(send):
    (request,) = send("https://ntfy.sh/topic")
    assert request["headers"]["X-Priority"] == "high"


@pytest.mark.parametrize(("query", "priority"), [("", "1"), ("?priority=low", "-2")])
def test_pushover_gets_a_high_priority_unless_the_url_sets_one(send, query, priority):
    (request,) = send(PUSHOVER + query)
    assert str(request["data"]["priority"]) == priority


@pytest.mark.parametrize(("query", "total"), [("", 2500), ("?overflow=truncate", 1024)])
def test_long_message_fits_its_service(send, query, total):
    lengths = [len(item["data"]["message"]) for item in send(PUSHOVER + query, "x" * 2500)]
    assert max(lengths) <= 1024
    assert sum(lengths) == total


def test_long_message_becomes_one_sms_unless_the_url_splits_it(send):
    (request,) = send(TWILIO, "x" * 4000)
    assert request["data"]["Body"].startswith("title")
    assert len(request["data"]["Body"]) == 160
    assert len(send(f"{TWILIO}?overflow=split", "x" * 4000)) > 25
