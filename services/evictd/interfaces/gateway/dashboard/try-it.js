// The "Try it" panel: publish example messages to a demo node and follow the events they cause.

import { request } from "./api.js";
import { button, note, panel, withCode } from "./components.js";
import { h } from "./dom.js";
import { isRunning, listResponders, responderChain } from "./evictions.js";
import { eventEntry, timeline } from "./history.js";
import { GROUPS, SCENARIOS } from "./scenarios.js";
import { notifications, setState, state, waitFor } from "./store.js";

/** The only node to which the gateway publishes examples. */
const NODE = "demo-try";
const EVENTS_MAX = 100;
const RESPONSE_TIMEOUT_MS = 15_000;
const NO_ANSWER = 'No worker has answered. Check that evictd is running with `serve: ["demo-*"]`.';

export const tryIt = {
  isOpen: false, wasOffered: false, scenario: Object.keys(SCENARIOS)[0], command: "", result: "", isCopied: false, error: "", events: [],
  isBusy: false,
  /** The gateway's time when the scenario began. Earlier events belong to the previous one. */
  startTime: 0,
  /** The indexes of the scenario's steps that have run. */
  done: new Set(),
};

function change(changes) {
  Object.assign(tryIt, changes);
  setState({});
}

notifications.addEventListener("event", ({ detail }) => {
  if (detail.node === NODE && tryIt.done.size > 0 && Date.parse(detail.event.time) >= tryIt.startTime) change({ events: [detail, ...tryIt.events].slice(0, EVENTS_MAX) });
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
  change({ scenario, command: "", result: "", error: "", events: [], done: new Set() });
}

/** Run one step at a time. The first removes the node, so that no earlier scenario affects it. */
export async function runStep(value) {
  const index = Number(value);
  if (!canRun(index)) return;
  const { scenario, done } = tryIt;
  const [, example] = SCENARIOS[scenario].steps[index];

  change({ isBusy: true, error: "" });
  try {
    if (index === 0 && state.nodes.has(NODE)) {
      await request("demo", { example: "remove" });
      await waitForWorkers(() => !state.nodes.has(NODE));
    }

    if (index === 0) tryIt.startTime = state.updated;
    done.add(index);
    const { command, result } = await request("demo", { example });
    change({ command, result, isCopied: false });
    await waitForWorkers(() => state.nodes.get(NODE)?.mode);
    location.hash = `node=${NODE}`;
  } catch (error) {
    done.delete(index);
    change({ error: error.message });
  }
  change({ isBusy: false });
}

export async function removeDemoNode() {
  selectScenario(tryIt.scenario);
  location.hash = "";
  await request("demo", { example: "remove" }).catch((error) => change({ error: error.message }));
}

async function waitForWorkers(hasAnswered) {
  if (!(await waitFor(hasAnswered, RESPONSE_TIMEOUT_MS))) throw new Error(NO_ANSWER);
}

function canRun(index) {
  const { scenario, done, isBusy } = tryIt;
  const [, , { responder, repeats } = {}] = SCENARIOS[scenario].steps[index];
  if (isBusy || (done.has(index) && !repeats)) return false;
  if (responder) return listChain().some((entry) => entry.name === responder && entry.state === "Active");
  return index === 0 || (done.has(index - 1) && state.nodes.has(NODE));
}

/** Return the responders of this scenario's running eviction, if it has one. */
function listChain() {
  const isShown = tryIt.done.size > 0 && state.node?.name === NODE;
  const eviction = isShown && state.node.detail?.evictions.find(isRunning);
  return eviction ? listResponders(eviction.status) : [];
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
  const { command, result, error, events, done } = tryIt;
  const chain = listChain().filter((responder) => responder.state === "Active");
  const controls = h("div", { class: "row" },
    state.nodes.has(NODE) && button("Remove demo node", "removeDemoNode", ""),
    button("Hide", "hideTryIt", ""),
  );
  return panel("Try it", controls,
    h("div", { class: "stack" },
      h("p", { class: done.size > 0 && "wide-only" },
        `Choose a scenario to see evictd at work. Its buttons publish MQTT messages for the demo node ${NODE}, so nothing real is stopped.`,
      ),
      scenarioPicker(),
      scenarioSteps(SCENARIOS[tryIt.scenario]),
      result !== "" && h("p", { class: "notice info", role: "status" }, result),
      error !== "" && h("p", { class: "notice critical", role: "alert" }, withCode(error)),
      chain.length > 0 && h("div", { class: "narrow-only", "data-key": "chain" }, responderChain(chain, now)),
      h("div", { class: "stack", "data-key": "events" },
        h("h3", {}, "Events, newest first"),
        h("div", { role: "log", "aria-label": "Demo events", tabindex: 0 },
          events.length > 0 ? timeline(events.map(eventEntry)) : note("None yet."),
        ),
      ),
      command !== "" && commandBox(),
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
  const step = ([label], index) =>
    button(steps.length > 1 ? `${index + 1}. ${label}` : label, "runStep", index, { class: "primary", "aria-disabled": String(!canRun(index)) });
  return h("div", { class: "stack" },
    note(description),
    h("div", { class: "row", role: "group", "aria-label": "Steps" },
      steps.map(step),
      tryIt.done.size > 0 && button("Start over", "selectScenario", tryIt.scenario),
    ),
  );
}

function commandBox() {
  return h("div", { class: "stack" },
    h("div", { class: "row" },
      h("h3", {}, "Equivalent command"),
      button(tryIt.isCopied ? "Copied" : "Copy", "copyCommand", "", { class: "end" }),
    ),
    h("pre", { id: "command", tabindex: 0 }, tryIt.command),
    note("Run it in the checkout, after saving the broker's login as the README shows. `./pub` and `./sub` run the Mosquitto clients with that login."),
  );
}
