// Show how much of a node's memory, swap and disk space is left.

import { cappedList, note } from "./components.js";
import { listAliases } from "./disks.js";
import { h, svg } from "./dom.js";
import { formatBytes } from "./format.js";
import { describeSignal, signalTitle } from "./signal-table.js";

const TITLE = "Memory and disks";
const MEMORY_SIGNALS = ["memory.available", "swap.available"];
const VISIBLE_GAUGES = 6;

export function resourcesPanel(node) {
  const readings = node.detail.signals.filter(({ capacity }) => capacity > 0);
  const memory = MEMORY_SIGNALS.flatMap((name) => readings.filter(({ signal }) => signal === name));
  const disks = readings
    .filter((reading) => describeSignal(reading.signal).resource === "ephemeral-storage" && listAliases(node, reading.signal)[0] === reading)
    .sort((a, b) => usedPercent(b) - usedPercent(a));
  const shown = [...memory, ...disks];
  return shown.length > 0 && h("section", { class: "panel", "aria-label": TITLE, "data-key": TITLE },
    cappedList("disk", shown, VISIBLE_GAUGES, (part) => h("ul", { class: "gauges" }, part.map((reading) => gauge(node, reading)))),
  );
}

function usedPercent({ available, capacity }) {
  return Math.round(100 * Math.min(1, Math.max(0, 1 - available / capacity)));
}

/** Use the tones of the Health panel, so that a gauge raises no alarm of its own. */
function chooseTone(node, signal) {
  const { thresholds, status, lowDataDisks } = node.detail;
  const aliases = listAliases(node, signal).map((reading) => reading.signal);
  if (thresholds.some((threshold) => threshold.met && aliases.includes(threshold.signal))) return "critical";
  const isFilling = status.forecasts.some(({ forecast }) => forecast.boundary === "Threshold" && aliases.includes(forecast.signal));
  return isFilling || lowDataDisks.includes(signal) ? "warning" : "info";
}

function gauge(node, reading) {
  const { signal, available, capacity } = reading;
  return h("li", { class: chooseTone(node, signal), "data-key": signal },
    h("strong", {}, signalTitle(signal)),
    svg("svg", { "aria-hidden": "true" }, svg("rect", { width: `${usedPercent(reading)}%`, height: "100%" })),
    note(`${formatBytes(available)} left of ${formatBytes(capacity)}`),
  );
}
