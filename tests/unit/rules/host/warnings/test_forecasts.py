"""Forecasts name the growing workload in time, and say what the evictor then really does."""

from datetime import timedelta

import pytest
from msgspec import structs
from tests.unit.workers.evictor.harnesses.default_host import (
    HARD,
    HOUR,
    MIB,
    MINUTE,
    DefaultHost,
    StallingHost,
    bump,
    flat,
    leak,
    ramp,
)
from tests.unit.workers.evictor.harnesses.disk_samples import host as disk_host
from tests.unit.workers.evictor.harnesses.disk_samples import observe_disk
from tests.unit.workers.evictor.harnesses.evictor import START, EvictorHarness, pod_of, rules_of
from tests.unit.workers.evictor.harnesses.restart_above_host import RestartAboveHost

from evictd.interfaces.views.predictions.forecasts import describe_forecast
from evictd.rules.host.warnings.forecast import outcomes
from evictd.workers.evictor.inputs import CommandUpdate
from evictd_schemas import DeclaredResponder, OperatorCommand, PodStatistics, ProcessStatistics
from evictd_schemas.values.decision import Mode

BEGIN = 10 * MINUTE
FAST = leak(100, 8, BEGIN, 1)
END = BEGIN + 100
"""When `FAST` has used up the 800Mi that `shop` leaves above the hard threshold."""


def shop(app=FAST, worker=50, settings="", free=HARD + 800, **fields):
    curves = {"app": app, "worker": flat(worker), "db": flat(6000)}
    labelled = {"labelled": True}
    others = {"worker": {"priority": -100, **labelled}, "db": {"protected": True}}
    return DefaultHost(free, curves, {"app": labelled | fields, **others}, settings)


def summaries(harness, holds=()):
    return [
        describe_forecast(item, seconds_of(item) - harness.seconds, holds).summary
        for item in harness.state.decision.forecasts
    ]


def seconds_of(forecast):
    return (forecast.expected_time - START).total_seconds()


def follow(host, until, step):
    """Return each sample's time and forecasts, up to the first eviction."""
    samples = []
    while host.harness.seconds < until and not host.run(host.harness.seconds + step, step):
        samples.append((host.harness.seconds, host.harness.state.decision.forecasts))
    return samples


@pytest.mark.parametrize("free", [HARD + 1, HARD - 200])
@pytest.mark.parametrize(("growth", "is_forecast"), [(1, False), (11, False), (400, True)])
def test_full_host_needs_notable_growth_for_a_forecast(free, growth, is_forecast):
    host = shop(leak(100, growth, BEGIN, 10 * MINUTE), free=free, protected=True, worker=1)
    host.run(BEGIN, step=MINUTE)

    forecasts = []
    for minute in range(1, 11):
        host.run(BEGIN + minute * MINUTE, step=10)
        forecasts += host.harness.state.decision.forecasts
    assert bool(forecasts) is is_forecast


def test_fast_leak_is_named_and_then_evicted_as_forecast():
    host = shop()
    host.run(END - 20, step=10)
    assert summaries(host.harness) == ["shop/app is growing; evictd will restart it in about 20 s."]
    assert host.run(END + 10, step=1) == ["app"]
    assert host.harness.state.decision.forecasts == ()


@pytest.mark.parametrize(
    ("duration", "step"), [(100, 10), (100, 1), (20 * MINUTE, 10), (12 * HOUR, 2 * MINUTE)]
)
@pytest.mark.parametrize("noise", [0, 30])
def test_forecast_comes_early_and_stays_until_the_eviction(duration, step, noise):
    curve = leak(100, 800, BEGIN, duration)
    host = shop(lambda s: curve(s) + noise * (s % 47) / 47)
    host.run(BEGIN, step=MINUTE)
    samples = follow(host, BEGIN + 2 * duration, step)
    first = next(index for index, (_, forecasts) in enumerate(samples) if forecasts)
    assert host.victims == ["app"]
    assert samples[first][0] <= BEGIN + 0.75 * duration
    for _, (forecast,) in samples[first:]:
        assert [pod.name for pod in forecast.victims] == ["app"]
        assert seconds_of(forecast) == pytest.approx(host.harness.seconds, abs=duration / 4)


@pytest.mark.parametrize("ending", ["eviction", "crash"])
@pytest.mark.parametrize("duration", [60, 100, 300])
def test_forecast_of_a_recurring_leak_ignores_its_earlier_rounds(ending, duration):
    host = shop(leak(100, 800, BEGIN, duration))
    host.run(BEGIN, step=MINUTE)
    start = BEGIN
    for _ in range(4):
        end = start + duration * (2 if ending == "eviction" else 0.9)
        count, forecasts = len(host.victims), []
        while host.harness.seconds < end and len(host.run(host.harness.seconds + 2, 2)) == count:
            forecasts += host.harness.state.decision.forecasts
        rates = [item.per_second / MIB for item in forecasts]
        assert rates or ending == "crash", "only an eviction keeps the peak out of the baseline"
        assert rates == pytest.approx([800 / duration] * len(rates), rel=0.15)
        start = host.harness.seconds
        host.redeploy("app", leak(100, 800, start, duration))


@pytest.mark.parametrize(
    ("options", "action", "victims"),
    [
        ({"action": "restart"}, "evictd will restart it in about 20 s", ["app"]),
        ({"worker": 2000}, "evictd will stop shop/worker instead in about 20 s", ["worker"]),
        # The worker covers the growth so far, but not what it will be at the threshold.
        ({"worker": 1200}, "evictd will restart it in about 20 s", ["app"]),
        (
            {"protected": True},
            "memory runs low in about 20 s, and evictd will not stop it because it is protected",
            [],
        ),
        (
            {"labelled": False, "settings": "candidates: labelled"},
            (
                "memory runs low in about 20 s, and evictd will raise its OOM score so that the "
                "kernel kills it first"
            ),
            [],
        ),
        (
            {"labelled": False, "settings": "candidates: labelled\nlastResort: none"},
            "memory runs low in about 20 s, and evictd will not stop it because it is not opted in",
            [],
        ),
        (
            {"labelled": False, "settings": "candidates: labelled\nlastResort: evict"},
            "evictd will restart it in about 20 s",
            ["app"],
        ),
    ],
)
def test_outcome_is_what_the_evictor_then_does(options, action, victims):
    host = shop(**options)
    host.run(END - 20, step=10)
    assert summaries(host.harness) == [f"shop/app is growing; {action}."]
    (forecast,) = host.harness.state.decision.forecasts
    assert host.run(END + 10, step=1) == victims
    assert victims or bool(host.harness.state.decision.steered) == forecast.steered


def test_observe_mode_says_what_would_happen():
    host = shop()
    host.harness.rules = structs.replace(host.harness.rules, mode=Mode.OBSERVE)
    host.run(END - 20, step=10)
    assert summaries(host.harness) == [
        "shop/app is growing; evictd would stop it in about 20 s, but is not in act mode."
    ]


@pytest.mark.parametrize(
    ("include_hard", "until", "victims"),
    [(False, END + 60, ["app"]), (True, END + 60, []), (True, END - 10, ["app"])],
)
def test_hold_counts_if_it_covers_the_eviction(include_hard, until, victims):
    host = shop()
    host.run(END - 30, step=10)
    hold = OperatorCommand(
        verb="Hold", include_hard=include_hard, until=START + timedelta(seconds=until)
    )
    if not victims:
        assert summaries(host.harness, [hold])[0].endswith("but a hold delays that.")
    host.harness.deliver(CommandUpdate(topic="evictd/v1/n/wishes/acme.io/me/hold", command=hold))
    host.run(END - 20, step=10)
    verb = "stop" if until > END else "restart"  # A hold delays the restore.
    ending = f"will {verb} it in about 20 s." if victims else "will not stop it because it is held."
    assert summaries(host.harness, [hold])[0].endswith(ending)
    assert host.run(END + 10, step=1) == victims


@pytest.mark.parametrize(
    "options",
    [
        {"eviction_responders": (DeclaredResponder(name="acme.io/drain"),)},
        {"termination_grace_period_seconds": 40},
        {
            "settings": "evictionSoft: {memory.available: 1200Mi}\n"
            "evictionSoftGracePeriod: {memory.available: 20s}"
        },
    ],
)
def test_soft_eviction_is_forecast_for_its_own_time(options):
    host = shop(free=HARD + 2400, **options)
    host.run(BEGIN + 150, step=10)
    (forecast,) = host.harness.state.decision.forecasts
    assert host.run(BEGIN + 300, step=1) == ["app"]
    assert (forecast.hard, host.requests[0].spec.type) == (False, "Soft")
    assert seconds_of(forecast) == pytest.approx(host.harness.seconds, abs=5)


def test_free_swap_counts_as_headroom():
    host = StallingHost(HARD + 800, {"app": FAST}, stall_start=HOUR, swap=4000)
    assert not any(forecasts for _, forecasts in follow(host, END + 30, 10))


@pytest.mark.parametrize(
    "curve",
    [
        ramp(100, 1500, BEGIN, MINUTE),
        ramp(100, 4000, BEGIN, 1),
        bump(flat(100), 4000, BEGIN, 15, 40),
    ],
)
def test_warm_up_step_or_spikes_are_not_even_projected(curve, monkeypatch):
    monkeypatch.delattr(outcomes, "project")
    host = shop(curve, free=HARD + 5000)
    assert not any(forecasts for _, forecasts in follow(host, 2 * BEGIN, 10))


def test_forecast_ends_with_the_growth():
    host = shop(ramp(100, 640, BEGIN, 80))
    times = [seconds - BEGIN for seconds, forecasts in follow(host, HOUR, 10) if forecasts]
    assert times == list(range(40, 100, 10))


def test_suspected_leak_has_no_forecast_once_it_is_flat():
    host = shop(ramp(100, 600, 0, 18 * HOUR))
    host.run(18 * HOUR, step=5 * MINUTE)
    assert summaries(host.harness) == ["shop/app is growing; evictd will restart it in about 6 h."]
    host.run(23 * HOUR, step=5 * MINUTE)
    assert summaries(host.harness) == []


def test_own_limit_comes_before_the_threshold():
    host = shop(limits={"memory": 660 * MIB})
    host.run(BEGIN + 50, step=10)
    assert summaries(host.harness) == [
        "shop/app is growing; the kernel will kill it at its limit of 660Mi in about 20 s."
    ]


def test_own_command_gets_no_forecast():
    host = DefaultHost(HARD + 800, {"db": flat(500)}, processes={"evictd": FAST})
    host.run(END - 20, step=10)
    assert host.harness.state.decision.forecasts == ()


def test_host_process_is_named():
    host = DefaultHost(HARD + 800, {"db": flat(500)}, processes={"backup": FAST})
    host.run(END - 20, step=10)
    (forecast,) = host.harness.state.decision.forecasts
    assert (forecast.pod.name, forecast.victims, forecast.steered) == ("backup-100", (), True)


@pytest.mark.parametrize("rate", [1, 5])
def test_restart_above_is_forecast(rate):
    host = RestartAboveHost(leak(20, rate, 0, 1)).run(260 / rate)
    (forecast,) = host.harness.state.decision.forecasts
    assert (forecast.boundary, forecast.outcome) == ("RestartAbove", "Restart")
    assert host.run(seconds_of(forecast) - 2).requests == []
    assert host.run(seconds_of(forecast) + 3).requests != []


def test_restart_above_in_observe_mode_leaves_the_kill():
    host = RestartAboveHost(leak(20, 5, 0, 1), "mode: observe").run(50)
    assert [item.outcome for item in host.harness.state.decision.forecasts] == ["Kill"]


def test_pid_leak_is_forecast():
    harness = EvictorHarness(rules_of("pid.available<100"))
    for count in (10, 10, 10, 110, 210, 310, 410):
        stats = PodStatistics(process_stats=ProcessStatistics(process_count=count))
        harness.pods = [pod_of("app", stats=stats)]
        harness.observe(signals={"pid.available": str(810 - count)})
    assert summaries(harness) == ["shop/app is growing; evictd will stop it in about 30 s."]


def test_disk_writer_is_forecast_and_then_evicted():
    harness = disk_host()
    for step in range(12):
        observe_disk(harness, f"{10_240 - 512 * step}Mi", f"{1 + 512 * step}Mi")
    assert summaries(harness) == [
        "shop/small is filling the disk; evictd will stop it in about 2 min."
    ]
    assert observe_disk(harness, "1536Mi", "8705Mi", after=180).victims == ["small"]
