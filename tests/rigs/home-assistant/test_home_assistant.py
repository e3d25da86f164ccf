"""Real Home Assistant, on its own broker, shows and controls a node."""

import json
import os
import secrets
import subprocess
from contextlib import suppress
from pathlib import Path
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import Request, urlopen

import pytest
from tests.integration.conftest import broker  # noqa: F401 - a fixture
from tests.integration.monitored_node import run_monitored_node

from lab.worker_processes import until

URL = "http://127.0.0.1:8123/"


class HomeAssistant:
    """A client for the REST API."""

    def __init__(self):
        self._headers = {}

    def call(self, path, encode=json.dumps, **body):
        request = Request(URL + path, encode(body).encode() if body else None, self._headers)  # noqa: S310
        try:
            with urlopen(request, timeout=120) as response:  # noqa: S310
                return json.load(response)
        except HTTPError as error:
            error.close()
            raise

    def set_up(self, broker_port):
        """Create the first user and add the MQTT integration."""
        until("onboarding is offered", self._is_listening, 400, 1)
        user = {"name": "test", "username": "test", "password": secrets.token_hex()}
        created = self.call("api/onboarding/users", client_id=URL, language="en", **user)
        grant = {"grant_type": "authorization_code", "code": created["auth_code"]}
        token = self.call("auth/token", urlencode, client_id=URL, **grant)["access_token"]
        self._headers = {"Authorization": f"Bearer {token}"}
        until("it has started", lambda: self.call("api/config")["state"] == "RUNNING", 400, 1)
        flows = "api/config/config_entries/flow"
        flow = self.call(flows, handler="mqtt")["flow_id"]
        self.call(f"{flows}/{flow}", broker="127.0.0.1", port=broker_port)

    def list_states(self):
        """Return the states of the node's entities. An event entity's state is its last type."""
        return {
            item["entity_id"].partition(".edge_7_")[2]: item["attributes"].get("event_type")
            or item["state"]
            for item in self.call("api/states")
            if ".edge_7_" in item["entity_id"]
        }

    def expect(self, **states):
        with suppress(AssertionError):
            until("", lambda: states.items() <= self.list_states().items(), 90, 0.5)
        assert states.items() <= self.list_states().items()

    def _is_listening(self):
        with suppress(OSError):
            return self.call("api/onboarding")


@pytest.fixture
def home_assistant(tmp_path_factory, broker):  # noqa: F811
    directory = tmp_path_factory.mktemp("home-assistant")
    (directory / "configuration.yaml").write_text("http:\n  server_host: 127.0.0.1\n")
    program = Path(os.environ["HOME_ASSISTANT_DIRECTORY"], "bin/hass")
    with subprocess.Popen([program, "--config", directory, "--skip-pip"]) as process:
        try:
            client = HomeAssistant()
            client.set_up(broker.port)
            yield client
        finally:
            process.kill()
    log = (directory / "home-assistant.log").read_text().splitlines()
    assert [line for line in log if "components.mqtt" in line or "helpers.template" in line] == []


@pytest.mark.timeout(1200)
def test_entities_follow_the_node(tmp_path, broker, home_assistant):  # noqa: F811
    with run_monitored_node(tmp_path, homeAssistant={"broker": broker.url}) as node:
        home_assistant.expect(memory_available="1024", memory_pressure="off", hold="off")

        for position, holds in (("on", ["InForce"]), ("off", [])):
            home_assistant.call(
                f"api/services/switch/turn_{position}", entity_id="switch.edge_7_hold"
            )
            home_assistant.expect(hold=position)
            until("the evictor follows the switch", lambda holds=holds: node.list_holds() == holds)

        node.cause_eviction()
        home_assistant.expect(eviction="Evicted", memory_pressure="on", status="Pressure")

        node.deployment.kill("up")
        home_assistant.expect(**dict.fromkeys(home_assistant.list_states(), "unavailable"))

        node.deployment.call("home-assistant", "remove")
        until("the entities are removed", lambda: not home_assistant.list_states(), 60, 0.5)
