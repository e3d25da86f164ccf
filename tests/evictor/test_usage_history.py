"""The bounds of the usage history, and its stored form."""

import zlib
from datetime import timedelta
from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.evictor.harness import NODE, START

from evictd.evictor.relief import usage_history
from evictd.evictor.relief.growth import Shape, estimate_growth_limit, measure_growth
from evictd.evictor.relief.samples import UsageSample
from evictd.evictor.relief.tracking import record_samples
from evictd.evictor.relief.usage_history import DAY_SECONDS, INTERVALS_MAX, STOPPED_MAX
from evictd_schemas import Moment, Observation, Pod

MEMORY = "memory.available"


def record(histories, seconds, usage, boot_id=None):
    """Add a sample. `usage` is by UID, whose part before any `#` is the workload's name."""
    time = START + timedelta(seconds=seconds)
    pods = tuple(Pod(namespace="shop", name=uid.partition("#")[0], uid=uid) for uid in usage)
    sample = UsageSample(
        moment=Moment(time=time, boot_id=boot_id),
        capacity=1 << 40,
        free=0,
        used=1 << 40,
        usage=usage,
    )
    observation = Observation(node=NODE, time=time, signals={}, pods=pods)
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
    assert len(series) == STOPPED_MAX + 4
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
            growth = measure_growth(histories[MEMORY], name, significant=2**40)
            assert growth is None or growth.per_second >= 0
            assert growth is None or growth.amount <= estimate_growth_limit(histories[MEMORY], name)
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


def test_growth_is_steady_when_each_sample_comes_twice_as_soon_as_the_last():
    histories = {}
    for seconds in (0, 10, 20, 36, 44, 48, 50):
        histories = record(histories, seconds, {"web": 100 * max(20, seconds)})
    growth = measure_growth(histories[MEMORY], "shop/web")
    assert (growth.shape, growth.before) == (Shape.STEADY, 2000)
