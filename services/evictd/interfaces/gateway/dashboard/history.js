// List finished evictions and events by day, newest first.

import { badge, button, disclosure, note, panel, placeholder, timeElement } from "./components.js";
import { h } from "./dom.js";
import { formatDay, formatDuration, formatMinute, formatSecond } from "./format.js";

const VISIBLE_ENTRIES = 5;

export const isEvicted = ({ outcome }) => outcome.startsWith("Evicted");
export const isFailed = ({ outcome }) => outcome.startsWith("Failed");
/** Return the evicted workload, or the one whose process was ended. */
export const affectedWorkload = ({ workload, isProcess, cause }) => (isProcess && cause) || workload;

export function describeOutcome(eviction) {
  if (!isEvicted(eviction) || eviction.isProcess) return eviction.result;
  if (eviction.oomKilled) return "OOM-killed";
  return eviction.restartFailure ? "Restart failed" : eviction.result;
}

export function outcomeBadges(eviction) {
  return [
    badge(describeOutcome(eviction), isFailed(eviction) || eviction.restartFailure ? "critical" : eviction.result === "Restarted" ? "info" : "neutral"),
    eviction.warnings.map((text) => badge(text, "critical")),
  ];
}

export function evictionMarker(eviction) {
  const time = Date.parse(eviction.time);
  const outcome = describeOutcome(eviction).replace(/^[A-Z](?=[a-z])/, (letter) => letter.toLowerCase());
  const kind = eviction.isProcess ? "ended process" : "eviction";
  return { time, kind, label: `${affectedWorkload(eviction)} ${outcome} at ${formatMinute(time)}` };
}

export function historyPanel(history, now) {
  return panel("History", null,
    history.length > 0 ? foldedTimeline("history", history, evictionEntry, now) : placeholder("No evictions are on record."),
  );
}

export function eventsPanel(events, now) {
  return events.length > 0 && panel("Events", null, foldedTimeline("events", events, eventEntry, now));
}

function evictionEntry(eviction) {
  const { uid, time, workload, why, requestedBy, durationSeconds } = eviction;
  return {
    key: uid,
    time,
    title: [
      button(workload, "openIncident", uid, { class: "link opens-entry", "aria-haspopup": "dialog" }),
      outcomeBadges(eviction),
      durationSeconds > 0 && h("span", { class: "note end" }, `took ${formatDuration(durationSeconds * 1000)}`),
    ],
    text: why || `Requested by ${requestedBy}.`,
  };
}

export function eventEntry(entry) {
  const { id, time, data } = entry.event;
  const text = typeof data.message === "string" ? data.message : "";
  return { key: id, time, title: h("strong", {}, entry.title), text };
}

function foldedTimeline(id, items, toEntry, now) {
  const older = items.slice(VISIBLE_ENTRIES);
  return [
    timelineByDay(items.slice(0, VISIBLE_ENTRIES).map(toEntry), now),
    older.length > 0 && disclosure(id, `${older.length} older`, () => timelineByDay(older.map(toEntry), now)),
  ];
}

function timelineByDay(entries, now) {
  const days = new Map();
  for (const entry of entries) {
    const day = formatDay(Date.parse(entry.time), now);
    if (!days.has(day)) days.set(day, []);
    days.get(day).push(entry);
  }
  return [...days].map(([day, group]) =>
    h("div", { "data-key": day }, h("h3", { class: "day" }, day), timeline(group)),
  );
}

/** Build a list from entries of the form `{key, time, title, text}`. */
export function timeline(entries) {
  return h("ol", { class: "entries timeline" }, entries.map(({ key, time, title, text }) =>
    h("li", { "data-key": key },
      timeElement(time, formatSecond(Date.parse(time))),
      h("div", {}, h("div", { class: "row" }, title), note(text)),
    ),
  ));
}
