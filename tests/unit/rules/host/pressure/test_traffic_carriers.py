"""A proxy, DNS server or VPN never yields, and nothing yields to it."""

import pytest
from tests.unit.workers.evictor.harnesses.default_host import (
    HARD,
    HOUR,
    DefaultHost,
    flat,
    leak,
    ramp,
)

from evictd.core.protocol.annotations import read_annotations
from evictd.core.workload_rules.classification import is_protected_from
from evictd.core.workloads.policy import is_restarted
from evictd.workers.evictor.inputs import CommandUpdate, StoppedUpdate
from evictd_schemas import OperatorCommand, Reason, Stopped

NETWORK = {"runtime": "docker", "addresses": {"shop": "172.18.0.2"}}
PROXY = NETWORK | {
    "image": "nginx",
    "protected": True,
    "restarts_as_cause": True,
    "action": "restart",
}
LOW = NETWORK | {"labelled": True, "priority": -1000}
LEAK = leak(50, 100, 60, 10)
"""Meets the hard threshold after 280 s, and exhausts the host after 360 s."""


def build_host(proxy=None, curves=None, fields=None, settings="candidates: auto"):
    curves = {"proxy": LEAK, "batch": flat(6_000)} | (curves or {})
    fields = {"proxy": PROXY | (proxy or {}), "batch": LOW} | (fields or {})
    return DefaultHost(3_000, curves, fields, settings)


def build_sidecar_host(image, action="restart"):
    sidecar = {"depends_on": ("shop/app",), "attached_to": ("shop/app",), "addresses": {}}
    curves = {"proxy": flat(50), "batch": flat(50), "app": LEAK}
    app = NETWORK | {"labelled": True, "action": action}
    return build_host(sidecar | {"image": image}, curves, {"app": app})


def stop_web(host, network):
    host.run(10, 5)
    stopped = Stopped(
        uid="0" * 8, time=host.harness.now.utc, restore="manual", addresses={network: "172.18.0.3"}
    )
    host.harness.deliver(StoppedUpdate(namespace="shop", name="web", stopped=stopped))


def read_alarm(host):
    (concern,) = [item for item in host.harness.state.concerns if item.kind == "Unrelieved"]
    return concern.advice


def test_leaking_proxy_is_restarted_at_the_hard_threshold_and_no_lower_priority_yields():
    host = build_host()
    assert host.run(340, 5) == ["proxy"]
    assert host.free < HARD
    proxy, reason = host.harness.pods[0], host.requests[0].spec.reason
    assert is_restarted(proxy, reason)
    assert not is_protected_from(proxy, (host.requests[0].spec.requester,), reason)


@pytest.mark.parametrize(
    ("requester", "signal"),
    [
        ("evictd.io/node-pressure", "nodefs.available"),
        ("evictd.io/restart-above", "memory.restartAbove"),
        ("evictd.io/drain", None),
        ("acme.io/operator", "memory.available"),
    ],
)
def test_every_other_request_is_refused(requester, signal):
    host = build_host()
    host.run(1, 1)
    assert is_protected_from(host.harness.pods[0], (requester,), Reason(signal=signal))


@pytest.mark.parametrize("candidates", ["auto", "labelled"])
def test_nothing_yields_to_an_unlisted_proxy(candidates):
    unlisted = {"protected": False, "restarts_as_cause": False, "action": "stop"}
    host = build_host(unlisted, settings=f"candidates: {candidates}")
    assert host.run(340, 5) == []
    assert "protect: unless-cause" in read_alarm(host)


def test_plain_protection_keeps_its_meaning():
    assert build_host({"restarts_as_cause": False}).run(340, 5) == ["batch"]


def test_candidate_with_a_third_of_its_growth_is_no_cause():
    curves = {"proxy": leak(50, 75, 60, 10), "batch": leak(6_000, 25, 60, 10)}
    assert build_host({"restore": "manual"}, curves).run(340, 5) == []


def test_busy_proxy_keeps_running_beside_a_larger_leak():
    curves = {"proxy": leak(50, 40, 60, 10), "db": leak(500, 60, 60, 10)}
    assert build_host(None, curves, {"db": {"protected": True}}).run(340, 5) == ["batch"]


def test_cache_that_filled_long_ago_keeps_running_on_a_full_host():
    curves = {"proxy": ramp(50, 2_000, HOUR, 600), "batch": ramp(6_000, 200, 6 * HOUR, 600)}
    assert build_host(None, curves).run(7 * HOUR, 120) == ["batch"]


@pytest.mark.parametrize(
    ("fields", "why"),
    [
        (
            {"stopped_upstreams": ("shop/web",)},
            "without shop/web: make sure that its upstreams run",
        ),
        ({"restore": "manual"}, "`restore: manual` keeps evictd from restarting it"),
    ],
)
def test_proxy_that_would_stay_down_is_not_stopped(fields, why):
    host = build_host(fields)
    assert host.run(340, 5) == []
    assert why in read_alarm(host)


@pytest.mark.parametrize(("image", "victims"), [("nginx", []), ("traefik", ["proxy"])])
def test_upstream_that_evictd_has_stopped_blocks_only_a_proxy_that_resolves_it(image, victims):
    host = build_host({"image": image})
    stop_web(host, "shop")
    assert host.run(340, 5) == victims
    assert victims or "may fail to start without shop/web" in read_alarm(host)


def test_proxy_that_has_only_just_started_is_restarted_once_it_need_not_back_off():
    host = build_host(curves={"proxy": flat(50)})
    host.run(100, 5)
    host.redeploy("proxy", ramp(50, 2_500, 101, 4))
    assert host.run(108, 1) == []
    assert "would have to back off" in read_alarm(host)
    assert host.run(115, 1) == ["proxy"]
    assert is_restarted(host.harness.pods[0], host.requests[0].spec.reason)


@pytest.mark.parametrize(("action", "victims"), [("restart", ["app"]), ("stop", [])])
def test_owner_of_a_sidecars_network_stops_only_if_it_restarts_at_once(action, victims):
    host = build_sidecar_host("tailscale", action)
    assert host.run(340, 5) == victims


def test_sidecar_is_left_to_the_responder_and_its_owner_never_backs_off():
    host = build_sidecar_host("nginx")
    for count in range(1, 5):
        assert host.run(host.harness.seconds + 400, 5) == ["app"] * count
        reason = host.requests[-1].spec.reason
        assert read_annotations(reason).following == ()
        assert is_restarted(host.harness.pods[-1], reason)
        host.redeploy("app", leak(50, 100, host.harness.seconds, 2))


def test_nginx_sidecar_needs_the_upstreams_on_the_network_of_its_owner():
    host = build_sidecar_host("nginx")
    stop_web(host, "shop")
    assert host.run(340, 5) == []
    assert "shop/proxy may fail to start without shop/web" in read_alarm(host)


def test_neighbor_on_the_default_network_is_no_upstream():
    host = build_host({"addresses": {"bridge": "172.17.0.2"}})
    stop_web(host, "bridge")
    assert host.run(340, 5) == ["proxy"]


@pytest.mark.parametrize(
    ("labels", "names"),
    [
        (
            {"service": "edge", "role": "web", "destination": ""},
            ("edge-web-1a2b", "edge-web-3c4d"),
        ),
        (
            {"coolify.managed": "true", "coolify.type": "application"},
            ("edge-20260908T141530", "edge-20260908T151530"),
        ),
    ],
    ids=["kamal", "coolify"],
)
@pytest.mark.parametrize("is_deploying", [True, False])
def test_release_is_not_stopped_while_another_runs(labels, names, is_deploying):
    other = {"labels": labels, "runtime_name": names[1] if is_deploying else "blog"}
    release = {"labels": labels, "runtime_name": names[0]}
    host = build_host(release, {"next": flat(50)}, {"next": other})

    assert host.run(340, 5) == ([] if is_deploying else ["proxy"])
    assert not is_deploying or "while another release of it runs" in read_alarm(host)


def test_hold_keeps_the_remaining_dependents_running_with_their_owner():
    sharer = NETWORK | {"depends_on": ("shop/proxy",), "attached_to": ("shop/proxy",)}
    curves = {"one": flat(20), "two": flat(10)}
    host = build_host({"image": "gluetun"}, curves, {"one": sharer, "two": sharer})
    assert host.run(340, 5) == ["one"]
    hold = OperatorCommand(verb="Hold", target="shop/proxy")
    host.harness.deliver(CommandUpdate(topic="evictd/v1/edge/wishes/acme.io/me/hold", command=hold))
    assert host.run(340, 5) == ["one"]


def test_pooler_is_not_restarted_at_the_address_of_a_stopped_upstream():
    front = PROXY | {"addresses": {"shop": "172.18.0.9"}}
    pooler = {"image": "pgbouncer", "addresses": {"shop": "172.18.0.4"}}
    host = build_host(pooler, {"front": flat(10)}, {"front": front})
    stop_web(host, "shop")
    assert host.run(340, 5) == []
    assert "would take the address of the stopped shop/web" in read_alarm(host)
