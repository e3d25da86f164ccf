// The buttons that act on a node. Each first shows what the gateway says will follow.

import { nodePath, remove, request } from "./api.js";
import { button, note, withCode } from "./components.js";
import { closeDialog, errorNotice, openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { qualifiedName } from "./format.js";
import { askToSignIn, canWrite, isSignedIn } from "./session.js";
import { reload, selectedNode, state } from "./store.js";

/** The name under which the gateway makes requests and holds. */
export const GATEWAY = "evictd.io/gateway";
const HOLD_SECONDS = { "15 min": 900, "1 h": 3600, "8 h": 28_800, "24 h": 86_400 };
const REASON = "Button on the dashboard";
const COMMANDS = { Restart: "request --restart", Evict: "request", Hold: "hold 1h", Restore: "restore" };

/**
 * Build the button that opens the dialog of an action, such as "Restart", for a workload.
 *
 * A read-only page shows the command instead.
 */
export function actionButton(action, name, classes = "small") {
  if (!canWrite(state.nodes.get(selectedNode()) ?? {})) return commandText(action, name);
  return button(action, `askTo${action}`, name, { class: classes, "aria-label": `${action} ${name}` });
}

function commandText(action, name) {
  const node = selectedNode() === state.localNode ? "" : ` --node=${quote(selectedNode())}`;
  const separator = name.startsWith("-") ? " --" : "";
  return h("code", { class: "command" }, `evictd ${COMMANDS[action]}${node}${separator} ${quote(name)}`);
}

/** Quote a word for a shell, since the reader pastes it into one. */
function quote(word) {
  return /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

/** Say what replaces the rows' buttons on a read-only page, and how to get them. */
export function readOnlyNote() {
  return note(
    "This page is read-only. Restart a workload with ", commandText("Restart", "NAME"),
    ", evict it with ", commandText("Evict", "NAME"), ", or hold it with ", commandText("Hold", "NAME"),
    ". For buttons, set `gateway.token` and `gateway.allowWrites: true`, and restart evictd.",
  );
}

/** Build the buttons of a row of the ranking. */
export function workloadButtons({ pod, actions, holds }, { status }) {
  const name = qualifiedName(pod);
  const isBeingEvicted = status.leaving.some((entry) => !entry.dryRun && qualifiedName(entry) === name);
  const ownHold = holds.find(({ isOwn, target }) => isOwn && target !== null);
  return h("div", { class: "row commands" },
    !isBeingEvicted && actions.map((action) => actionButton(action, name)),
    actionButton("Hold", name),
    ownHold && canWrite(state.nodes.get(selectedNode()) ?? {}) &&
      button("End hold", "askToEndHolds", ownHold.target, { class: "small", "aria-label": `End hold on ${name}` }),
  );
}

/**
 * Run `send(path)` for the node on screen, after a login if necessary.
 *
 * The dialog stays open if `send` returns a message or fails. `remedy(error)` adds to an error.
 */
async function runCommand(title, send, remedy = () => null) {
  const retry = () => runCommand(title, send, remedy);
  if (!isSignedIn()) return askToSignIn(retry);
  const dialog = openDialog(title, () => note("Waiting for the node…"));
  const show = (build) => state.dialog === dialog && openDialog(title, build);
  try {
    const result = await send(nodePath(selectedNode()));
    if (result) show(result);
    else if (state.dialog === dialog) closeDialog();
  } catch (error) {
    const needsLogin = error.status === 401 || error.field === "X-CSRF-Token";
    if (needsLogin && state.dialog === dialog) askToSignIn(retry);
    else show(() => [errorNotice(error.message), remedy(error)]);
  }
  reload();
}

/** Show the consequences of an action, with the buttons that `buildButtons(preview)` returns. */
function confirmAction(title, action, workload, buildButtons) {
  runCommand(title, async (path) => {
    const preview = await request(`${path}/preview?${new URLSearchParams({ action, ...(workload && { workload }) })}`);
    if (preview.refusal) return () => h("p", { class: "notice warning" }, withCode(preview.refusal));
    const [outcome, ...details] = preview.consequences;
    return () => [
      h("p", {}, h("strong", {}, withCode(outcome))),
      details.map((text) => h("p", {}, withCode(text))),
      h("div", { class: "row" }, buildButtons(preview), button("Cancel", "closeDialog", "")),
    ];
  });
}

function describePending({ done, message, warning }) {
  if (done && !warning) return null;
  return () => h("p", { class: "notice warning" }, done ? `In force, but ${warning}` : `Still pending: ${message}`);
}

export function askToRestart(workload) {
  confirmAction(`Restart ${workload}?`, "Restart", workload, ({ uid }) =>
    button("Restart now", "sendRequest", JSON.stringify({ workload, uid, restart: true }), { class: "primary" }),
  );
}

export function askToEvict(workload) {
  confirmAction(`Evict ${workload}?`, "Evict", workload, ({ uid }) =>
    button("Evict now", "sendRequest", JSON.stringify({ workload, uid }), { class: "danger" }),
  );
}

/** Request the eviction or restart of the instance that was previewed. */
export function sendRequest(value) {
  const body = { ...JSON.parse(value), reason: REASON };
  runCommand(`${body.restart ? "Restart" : "Evict"} ${body.workload}`, async (path) => {
    const { status, message } = await request(`${path}/requests`, body);
    return describePending({ done: status !== null, message });
  });
}

export function askToHold(name) {
  const workload = name || null;
  confirmAction(`Hold ${workload ?? selectedNode()}?`, "Hold", workload, () =>
    Object.entries(HOLD_SECONDS).map(([label, seconds]) => button(`Hold for ${label}`, "hold", JSON.stringify({ workload, seconds }))),
  );
}

export function hold(value) {
  const body = JSON.parse(value);
  runCommand(`Hold ${body.workload ?? selectedNode()}`, async (path) => describePending(await request(`${path}/holds`, body)));
}

/** End the hold on `target`, or all holds if it is empty. */
export function askToEndHolds(target) {
  const title = target ? `End the hold on ${target}?` : "End holds?";
  confirmAction(title, "EndHolds", target, () => button("End now", "endHolds", target, { class: "primary" }));
}

export function endHolds(workload) {
  runCommand("End holds", async (path) => {
    await remove(`${path}/holds?${new URLSearchParams(workload && { workload })}`);
  });
}

export function askToRestore(workload) {
  confirmAction(`Restore ${workload}?`, "Restore", workload, () => button("Restore now", "restore", workload, { class: "primary" }));
}

export function restore(workload, force = false) {
  runCommand(
    `Restore ${workload}`,
    async (path) => describePending(await request(`${path}/restores`, { workload, force })),
    ({ status }) => status === 409 && !force && [
      h("p", {}, "Restoring it anyway ignores a hard threshold. evictd may then stop it or another workload at once."),
      h("div", { class: "row" }, button("Restore anyway", "restoreAnyway", workload, { class: "danger" })),
    ],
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
