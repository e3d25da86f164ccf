"""The downsampled signal history."""

from evictd.interfaces.gateway.signal_history import SIGNALS_MAX, SignalHistory

DAY = 86_400
START = 20_000 * DAY


def record(samples: dict[int, float]) -> SignalHistory:
    history = SignalHistory()
    for seconds, value in samples.items():
        history.add(START + seconds, {"memory": value})
    return history


def test_brief_dip_is_visible_the_next_morning_after_a_restart() -> None:
    history = SignalHistory.decode(record({0: 900, 1: 5, 2: 900, DAY // 2: 800}).encode())
    series = history.read(START + DAY // 2, DAY)
    points = {
        series.start + index * series.step_seconds: value
        for index, value in enumerate(series.signals["memory"])
        if value is not None
    }
    assert points == {START: 5, START + DAY // 2: 800}


def test_gaps_do_not_show_values_from_the_previous_lap() -> None:
    history = record({0: 1, 10: 1, 20: 1, 3590: 7, 3610: 8})
    assert history.read(START + 3620, 40).signals == {"memory": [7, None, 8, None]}


def test_recording_continues_after_the_clock_is_set_back() -> None:
    values = record({0: 9, 100: 1, 10: 8}).read(START + 10, 3600).signals["memory"]
    assert [value for value in values if value] == [9, 8]


def test_signal_count_and_values_are_bounded() -> None:
    history = SignalHistory()
    history.add(START, {str(number): 10**400 for number in range(100)})
    assert list(history.read(START, 10).signals.values()) == [[None]] * SIGNALS_MAX
