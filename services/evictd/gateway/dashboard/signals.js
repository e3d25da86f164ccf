// Chart a node's signals against their thresholds.

import { chart } from "./chart.js";
import { badge, disclosure, note, panel, placeholder, rangeButtons, table } from "./components.js";
import { h } from "./dom.js";
import { formatAmount } from "./format.js";
import { evictionMarker, isEvicted } from "./history.js";
import { describeSignal, isStallSignal, signalTitle } from "./signal-table.js";

const RANGES = { "10 min": 600, "1 h": 3600, "12 h": 43_200, "24 h": 86_400 };
/** Samples further apart than this, plus one step, are drawn with a gap between them. */
const GAP_MS = 60_000;

export function signalsPanel(node, { rangeSeconds, cursor }, now) {
  const { thresholds } = node.detail;
  const start = now - rangeSeconds * 1000;
  const evictions = node.history.filter((entry) => isEvicted(entry) && Date.parse(entry.time) >= start);
  const order = ({ signal }) => describeSignal(signal).chartOrder;
  const readings = [...node.detail.signals].sort((a, b) => order(a) - order(b));
  const pressured = new Set([...thresholds.filter(({ met }) => met), ...evictions].map(({ signal }) => signal));
  const markers = evictions.map(evictionMarker);
  const charts = (isProminent) => h("div", { class: "charts" },
    readings
      .filter(({ signal }) => (describeSignal(signal).prominent || pressured.has(signal)) === isProminent)
      .map((reading) => signalChart(node, reading, { start, end: now, cursor, markers })),
  );
  const ranges = rangeButtons("Time range", RANGES, "setRange", rangeSeconds);
  if (readings.length === 0) return panel("Signals", null, placeholder("This node reports no signals."));
  return panel("Signals", ranges,
    charts(true),
    disclosure("other-signals", "Other signals and all thresholds", () =>
      h("div", { class: "stack" }, charts(false), thresholdTable(thresholds)),
    ),
  );
}

/** PSI signals report the time not stalled, but operators think in time stalled. */
function displayValue(signal, available) {
  return isStallSignal(signal) ? 100 - available : available;
}

function signalChart({ detail, series }, { signal, available, capacity }, options) {
  const format = (value) => formatAmount(signal, value);
  const observed = Date.parse(detail.summary.observed);
  const points = (Object.hasOwn(series.signals, signal) ? series.signals[signal] : [])
    .map((value, index) => ({ time: (series.start + index * series.stepSeconds) * 1000, value }))
    .filter(({ time, value }) => value !== null && time < observed)
    .concat({ time: observed, value: available })
    .filter(({ time }) => time >= options.start)
    .map(({ time, value }) => ({ time, value: displayValue(signal, value) }));
  const own = detail.thresholds.filter((threshold) => threshold.signal === signal && threshold.quantity !== null);
  const thresholds = thresholdLines(own);
  const peak = Math.max(1, ...[...points, ...thresholds].map(({ value }) => value));
  const current = format(displayValue(signal, available));
  return chart({
    ...options,
    key: signal,
    title: signalTitle(signal),
    status: own.some(({ met }) => met) && badge(isStallSignal(signal) ? "high" : "low", "critical"),
    reading: isStallSignal(signal) ? `${current} of the time` : `${current} left of ${format(capacity)}`,
    // Zoom in by halves, so that a nearly exhausted resource stays readable and the axis steady.
    maximum: capacity < peak ? peak : capacity / 2 ** Math.floor(Math.log2(capacity / peak)),
    gap: GAP_MS + series.stepSeconds * 1000,
    points,
    thresholds,
    format,
  });
}

/** Return lines for one signal's thresholds: of each kind, the one that it would reach first. */
function thresholdLines(thresholds) {
  const lines = new Map();
  for (const threshold of [...thresholds].sort((a, b) => b.quantity - a.quantity)) {
    const { signal, quantity, gracePeriodSeconds, allOf, anyOf } = threshold;
    const [kind, tone] = gracePeriodSeconds > 0 ? ["soft", "warning"] : ["hard", "critical"];
    const isCombined = Boolean(allOf?.length || anyOf?.length);
    const key = `${kind} ${isCombined}`;
    const value = displayValue(signal, quantity);
    const label = `${kind} ${formatAmount(signal, value)}`;
    if (!lines.has(key)) lines.set(key, { value, tone, label, description: describeThreshold(threshold) });
  }
  return [...lines.values()];
}

function describeThreshold(threshold) {
  const describe = ({ signal, value, withinSeconds }) =>
    `${signal} < ${value}${withinSeconds ? ` within ${withinSeconds} s` : ""}`;
  const terms = [threshold, ...(threshold.allOf ?? [])].map(describe);
  if (threshold.anyOf?.length) terms.push(`(${threshold.anyOf.map(describe).join(" or ")})`);
  return terms.join(" and ");
}

function thresholdTable(thresholds) {
  return table({ Threshold: null, Type: "number", State: "number" },
    thresholds.map((threshold) => ({
      cells: [
        [threshold.name, note(describeThreshold(threshold))],
        threshold.gracePeriodSeconds > 0 ? `soft, ${threshold.gracePeriodSeconds} s` : "hard",
        threshold.met ? badge("met", "critical") : badge("not met"),
      ],
    })),
  );
}
