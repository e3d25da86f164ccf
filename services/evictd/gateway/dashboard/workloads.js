// List a node's workloads: usage, limit, trend and whether each may be evicted.

import { workloadButtons } from "./commands.js";
import { badge, button, disclosure, note, panel, placeholder, table } from "./components.js";
import { h } from "./dom.js";
import { findForecast } from "./forecasts.js";
import { formatAmount, formatBytes, formatCount, qualifiedName } from "./format.js";
import { isStallSignal, listMainSignals, signalTitle } from "./signal-table.js";
import { describeTrend, leakBadge, sparkline } from "./usage.js";

const TITLE = "Workloads";
/** Further rows are folded, because the page is rebuilt every second. */
const VISIBLE_ROWS = 200;
const ANSWERS = ["Yes", "Only as the cause", "No"];
const COLUMNS = {
  Workload: "name",
  Usage: "number usage-cell",
  Limit: "number limit-cell",
  "Memory trend": "trend",
  Priority: "number optional",
  "May be evicted": "eligibility",
};

export function workloadsPanel({ ranking: { signal, items }, detail, usage }, canWrite, state, now) {
  const urgency = (row) => findForecast(detail, qualifiedName(row.pod)) ? -1 : ANSWERS.indexOf(row.evictable);
  const applications = items.filter((row) => !row.partOfEvictd).sort((a, b) => urgency(a) - urgency(b));
  const own = items.filter((row) => row.partOfEvictd);
  const usageByName = new Map(usage.items.map((item) => [item.workload, item]));
  const rows = (selection, hasButtons) => h("div", { class: "workloads" },
    table(hasButtons ? { ...COLUMNS, Actions: "number actions" } : COLUMNS, selection.map((row) => {
      const name = qualifiedName(row.pod);
      const item = usageByName.get(name);
      const forecast = findForecast(detail, name);
      const cells = [
        h("div", { class: "row" }, h("strong", {}, name), leakBadge(item) || (forecast && badge("growing", "warning"))),
        isStallSignal(signal) ? formatBytes(row.usage) : formatAmount(signal, row.usage),
        row.limit === null ? h("span", { class: "note" }, "none") : formatAmount(signal, row.limit),
        h("div", { class: "row" },
          item && sparkline(usage, item, state, now, Boolean(forecast)),
          note(forecast ? `+${forecast.rate}` : item && describeTrend(item)),
        ),
        row.priority,
        eligibility(row, detail.status),
      ];
      return { key: row.pod.uid, cells: hasButtons ? [...cells, workloadButtons(name, detail)] : cells };
    })),
  );
  const further = applications.slice(VISIBLE_ROWS);
  return panel(TITLE, items.length > 0 && signalButtons(detail, signal),
    applications.length > 0
      ? rows(applications.slice(0, VISIBLE_ROWS), canWrite)
      : placeholder("No workloads found. ", h("code", {}, "evictd doctor"), " checks the container engine."),
    further.length > 0 && disclosure("further-workloads", formatCount(further.length, "more workload"), () => rows(further, canWrite)),
    own.length > 0 && disclosure("own-containers", `evictd's own containers (${own.length})`, () => rows(own, false)),
  );
}

function eligibility({ pod, evictable, reason, restart, beforeNext }, { mode, labelProblems }) {
  const answer = evictable === "Yes" && mode !== "act" ? "In act mode" : evictable;
  return [
    h("div", { class: "row", title: beforeNext }, badge(answer, evictable === "No" ? "neutral" : "info"), reason && note(reason)),
    restart && note(restart),
    (labelProblems[qualifiedName(pod)] ?? []).map((text) => note(h("strong", {}, "Warning: "), text)),
  ];
}

function signalButtons({ signals, ranking }, selected) {
  const observed = listMainSignals().filter((name) => signals.some(({ signal }) => signal === name));
  const choices = [...new Set([...observed, ranking.signal, selected])];
  return choices.length > 1 && h("div", { class: "row", role: "group", "aria-label": "Rank by" },
    choices.map((signal) =>
      button(signalTitle(signal), "rankBy", signal, { "aria-pressed": String(signal === selected) }),
    ),
  );
}
