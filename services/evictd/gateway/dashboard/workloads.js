// List a node's workloads: usage, limit, trend and whether each may be evicted.

import { workloadButtons } from "./commands.js";
import { badge, button, disclosure, note, panel, placeholder, table } from "./components.js";
import { formatRate } from "./disk-usage.js";
import { findFileSystem, listAliases, measureItems, sumByWorkload } from "./disks.js";
import { h } from "./dom.js";
import { findForecast } from "./forecasts.js";
import { formatAmount, formatBytes, formatCount, qualifiedName } from "./format.js";
import { isDiskSignal, isStallSignal, listMainSignals, signalTitle } from "./signal-table.js";
import { describeTrend, leakBadge, sparkline } from "./usage.js";

const TITLE = "Workloads";
/** Further rows are folded, because the page is rebuilt every second. */
const VISIBLE_ROWS = 200;
const ANSWERS = ["Yes", "Only as the cause", "No"];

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
  const writeRate = (name) => writes && formatRate(signal, writes.get(name)?.perSecond);
  const isGrowing = (name) => findForecast(detail, name) || writeRate(name);
  const urgency = (row) => isGrowing(qualifiedName(row.pod)) ? -1 : ANSWERS.indexOf(row.evictable);
  const applications = items.filter((row) => !row.partOfEvictd).sort((a, b) => urgency(a) - urgency(b));
  const own = items.filter((row) => row.partOfEvictd);
  const usageByName = new Map(usage.items.map((item) => [item.workload, item]));
  const rows = (selection, hasButtons) => h("div", { class: "workloads" },
    table(hasButtons ? { ...columns, Actions: "number actions" } : columns, selection.map((row) => {
      const name = qualifiedName(row.pod);
      const item = usageByName.get(name);
      const forecast = findForecast(detail, name);
      const cells = [
        h("div", { class: "row" }, h("strong", {}, name), leakBadge(item) || (forecast && badge("growing", "warning"))),
        isStallSignal(signal) ? formatBytes(row.usage) : formatAmount(signal, row.usage),
        row.limit === null ? h("span", { class: "note" }, "none") : formatAmount(signal, row.limit),
        h("div", { class: "row" },
          writes ? writeRate(name) ?? note("–") : memoryTrend(node, name, item, state, now),
        ),
        row.priority,
        eligibility(row, detail.status),
      ];
      return { key: row.pod.uid, cells: hasButtons ? [...cells, workloadButtons(name, detail)] : cells };
    })),
  );
  const further = applications.slice(VISIBLE_ROWS);
  return panel(TITLE, items.length > 0 && signalButtons(node, signal),
    applications.length > 0
      ? rows(applications.slice(0, VISIBLE_ROWS), canWrite)
      : placeholder("No workloads found. ", h("code", {}, "evictd doctor"), " checks the container engine."),
    further.length > 0 && disclosure("further-workloads", formatCount(further.length, "more workload"), () => rows(further, canWrite)),
    own.length > 0 && disclosure("own-containers", `evictd's own containers (${own.length})`, () => rows(own, false)),
  );
}

function memoryTrend({ detail, usage }, name, item, state, now) {
  const forecast = findForecast(detail, name, (signal) => !isDiskSignal(signal));
  return [
    item && sparkline(usage, item, state, now, Boolean(forecast)),
    note(forecast ? `+${forecast.rate}` : item && describeTrend(item)),
  ];
}

function eligibility({ pod, evictable, reason, restart, beforeNext }, { mode, labelProblems }) {
  const answer = evictable === "Yes" && mode !== "act" ? "In act mode" : evictable;
  return [
    h("div", { class: "row", title: beforeNext }, badge(answer, evictable === "No" ? "neutral" : "info"), reason && note(reason)),
    restart && note(restart),
    (labelProblems[qualifiedName(pod)] ?? []).map((text) => note(h("strong", {}, "Warning: "), text)),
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
