// List a node's workloads: usage, limit, trend and whether each may be evicted.

import { readOnlyNote, workloadButtons } from "./commands.js";
import { badge, button, cappedList, disclosure, note, panel, placeholder, searchBox, table } from "./components.js";
import { formatRate } from "./disk-usage.js";
import { findFileSystem, listAliases, measureItems, sumByWorkload } from "./disks.js";
import { h } from "./dom.js";
import { findForecast } from "./forecasts.js";
import { compareNames, formatAmount, formatBytes, formatLocalTime, qualifiedName } from "./format.js";
import { isDiskSignal, isStallSignal, listMainSignals, signalTitle } from "./signal-table.js";
import { describeTrend, leakBadge, sparkline } from "./usage.js";

const TITLE = "Workloads";
const VISIBLE_ROWS = 25;
const ANSWERS = ["Yes", "Only as the cause", "No"];
const shareOfLimit = ({ usage, limit }) => (limit ? usage / limit : -1);
/** Rows that compare as equal stay in eviction order. */
const ORDERS = {
  "Eviction order": () => 0,
  Name: (a, b) => compareNames(qualifiedName(a.pod), qualifiedName(b.pod)),
  "Highest usage": (a, b) => b.usage - a.usage,
  "Closest to limit": (a, b) => shareOfLimit(b) - shareOfLimit(a),
  "Lowest priority": (a, b) => a.priority - b.priority,
};

export function workloadsPanel(node, canWrite, state, now) {
  const { ranking: { signal, items }, detail, usage } = node;
  const writes = isDiskSignal(signal) && sumByWorkload(measureItems(findFileSystem(node, signal), signal));
  const columns = {
    Workload: "name",
    Usage: "number usage-cell",
    Limit: "number limit-cell",
    [writes ? "Write rate" : "Memory trend"]: "trend",
    Priority: "number optional",
    "May be evicted": "eligibility",
  };
  // A PID limit is known only once it is reached.
  const noLimit = signal === "pid.available" ? "not reached" : "none";
  const writeRate = (name) => writes && formatRate(signal, writes.get(name)?.perSecond);
  const isGrowing = (name) => findForecast(detail, name) || writeRate(name);
  const urgency = (row) => isGrowing(qualifiedName(row.pod)) ? -1 : ANSWERS.indexOf(row.evictable);
  const query = state.workloadFilter.trim().toLowerCase();
  const matching = items
    .filter(({ pod }) => qualifiedName(pod).toLowerCase().includes(query))
    .sort((a, b) => ORDERS[state.workloadOrder]?.(a, b) || urgency(a) - urgency(b));
  const applications = matching.filter((row) => !row.partOfEvictd);
  const own = matching.filter((row) => row.partOfEvictd);
  const usageByName = new Map(usage.items.map((item) => [item.workload, item]));
  const rows = (selection, hasButtons) => h("div", { class: "workloads" },
    table(hasButtons ? { ...columns, Actions: "number actions" } : columns, selection.map((row) => {
      const name = qualifiedName(row.pod);
      const item = usageByName.get(name);
      const forecast = findForecast(detail, name);
      const cells = [
        h("div", { class: "row" }, h("strong", {}, name), leakBadge(item) || (forecast && growthBadge(forecast)), holdBadge(row, now)),
        isStallSignal(signal) ? formatBytes(row.usage) : formatAmount(signal, row.usage),
        row.limit === null ? h("span", { class: "note" }, noLimit) : formatAmount(signal, row.limit),
        h("div", { class: "row" },
          writes ? writeRate(name) ?? note("–") : memoryTrend(node, row, item, state, now),
        ),
        row.priority,
        eligibility(row, detail.status),
      ];
      return { key: name, cells: hasButtons ? [...cells, workloadButtons(row, detail)] : cells };
    })),
  );
  return panel(TITLE, items.length > 0 && signalButtons(node, signal),
    items.length > 0 && listControls(state),
    applications.length > 0 && cappedList("workload", applications, VISIBLE_ROWS, (part) => rows(part, canWrite)),
    items.every((row) => row.partOfEvictd)
      ? placeholder("No workloads found. ", items.length > 0
        ? "Containers appear here once you start them."
        : [h("code", {}, "evictd doctor"), " checks the container engine."])
      : matching.length === 0 && placeholder("No workload matches."),
    applications.length > 0 && !canWrite && readOnlyNote(),
    own.length > 0 && disclosure("own-containers", `evictd's own containers (${own.length})`, () => rows(own, false)),
  );
}

function holdBadge({ holds }, now) {
  const end = Math.max(...holds.map(({ until }) => (until ? Date.parse(until) : Infinity)));
  return holds.length > 0 && badge(end === Infinity ? "held" : `held until ${formatLocalTime(end, now)}`, "info");
}

function growthBadge({ forecast }) {
  return badge(isDiskSignal(forecast.signal) ? "filling the disk" : "growing", "warning");
}

function listControls({ workloadFilter, workloadOrder }) {
  return h("div", { class: "list-controls", "data-key": "controls" },
    searchBox("Filter by name", "filterWorkloads", workloadFilter),
    h("select", { "data-action": "sortWorkloads", "aria-label": "Sort by" },
      Object.keys(ORDERS).map((name) => h("option", { selected: name === workloadOrder && "" }, name)),
    ),
  );
}

function memoryTrend({ detail, usage }, { pod, startTime }, item, state, now) {
  const forecast = findForecast(detail, qualifiedName(pod), (signal) => !isDiskSignal(signal));
  return [
    item && sparkline(usage, item, state, now, Boolean(forecast)),
    note(forecast ? `+${forecast.rate}` : item && describeTrend(item, startTime, now)),
  ];
}

function eligibility({ evictable, reason, restart, beforeNext, labelProblems }, { mode }) {
  const answer = evictable === "Yes" && mode !== "act" ? "In act mode" : evictable;
  return [
    h("div", { class: "row", title: beforeNext }, badge(answer, evictable === "No" ? "neutral" : "info"), reason && note(reason)),
    restart && note(restart),
    labelProblems.map((text) => note(h("strong", {}, "Warning: "), text)),
  ];
}

function signalButtons(node, selected) {
  const { signals, ranking } = node.detail;
  const pressured = listAliases(node, ranking.signal)[0] ?? ranking;
  const observed = listMainSignals().filter((name) => signals.some(({ signal }) => signal === name));
  const choices = [...new Set([...observed, pressured.signal, selected])];
  return choices.length > 1 && h("div", { class: "row", role: "group", "aria-label": "Rank by" },
    choices.map((signal) =>
      button(signalTitle(signal), "rankBy", signal, { "aria-pressed": String(signal === selected) }),
    ),
  );
}
