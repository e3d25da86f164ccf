// Chart memory by workload, with the workloads that grew most listed first.

import { drawLine, findAtCursor, formatPointTime, plot, SPAN_MS_MIN } from "./chart.js";
import { workloadButtons } from "./commands.js";
import { badge, button, note, panel, placeholder, rangeButtons, table } from "./components.js";
import { h } from "./dom.js";
import { formatBytes, formatCount, formatDate, formatDuration, formatMinute, qualifiedName } from "./format.js";
import { affectedWorkload, evictionMarker, isEvicted } from "./history.js";

export const USAGE_SECONDS_MAX = 14 * 86_400;
const TITLE = "Memory by workload";
const RANGES = { "10 min": 600, "1 h": 3600, "24 h": 86_400, "7 d": 604_800, "14 d": USAGE_SECONDS_MAX };
const LINES_MAX = 6;
/** Smaller growth is noise, so such workloads are ordered by size. */
const GROWTH_BYTES_MIN = 8 << 20;

/** The workload that has each color. */
const colorOwners = Array(LINES_MAX).fill(null);

/** Give each new workload the color of one that is no longer shown, so that the others keep theirs. */
function assignColors(names) {
  for (const name of names.filter((other) => !colorOwners.includes(other))) {
    colorOwners[colorOwners.findIndex((owner) => !names.includes(owner))] = name;
  }
}

export function usagePanel({ name, usage, history, detail }, state, now) {
  const ranges = rangeButtons("Usage period", RANGES, "setUsageRange", state.usageSeconds);
  if (usage.items.length === 0) {
    return panel(TITLE, ranges, placeholder("None was recorded in this period."));
  }
  const selected = usage.items.find(({ workload }) => workload === state.chartedWorkload);
  const notable = pickNotable(usage.items);
  assignColors(notable.map(({ workload }) => workload));
  const lines = (selected ? [selected] : notable).map((item) => (
    { item, points: listPoints(usage, item), className: `line-${Math.max(0, colorOwners.indexOf(item.workload))}` }
  ));
  const evictions = history.filter((entry) => lines.some(({ item }) => item.workload === affectedWorkload(entry)));
  const options = chartOptions(usage, lines.flatMap(({ points }) => points), evictions, state, now);
  const inspected = state.cursor !== null && lines.map(({ points }) => findAtCursor(points, options)).find(Boolean);
  const columns = { Workload: null, Growth: "number", [inspected ? formatPointTime(inspected, options) : "Latest"]: "number" };
  const total = usage.items.filter((item) => !item.partOfEvictd).length + usage.omitted;
  const running = selected && detail.ranking.items.find(({ pod }) => qualifiedName(pod) === selected.workload);
  return panel(TITLE, ranges,
    h("div", { class: selected ? "usage" : "usage several" },
      h("figure", { class: "chart" }, plot("Usage of each listed workload", [...lines].reverse(), options)),
      h("div", {},
        table(columns, lines.map((line) => legendRow(line, options))),
        selected && h("div", { class: "row" },
          running && workloadButtons(running, detail),
          button("Show all", "chartWorkload", "", { class: "small commands end" }),
        ),
      ),
    ),
    note(
      !selected && total > lines.length &&
        `Showing ${lines.length} of ${formatCount(total, "workload")} that ran in this period, by growth and size. `,
      describeCoverage(usage, name === state.localNode),
    ),
  );
}

function legendRow({ item, points, className }, options) {
  const value = options.cursor === null ? item.latest : findAtCursor(points, options)?.value;
  const growth = measureGrowth(item);
  return {
    key: item.workload,
    cells: [
      h("div", { class: "row" }, button(item.workload, "chartWorkload", item.workload, { class: `link ${className}` }), leakBadge(item)),
      growth >= GROWTH_BYTES_MIN ? `+${formatBytes(growth)}` : "–",
      value === 0 ? "stopped" : formatBytes(value),
    ],
  };
}

/** Say where the records begin, if that is within the period on screen. */
export function describeCoverage({ since, start }, isLocal) {
  if (since === null || since <= start) return "";
  const beginning = `Recorded since ${formatDate(since * 1000)}, ${formatMinute(since * 1000)}.`;
  return isLocal ? beginning : `${beginning} For this node, the gateway has only the samples that it has received itself.`;
}

/** Return the largest rise in the period, which may begin at the peak of a recurring leak. */
function measureGrowth({ values }) {
  let lowest = Infinity;
  let growth = 0;
  for (const value of values.filter(Boolean)) {
    lowest = Math.min(lowest, value);
    growth = Math.max(growth, value - lowest);
  }
  return growth;
}

/** Return the trend of the instance that started at `startTime`. The usage is fetched less often, and may predate it. */
export function describeTrend(item, startTime, now) {
  const isNew = startTime && (item.trend === "started" || !(Date.parse(item.startTime) >= Date.parse(startTime)));
  return isNew ? `started ${formatDuration(now - Date.parse(startTime))} ago` : item.trend;
}

/**
 * Pick by growth. Ties go to running workloads, and then to the largest, which the gateway lists first.
 * evictd's own services count only if they leak or nothing else runs.
 */
function pickNotable(items) {
  const score = (item) => {
    const growth = measureGrowth(item);
    return item.leak ? Number.MAX_VALUE : growth >= GROWTH_BYTES_MIN ? growth : 0;
  };
  const others = items.filter((item) => !item.partOfEvictd || item.leak);
  return (others.length > 0 ? others : items)
    .map((item) => [score(item), item])
    .sort(([a, first], [b, second]) => b - a || Math.sign(second.latest) - Math.sign(first.latest))
    .slice(0, LINES_MAX)
    .map(([, item]) => item);
}

export function listPoints({ start, stepSeconds }, { values }) {
  return values
    .map((value, index) => ({ time: (start + index * stepSeconds) * 1000, value }))
    .filter(({ value }) => value !== null);
}

/** Return the options of a chart of `points`, with markers for the evictions among `history`. */
export function chartOptions(usage, points, history, { cursor }, end) {
  // Leave out the time before the records begin, so that a new installation's lines are readable.
  const start = Math.max(usage.start * 1000, Math.min(((usage.since ?? 0) - usage.stepSeconds) * 1000, end - SPAN_MS_MIN));
  return {
    start,
    end,
    cursor,
    maximum: Math.max(1, ...points.map(({ value }) => value)),
    gap: 1500 * usage.stepSeconds,
    unit: "bytes",
    thresholds: [],
    markers: history.filter((entry) => isEvicted(entry) && Date.parse(entry.time) >= start).map(evictionMarker),
  };
}

export function leakBadge(item) {
  return Boolean(item?.leak) && badge("suspected leak", "critical");
}

/** Build a small chart that selects the workload in the panel. */
export function sparkline(usage, item, state, now, isGrowing) {
  const points = listPoints(usage, item);
  return button(drawLine(points, chartOptions(usage, points, [], state, now)), "chartWorkload", item.workload, {
    class: item.leak || isGrowing ? "sparkline leaking" : "sparkline",
    title: "Memory over time",
    "aria-label": `Chart ${item.workload}`,
  });
}
