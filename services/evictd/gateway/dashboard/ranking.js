// List a node's workloads in eviction order, with the reason for each position.

import { badge, button, disclosure, note, panel, placeholder, table } from "./components.js";
import { h } from "./dom.js";
import { formatAmount, formatBytes, formatCount, qualifiedName } from "./format.js";
import { isStallSignal, listMainSignals, signalTitle } from "./signal-table.js";
import { leakBadge, sparkline } from "./usage.js";
import { workloadButtons } from "./commands.js";

const VISIBLE_ROWS = 8;
const COLUMNS = { "#": "number", Workload: null, Priority: "number optional", Usage: "number" };

export function rankingPanel({ ranking: { signal, items }, detail, usage }, canWrite, state, now) {
  if (items.length === 0) {
    return panel("Eviction order", null,
      placeholder("No workloads found. ", h("code", {}, "evictd doctor"), " checks the container engine."),
    );
  }
  const candidates = items.filter((row) => row.position !== null);
  const exempt = items.filter((row) => row.position === null);
  const first = (candidates.length > 0 ? candidates : exempt).splice(0, VISIBLE_ROWS);
  const usageByName = new Map(usage.items.map((item) => [item.workload, item]));
  const rows = (selection) => table(COLUMNS, selection.map((row, index) => {
    const name = qualifiedName(row.pod);
    const item = usageByName.get(name);
    return rankingRow(row, selection[index + 1], signal, {
      leak: leakBadge(item),
      trend: item && sparkline(usage, item, state, now),
      buttons: canWrite && workloadButtons(name, detail),
    });
  }));
  const folded = (id, noun, selection) =>
    selection.length > 0 && disclosure(id, formatCount(selection.length, noun), () => rows(selection));
  return panel("Eviction order", signalButtons(detail, signal),
    rows(first),
    folded("candidates", "more candidate", candidates),
    folded("exempt", "exempt workload", exempt),
  );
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

function rankingRow(row, following, signal, { leak, trend, buttons }) {
  return {
    key: row.pod.uid,
    cells: [
      row.position ?? "–",
      [
        h("div", { class: "row" },
          h("strong", {}, qualifiedName(row.pod)),
          row.status !== "Candidate" && badge(row.status, row.status === "Next" ? "info" : "neutral"),
          leak,
        ),
        note(row.unhelpful || (following?.unhelpful ? row.why : row.beforeNext ?? row.why)),
        buttons,
      ],
      row.priority,
      [h("div", {}, isStallSignal(signal) ? formatBytes(row.usage) : formatAmount(signal, row.usage)), trend],
    ],
  };
}
