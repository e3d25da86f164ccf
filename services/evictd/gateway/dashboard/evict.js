// The Evict button: run a dry run, show its plan, and evict the same instance once it is confirmed.

import { remove, request } from "./api.js";
import { GATEWAY, runCommand } from "./commands.js";
import { button, note } from "./components.js";
import { h } from "./dom.js";
import { isRunning, listResponders, responderChain } from "./evictions.js";
import { qualifiedName } from "./format.js";
import { PREVIEW_REASON } from "./history.js";
import { state } from "./store.js";

const POLL_MS = 300;
const DRY_RUN_TIMEOUT_MS = 60_000;

export function askToEvict(workload) {
  const uid = state.node.ranking.items.find(({ pod }) => qualifiedName(pod) === workload)?.pod.uid;
  runCommand(`Evict ${workload}?`, async (path, dialog) => {
    const { status, spec } = await runDryRun(path, { workload, uid }, dialog);
    const { reason, message } = status.conditions.find(({ type }) => type === "Failed");
    if (reason !== "DryRun") throw new Error(message || `The dry run ended with ${reason}.`);
    const target = JSON.stringify({ workload, uid: spec.target.pod.uid });
    const responders = listResponders(status);
    return (now) => [
      h("p", {}, "Nothing has been stopped yet. This is the result of a dry run:"),
      responderChain(responders, now),
      !responders.some((responder) => responder.message === message) && note(message),
      h("div", { class: "row" }, button("Evict now", "evict", target, { class: "danger" }), button("Cancel", "closeDialog", "")),
    ];
  });
}

export function evict(target) {
  const body = { ...JSON.parse(target), reason: "Requested from the dashboard." };
  runCommand(`Evict ${body.workload}`, async (path) => {
    const { status, message } = await request(`${path}/requests`, body);
    return status === null && (() => h("p", { class: "notice warning" }, `Still pending: ${message}`));
  });
}

/** Return the dry run's finished Eviction. It is withdrawn if the dialog closes or time runs out. */
async function runDryRun(path, target, dialog) {
  const listEvictions = async () =>
    (await request(`${path}/evictions`)).items.filter(({ spec }) => spec.target.pod?.uid === target.uid);
  const earlier = await listEvictions();
  // The gateway has one request per workload, so a dry run would replace a real one.
  if (earlier.some((item) => isRunning(item) && !item.status.dryRun && item.status.requesters?.some(({ name }) => name === GATEWAY))) {
    throw new Error(`${target.workload} is already being evicted.`);
  }
  const finished = new Set(earlier.filter((item) => !isRunning(item)).map(({ metadata }) => metadata.uid));
  const accepted = await request(`${path}/requests`, { ...target, dryRun: true, reason: PREVIEW_REASON });
  const deadline = performance.now() + DRY_RUN_TIMEOUT_MS;
  while (state.dialog === dialog && performance.now() < deadline) {
    const eviction = (await listEvictions()).find(({ metadata, status }) => status.dryRun && !finished.has(metadata.uid));
    if (eviction && !isRunning(eviction)) return eviction;
    dialog.build = (now) => eviction
      ? [note("The dry run is in progress…"), responderChain(listResponders(eviction.status), now)]
      : note(accepted.message);
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
  await remove(`${path}/requests/${encodeURIComponent(accepted.namespace)}/${encodeURIComponent(accepted.name)}`);
  throw new Error("The dry run did not finish within a minute, and was withdrawn. Nothing was stopped.");
}
