"""The workers, which communicate only over MQTT. No worker imports another."""
