"""Check that the broker has the MQTT features that evictd needs."""

from collections.abc import Iterator, Mapping

from evictd.interfaces.doctor.checks.findings import Finding, note, ok, problem
from evictd.interfaces.doctor.probes.broker_features import Feature

CHECK = "broker features"


IMPACTS = {
    Feature.WILDCARD_RETAINED: "commands and restarted workers see no nodes, requests or holds",
    Feature.DELETION: "withdrawn requests and ended holds apply again after a reconnect",
    Feature.TOPIC_NAMES: "eviction requests and their results do not arrive",
    Feature.MANY_FILTERS: "workers cannot subscribe to their inputs",
    Feature.NO_LOCAL: "workers mistake their own earlier messages for those of another client",
    Feature.WILL: "a crashed worker or responder still appears to be ready",
}


def check_features(results: Mapping[Feature, bool | None]) -> Iterator[Finding]:
    """Report each missing feature. One without a result is not a problem."""
    for feature, works in results.items():
        if works is False:
            yield problem(
                CHECK,
                f"the broker does not support {feature}",
                means=IMPACTS[feature],
                remedy="enable it or use Mosquitto; docs/reference/brokers.md lists known brokers",
            )
    if untested := [feature for feature in Feature if results.get(feature) is None]:
        yield note(
            CHECK,
            f"could not test {', '.join(untested) if results else 'them'} with this login",
            remedy="run `evictd doctor` with the operator's login",
        )
    elif all(results.values()):
        yield ok(CHECK, "retained messages, topic names, subscriptions and last wills work")
