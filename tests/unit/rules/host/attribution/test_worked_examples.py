"""The examples in the docstrings of the growth calculations. Amounts are in mebibytes."""

from array import array

from evictd.core.usage.history import DAY_SECONDS, Series, UsageHistory
from evictd.rules.host.attribution.growth import Growth, Timeline

EVEN_LEAK = range(100, 601, 10)


def build_timeline(usage, spacing_seconds=60) -> Timeline:
    series = Series(uid="1", usage=array("d", usage), since_seconds=0)
    times = tuple(index * spacing_seconds for index in range(len(usage)))
    return Timeline(UsageHistory(times=times, series={"web": series}), "web")


def assert_states(member, text: str) -> None:
    assert text in " ".join(member.__doc__.split())


def test_baseline_is_the_lowest_daily_peak():
    timeline = build_timeline([100, 300, 100, 900, 100, 320, 100, 100, 800], DAY_SECONDS / 2)
    assert_states(Timeline.baseline, f"Its baseline is {timeline.baseline:g}Mi.")


def test_young_baseline_is_the_peak_of_the_first_fifth():
    assert_states(Timeline.baseline, f"so its baseline is {build_timeline(EVEN_LEAK).baseline:g}Mi")


def test_steady_usage_is_the_highest_plateau():
    timeline = build_timeline([100] * 31 + [400] * 15 + [500, 600, 700, 800, 900])
    highest, lower = timeline.find_steady(), timeline.find_steady(below=300)
    assert_states(Timeline.find_steady, f"The result is {highest:g}Mi, or {lower:g}Mi if")


def test_even_leak_has_no_steady_usage():
    assert build_timeline(EVEN_LEAK).find_steady() is None


def test_quick_early_rise_is_settled():
    growth = build_timeline([100] + [500] * 10 + [*range(520, 701, 20)]).measure_growth(100)
    assert_states(Growth.unsettled, f"leaves {growth.unsettled:g}Mi of the {growth.amount:g}Mi")


def test_quarter_of_an_even_leak_is_settled():
    growth = build_timeline(range(100, 701, 30)).measure_growth(100)
    assert_states(Growth.unsettled, f"would leave {growth.unsettled:g}Mi")
