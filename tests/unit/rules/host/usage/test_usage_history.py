"""The bounds of the usage history, and its stored form."""

import zlib
from datetime import timedelta
from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.unit.workers.evictor.harnesses.evictor import NODE, START

from evictd.core.usage import history as usage_history
from evictd.core.usage.history import DAY_SECONDS, INTERVALS_MAX, STOPPED_MAX
from evictd.rules.host.attribution.growth import Measurement
from evictd.rules.host.attribution.samples import UsageSample
from evictd.rules.host.attribution.tracking import record_samples
from evictd_schemas import Moment, Observation, Pod

MEMORY = "memory.available"


def record(histories, seconds, usage, boot_id=None, *, is_complete=True):
    """Add a sample. `usage` is by UID, whose part before any `#` is the workload's name."""
    time = START + timedelta(seconds=seconds)
    pods = tuple(Pod(namespace="shop", name=uid.partition("#")[0], uid=uid) for uid in usage)
    sample = UsageSample(
        moment=Moment(time=time, boot_id=boot_id),
        capacity=1 << 40,
        free=0,
        used=1 << 20,
        usage=usage,
    )
    observation = Observation(
        node=NODE, time=time, signals={}, pods=pods, pods_complete=is_complete
    )
    return record_samples(histories, {MEMORY: sample}, observation)


def test_history_spans_two_weeks_at_decreasing_resolution_and_keeps_peaks():
    histories = {}
    for index in range(20 * 144):
        histories = record(histories, index * 600, {"web": 900 if index == 1001 else 100})
    history = histories[MEMORY]
    widths = [end - start for start, end in pairwise(history.times)]
    assert len(history.times) <= INTERVALS_MAX
    assert 14 * DAY_SECONDS < history.times[-1] - history.times[0] < 16 * DAY_SECONDS
    assert widths[-1] == 600 < widths[1] <= max(widths) <= 3 * 3600
    usage = history.series["shop/web"].usage
    index = usage.index(900)
    assert len(usage) == len(history.times)
    assert history.times[index - 1] < 1001 * 600 <= history.times[index]


def test_short_jobs_do_not_accumulate_or_displace_a_stopped_service():
    histories = {}
    for index in range(400):
        jobs = {f"job-{index}-{number}": 5 for number in range(3)}
        histories = record(histories, index * 10, {**jobs, **({"web": 100} if index < 50 else {})})
    series = histories[MEMORY].series
    first_jobs, running = 3, 3
    assert series.keys() > {"", "shop/web"}
    assert len(series) == STOPPED_MAX + first_jobs + running + 2
    assert max(series["shop/web"].usage) == 100


@given(
    st.lists(
        st.tuples(
            st.sampled_from([-3600, 0, 0.1, 10, 5 * DAY_SECONDS, 40 * DAY_SECONDS]),
            st.dictionaries(
                st.sampled_from(["a", "a#2", "b"]), st.none() | st.integers(0, 2**70), max_size=2
            ),
        ),
        min_size=1,
        max_size=25,
    )
)
def test_any_sequence_of_samples_can_be_measured_and_stored(samples):
    histories, seconds = {}, 0
    for elapsed, usage in samples:
        seconds += elapsed
        histories = record(histories, seconds, usage)
        for name in histories[MEMORY].series:
            measurement = Measurement(history=histories[MEMORY], pressure_seconds=elapsed % 7)
            assert measurement.timeline_of(name).usual >= 0
            if growth := measurement.growth_of(name):
                assert min(growth.per_second, growth.seconds, growth.largest_step) > 0
                assert -1e-6 <= growth.unsettled / growth.amount <= 1
    assert usage_history.decode(usage_history.encode(histories)) == histories


def test_damage_anywhere_in_the_stored_form_is_detected():
    histories = {}
    for index in range(20):
        histories = record(histories, index, {"web": index**5})
    content = usage_history.encode(histories)
    for index in range(len(content)):
        with pytest.raises(ValueError, match=r"."):
            usage_history.decode(content[:index])
        changed = content[:index] + bytes([content[index] ^ 0xFF]) + content[index + 1 :]
        with pytest.raises(ValueError, match=r"."):
            usage_history.decode(changed)


def test_newer_format_is_refused():
    content = zlib.compress(b"\x82\xa7version\x02\xa7signals\x80")
    with pytest.raises(ValueError, match="format version 2"):
        usage_history.decode(content)


@pytest.mark.parametrize("times", [(0, 20, 36, 44, 48, 50), (0, 20, 22, 26, 34, 50), range(51)])
def test_even_growth_is_a_quarter_settled_however_it_is_sampled(times):
    histories = {}
    for seconds in times:
        histories = record(histories, seconds, {"web": 100 * max(20, seconds)})
    growth = Measurement(history=histories[MEMORY]).growth_of("shop/web")
    assert (growth.amount, growth.unsettled, growth.seconds) == pytest.approx((3000, 2250, 30))


def record_services(count):
    usage = {f"service-{index}": 100 for index in range(count)}
    return record(record({}, 0, usage), 10, usage)


def test_incomplete_list_ends_no_instance_and_changes_no_peak():
    histories = record_services(150)
    before = histories[MEMORY].series
    after = record(histories, 20, {}, is_complete=False)[MEMORY].series
    assert {name: (item.uid, max(item.usage)) for name, item in after.items()} == {
        name: (item.uid, max(item.usage)) for name, item in before.items()
    }


def test_empty_list_after_a_reboot_keeps_every_history_for_some_hours():
    histories = record(record_services(150), DAY_SECONDS, {"job": 1}, boot_id="two")
    assert len(histories[MEMORY].series) == 152
    histories = record(histories, DAY_SECONDS + 4 * 3600, {}, boot_id="two")
    assert len(histories[MEMORY].series) == STOPPED_MAX + 2
