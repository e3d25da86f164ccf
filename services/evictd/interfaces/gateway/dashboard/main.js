// Render the page from the state in store.js, and handle the user's input.

import {
  askToEndHolds, askToEvict, askToHold, askToRestart, askToRestore, endHolds, hold, restore, restoreAnyway, sendRequest, withdraw,
} from "./commands.js";
import { trackCursor } from "./chart.js";
import { connectionAlert, connectionBadge, isStale, refusalExplanation } from "./connection.js";
import { closeDialog, renderDialog } from "./dialog.js";
import { h, recoverFocus, update } from "./dom.js";
import { openIncident } from "./incident.js";
import { nodePage } from "./node-page.js";
import { nodeTable, nodeTableLink } from "./node-table.js";
import { askToSignIn, followSignInLink, sessionButton, signIn, signInPage, signOut } from "./session.js";
import {
  connect, currentTime, disconnect, notifications, reload, selectedNode, setState, state,
} from "./store.js";
import {
  copyCommand, hideTryIt, offerTryIt, removeDemoNode, runStep, selectScenario, showTryIt, tryIt, tryItPanel,
} from "./try-it.js";

const byId = (id) => document.getElementById(id);

/** Handlers for controls with a `data-action` attribute. Each receives the control's value. */
const actions = {
  askToEndHolds,
  askToEvict,
  askToHold,
  askToRestart,
  askToRestore,
  askToSignIn: () => askToSignIn(),
  closeDialog,
  copyCommand,
  endHolds,
  hold,
  openIncident,
  restore,
  restoreAnyway,
  sendRequest,
  signOut,
  withdraw,
  removeDemoNode,
  runStep,
  selectScenario,
  showTryIt,
  hideTryIt,
  filterNodes: (nodeFilter) => setState({ nodeFilter, nodePage: 0 }),
  filterWorkloads: (workloadFilter) => setState({ workloadFilter }),
  sortWorkloads: (workloadOrder) => setState({ workloadOrder }),
  showNodePage: (page) => setState({ nodePage: Number(page) }),
  setRange: (seconds) => changeQuery({ rangeSeconds: Number(seconds) }),
  setUsageRange: (seconds) => changeQuery({ usageSeconds: Number(seconds) }),
  chartWorkload: (name) => {
    setState({ chartedWorkload: name === state.chartedWorkload ? "" : name });
    document.querySelector(".usage:not(.disk)")?.scrollIntoView({ block: "nearest" });
  },
  rankBy: (rankingSignal) => changeQuery({ rankingSignal }),
};

function changeQuery(changes) {
  setState(changes);
  reload();
}

function render() {
  const now = currentTime();
  const name = selectedNode();
  const hasAccess = state.updated !== null && !["unauthorized", "refused"].includes(state.connection);

  document.title = name ? `${name} · evictd` : "evictd";
  update(byId("navigation"), hasAccess && state.nodes.size > 1 && nodeTableLink(state.nodes));
  update(byId("connection"), connectionBadge(state));
  update(byId("session"), hasAccess && sessionButton());
  update(byId("alert"), connectionAlert(state, now));
  update(byId("main"), mainContent(name, now));
  byId("main").classList.toggle("stale", isStale(state, name));

  offerTryIt(state.node?.detail);
  byId("try-it-toggle").hidden = !hasAccess;
  byId("try-it-toggle").setAttribute("aria-expanded", tryIt.isOpen);
  byId("try-it").hidden = !(hasAccess && tryIt.isOpen);
  update(byId("try-it"), tryIt.isOpen && tryItPanel(now));
  renderDialog(now);
  recoverFocus();
}

function mainContent(name, now) {
  if (state.connection === "unauthorized") return signInPage();
  if (state.connection === "refused") return refusalExplanation(state);
  if (state.updated === null) return h("p", { class: "placeholder" }, "Connecting…");
  return name === null ? nodeTable(state, now) : nodePage(state, name, now);
}

let pendingFrame = 0;

function scheduleRender() {
  cancelAnimationFrame(pendingFrame);
  pendingFrame = requestAnimationFrame(render);
}

for (const [type, tag] of [["click", "button"], ["input", "input"], ["change", "select"]]) {
  document.addEventListener(type, ({ target }) => {
    const control = target.closest(`${tag}[data-action]`);
    if (control) actions[control.dataset.action](control.value);
  });
}

document.addEventListener("submit", (event) => {
  event.preventDefault();
  signIn(event.target.elements.token.value.trim());
});

// Another tab has signed in or out.
window.addEventListener("storage", () => {
  if (!document.hidden) connect();
});

window.addEventListener("hashchange", () => {
  followSignInLink();
  closeDialog();
  changeQuery({ rankingSignal: "", chartedWorkload: "" });
  render();
  if (!byId("try-it").contains(document.activeElement)) document.querySelector("h1")?.focus();
});

// Browsers allow six connections per host, so a background tab must not hold a stream open.
document.addEventListener("visibilitychange", () => {
  if (state.connection !== "unauthorized") setState({ connection: "connecting" });
  if (document.hidden) disconnect();
  else connect();
});

notifications.addEventListener("change", scheduleRender);
document.addEventListener("toggle", scheduleRender, { capture: true });
trackCursor((cursor) => setState({ cursor }));
setInterval(scheduleRender, 1000); // Advances ages and deadlines.
followSignInLink().then(() => {
  if (!document.hidden && state.connection === "connecting") connect();
});
