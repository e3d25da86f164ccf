// The "Try it" panel: publish example messages to a demo node and follow the events they cause.

import { request } from "./api.js";
import { button, note, panel } from "./components.js";
import { h } from "./dom.js";
import { eventEntry, timeline } from "./history.js";
import { currentTime, notifications, setState, state } from "./store.js";

/** The only node to which the gateway publishes examples. */
const NODE = "demo-try";
const EVENTS_MAX = 100;
const RESPONSE_TIMEOUT_MS = 5000;

const SCENARIOS = [
  {
    title: "Run out of memory",
    description: "Report 400Mi available, below the demo threshold of 500Mi.",
    examples: { "memory-pressure": "Report low memory", "memory-recovered": "Report recovery" },
  },
  {
    title: "Drain a workload first",
    description: "Request an eviction, then act as each of the workload's two responders.",
    examples: {
      "workload-with-responders": "1. Start workload",
      request: "2. Request eviction",
      heartbeat: "3. Send heartbeat",
      complete: "4. Finish responder",
      "request-withdrawn": "Withdraw request",
    },
  },
];

export const tryIt = { isOpen: false, command: "", isCopied: false, error: "", publishTime: null, events: [] };

function change(changes) {
  Object.assign(tryIt, changes);
  setState({});
}

notifications.addEventListener("event", ({ detail }) => {
  if (detail.node === NODE) change({ events: [detail, ...tryIt.events].slice(0, EVENTS_MAX) });
});

export function toggleTryIt() {
  change({ isOpen: !tryIt.isOpen });
}

export async function publishExample(example) {
  const isRemoval = example === "remove";
  if (isRemoval) location.hash = "";
  try {
    const { command } = await request("demo", { example });
    change({ command, isCopied: false, error: "", publishTime: isRemoval ? null : currentTime() });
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
  const { command, error, publishTime, events } = tryIt;
  const isUnanswered = publishTime !== null && now - publishTime > RESPONSE_TIMEOUT_MS && !state.nodes.has(NODE);
  return panel("Try it", state.nodes.has(NODE) && button("Remove demo node", "publishExample", "remove"),
    h("div", { class: "stack" },
      note(`These buttons publish MQTT messages for the demo node ${NODE}. Nothing real is stopped.`),
      SCENARIOS.map(scenario),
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

function scenario({ title, description, examples }) {
  return h("div", { class: "stack" },
    h("h3", {}, title),
    note(description),
    h("div", { class: "row" },
      Object.entries(examples).map(([example, label]) => button(label, "publishExample", example)),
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
    note(
      "To give mosquitto_pub its login, run ", h("code", {}, "evictd client-config"), " once. Under Compose, run ",
      h("code", {}, "docker compose run --rm -T cli client-config -o script | sh"), ", or for one container ",
      h("code", {}, "docker exec evictd evictd client-config -o script | sh"), ".",
    ),
  );
}
