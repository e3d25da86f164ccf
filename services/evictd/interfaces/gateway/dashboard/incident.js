// Show one finished eviction: its cause's chart, reason, responders, relief and restore.

import { nodePath, request } from "./api.js";
import { chart } from "./chart.js";
import { actionButton } from "./commands.js";
import { badge, note, timeElement, withCode } from "./components.js";
import { openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { responderChain } from "./evictions.js";
import { formatAmount, formatBytes, formatDay, formatSecond, qualifiedName } from "./format.js";
import { isEvicted, outcomeBadges } from "./history.js";
import { describeSignal, signalTitle } from "./signal-table.js";
import { currentTime, setState, state } from "./store.js";
import { USAGE_SECONDS_MAX, chartOptions, listPoints } from "./usage.js";

const LEAD_SECONDS_MIN = 600;
const SIGNAL_SECONDS_MAX = 86_400;

export async function openIncident(uid) {
  const find = () => state.node.history?.find((entry) => entry.uid === uid);
  const opened = find();
  let buildChart = () => note("Loading the chart…");
  openDialog(`Incident: ${opened.workload}`, (now) => incident(find() ?? opened, buildChart(), now));
  try {
    const resource = describeSignal(opened.signal).resource ?? "memory";
    const load = resource === "memory" ? loadMemoryChart : loadSignalChart;
    buildChart = await load(nodePath(state.node.name), opened, currentTime());
  } catch (error) {
    buildChart = () => note(`The chart failed to load: ${error.message}`);
  }
  setState({});
}

/** Return a period up to now that includes the growth of the cause, in seconds. */
function choosePeriod({ time, growthSeconds }, now) {
  const age = Math.max(0, now - Date.parse(time)) / 1000;
  return Math.min(USAGE_SECONDS_MAX, Math.ceil(age + Math.max(LEAD_SECONDS_MIN, age, 1.5 * (growthSeconds ?? 0))));
}

async function loadMemoryChart(path, eviction, end) {
  const workload = eviction.cause ?? eviction.workload;
  const usage = await request(`${path}/usage?${new URLSearchParams({ workload, seconds: choosePeriod(eviction, end) })}`);
  const values = usage.items[0]?.values ?? [];
  return () => incidentChart(eviction, usage, values, end, {
    title: `Memory of ${workload}`,
    status: eviction.cause !== null && badge("cause", "warning"),
    reading: `peak ${formatBytes(Math.max(...values))}`,
  });
}

async function loadSignalChart(path, eviction, end) {
  const series = await request(`${path}/signals?seconds=${Math.min(SIGNAL_SECONDS_MAX, choosePeriod(eviction, end))}`);
  const values = series.signals[eviction.signal] ?? [];
  const format = (amount) => formatAmount(eviction.signal, amount);
  return () => incidentChart(eviction, series, values, end, {
    title: signalTitle(eviction.signal),
    reading: `lowest ${format(Math.min(...values.filter((value) => value !== null)))} left`,
    gap: 60_000 + series.stepSeconds * 1000,
    unit: describeSignal(eviction.signal).unit,
  });
}

function incidentChart(eviction, steps, values, end, options) {
  const points = listPoints(steps, { values });
  if (!points.some(({ time }) => time <= Date.parse(eviction.time))) {
    return note(`${options.title}: nothing is on record for that time.`);
  }
  return chart({ ...chartOptions(steps, points, [eviction], state, end), key: options.title, points, ...options });
}

function incident(eviction, chartContent, now) {
  const { time, why, requestedBy, responders } = eviction;
  const section = (title, ...content) => h("section", { "data-key": title }, h("h3", {}, title), content);
  return [
    h("div", { class: "row" }, outcomeBadges(eviction), h("span", { class: "note" }, dayAndTime(time, now))),
    chartContent,
    section("Reason",
      h("p", {}, why || "None was given."),
      requestedBy !== "" && note(`Requested by: ${requestedBy}.`),
    ),
    section("Responders", responders.length > 0 ? responderChain(responders, now) : h("p", {}, "None had a turn.")),
    isEvicted(eviction) && [
      section("Relief", h("p", {}, describeRelief(eviction))),
      section("Restore", describeRestore(eviction, state.node, now)),
    ],
  ];
}

function dayAndTime(timestamp, now) {
  const time = Date.parse(timestamp);
  return timeElement(timestamp, `${formatDay(time, now)}, ${formatSecond(time)}`);
}

function describeRelief({ relief }) {
  if (relief === null) return "Not on record. evictd measures it for evictions under memory or PID pressure.";
  const isPids = describeSignal(relief.signal).resource === "pids";
  const format = (amount) => (isPids ? `${formatAmount(relief.signal, amount)} PIDs` : formatBytes(amount));
  const expected = relief.expected === null ? "" : ` Expected: ${format(relief.expected)}.`;
  if (relief.actual === null) return `No sample has confirmed the relief.${expected}`;
  const verdict = { Releasing: " so far", Ineffective: ", which was ineffective" }[relief.state] ?? "";
  return `Freed ${format(relief.actual)}${verdict}.${expected}`;
}

function describeRestore(eviction, { history = [], events = [], detail }, now) {
  if (eviction.isProcess) return h("p", {}, "Only one process was ended, so there is nothing to restore.");
  if (eviction.restartFailure) return h("p", {}, `evictd tried to start it again, but ${eviction.restartFailure}.`);
  if (eviction.restarted) return h("p", {}, "It was stopped for a restart, so it needs no restore.");
  const time = Date.parse(eviction.time);
  const later = history.findLast((entry) => entry.workload === eviction.workload && isEvicted(entry) && Date.parse(entry.time) > time);
  const end = later ? Date.parse(later.time) : Infinity;
  const ended = events.findLast((entry) =>
    entry.endsStop && entry.event.subject === eviction.workload &&
    Date.parse(entry.event.time) >= time && Date.parse(entry.event.time) <= end,
  );
  if (ended) return [h("p", {}, `${ended.event.data.message}.`), note(dayAndTime(ended.event.time, now))];
  const stopped = !later && detail?.status.down.find((entry) => qualifiedName(entry) === eviction.workload);
  if (!stopped) return h("p", {}, "No restore is on record.");
  return h("div", { class: "row" },
    h("p", {}, withCode(`Still stopped. It will be restored ${stopped.returns}.`)),
    detail.summary.configuredMode === "act" && actionButton("Restore", eviction.workload, "small end"),
  );
}
