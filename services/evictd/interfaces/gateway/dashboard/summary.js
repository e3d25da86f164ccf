// The top of a node's page: its health, the next workload to be evicted, and the last 24 hours.

import { age, cappedList, note, panel, withCode } from "./components.js";
import { h } from "./dom.js";
import { formatAmount, formatCount, formatDay, formatMinute, qualifiedName } from "./format.js";
import { affectedWorkload, isFailed } from "./history.js";
import { describeSignal, isDiskSignal, isStallSignal } from "./signal-table.js";

const DAY_MS = 86400e3;
/** The panels share a row, so one long list would stretch all of them. */
const VISIBLE_NOTES = 2;
const VISIBLE_PROBLEMS = 4;
const RESOURCES = { MemoryPressure: "Memory", DiskPressure: "Disk", PIDPressure: "PID" };

/** The tones that `healthTone` returns, most urgent first. */
export const HEALTH_TONES = ["critical", "warning", "good"];

export function healthTone({ health, displayedHealth }) {
  if (health === "Degraded" || displayedHealth === "Pressure") return "critical";
  return displayedHealth === "Healthy" ? "good" : "warning";
}

export function describeHealth(summary) {
  return summary.displayedHealth === "Pressure" ? describePressure(summary) : summary.displayedHealth;
}

function describePressure({ conditions }) {
  return `${conditions.map((type) => RESOURCES[type] ?? type).join(" + ")} pressure`;
}

export function summaryPanels(summary, node, diskIncident, isStale, now) {
  return h("div", { class: "summary" },
    panel("Health", null, isStale ? staleHealth(summary, now) : health(node, now)),
    panel("Next to be evicted", null, nextVictim(node, diskIncident)),
    panel("Last 24 hours", null, lastDay(node, now)),
  );
}

function headline(text, tone = "") {
  return h("p", { class: `headline ${tone}` }, text);
}

function noteList(noun, items, buildNote, key = noun) {
  return cappedList(noun, items, VISIBLE_NOTES, (part) => part.map(buildNote), key);
}

function staleHealth({ observed }, now) {
  return [
    headline("Unknown"),
    observed ? note("The last sample was taken ", age(observed, now), ".") : note("No sample has arrived."),
  ];
}

function health(node, now) {
  const { summary, status } = node.detail;
  const unreported = status.conditions.filter(({ message }) => message === "NoObservation");
  const simulated = status.conditions.filter((condition) => summary.demo && !unreported.includes(condition));
  return [
    headline(describeHealth(summary), healthTone(summary)),
    cappedList("problem", summary.problems, VISIBLE_PROBLEMS, (part) => part.map((problem) => problemNote(problem, now))),
    simulated.map(({ message, since }) => note(message, since && [" · began ", age(since, now)])),
    summary.displayedHealth === "Healthy" && note("No memory, disk or PID pressure, and no open problem."),
    unreported.length > 0 && note(`Not reported by this node: ${unreported.map(({ type }) => RESOURCES[type] ?? type).join(" and ")} signals.`),
    noteList("note", status.notes, (text) => note(sentence(text))),
  ];
}

function problemNote({ severity, since, message, detail, remedy }, now) {
  return note(
    h("strong", {}, severity === "urgent" && "Urgent: ", sentence(message)),
    detail && sentence(detail),
    remedy && sentence(remedy),
    since && ["It began ", age(since, now), "."],
  );
}

/** Makes a sentence of a clause, and shows its `commands` as code. A name keeps its case. */
function sentence(clause) {
  const text = clause.replace(/^(?!evictd)[a-z](?=[a-z]*[ ,;])/, (letter) => letter.toUpperCase());
  return [withCode(text), ". "];
}

function nameGrower({ pod, exemption }) {
  return exemption === "Unattributed" ? "disk usage" : qualifiedName(pod);
}

function nextVictim(node, diskIncident) {
  const { summary, status: { next, mode, holds }, ranking, thresholds, causeGoesFirst, nextEviction } = node.detail;
  const { basis, workload, forecast } = nextEviction;
  const title = headline(workload ?? "None");
  const holdNotes = noteList("hold", holds, (hold) => note(h("strong", {}, "Hold: "), hold));
  if (basis === "Running") {
    const progress = note("Its eviction is running.", next && ` After it: ${qualifiedName(next)}.`);
    return [title, progress, holdNotes];
  }
  if (basis === "Forecast") return [title, forecastNotes(forecast, mode), holdNotes];
  const isDiskLow = diskIncident?.isLow && isDiskSignal(ranking.signal);
  const describeRanking = () => (next ? describeCandidate(next, ranking, diskIncident) : explainNoVictim(ranking.items));
  return [
    title,
    note(basis === "DiskWriter" ? describeDiskWriter(nextEviction) : describeRanking()),
    next && mode === "act" && !thresholds.some(({ met }) => met) && note(!diskIncident || isDiskSignal(ranking.signal) ? "It keeps running unless a threshold is met." : "It keeps running unless memory runs low."),
    next && causeGoesFirst && !isDiskLow && note("If a workload grows and causes the pressure, that one goes first."),
    mode !== summary.configuredMode && note("No workload is opted in, so only explicit requests stop one."),
    summary.configuredMode !== "act" && note(`Nothing is stopped in ${mode} mode. Evictions need `, h("code", {}, "mode: act"), " and a workload that is opted in."),
    holdNotes,
  ];
}

function describeDiskWriter({ workload, exemptWriter, exemption }) {
  if (workload) return "If it keeps filling the disk, and reclaiming space is not enough.";
  return exemptWriter ? `${exemptWriter} is writing, but may not be evicted: ${exemption}.` : "Only a workload that is filling the disk is stopped.";
}

function describeCandidate(next, { signal, items }, diskIncident) {
  const row = items.find(({ pod }) => qualifiedName(pod) === qualifiedName(next));
  if (!row?.usage || row.request || isStallSignal(signal)) return next.why;
  const resource = diskIncident && describeSignal(signal).resource === "memory" ? " of memory" : "";
  return `It has priority ${row.priority} and uses ${formatAmount(signal, row.usage)}${resource}.`;
}

function forecastNotes(forecast, mode) {
  const { pod, victims, outcome } = forecast;
  if (!victims) {
    const text = outcome === "Truncate" ? "Truncating the log makes an eviction unnecessary." : `The growth of ${nameGrower(forecast)} leads to no eviction.`;
    return note(text);
  }
  const isVictim = victims.some(({ uid }) => uid === pod.uid);
  return [
    note(`If ${isVictim ? "it" : qualifiedName(pod)} keeps growing at this rate.`),
    outcome === "EndProcess" && note("Only this process is ended."),
    victims.length > 1 && note(`Evicted together: ${victims.map(qualifiedName).join(", ")}.`),
    mode !== "act" && note(`Nothing is stopped in ${mode} mode.`),
  ];
}

function explainNoVictim(rows) {
  if (rows.every((row) => row.partOfEvictd)) return "This node reports no workloads.";
  if (rows.some((row) => row.unhelpful)) return "No further eviction is expected to relieve the pressure.";
  return "No workload is eligible now. The table of workloads gives the reason for each.";
}

function lastDay({ history, events, detail }, now) {
  const isRecent = ({ time }) => now - Date.parse(time) < DAY_MS;
  const when = ({ time }) =>
    `${formatDay(Date.parse(time), now).toLowerCase()} at ${formatMinute(Date.parse(time))}`;
  const recent = history.filter(isRecent);
  const [evicted, process] = ["Automatic", "Process"].map((kind) => recent.find((entry) => entry.kind === kind));
  const failed = recent.filter(isFailed);
  const pressure = events.find((entry) => isRecent(entry.event) && entry.showsPressure);
  const kills = [...(detail.status.oomKills ?? [])].reverse();
  const stopped = detail.status.down.length + detail.status.simulatedStops.length;
  const [automatic, ...others] = detail.lastDayCounts;
  return [
    headline(automatic),
    others.length > 0 && note(h("strong", {}, `${others.join(", ")}.`)),
    evicted && note(`Latest automatic eviction: ${evicted.workload}, ${when(evicted)}.`),
    process && note(`Latest ended process: in ${affectedWorkload(process)}, ${when(process)}.`),
    !evicted && !process && kills.length === 0 &&
      note(pressure ? `Latest pressure event: ${pressure.title}, ${when(pressure.event)}.` : "No pressure events are on record."),
    failed.length > 0 && note(h("strong", {}, `${formatCount(failed.length, "attempt")} failed.`)),
    stopped > 0 && note(`${formatCount(stopped, "workload")} still stopped.`),
    noteList("OOM kill", kills, (kill) => killNote(kill, now)),
  ];
}

function killNote({ message, times, time }, now) {
  return note(h("strong", {}, "OOM kill: "), message, times > 1 ? ` · ${times} times, last ` : " · ", age(time, now));
}
