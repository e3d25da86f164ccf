"""Discovery on a second broker. `./test home-assistant` checks it with the real application."""

import os
import subprocess
from contextlib import closing

from tests.integration.deployment import until
from tests.integration.monitored_node import run_monitored_node

from lab.worker_processes import MosquittoSubscriber

DISCOVERY = "homeassistant/device/evictd-edge-7/config"
DEVICE = "evictd-ha/edge-7/edge-7"
STATUS = "evictd-ha/edge-7/status"


def test_device_follows_the_node_and_is_removed_cleanly(tmp_path, broker):
    address = ["-h", "127.0.0.1", "-p", str(broker.port)]
    subscriber = MosquittoSubscriber(["mosquitto_sub", *address, "-t", "#"], dict(os.environ))

    def publish(topic, payload, *flags):
        subprocess.run(["mosquitto_pub", *address, "-t", topic, "-m", payload, *flags], check=True)

    def latest():
        return {item.topic: item for item in tuple(subscriber.messages)}

    def read(topic):
        return latest()[topic].content if topic in latest() else {}

    publish(f"{DEVICE}/hold", "ON", "-r")
    publish("evictd-ha/edge-7/gone/state", '{"status": "Healthy"}', "-r")
    with (
        closing(subscriber),
        run_monitored_node(tmp_path, homeAssistant={"broker": broker.url}) as node,
    ):
        until("memory is reported", lambda: read(f"{DEVICE}/state").get("memory.available") == 1024)
        until(
            "a former node is Unknown",
            lambda: read("evictd-ha/edge-7/gone/state") == {"status": "Unknown"},
        )
        assert {"memory_available", "MemoryPressure", "hold", "eviction"} < set(
            read(DISCOVERY)["components"]
        )
        assert node.list_holds() == []  # A retained command is ignored.

        publish(f"{DEVICE}/hold", "ON")
        until("the node is on hold", lambda: node.list_holds() == ["InForce"])
        until("the switch is on", lambda: read(f"{DEVICE}/state")["hold"] == "ON")
        node.cause_eviction()
        until("the event arrives", lambda: read(f"{DEVICE}/event").get("event_type") == "Evicted")
        publish(f"{DEVICE}/hold", "OFF")
        until("the hold ends", lambda: not node.list_holds())

        broker.kill()
        subscriber.messages.clear()
        broker.start()
        until("the device is published again", lambda: read(DISCOVERY) and read(f"{DEVICE}/state"))

        node.deployment.end()
        until(
            "the device is unavailable",
            lambda: STATUS in latest() and latest()[STATUS].payload == b"offline",
        )
        assert node.deployment.call("home-assistant", "remove").stdout == "removed edge-7\n"
        until("nothing is retained", lambda: not any(item.payload for item in latest().values()))
