// Draw one time series with its thresholds and eviction markers.
//
// Positions are percentages of the plot, so a chart resizes without being drawn again.

import { h, svg } from "./dom.js";
import { formatMinute, formatSecond } from "./format.js";

const TICK_MINUTES = [1, 2, 5, 15, 30, 60, 120, 240, 360, 720];
const TICKS_MAX = 5;
/** How close the cursor must be to a sample or marker, in percent of the plot's width. */
const CURSOR_REACH = 2;
const CURSOR_KEYS = { ArrowLeft: -2, ArrowRight: 2, Home: -100, End: 100 };

/**
 * Build a chart.
 *
 * - `points`: `{time, value}`, oldest first. Points more than `gap` apart are not connected.
 * - `thresholds`: `{value, tone, label, description}`. `markers`: `{time, label}`.
 * - `start`, `end`, `maximum`: the extent of the axes. `format` formats a value.
 * - `reading`: the caption, which is replaced while `cursor` (0 to 100) is not null.
 */
export function chart(options) {
  const { key, title, status, points, thresholds, markers, start, end, maximum, cursor } = options;
  const x = (time) => clamp((100 * (time - start)) / (end - start));
  const y = (value) => clamp(100 - (100 * value) / (maximum || 1));
  const point = cursor === null ? points.at(-1) : findNearest(points, x, cursor);
  const marker = cursor === null ? null : findNearest(markers, x, cursor);
  const inspected = point ? `${options.format(point.value)} at ${formatSecond(point.time)}` : "No data";
  const reading = cursor === null ? options.reading : inspected;

  return h("figure", { class: "chart", "data-key": key },
    h("figcaption", { class: "row" },
      h("strong", { title: key }, title), status, h("span", { class: "note end" }, reading),
    ),
    svg("svg", { "data-chart": "", tabindex: 0, role: "img", "aria-label": `${title}: ${reading}` },
      [0, 50, 100].map((position) => horizontalLine(position, "grid")),
      svg("text", { dy: -4 }, options.format(maximum)),
      listTicks(start, end).map((time) =>
        svg("text", { x: `${x(time)}%`, y: "100%", dy: 15, "text-anchor": "middle" }, formatMinute(time)),
      ),
      svg("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none" },
        splitAtGaps(points, options.gap).map((segment) => drawSegment(segment, x, y)),
      ),
      thresholds.map(({ value, tone }) => horizontalLine(y(value), `threshold ${tone}`)),
      markers.map(({ time, label }) =>
        svg("g", { class: "marker" },
          svg("title", {}, label), verticalLine(x(time)), svg("circle", { cx: `${x(time)}%`, r: 3 }),
        ),
      ),
      cursor !== null && verticalLine(cursor, "cursor"),
      point && svg("circle", { class: "point", cx: `${x(point.time)}%`, cy: `${y(point.value)}%`, r: 3 }),
    ),
    h("ul", { class: "legend row" },
      thresholds.map(({ tone, label, description }) => h("li", { class: tone, title: description }, label)),
      markers.length > 0 && h("li", { class: "marker" }, marker?.label ?? "eviction"),
    ),
  );
}

/** Call `onMove` with the cursor position, or null, as the pointer or the arrow keys move it. */
export function trackCursor(onMove) {
  let cursor = null;
  const move = (position) => {
    if (position === cursor) return;
    cursor = position;
    onMove(cursor);
  };
  document.addEventListener("pointermove", ({ target, clientX }) => {
    const box = target.closest("[data-chart]")?.getBoundingClientRect();
    move(box ? clamp((100 * (clientX - box.left)) / box.width) : null);
  });
  document.addEventListener("keydown", (event) => {
    if (event.altKey || !event.target.matches("[data-chart]") || !(event.key in CURSOR_KEYS)) return;
    event.preventDefault();
    move(clamp((cursor ?? 100) + CURSOR_KEYS[event.key]));
  });
  document.addEventListener("focusout", () => move(null));
  document.body.addEventListener("pointerleave", () => move(null));
}

function clamp(percentage) {
  return Math.round(100 * Math.min(100, Math.max(0, percentage))) / 100;
}

function findNearest(items, x, cursor) {
  const distance = (item) => Math.abs(x(item.time) - cursor);
  return items
    .filter((item) => distance(item) <= CURSOR_REACH)
    .sort((a, b) => distance(a) - distance(b))[0];
}

/** Return round local times between `start` and `end`, leaving room for labels at both edges. */
function listTicks(start, end) {
  const span = end - start;
  const step = 60e3 * TICK_MINUTES.find((minutes) => span <= minutes * 60e3 * TICKS_MAX);
  const ticks = [];
  for (let time = new Date(start).setHours(0, 0, 0, 0); time < end - span / 25; time += step) {
    if (time > start + span / 25) ticks.push(time);
  }
  return ticks;
}

function splitAtGaps(points, gap) {
  const segments = [];
  points.forEach((point, index) => {
    if (index === 0 || point.time - points[index - 1].time > gap) segments.push([]);
    segments.at(-1).push(point);
  });
  return segments;
}

function drawSegment(points, x, y) {
  // The final "h0" makes a segment of one point visible as a dot.
  const line = `M${points.map(({ time, value }) => `${x(time)} ${y(value)}`).join("L")}h0`;
  return [
    svg("path", { class: "area", d: `${line}V100H${x(points[0].time)}Z` }),
    svg("path", { class: "line", d: line }),
  ];
}

function horizontalLine(y, className) {
  return svg("line", { class: className, x2: "100%", y1: `${y}%`, y2: `${y}%` });
}

function verticalLine(x, className) {
  return svg("line", { class: className, x1: `${x}%`, x2: `${x}%`, y2: "100%" });
}
