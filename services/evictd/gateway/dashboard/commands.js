// The buttons that act on a node, and the Hold, Restore and Withdraw commands.

import { nodePath, remove, request } from "./api.js";
import { button, note } from "./components.js";
import { closeDialog, errorNotice, openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { qualifiedName } from "./format.js";
import { askToSignIn, isSignedIn } from "./session.js";
import { reload, selectedNode, state } from "./store.js";

/** The name under which the gateway makes requests and holds. */
export const GATEWAY = "evictd.io/gateway";
const HOLD_SECONDS = { "15 min": 900, "1 h": 3600, "8 h": 28_800, "24 h": 86_400 };

/** The workload in the Hold dialog, or null for the whole node. */
let holdTarget = null;

export function workloadButtons(name, { summary, status, ranking }) {
  const isProtected = ranking.items.some((row) => row.status === "Protected" && qualifiedName(row.pod) === name);
  const isLeaving = status.leaving.some((entry) => !entry.dryRun && qualifiedName(entry) === name);
  const command = (label, action) => button(label, action, name, { class: "small", "aria-label": `${label} ${name}` });
  return h("div", { class: "row commands" },
    summary.configuredMode === "act" && !isLeaving && !isProtected && command("Evict", "askToEvict"),
    command("Hold", "askToHold"),
  );
}

export function hasOwnHold(detail) {
  return Boolean(detail?.status.holdDetails.some(({ sender }) => sender === GATEWAY));
}

/**
 * Run `send(path, dialog)` for the node on screen, after a login if necessary.
 *
 * The dialog stays open if `send` returns a message or fails. `remedy(error)` adds to an error.
 */
export async function runCommand(title, send, remedy = () => null) {
  const retry = () => runCommand(title, send, remedy);
  if (!isSignedIn()) return askToSignIn(retry);
  const dialog = openDialog(title, () => note("Waiting for the node…"));
  const show = (build) => state.dialog === dialog && openDialog(title, build);
  try {
    const result = await send(nodePath(selectedNode()), dialog);
    if (result) show(result);
    else if (state.dialog === dialog) closeDialog();
  } catch (error) {
    const needsLogin = error.status === 401 || error.field === "X-CSRF-Token";
    if (needsLogin && state.dialog === dialog) askToSignIn(retry);
    else show(() => [errorNotice(error.message), remedy(error)]);
  }
  reload();
}

function describePending({ done, message, warning }) {
  if (done && !warning) return null;
  return () => h("p", { class: "notice warning" }, done ? `In force, but ${warning}` : `Still pending: ${message}`);
}

export function askToHold(name) {
  holdTarget = name || null;
  openDialog(`Hold ${name || selectedNode()}`, () => [
    h("p", {}, `Pause soft evictions and restores of ${name || "all workloads"}. Hard thresholds still evict.`),
    h("div", { class: "row" },
      Object.entries(HOLD_SECONDS).map(([label, seconds]) => button(`Hold for ${label}`, "hold", seconds)),
    ),
  ]);
}

export function hold(seconds) {
  const body = { seconds: Number(seconds), workload: holdTarget };
  runCommand(state.dialog.title, async (path) => describePending(await request(`${path}/holds`, body)));
}

export function endHolds() {
  runCommand("End holds", async (path) => {
    await remove(`${path}/holds`);
  });
}

export function restore(workload, force = false) {
  runCommand(
    `Restore ${workload}`,
    async (path) => describePending(await request(`${path}/restores`, { workload, force })),
    ({ status }) => status === 409 && !force &&
      h("div", { class: "row" }, button("Restore anyway", "restoreAnyway", workload, { class: "danger" })),
  );
}

export function restoreAnyway(workload) {
  restore(workload, true);
}

export function withdraw(workload) {
  runCommand(`Withdraw the request for ${workload}`, async (path) => {
    await remove(`${path}/requests/${workload.split("/").map(encodeURIComponent).join("/")}`);
  });
}
