// The "Try it" panel: publish example messages to a demo node and follow the events they cause.

import { request } from "./api.js";
import { button, note, panel } from "./components.js";
import { h } from "./dom.js";
import { eventEntry, timeline } from "./history.js";
import { GROUPS, SCENARIOS } from "./scenarios.js";
import { currentTime, notifications, setState, state } from "./store.js";

/** The only node to which the gateway publishes examples. */
const NODE = "demo-try";
const EVENTS_MAX = 100;
const RESPONSE_TIMEOUT_MS = 5000;

export const tryIt = {
  isOpen: false, wasOffered: false, scenario: Object.keys(SCENARIOS)[0], command: "", result: "", isCopied: false, error: "", publishTime: null, events: [],
};

function change(changes) {
  Object.assign(tryIt, changes);
  setState({});
}

notifications.addEventListener("event", ({ detail }) => {
  if (detail.node === NODE) change({ events: [detail, ...tryIt.events].slice(0, EVENTS_MAX) });
});

export function showTryIt() {
  change({ isOpen: true, wasOffered: true });
}

export function hideTryIt() {
  change({ isOpen: false });
  document.getElementById("try-it-toggle").focus();
}

/** Open the panel once if the first node shown is a host without workloads, whose page has little else. */
export function offerTryIt(detail) {
  if (tryIt.wasOffered || !detail?.summary.observed) return;
  tryIt.wasOffered = true;
  tryIt.isOpen = !detail.summary.demo && detail.ranking.items.every((row) => row.partOfEvictd);
}

export function selectScenario(scenario) {
  change({ scenario, command: "", result: "", error: "" });
}

/** Publish a scenario's first example to a new node, so that no earlier scenario affects it. */
export function startScenario(example) {
  change({ events: [] });
  return publishExample(example, state.nodes.has(NODE));
}

export async function publishExample(example, resets = false) {
  const isRemoval = example === "remove";
  if (isRemoval) location.hash = "";
  try {
    if (resets) await request("demo", { example: "remove" });
    const { command, result } = await request("demo", { example });
    change({ command, result, isCopied: false, error: "", publishTime: isRemoval ? null : currentTime() });
    if (!isRemoval) location.hash = `node=${NODE}`;
  } catch (error) {
    change({ error: error.message });
  }
}

export async function copyCommand() {
  try {
    await navigator.clipboard.writeText(tryIt.command);
    change({ isCopied: true });
  } catch {
    // The clipboard API is unavailable over plain HTTP, except on localhost.
    getSelection().selectAllChildren(document.getElementById("command"));
    change({ isCopied: document.execCommand("copy") });
  }
}

export function tryItPanel(now) {
  const { command, result, error, publishTime, events } = tryIt;
  const isUnanswered = publishTime !== null && now - publishTime > RESPONSE_TIMEOUT_MS && !state.nodes.has(NODE);
  const controls = h("div", { class: "row" },
    state.nodes.has(NODE) && button("Remove demo node", "publishExample", "remove"),
    button("Hide", "hideTryIt", ""),
  );
  return panel("Try it", controls,
    h("div", { class: "stack" },
      h("p", {}, `Choose a scenario to see evictd at work. Its buttons publish MQTT messages for the demo node ${NODE}, so nothing real is stopped.`),
      scenarioPicker(),
      scenarioSteps(SCENARIOS[tryIt.scenario]),
      result !== "" && h("p", { class: "notice info", role: "status" }, result),
      error !== "" && h("p", { class: "notice critical", role: "alert" }, error),
      isUnanswered && h("p", { class: "notice warning", role: "alert" },
        "No worker has answered. Check that evictd is running with ", h("code", {}, 'serve: ["demo-*"]'), ".",
      ),
      command !== "" && commandBox(),
      h("div", { class: "stack", "data-key": "events" },
        h("h3", {}, "Events, newest first"),
        h("div", { role: "log", "aria-label": "Demo events", tabindex: 0 },
          events.length > 0 ? timeline(events.map(eventEntry)) : note("None yet."),
        ),
      ),
    ),
  );
}

function scenarioPicker() {
  const option = (title) => h("option", { value: title, selected: title === tryIt.scenario }, title);
  return h("select", { "aria-label": "Scenario", "data-action": "selectScenario" },
    Object.entries(GROUPS).map(([label, scenarios]) => h("optgroup", { label }, Object.keys(scenarios).map(option))),
  );
}

function scenarioSteps({ description, steps }) {
  const step = ([label, example], index) =>
    button(steps.length > 1 ? `${index + 1}. ${label}` : label, index === 0 ? "startScenario" : "publishExample", example, { class: "primary" });
  return h("div", { class: "stack" },
    note(description),
    h("div", { class: "row", role: "group", "aria-label": "Steps" }, steps.map(step)),
  );
}

function commandBox() {
  return h("div", { class: "stack" },
    h("div", { class: "row" },
      h("h3", {}, "Equivalent command"),
      button(tryIt.isCopied ? "Copied" : "Copy", "copyCommand", "", { class: "end" }),
    ),
    h("pre", { id: "command", tabindex: 0 }, tryIt.command),
    note(
      "To give mosquitto_pub its login, run ", h("code", {}, "evictd client-config"), " once. Under Compose, run ",
      h("code", {}, "docker compose run --rm -T cli client-config -o script | sh"), ", or for one container ",
      h("code", {}, "docker exec evictd evictd client-config -o script | sh"), ".",
    ),
  );
}
