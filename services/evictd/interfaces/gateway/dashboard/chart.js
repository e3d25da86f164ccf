// Draw time series with their thresholds and eviction markers.
//
// Positions are percentages of the plot, so a chart resizes without being drawn again.

import { h, svg } from "./dom.js";
import { formatAxisValue, formatDate, formatInUnit, formatMinute, formatSecond } from "./format.js";

/** The shortest period of a chart that starts with its first record. */
export const SPAN_MS_MIN = 120_000;
const TICK_MINUTES = [1, 2, 5, 15, 30, 60, 120, 240, 360, 720, 1440, 2880, 4320];
const DAY_MS = 86400e3;
const TICKS_MAX = 5;
/** How close the cursor must be to a sample or marker, in percent of the plot's width. */
const CURSOR_REACH = 2;
const CURSOR_KEYS = { ArrowLeft: -2, ArrowRight: 2, Home: -100, End: 100 };

/**
 * Build a chart.
 *
 * - `points`: `{time, value}`, oldest first. Points more than `gap` apart are not connected.
 * - `thresholds`: `{value, tone, label, description}`. `markers`: `{time, kind, label}`.
 * - `start`, `end`, `maximum`: the extent of the axes. `unit` is that of the values, as in signal-table.js.
 * - `reading`: the caption, which is replaced while `cursor` (0 to 100) is not null.
 */
export function chart(options) {
  const { key, title, status, points, thresholds, markers, cursor } = options;
  const point = findAtCursor(points, options);
  const marker = cursor === null ? null : findAtCursor(markers, options);
  const inspected = point ? `${formatInUnit(options.unit, point.value)} at ${formatPointTime(point, options)}` : "No data";
  const reading = cursor === null ? options.reading : inspected;

  return h("figure", { class: "chart", "data-key": key },
    h("figcaption", { class: "row" },
      h("strong", { title: key }, title), status, h("span", { class: "note end" }, reading),
    ),
    plot(`${title}: ${reading}`, [{ points }], options),
    h("ul", { class: "legend row" },
      thresholds.map(({ tone, label, description }) => h("li", { class: tone, title: description }, label)),
      markers.length > 0 && h("li", { class: "marker" }, marker?.label ?? [...new Set(markers.map(({ kind }) => kind))].sort().join(" or ")),
    ),
  );
}

/** Draw the axes and `lines`, each `{points, className}`. The options are those of `chart`. */
export function plot(label, lines, options) {
  const { thresholds, markers, start, end, cursor } = options;
  const { x, y } = buildScales(options);
  const formatTick = end - start > 2 * DAY_MS ? formatDate : formatMinute;
  return svg("svg", { "data-chart": "", tabindex: 0, role: "img", "aria-label": label },
    listValueTicks(options).map((value) =>
      svg("g", { class: "value-tick" },
        horizontalLine(y(value), "grid"),
        svg("text", { y: `${y(value)}%`, dx: -6, dy: 4, "text-anchor": "end" }, formatAxisValue(options.unit, value)),
      ),
    ),
    listTimeTicks(start, end).map((time) =>
      svg("text", { x: `${x(time)}%`, y: "100%", dy: 15, "text-anchor": "middle" }, formatTick(time)),
    ),
    lines.map(({ points, className }) => {
      const point = findAtCursor(points, options);
      return svg("g", { class: className },
        drawLine(points, options),
        point && svg("circle", { class: "point", cx: `${x(point.time)}%`, cy: `${y(point.value)}%`, r: 3 }),
      );
    }),
    thresholds.map(({ value, tone }) => horizontalLine(y(value), `threshold ${tone}`)),
    markers.map((marker) =>
      svg("g", { class: "marker" },
        svg("title", {}, marker.label),
        verticalLine(x(marker.time)),
        svg("circle", { cx: `${x(marker.time)}%`, r: 3 }),
      ),
    ),
    cursor !== null && verticalLine(cursor, "cursor"),
  );
}

/** Draw a line without axes, which fills its parent. */
export function drawLine(points, options) {
  const { x, y } = buildScales(options);
  return svg("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" },
    splitAtGaps(points, options.gap).map((segment) => drawSegment(segment, x, y)),
  );
}

/** Return the item nearest to the cursor, if one is in reach, or the last without a cursor. */
export function findAtCursor(items, options) {
  if (options.cursor === null) return items.at(-1);
  const { x } = buildScales(options);
  const distance = (item) => Math.abs(x(item.time) - options.cursor);
  return items
    .filter((item) => distance(item) <= CURSOR_REACH)
    .sort((a, b) => distance(a) - distance(b))[0];
}

export function formatPointTime({ time }, { start, end }) {
  return end - start > DAY_MS ? `${formatDate(time)}, ${formatMinute(time)}` : formatSecond(time);
}

function buildScales(options) {
  const { start, end } = options;
  const top = listValueTicks(options).at(-1);
  return {
    x: (time) => clamp((100 * (time - start)) / (end - start)),
    y: (value) => clamp(100 - (100 * value) / top),
  };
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

/** Return round values from zero to at least `maximum`. For bytes, their step is a power of two. */
function listValueTicks({ maximum, unit }) {
  const [base, factors, stepsMax] = unit === "bytes" ? [2, [1, 2], 4] : [10, [1, 2, 5, 10], 5];
  const smallestStep = Math.max(maximum / stepsMax, unit === "percent" ? 0.1 : 1);
  const magnitude = base ** Math.floor(Math.log2(smallestStep) / Math.log2(base));
  const step = magnitude * factors.find((factor) => factor === base || factor * magnitude >= smallestStep);
  return Array.from({ length: Math.ceil(maximum / step) + 1 }, (_, index) => index * step);
}

/** Return round local times between `start` and `end`, leaving room for labels at both edges. */
function listTimeTicks(start, end) {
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
