// Show running evictions with their responder chains, and the workloads that evictd has stopped.

import { age, badge, button, cappedList, countdown, note, panel } from "./components.js";
import { actionButton, GATEWAY } from "./commands.js";
import { h } from "./dom.js";
import { qualifiedName } from "./format.js";
import { state as pageState } from "./store.js";

const BUILT_IN_RESPONDER = "imperative-eviction.k8s.io/evictor";
const VISIBLE_ENTRIES = 5;
const FINAL_CONDITIONS = ["TargetEvicted", "Failed"];
const STATE_TONES = { Active: "info", Completed: "good", Interrupted: "warning", Failed: "critical" };

export function runningPanel(detail, canWrite, now) {
  const running = detail.evictions.filter(isRunning);
  return running.length > 0 && panel("Running evictions", null,
    entryList("running eviction", running, (eviction) => runningEviction(eviction, detail, canWrite, now)),
  );
}

function entryList(noun, items, buildEntry) {
  return cappedList(noun, items, VISIBLE_ENTRIES, (part) => h("ul", { class: "entries" }, part.map(buildEntry)));
}

export function isRunning({ status: { conditions = [] } = {} }) {
  return !conditions.some(({ type, status }) => status === "True" && FINAL_CONDITIONS.includes(type));
}

function runningEviction({ metadata = {}, spec, status = {} }, { evictionReasons, evictionRequesters }, canWrite, now) {
  const { type, requesters = [] } = status;
  const name = qualifiedName({ ...metadata, ...spec?.target?.pod });
  const active = requesters.filter(({ intent }) => intent === "Eviction").map(({ name }) => name);
  return h("li", { "data-key": metadata.uid },
    h("div", { class: "row" },
      h("strong", {}, name),
      badge(type === "SoftWithDeadline" ? "Soft" : type, type === "Hard" ? "critical" : "warning"),
      status.restart && badge("restart", "info"),
      status.dryRun && badge("dry run"),
      h("span", { class: "note end" },
        metadata.creationTimestamp && ["Started ", age(metadata.creationTimestamp, now)],
        type !== "Hard" && status.deadlineTime && [" · deadline ", countdown(status.deadlineTime, now)],
      ),
      canWrite && active.includes(GATEWAY) && button("Withdraw", "withdraw", name, { class: "small" }),
    ),
    note(evictionReasons[metadata.uid]),
    active.length > 0 && note(`Requested by: ${evictionRequesters[metadata.uid]}.`),
    responderChain(listResponders(status), now),
  );
}

/** Join an Eviction's chain with each responder's progress. */
export function listResponders({ targetResponders = [], responders = [] }) {
  return targetResponders.map((target) => ({ ...target, ...responders.find(({ name }) => name === target.name) }));
}

export function responderChain(responders, now) {
  return h("ol", { class: "chain", "aria-label": "Responders" }, responders.map((entry) => responderStep(entry, now)));
}

function responderStep(responder, now) {
  const { name, message, heartbeatTime, deadlineTime, interruptedReason } = responder;
  const state = responder.failed ? "Failed" : responder.state;
  const interruption = pageState.node?.detail?.interruptionReasons[interruptedReason] ?? interruptedReason;
  const tone = STATE_TONES[state] ?? "neutral";
  return h("li", { class: tone, "data-key": name },
    h("div", { class: "row" },
      h("span", { title: name }, name === BUILT_IN_RESPONDER ? "Built-in responder" : name),
      badge(state, tone),
    ),
    state === "Active" && name !== BUILT_IN_RESPONDER && h("div", { class: "note" },
      heartbeatTime ? ["Heartbeat ", age(heartbeatTime, now)] : "No heartbeat yet",
      deadlineTime && [" · deadline ", countdown(deadlineTime, now)],
    ),
    [message, interruption].filter(Boolean).map((text) => note(text)),
  );
}

export function stoppedPanel(workloads, canRestore, now) {
  return workloads.length > 0 && panel("Stopped workloads", null,
    entryList("stopped workload", workloads, (workload) =>
      h("li", { "data-key": qualifiedName(workload) },
        h("div", { class: "row" },
          h("strong", {}, qualifiedName(workload)),
          h("span", { class: "note end" }, "Stopped ", age(workload.since, now)),
        ),
        h("div", { class: "row" },
          note(`Will be restored ${workload.returns}.`),
          canRestore && actionButton("Restore", qualifiedName(workload), "small end"),
        ),
      ),
    ),
  );
}
