"""Use the dashboard in Chromium, against `evictd up` and its own Mosquitto."""

import json
import re
import shlex
import signal
import subprocess
import tempfile
import uuid
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from urllib.parse import quote, urljoin

import pytest
from playwright.sync_api import Locator, Page, Route, expect
from tests.lab.browser import (
    TOKEN,
    browser,
    check_layout,
    click,
    expected_errors,
    forbid_blocking_calls,
    page,
    panel,
    sign_in,
)
from tests.lab.dashboard import EXAMPLES, evictd, observe, run_evictd, visit
from tests.unit.interfaces.views.bus import EVICTED

from evictd_schemas.values.eviction import DEFAULT_RESPONDER
from lab.worker_processes import TIMEOUT_SECONDS, WorkerProcesses, until

__all__ = ["browser", "evictd", "expected_errors", "forbid_blocking_calls", "page"]

pytestmark = [pytest.mark.slow, pytest.mark.timeout(180)]


def tab_to(page: Page, target: Locator) -> None:
    expect(target).to_be_visible()
    stops = page.locator("a, button, input, select, summary, [tabindex]").count()
    for _ in range(stops + 1):  # One round also passes the browser's own controls.
        page.keyboard.press("Tab")
        if target.evaluate("element => element === document.activeElement"):
            return
    pytest.fail(f"{target} cannot be reached with the Tab key")


def open_scenario(page: Page, title: str) -> None:
    page.get_by_label("Scenario").select_option(title)


def publish_example(page: Page, label: str, file: str) -> str:
    """Press a button, check that it publishes the example `file`, and return the shown command."""
    example = {"example": file.removesuffix(".json")}
    with page.expect_response(lambda item: item.request.post_data_json == example) as response:
        click(page, label)
    command = response.value.json()["command"]
    expect(page.locator("#command")).to_have_text(command)
    assert json.loads(shlex.split(command)[-1]) == json.loads((EXAMPLES / file).read_text())
    return command


def test_try_it_evicts_and_so_does_the_shown_command(page: Page, evictd: WorkerProcesses) -> None:
    visit(page, evictd)
    expect(panel(page, "Workloads")).to_contain_text("No workloads found")
    click(page, "Try it")
    open_scenario(page, "Transition period")
    command = publish_example(page, "Report low memory", "memory-pressure.json")

    evicted = page.get_by_role("log").get_by_text("Evicted", exact=True)
    expect(evicted).to_have_count(1)
    expect(panel(page, "Health")).to_contain_text("Memory pressure")
    expect(panel(page, "History")).to_contain_text(re.compile("shop/web.*Evicted"))
    expect(panel(page, "Signals")).to_contain_text("hard 500Mi")
    expect(page.locator("svg .marker").first).to_contain_text("shop/web evicted")
    expect(panel(page, "Health")).not_to_contain_text("NoObservation")
    expect(panel(page, "Workloads")).not_to_contain_text("shop/web")
    expect(panel(page, "Next to be evicted")).not_to_contain_text("shop/web")

    subprocess.run(
        ["sh", "-ec", command], env=evictd.environment, check=True, timeout=TIMEOUT_SECONDS
    )
    expect(evicted).to_have_count(2)

    publish_example(page, "Report recovery", "memory-recovered.json")
    expect(panel(page, "Health")).to_contain_text("Recovering")
    page.get_by_role("link", name="2 nodes").click()
    expect(page.get_by_role("row").filter(has_text="demo-try")).to_contain_text("Recovering")
    page.go_back()
    expect(page.get_by_role("heading", level=1)).to_have_text("demo-try")


def test_demo_node_is_removed_while_the_page_fetches_it(
    page: Page, evictd: WorkerProcesses, expected_errors: list[str]
) -> None:
    expected_errors.append("404")
    visit(page, evictd)
    click(page, "Try it")
    open_scenario(page, "Transition period")
    publish_example(page, "Report low memory", "memory-pressure.json")
    expect(panel(page, "History")).to_contain_text(re.compile("shop/web.*Evicted"))
    url = urljoin(page.url, "api/v1/nodes/demo-try")
    delayed: list[Route] = []

    def delay(route: Route) -> None:
        delayed.append(route)

    page.route(url, delay)
    publish_example(page, "Report recovery", "memory-recovered.json")
    until("the page fetches the node", lambda: page.request.get(url).ok and delayed)

    click(page, "Remove demo node")
    until("the node is gone", lambda: page.request.get(url).status == 404)
    with page.expect_response(url) as response:
        delayed[0].continue_()

    assert response.value.status == 404
    expect(page.get_by_role("heading", level=1)).to_have_text("host-1")
    expect(panel(page, "Workloads")).to_contain_text("No workloads found")
    expect(page.get_by_role("main")).not_to_contain_text("demo-try")


def test_try_it_refuses_a_real_host(
    page: Page, evictd: WorkerProcesses, expected_errors: list[str]
) -> None:
    expected_errors.append("409")
    topic = "evictd/v1/demo-try/workers/all"
    evictd.send(topic, {"worker": "all", "status": "lost", "machine": "real"}, retain=True)
    try:
        visit(page, evictd, "node=demo-try")
        expect(page.get_by_role("main")).to_contain_text("evictd is not connected")
        click(page, "Try it")
        click(page, "Report low memory")
        expect(panel(page, "Try it")).to_contain_text("demo-try is not a demo node")
    finally:
        evictd.send(topic, b"", retain=True)


def test_html_appears_as_text(page: Page, evictd: WorkerProcesses) -> None:
    node, name, message = "demo-<i>&%3F?", "<b>&amp;<img>", '<img src="x"><b>draining</b>'
    root = f"evictd/v1/{node}"

    def send_example(topic: str, file: str) -> None:
        text = (EXAMPLES / file).read_text().replace('"web"', json.dumps(name))
        evictd.send(f"{root}/{topic}", text.encode(), retain=False)

    send_example("observation", "workload-with-responders.json")
    visit(page, evictd, "nodes")
    page.get_by_role("link", name=node).click()
    expect(panel(page, "Next to be evicted")).to_contain_text(name)
    send_example("evictionrequests/example.com/admin/shop/html", "request.json")
    expect(panel(page, "Running evictions")).to_contain_text(name)

    detail = page.request.get(urljoin(page.url, f"api/v1/nodes/{quote(node)}")).json()
    metadata = detail["evictions"][0]["metadata"]
    topic = f"{root}/evictions/shop/{metadata['name']}/responders/example.com/drain"
    evictd.send(topic, {"evictionUid": metadata["uid"], "message": message}, retain=False)
    expect(panel(page, "Running evictions")).to_contain_text(message)
    expect(panel(page, "Events")).to_contain_text(name)
    expect(page.get_by_role("main").locator("b, i, img")).to_have_count(0)


def test_updates_keep_keyboard_focus_and_selection(page: Page, evictd: WorkerProcesses) -> None:
    usage = {f"app-{number}": 100 - number for number in range(20)}
    observe(evictd, "demo-keys", usage)
    visit(page, evictd, "nodes")
    tab_to(page, page.get_by_role("link", name="demo-keys"))
    page.keyboard.press("Enter")
    expect(page.get_by_role("heading", name="demo-keys")).to_be_focused()
    ranking = panel(page, "Workloads")
    tab_to(page, ranking.get_by_role("button", name="Chart shop/app-3", exact=True))
    chart = page.get_by_role("img", name="Memory")
    tab_to(page, chart)
    page.keyboard.press("End")
    expect(panel(page, "Signals")).to_contain_text("2Gi at")

    ranking.get_by_text("shop/app-3", exact=True).evaluate(
        "e => getSelection().selectAllChildren(e)"
    )
    observe(evictd, "demo-keys", usage | {"app-3": 900})

    expect(ranking.locator("strong").first).to_have_text("shop/app-3")
    expect(ranking.get_by_text("shop/app-19", exact=True)).to_be_visible()
    expect(chart).to_be_focused()
    assert page.evaluate("getSelection().toString()") == "shop/app-3"


def test_long_names_fit_a_phone(page: Page, evictd: WorkerProcesses) -> None:
    page.set_viewport_size({"width": 340, "height": 700})
    visit(page, evictd, "node=demo-phone")
    click(page, "Try it")
    observe(evictd, "demo-phone", {"w" * 120: 900, "x" * 120: 100}, available="400Mi")
    expect(panel(page, "History")).to_contain_text("w" * 120)
    assert page.evaluate("document.documentElement.scrollWidth") == 340


def test_finished_jobs_do_not_displace_a_running_workload_from_the_chart(
    page: Page, evictd: WorkerProcesses
) -> None:
    observe(evictd, "demo-jobs", {f"job-{number}": 200 for number in range(6)})
    visit(page, evictd, "node=demo-jobs")
    expect(panel(page, "Memory by workload")).to_contain_text("shop/job-5")
    observe(evictd, "demo-jobs", {"db": 100})
    expect(panel(page, "Workloads")).to_contain_text("shop/db")
    page.reload()
    expect(panel(page, "Memory by workload")).to_contain_text("Showing 6 of 7 workloads that ran")
    expect(panel(page, "Memory by workload")).to_contain_text("shop/db")


def test_own_services_are_folded_away(page: Page, evictd: WorkerProcesses) -> None:
    pod = {"namespace": "shop", "stats": {"memory": {"workingSetBytes": "50Mi"}}}
    own = pod | {"name": "collector", "protected": True, "managedBy": "evictd"}
    signals = {"memory.available": {"available": "2Gi", "capacity": "4Gi"}}
    observation = {"signals": signals, "pods": [own, pod | {"name": "db"}]}
    evictd.send("evictd/v1/demo-own/observation", observation, retain=False)
    visit(page, evictd, "node=demo-own")
    expect(panel(page, "Memory by workload")).to_contain_text("shop/db")
    expect(page.get_by_role("main")).to_contain_text("1 workload ·")
    expect(page.get_by_role("main")).not_to_contain_text("shop/collector")
    page.get_by_text("evictd's own containers (1)").click()
    expect(panel(page, "Workloads")).to_contain_text(re.compile("shop/collector.*part of evictd"))


def test_incident_shows_a_restart_and_its_failed_responder(
    page: Page, evictd: WorkerProcesses
) -> None:
    observe(evictd, "demo-incident", {"web": 100})
    visit(page, evictd, "node=demo-incident")
    expect(panel(page, "Memory by workload")).to_contain_text(
        "only the samples that it has received"
    )
    now = datetime.now(UTC).isoformat()
    started = {"startTime": now, "completionTime": now}
    responders = [
        {"name": "example.com/drain", "failed": True, "message": "<b>timed out</b>", **started},
        {"name": DEFAULT_RESPONDER, "restarting": True, "killed": True, **started},
    ]
    status = {
        "conditions": [condition | {"lastTransitionTime": now} for condition in EVICTED],
        "targetResponders": [{"name": item["name"], "state": "Completed"} for item in responders],
        "responders": responders,
        "reason": {"message": "shop/web grew.", "annotations": {"cause": "shop/web"}},
    }
    eviction = {
        "metadata": {"namespace": "shop", "name": "pod-1-api", "uid": str(uuid.uuid4())},
        "spec": {"target": {"pod": {"name": "api", "uid": str(uuid.uuid4())}}},
        "status": status,
    }
    evictd.send("evictd/v1/demo-incident/evictions/shop/pod-1-api", eviction, retain=False)

    expect(panel(page, "History")).to_contain_text(
        "shop/apiRestartedresponder example.com/drain failedit had to be killed"
    )
    panel(page, "History").get_by_role("button", name="shop/api").click()
    dialog = page.get_by_role("dialog")
    expect(dialog.get_by_role("img", name="Memory of shop/web: peak 100Mi")).to_be_visible()
    expect(dialog).to_contain_text("example.com/drainFailed<b>timed out</b>")
    expect(dialog).to_contain_text("needs no restore")
    page.keyboard.press("Escape")
    expect(dialog).to_be_hidden()

    signals = {"nodefs.available": {"available": "30Gi", "capacity": "40Gi"}}
    evictd.send("evictd/v1/demo-incident/observation", {"signals": signals}, retain=False)
    expect(panel(page, "Signals")).to_contain_text("30Gi left")
    ended = {"lastTransitionTime": datetime.now(UTC).isoformat()}
    eviction |= {
        "metadata": {"namespace": "logs", "name": "pod-1-api", "uid": str(uuid.uuid4())},
        "status": {
            "conditions": [condition | ended for condition in EVICTED],
            "reason": {"signal": "nodefs.available"},
        },
    }
    evictd.send("evictd/v1/demo-incident/evictions/logs/pod-1-api", eviction, retain=False)
    panel(page, "History").get_by_role("button", name="logs/api").click()
    expect(dialog.get_by_role("img", name="Disk: lowest 30Gi left")).to_be_visible()


def test_new_node_is_not_called_stale(page: Page, evictd: WorkerProcesses) -> None:
    observation = {"node": "edge-new", "time": datetime.now(UTC).isoformat(), "signals": {}}
    evictd.send("evictd/v1/edge-new/observation", observation, retain=False)
    visit(page, evictd, "node=edge-new")
    expect(page.get_by_role("main")).to_contain_text("Incomplete data: no observation has been")
    evictd.send("evictd/v1/edge-new/observation", b"", retain=True)


def test_disconnected_node_is_marked_stale(page: Page, evictd: WorkerProcesses) -> None:
    observe(evictd, "demo-lost", {"web": 100})
    stopped = {"uid": str(uuid.uuid4()), "time": "2026-01-01T00:00:00Z", "restore": "manual"}
    evictd.send("evictd/v1/demo-lost/stopped/shop/batch", stopped, retain=True)
    visit(page, evictd, "node=demo-lost")
    expect(panel(page, "Health")).to_contain_text("Workload stopped")
    expect(panel(page, "Stopped workloads")).to_contain_text("shop/batch")

    evictd.send("evictd/v1/demo-lost/workers/all", {"worker": "all", "status": "lost"}, retain=True)
    expect(page.get_by_role("main")).to_contain_text("Stale data: evictd is not connected")
    expect(page.get_by_role("main")).to_have_class("stale")
    expect(panel(page, "Health")).to_contain_text("Unknown")


def test_silent_stream_is_marked_stale(page: Page, evictd: WorkerProcesses) -> None:
    page.clock.install()
    visit(page, evictd)
    expect(panel(page, "Signals")).to_be_visible()
    evictd.processes["up"].send_signal(signal.SIGSTOP)
    try:
        page.clock.fast_forward(20_000)
        expect(page.get_by_role("alert")).to_contain_text("Stale data")
        expect(panel(page, "Health")).to_contain_text("Unknown")
    finally:
        evictd.processes["up"].send_signal(signal.SIGCONT)
    expect(page.get_by_role("status")).to_have_text("Live")
    expect(page.get_by_role("main")).not_to_have_class("stale")


def test_token_prompt_and_gateway_shutdown(page: Page, expected_errors: list[str]) -> None:
    expected_errors += ["401", "net::ERR_"]
    with (
        tempfile.TemporaryDirectory() as directory,
        run_evictd(Path(directory), token=TOKEN) as evictd,
    ):
        page.goto(f"http://{evictd.settings['gateway']['listen']}/")
        expect(page.get_by_role("main")).to_contain_text("evictd sign-in")
        sign_in(page, "wrong")
        expect(page.get_by_role("main")).to_contain_text("The token was not accepted")
        sign_in(page)
        expect(panel(page, "Signals")).to_be_visible()
        page.reload()
        expect(panel(page, "Signals")).to_be_visible()
    expect(page.get_by_role("alert")).to_contain_text("Stale data")


def test_sign_in_link_works_once(
    page: Page, evictd: WorkerProcesses, expected_errors: list[str]
) -> None:
    expected_errors.append("401")
    link = evictd.call("sign-in").stdout.strip()
    page.goto(link)
    expect(panel(page, "Signals")).to_be_visible()
    assert "code" not in page.url

    click(page, "Sign out")
    expect(page.get_by_role("heading", name="Sign in")).to_be_visible()
    page.goto(link)
    expect(page.get_by_role("main")).to_contain_text("expired or was already used")


def test_table_of_a_thousand_nodes(page: Page, evictd: WorkerProcesses) -> None:
    def replay_fleet(route: Route) -> None:
        nodes = route.fetch(url=urljoin(route.request.url, "nodes")).json()
        healthy: dict[str, Any] = nodes["items"][0] | {"demo": False}
        healthy.update(health="Healthy", displayedHealth="Healthy")
        nodes["items"] = [healthy | {"node": f"edge-{number}"} for number in range(1000)]
        nodes["items"][700].update(health="Unknown", displayedHealth="Unknown")
        route.fulfill(body=f"event: nodes\ndata: {json.dumps(nodes)}\n\n")

    page.route("**/api/v1/stream", replay_fleet)
    visit(page, evictd, "")
    links = panel(page, "All nodes").get_by_role("link")
    expect(links).to_have_text([f"edge-{number}" for number in (700, *range(49))])
    click(page, "Next")
    expect(links.first).to_have_text("edge-49")
    page.get_by_role("searchbox").press_sequentially("999", delay=30)
    expect(links).to_have_text(["edge-999"])
    page.unroute_all(behavior="wait")


def test_host_without_workloads_offers_the_scenarios_first(
    page: Page, evictd: WorkerProcesses
) -> None:
    visit(page, evictd, "")
    expect(page.get_by_label("Scenario")).to_be_in_viewport()
    for title in ("Workloads", "History"):
        box = panel(page, title).bounding_box()
        assert box is not None
        assert box["height"] < 60
    check_layout(page, "first-view")

    click(page, "Report low memory")
    expect(panel(page, "History")).to_contain_text(re.compile("shop/web.*Evicted"))
    expect(page.get_by_role("main")).to_contain_text("2 workloads · sampled")
    assert (
        page.request.get(urljoin(page.url, "api/v1/nodes/demo-try")).json()["summary"]["workloads"]
        == 2
    )
    check_layout(page, "first-eviction")

    click(page, "Hide")
    expect(panel(page, "Try it")).to_be_hidden()
