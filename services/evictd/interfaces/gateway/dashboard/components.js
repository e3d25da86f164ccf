// Elements that several panels use. A tone is "good", "warning", "critical", "info" or "neutral".

import { h } from "./dom.js";
import { formatCount, formatDuration, formatLocalTime } from "./format.js";

const UTC_EXPIRY = /(?<=until )\d{4}-\d\d-\d\dT[\d:]{8}Z/g;

/** Build a titled region. `aside` is placed opposite the title. */
export function panel(title, aside, ...content) {
  return h("section", { class: "panel", "aria-label": title, "data-key": title },
    h("header", {}, h("h2", {}, title), aside),
    content,
  );
}

export function badge(text, tone = "neutral") {
  return h("span", { class: `badge ${tone}` }, text);
}

export function note(...content) {
  return h("p", { class: "note" }, content.map((part) => (typeof part === "string" ? withCode(part) : part)));
}

/** Mark up one of evictd's messages, which put settings and commands in backticks, and give expiries in UTC. */
export function withCode(message) {
  const localize = (text) => text.replace(UTC_EXPIRY, (time) => formatLocalTime(Date.parse(time), Date.now()));
  return message.split(/`([^`]+)`/).map((text, index) => (index % 2 ? h("code", {}, text) : localize(text)));
}

export function placeholder(...content) {
  return h("p", { class: "placeholder" }, content);
}

/** Build a collapsed section. `buildContent` is called only while it is open. */
export function disclosure(id, summary, buildContent) {
  const isOpen = document.getElementById(id)?.open;
  return h("details", { id, "data-key": id }, h("summary", {}, summary), isOpen && buildContent());
}

/** Show `build(items)` for the first `limit` items, and fold the rest. `key` must be unique on the page. */
export function cappedList(noun, items, limit, build, key = noun) {
  const further = items.slice(limit);
  return [
    build(items.slice(0, limit)),
    further.length > 0 && disclosure(`further-${encodeURIComponent(key)}`, formatCount(further.length, `more ${noun}`), () => build(further)),
  ];
}

export function searchBox(label, action, value) {
  return h("input", { type: "search", "data-action": action, "aria-label": label, placeholder: label, value });
}

/** Build a button that calls the named entry of `actions` in main.js with `value`. */
export function button(label, action, value, attributes = {}) {
  return h("button", { type: "button", "data-action": action, value, ...attributes }, label);
}

/** Build a button for each entry of `ranges`, which maps labels to seconds. */
export function rangeButtons(label, ranges, action, selected) {
  return h("div", { class: "row", role: "group", "aria-label": label },
    Object.entries(ranges).map(([text, seconds]) =>
      button(text, action, seconds, { "aria-pressed": String(seconds === selected) }),
    ),
  );
}

/** Build a table. `columns` maps headings to CSS classes; each row is `{key, cells}`. */
export function table(columns, rows) {
  const classes = Object.values(columns);
  const headings = Object.keys(columns).map((title, index) =>
    h("th", { scope: "col", class: classes[index] }, title),
  );
  return h("table", {},
    h("thead", {}, h("tr", {}, headings)),
    h("tbody", {}, rows.map(({ key, cells }) =>
      h("tr", { "data-key": key },
        cells.map((cell, index) => h("td", { class: classes[index] }, cell)),
      ),
    )),
  );
}

/** Show a past RFC 3339 timestamp as "5 min ago". */
export function age(timestamp, now) {
  return timeElement(timestamp, `${formatDuration(now - Date.parse(timestamp))} ago`);
}

/** Show an RFC 3339 deadline as "in 5 min". */
export function countdown(timestamp, now) {
  const remaining = Date.parse(timestamp) - now;
  return timeElement(timestamp, remaining < 0 ? "passed" : `in ${formatDuration(remaining)}`);
}

export function timeElement(timestamp, text) {
  return h("time", { datetime: timestamp, title: new Date(timestamp).toString() }, text);
}

export function nodeLink(node, label = node) {
  return h("a", { href: `#${new URLSearchParams({ node })}` }, label);
}
