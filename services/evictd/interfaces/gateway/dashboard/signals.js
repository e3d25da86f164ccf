// Chart a node's signals against their thresholds.

import { chart, SPAN_MS_MIN } from "./chart.js";
import { badge, disclosure, note, panel, placeholder, rangeButtons, table } from "./components.js";
import { listAliases } from "./disks.js";
import { h } from "./dom.js";
import { formatAmount } from "./format.js";
import { evictionMarker, isEvicted } from "./history.js";
import { describeSignal, isStallSignal, signalTitle } from "./signal-table.js";

const RANGES = { "10 min": 600, "1 h": 3600, "12 h": 43_200, "24 h": 86_400 };
/** Samples further apart than this, plus one step, are drawn with a gap between them. */
const GAP_MS = 60_000;

/** Chart every signal but `leadSignal`, which has a chart further up. Signals of one disk share a chart. */
export function signalsPanel(node, leadSignal, state, now) {
  const { thresholds, signals } = node.detail;
  if (signals.length === 0) return panel("Signals", null, placeholder("This node reports no signals."));
  const start = now - state.rangeSeconds * 1000;
  const order = ({ signal }) => describeSignal(signal).chartOrder;
  const readings = signals
    .filter((reading) => reading.signal !== leadSignal && listAliases(node, reading.signal)[0] === reading)
    .sort((a, b) => order(a) - order(b));
  const pressured = new Set([...thresholds.filter(({ met }) => met), ...listEvictions(node, start)].map(({ signal }) => signal));
  const isProminent = (reading) =>
    listAliases(node, reading.signal).some(({ signal }) => describeSignal(signal).prominent || pressured.has(signal));
  const charts = (selection) => h("div", { class: "charts" },
    selection.map((reading) => signalChart(node, reading, { start, end: now, cursor: state.cursor })),
  );
  return panel("Signals", signalRangeButtons("Time range", state),
    charts(readings.filter(isProminent)),
    disclosure("other-signals", "Other signals and all thresholds", () =>
      h("div", { class: "stack" }, charts(readings.filter((reading) => !isProminent(reading))), thresholdTable(thresholds)),
    ),
  );
}

export function signalRangeButtons(label, { rangeSeconds }) {
  return rangeButtons(label, RANGES, "setRange", rangeSeconds);
}

/** Chart the signal of an incident, leaving out the time before its records begin. */
export function leadChart(node, reading, { rangeSeconds, cursor }, now) {
  const { start, stepSeconds, signals } = node.series;
  const first = Math.max(0, (signals[reading.signal] ?? []).findIndex((value) => value !== null));
  const recorded = Math.min((start + first * stepSeconds) * 1000, now - SPAN_MS_MIN);
  const title = `${signalTitle(reading.signal)} available`;
  return signalChart(node, reading, { title, start: Math.max(now - rangeSeconds * 1000, recorded), end: now, cursor });
}

function listEvictions({ history }, start) {
  return history.filter((entry) => isEvicted(entry) && Date.parse(entry.time) >= start);
}

/** PSI signals report the time not stalled, but operators think in time stalled. */
function displayValue(signal, available) {
  return isStallSignal(signal) ? 100 - available : available;
}

function signalChart(node, { signal, available, capacity }, options) {
  const { detail, series } = node;
  const aliases = listAliases(node, signal).map((reading) => reading.signal);
  const format = (value) => formatAmount(signal, value);
  const observed = Date.parse(detail.summary.observed);
  const points = (Object.hasOwn(series.signals, signal) ? series.signals[signal] : [])
    .map((value, index) => ({ time: (series.start + index * series.stepSeconds) * 1000, value }))
    .filter(({ time, value }) => value !== null && time < observed)
    .concat({ time: observed, value: available })
    .filter(({ time }) => time >= options.start)
    .map(({ time, value }) => ({ time, value: displayValue(signal, value) }));
  const own = detail.thresholds.filter((threshold) => aliases.includes(threshold.signal) && threshold.quantity !== null);
  const thresholds = thresholdLines(own);
  const peak = Math.max(1, ...[...points, ...thresholds].map(({ value }) => value));
  const current = format(displayValue(signal, available));
  return chart({
    title: signalTitle(signal),
    ...options,
    key: signal,
    status: own.some(({ met }) => met) && badge(isStallSignal(signal) ? "high" : "low", "critical"),
    reading: isStallSignal(signal) ? `${current} of the time` : `${current} left of ${format(capacity)}`,
    // Zoom in by halves, so that a nearly exhausted resource stays readable and the axis steady.
    maximum: capacity < peak ? peak : capacity / 2 ** Math.floor(Math.log2(capacity / peak)),
    gap: GAP_MS + series.stepSeconds * 1000,
    markers: listEvictions(node, options.start).map(evictionMarker),
    points,
    thresholds,
    unit: describeSignal(signal).unit,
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
