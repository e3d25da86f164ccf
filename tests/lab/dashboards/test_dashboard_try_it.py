"""Run the scenarios of "Try it" in Chromium, against `evictd up` and its own Mosquitto."""

import re

import pytest
from playwright.sync_api import expect
from tests.lab.browser import (
    PHONE,
    browser,
    check_layout,
    click,
    expected_errors,
    forbid_blocking_calls,
    page,
    panel,
)
from tests.lab.dashboard import evictd, visit
from tests.walkthrough import SECTIONS

__all__ = ["browser", "evictd", "expected_errors", "forbid_blocking_calls", "page"]

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

SCENARIOS = {
    "Hard threshold": ("1", "cache db"),
    "Soft threshold that recovers": ("12", "cache web"),
    "Soft threshold that lasts": ("1", "cache"),
    "Minimum reclaim": ("123", "web"),
    "Transition period": ("12", "cache db"),
    "Ranking": ("12222", "dns"),
    "Reclaim that is enough": ("1", "uploads web"),
    "Reclaim that is not enough": ("1", "web"),
    "Separate image file system": ("12", "builder"),
    "Admission": ("12345", "db"),
    "Default responder": ("12", ""),
    "Two requesters": ("12345", "web"),
    "Hand-over on completion": ("1234", ""),
    "Heartbeats": ("123345", ""),
    "Hand-over on a missed heartbeat": ("1234", ""),
    "Garbage collection": ("1234", ""),
}
"""The steps to press, and the workloads that remain."""
HIDDEN_BY_GREP = re.compile("Attempting to reclaim|built-in responder")


@pytest.fixture(autouse=True)
def open_panel(page, evictd, expected_errors):
    expected_errors.append("404")  # The page may be fetching the node while a scenario removes it.
    visit(page, evictd)
    click(page, "Try it")


def find_step(page, number):
    return page.get_by_role("group", name="Steps").get_by_role("button").nth(int(number) - 1)


def is_step(response):
    return response.request.post_data_json not in (None, {"example": "remove"})


def press(page, numbers):
    for number in numbers:
        step = find_step(page, number)
        expect(step).to_be_enabled()
        with page.expect_response(is_step):
            step.click(delay=300)


def start(page, title, numbers):
    page.get_by_label("Scenario").select_option(title)
    expect(panel(page, "Try it")).to_contain_text("None yet.")
    press(page, numbers)


def list_walkthrough_events(title):
    consoles = (text for language, text in SECTIONS[title] if language == "console")
    return [line.partition(": ")[2] for text in consoles for line in text.splitlines()]


def test_scenarios_follow_the_walkthrough_one_after_another(page):
    expect(page.get_by_label("Scenario").locator("option")).to_have_text(list(SECTIONS))
    events = page.get_by_role("log").get_by_role("listitem").filter(has_not_text=HIDDEN_BY_GREP)
    history = panel(page, "History").get_by_role("listitem")
    workloads = panel(page, "Workloads").locator("td strong")

    for title in SECTIONS:
        steps, remaining = SCENARIOS[title]
        start(page, title, steps)

        messages = list_walkthrough_events(title)
        expect(events, title).to_have_count(len(messages), timeout=30_000)
        expect(events.first, title).to_contain_text(messages[-1][1:])

        names = [f"shop/{name}" for name in remaining.split()]
        for name in names:
            expect(workloads.filter(has_text=name).first, title).to_be_visible()
        expect(workloads, title).to_have_count(len(names))
        assert sorted(workloads.all_inner_texts()) == names, title
        expect(page.locator("main > header"), title).to_contain_text(f"{len(names)} workload")

        endings = sum(text.startswith(("Evicted ", "no request to evict")) for text in messages)
        expect(history, title).to_have_count(endings)
        expect(panel(page, "Try it").get_by_role("alert")).to_have_count(0)


def test_steps_wait_for_their_turn_and_run_once(page):
    start(page, "Transition period", "")
    expect(find_step(page, 2)).to_be_disabled()

    find_step(page, 1).dblclick(delay=50)
    expect(find_step(page, 1)).to_be_disabled()
    press(page, "2")

    expect(page.get_by_role("log")).to_contain_text("no memory threshold is met", timeout=30_000)
    expect(page.get_by_role("log").get_by_text("Evicted", exact=True)).to_have_count(1)


def test_starting_over_during_an_eviction_leaves_no_trace(page):
    start(page, "Hand-over on completion", "12")
    chain = panel(page, "Running evictions").get_by_role("list", name="Responders")
    expect(chain).to_contain_text(re.compile("drainActive.*backupInactive.*responderInactive"))
    expect(find_step(page, 4)).to_be_disabled()

    click(page, "Start over")
    press(page, "12")

    expect(chain).to_contain_text("drainActive")
    expect(page.get_by_role("log").get_by_role("listitem")).to_have_count(2)
    expect(panel(page, "History")).to_contain_text("No evictions are on record.")


def test_phone_keeps_the_result_in_view(page):
    page.set_viewport_size({"width": PHONE, "height": 740})
    start(page, "Heartbeats", "123")

    countdown = panel(page, "Try it").get_by_text(re.compile(r"Heartbeat \d+ s ago · deadline in"))
    for element in (find_step(page, 3), countdown, page.get_by_role("log").locator("strong").first):
        expect(element).to_be_in_viewport(ratio=1)
    check_layout(page, "heartbeats")


def test_steps_that_only_read_show_their_answer(page):
    result = panel(page, "Try it").get_by_role("status")
    start(page, "Admission", "12")
    expect(result).to_contain_text("not admitted: the node has MemoryPressure")
    press(page, "34")
    expect(panel(page, "Signals")).to_contain_text("2Gi")
    press(page, "5")
    expect(result).to_have_text(re.compile("^admitted"))

    start(page, "Garbage collection", "1234")
    expect(result).to_have_text(re.compile(r"^Evictions of this scenario: pod-\d-web$"))
