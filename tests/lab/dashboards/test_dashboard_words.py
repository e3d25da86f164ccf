"""The dashboard's text for a real eviction of a demo node's workload, and its amounts."""

import re

import pytest
from playwright.sync_api import Page, expect
from tests.lab.browser import browser, expected_errors, forbid_blocking_calls, page, panel
from tests.lab.dashboard import evictd, observe, visit

from evictd.core.signals.quantities import format_rounded
from lab.worker_processes import WorkerProcesses

__all__ = ["browser", "evictd", "expected_errors", "forbid_blocking_calls", "page"]

pytestmark = [pytest.mark.slow, pytest.mark.timeout(180)]


def test_eviction_is_described_in_plain_words(page: Page, evictd: WorkerProcesses) -> None:
    visit(page, evictd, "node=demo-words")
    observe(evictd, "demo-words", {"web": 900}, available="107374182")

    reason = "vailable memory fell to 102.4Mi, below the hard threshold of 500Mi"
    expect(panel(page, "History")).to_contain_text(reason)
    expect(panel(page, "Events")).to_contain_text("Responder finished")
    expect(panel(page, "Events")).not_to_contain_text(re.compile(r"ResponderC|k8s\.io|evictd\.io"))
    panel(page, "History").get_by_role("button", name="shop/web").click()
    expect(page.get_by_role("dialog")).to_contain_text(reason)


def test_rejected_label_is_shown_as_text(page: Page, evictd: WorkerProcesses) -> None:
    problem = "label evictd.priority=<b>critical</b>: expected an integer, as in `5`"
    pods = [{"namespace": "shop", "name": "web", "labelProblems": [problem]}]
    signals = {"memory.available": {"available": "2Gi", "capacity": "4Gi"}}
    visit(page, evictd, "node=demo-labels")
    evictd.send(
        "evictd/v1/demo-labels/observation", {"signals": signals, "pods": pods}, retain=False
    )
    expect(panel(page, "Workloads")).to_contain_text(problem.replace("`", ""))
    expect(panel(page, "Workloads").locator("td code")).to_have_text("5")
    expect(panel(page, "Health")).to_contain_text("shop/web: " + problem.replace("`", ""))


def test_amounts_agree_with_those_in_messages(page: Page, evictd: WorkerProcesses) -> None:
    amounts = [0, 1023, 1024, 1280, 1792, 107374182, (1 << 20) - 1, 1000 << 20, -(5 << 20), 1 << 61]
    visit(page, evictd)
    expect(panel(page, "Signals")).to_be_visible()
    script = """async ([signal, amounts]) => {
        const { formatAmount } = await import("./dashboard/format.js");
        return amounts.map((amount) => formatAmount(signal, amount));
    }"""
    for signal, values in (("memory.available", amounts), ("pid.available", [7, 4194304])):
        shown = page.evaluate(script, [signal, [float(value) for value in values]])
        assert shown == [format_rounded(signal, value) for value in values]
